//! Which nodes belong to the mesh, and which of them own a key.
//!
//! The roster is itself a CRDT, and every node stores it. It says who belongs, not who is reachable: a node that is down keeps
//! its keys, so that a network cut moves no data.

use std::collections::BTreeMap;

use hashring::rendezvous::Rendezvous;
use hashring::{Key, Placement};
use replication_core::{Member, MemberSet};
use serde::{Deserialize, Serialize};

/// How many nodes a mesh can have in its whole life. Each has its own place in every CRDT.
pub const NODES_MAX: usize = 16;
/// How many nodes own a key.
pub const COPIES: usize = 3;

/// The number of a node, from 1 to [`NODES_MAX`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "u8")]
pub struct Id(u8);

impl Id {
    /// As people write it.
    pub fn number(self) -> u8 {
        self.0
    }

    /// Its place in CRDTs and in sets of owners.
    pub fn member(self) -> Member {
        Member::new(usize::from(self.0 - 1)).expect("ids are small")
    }
}

impl TryFrom<u8> for Id {
    type Error = String;

    fn try_from(number: u8) -> Result<Self, String> {
        match (1..=NODES_MAX).contains(&number.into()) {
            true => Ok(Self(number)),
            false => Err(format!("an id is a number from 1 to {NODES_MAX}")),
        }
    }
}

/// What is known of a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// Drawn when its directory was made. A node that lost its directory has another one, and must not use its id again.
    pub incarnation: u64,
    /// How often it has moved, and where nodes reach it now.
    pub address: (u64, String),
    /// It owns nothing any more, for good.
    pub is_removed: bool,
}

/// All nodes that have ever belonged.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Roster(pub BTreeMap<Id, Entry>);

impl Roster {
    /// Takes over what `other` knows, and says whether any of it was new. Of two nodes with one id, the one known here stays.
    pub fn join(&mut self, other: &Self) -> bool {
        let before = self.clone();
        for (id, theirs) in &other.0 {
            let own = self.0.entry(*id).or_insert_with(|| theirs.clone());
            if own.incarnation == theirs.incarnation {
                own.address = own.address.clone().max(theirs.address.clone());
                own.is_removed |= theirs.is_removed;
            }
        }
        *self != before
    }

    /// An id that means another node in `other` than here.
    pub fn namesake(&self, other: &Self) -> Option<Id> {
        let differs = |id: &Id| {
            other
                .0
                .get(id)
                .is_some_and(|it| it.incarnation != self.0[id].incarnation)
        };
        self.0.keys().copied().find(differs)
    }

    /// Who owns which key.
    pub fn owners(&self) -> Owners {
        let present = self.0.iter().filter(|(_, entry)| !entry.is_removed);
        let mut ids: Vec<Id> = present.map(|(id, _)| *id).collect();
        if ids.is_empty() {
            // The last nodes were removed on different sides of a cut.
            ids = self.0.keys().copied().collect();
        }
        Owners {
            all: ids.iter().map(|id| id.member()).collect(),
            placement: Rendezvous::new(ids.iter().map(|id| id.0).collect())
                .expect("a node knows itself"),
        }
    }
}

/// Places keys on nodes.
#[derive(Debug)]
pub struct Owners {
    /// The nodes that own anything.
    pub all: MemberSet,
    placement: Rendezvous<u8, Vec<u8>>,
}

impl Owners {
    /// The owners of a key, the preferred one first.
    pub fn in_order(&self, key: Key) -> impl Iterator<Item = Id> {
        self.placement.offers(key).take(COPIES).map(Id)
    }

    /// The same as a set.
    pub fn of(&self, key: Key) -> MemberSet {
        match self.all.len() <= COPIES {
            true => self.all,
            false => self.in_order(key).map(Id::member).collect(),
        }
    }
}
