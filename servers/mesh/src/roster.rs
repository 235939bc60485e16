//! Which nodes belong to the mesh, and which of them own a key.
//!
//! The roster is itself a CRDT, and every node stores it. It records membership, not reachability:
//! a node that is down keeps its keys, so that a network partition moves no data.
//!
//! A node leaves in up to two steps. A *removed* node owns no keys, but may still connect and hand
//! over its writes. An *expelled* node is refused by all others.
//!
//! Nodes send their rosters to each other when they connect, and whenever one changes.

use core::fmt;
use core::str::FromStr;
use std::collections::BTreeMap;

use hashring::rendezvous::Rendezvous;
use hashring::{Key, Placement};
use node_io::NodeId;
use replication_core::{Member, MemberSet};
use serde::{Deserialize, Serialize};

/// The maximum number of nodes that a mesh can ever have. Each has its own slot in every CRDT.
pub const NODES_MAX: usize = 16;
/// How many nodes own a key.
pub const COPIES: usize = 3;

/// The number of a node, from 1 to [`NODES_MAX`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "u8")]
pub struct Id(u8);

impl Id {
    /// All ids, in order.
    pub fn all() -> impl Iterator<Item = Self> {
        (1..).take(NODES_MAX).map(Self)
    }

    /// The id as `node-io` knows it.
    pub fn node_id(self) -> NodeId {
        NodeId::new(self.0.into())
    }

    /// The id as operators write it.
    pub fn number(self) -> u8 {
        self.0
    }

    /// The node's index in CRDTs and in sets of owners, which is its number minus one.
    pub fn member(self) -> Member {
        Member::new(usize::from(self.0 - 1)).expect("ids are small")
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl TryFrom<u8> for Id {
    type Error = String;

    fn try_from(number: u8) -> Result<Self, String> {
        if (1..=NODES_MAX).contains(&number.into()) {
            Ok(Self(number))
        } else {
            Err(format!("an id is a number from 1 to {NODES_MAX}"))
        }
    }
}

impl FromStr for Id {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Text that is not a number gets the same error as the invalid id 0.
        Self::try_from(text.trim().parse().unwrap_or(0))
    }
}

/// The roster's entry for one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// Chosen at random when the node's directory was created. A node that has lost its directory
    /// gets a new incarnation, and must not reuse its id.
    pub incarnation: u64,
    /// A version, which counts how often the node has moved, and its current address. The greater
    /// pair wins a merge. The version `u64::MAX` marks an expelled node.
    pub address: (u64, String),
    /// Whether the node is removed, and so owns no keys. This is permanent.
    pub is_removed: bool,
}

impl Entry {
    /// The result of merging the entries of two nodes that were given the same id. It counts as
    /// expelled. No directory has this incarnation.
    const CONFLICT: Self = Self {
        incarnation: 0,
        address: NO_ADDRESS,
        is_removed: true,
    };

    /// The entry of an id that no node may take, because data restored from a backup uses its slot
    /// in the CRDTs. It counts as expelled.
    pub const RESERVED: Self = Self {
        incarnation: 1,
        address: NO_ADDRESS,
        is_removed: true,
    };

    /// The entry of a node with a new directory.
    ///
    /// # Errors
    /// The operating system has no random numbers.
    pub fn new(address: &str) -> Result<Self, node_io::Error> {
        Ok(Self {
            // The incarnations 0 and 1 mark `CONFLICT` and `RESERVED`.
            incarnation: node_io::random()?.max(Self::RESERVED.incarnation + 1),
            address: (0, address.into()),
            is_removed: false,
        })
    }

    /// Expels the node permanently, because its data may be older than deletions that the mesh has
    /// forgotten.
    pub fn expel(&mut self) {
        self.address = NO_ADDRESS;
        self.is_removed = true;
    }

    /// Whether all nodes refuse connections with this one.
    pub fn is_expelled(&self) -> bool {
        self.address.0 == NO_ADDRESS.0
    }

    /// Whether two nodes were given its id.
    pub fn is_conflict(&self) -> bool {
        *self == Self::CONFLICT
    }
}

/// The address of an expelled node. It wins every merge.
const NO_ADDRESS: (u64, String) = (u64::MAX, String::new());

/// A roster without its addresses. Two nodes with equal views place all keys alike.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct View {
    /// The nodes that own keys.
    pub members: MemberSet,
    /// The members, and the removed nodes that are not expelled.
    pub admitted: MemberSet,
    /// All ids that are taken.
    pub known: MemberSet,
}

/// All nodes that have ever belonged to the mesh.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Roster(pub BTreeMap<Id, Entry>);

impl Roster {
    /// Merges `other`, and returns whether anything changed. Two nodes with one id are both
    /// expelled.
    pub fn join(&mut self, other: &Self) -> bool {
        let before = self.clone();
        for (id, theirs) in &other.0 {
            let own = self.0.entry(*id).or_insert_with(|| theirs.clone());
            if own.incarnation == theirs.incarnation {
                own.address = own.address.clone().max(theirs.address.clone());
                own.is_removed |= theirs.is_removed;
            } else {
                *own = Entry::CONFLICT;
            }
        }
        *self != before
    }

    /// Whether the roster has only ever had one node. Reserved ids do not count.
    pub fn is_alone(&self) -> bool {
        let nodes = self.0.values().filter(|entry| **entry != Entry::RESERVED);
        nodes.count() == 1
    }

    /// Whether node `id` is removed, and a member or the node `me` has its address now.
    pub fn is_replaced(&self, id: Id, me: Id) -> bool {
        let old = &self.0[&id];
        let is_successor = |(other, entry): (&Id, &Entry)| {
            (!entry.is_removed || *other == me) && entry.address.1 == old.address.1
        };
        old.is_removed && self.0.iter().any(is_successor)
    }

    /// Whether both rosters have a node with the same id and incarnation, which makes them rosters
    /// of the same mesh.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.0.iter().any(|(id, own)| {
            // Conflicts and reserved ids have the same incarnation in every mesh.
            let is_random = own.incarnation > Entry::RESERVED.incarnation;
            is_random && other.0.get(id).map(|theirs| theirs.incarnation) == Some(own.incarnation)
        })
    }

    /// The placement of keys on this roster's members.
    pub fn owners(&self) -> Owners {
        let ids = |is_included: fn(&Entry) -> bool| -> MemberSet {
            let entries = self.0.iter().filter(|(_, entry)| is_included(entry));
            entries.map(|(id, _)| id.member()).collect()
        };
        let admitted = ids(|entry| !entry.is_expelled());
        let known = ids(|_| true);

        // The last members may have been removed on different sides of a partition, which leaves
        // none. All admitted nodes own the keys then.
        let mut members = ids(|entry| !entry.is_removed);
        if members.is_empty() {
            members = admitted;
        }

        Owners {
            view: View {
                members,
                admitted,
                known,
            },
            placement: Rendezvous::new(self.0.keys().map(|id| id.0).collect())
                .expect("a node knows itself"),
        }
    }
}

/// Places keys on nodes, by rendezvous hashing.
#[derive(Debug)]
pub struct Owners {
    /// The sets of nodes in the roster that this placement was made from.
    pub view: View,
    placement: Rendezvous<u8, Vec<u8>>,
}

impl Owners {
    /// All known nodes, in the order of preference for `key`. The order of two nodes does not
    /// depend on the others.
    pub fn in_order(&self, key: Key) -> impl Iterator<Item = Id> {
        self.placement.offers(key).map(Id)
    }

    /// The owners of a key.
    pub fn of(&self, key: Key) -> MemberSet {
        self.among(key, self.view.members)
    }

    /// The owners that a key has in a mesh of these members.
    pub fn among(&self, key: Key, members: MemberSet) -> MemberSet {
        if members.len() <= COPIES {
            return members;
        }
        let order = self.in_order(key).map(Id::member);
        order
            .filter(|member| members.contains(*member))
            .take(COPIES)
            .collect()
    }
}
