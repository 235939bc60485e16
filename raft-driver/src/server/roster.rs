//! The replicated list of members: who belongs to the cluster, at which address, and with a vote.
//!
//! A call such as `add` is a command that changes this list, so it works at any member and survives
//! a change of leader. The leader then brings Raft's configuration in line with the list. A node
//! with an empty directory is admitted only if it is on the list.

use std::collections::BTreeMap;

use node_io::ClusterId;
use node_io::peer::Predecessor;
use quorum::NodeId;
use raft_core::{EntryId, GroupId};
use serde::{Deserialize, Serialize};

use super::Refusal;
use super::envelope::Verdict;
use super::prelude::*;
use crate::member::MEMBERS_MAX;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Listing {
    pub(super) address: String,
    pub(super) is_voter: bool,
}

/// The order of the variants is stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Change {
    /// The first list of a cluster that was bootstrapped, restored or recovered.
    Begin(BTreeMap<u64, Listing>),
    /// It also changes a member's address, and takes no vote away.
    Add(u64, Listing),
    Promote(u64),
    Demote(u64),
    Remove(u64),
    Transfer(Option<u64>),
    /// On a host of many groups: these are the voters, unless a later revision has said otherwise.
    Place(u64, Vec<u64>),
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Roster {
    /// The cluster that it is for. A restored or recovered cluster inherits another one's list.
    group: Option<u64>,
    members: BTreeMap<u64, Listing>,
    /// The version of the state machine that a member needs at least. A snapshot has it after its
    /// header, where commit 14c6d6c0 does not look.
    #[serde(skip)]
    pub(super) floor: u8,
    /// That of the last [`Change::Place`], or zero. A snapshot has it after the floor.
    #[serde(skip)]
    pub(super) revision: u64,
}

impl Roster {
    /// The list for a backup. It has no floor and no revision, which a restored cluster must not
    /// inherit.
    pub(super) fn for_backup<'a>(
        cluster: GroupId,
        addresses: impl Iterator<Item = (u64, &'a String)>,
    ) -> Self {
        let listing = |(id, address): (u64, &String)| {
            let (address, is_voter) = (address.clone(), true);
            (id, Listing { address, is_voter })
        };
        Roster {
            group: Some(cluster.value()),
            members: addresses.map(listing).collect(),
            ..Roster::default()
        }
    }

    /// The cluster of this list, for a successor whose log ends at `last`.
    pub(super) fn predecessor(&self, last: EntryId) -> Option<Predecessor> {
        Some(Predecessor {
            cluster: ClusterId::new(self.group?),
            addresses: self.members.values().map(|it| it.address.clone()).collect(),
            last: (last.term.value().into(), last.index.value()),
        })
    }

    pub(super) fn raise_floor(&mut self, version: u8) {
        self.floor = self.floor.max(version);
    }

    pub(super) fn is_of(&self, group: GroupId) -> bool {
        self.group == Some(group.value())
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&Listing> {
        self.members.get(&node.value())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (NodeId, &Listing)> {
        self.members.iter().map(|(id, it)| (NodeId::new(*id), it))
    }

    /// Applies a committed change. Returns `None` if it came before the cluster's first list.
    pub(super) fn apply(
        &mut self,
        group: GroupId,
        verdict: Verdict,
        change: &Change,
    ) -> Option<Result<(), Refusal>> {
        if self.is_of(group) {
            return Some(self.change(verdict, change));
        }
        let Change::Begin(members) = change else {
            return None;
        };
        (self.group, self.members) = (Some(group.value()), members.clone());
        Some(Ok(()))
    }

    fn change(&mut self, verdict: Verdict, change: &Change) -> Result<(), Refusal> {
        let voters = self.members.values().filter(|it| it.is_voter).count();
        let is_full = self.members.len() >= MEMBERS_MAX;
        let stranger = |id: &u64| Refusal::NotAMember(NodeId::new(*id));
        match change {
            Change::Begin(_) => {}
            Change::Add(id, listing) => match self.members.get_mut(id) {
                Some(known) => {
                    known.address.clone_from(&listing.address);
                    known.is_voter |= listing.is_voter;
                }
                None if is_full => return Err(Refusal::TooManyMembers),
                None => drop(self.members.insert(*id, listing.clone())),
            },
            Change::Promote(id) => self.members.get_mut(id).ok_or(stranger(id))?.is_voter = true,
            Change::Demote(id) | Change::Remove(id) => {
                let known = self.members.get_mut(id).ok_or(stranger(id))?;
                if known.is_voter && voters == 1 {
                    return Err(Refusal::LastVoter);
                }
                match verdict {
                    Verdict::Accepted => {}
                    Verdict::Refused => return Err(Refusal::NoQuorum),
                    Verdict::Postponed => return Ok(()),
                }
                known.is_voter = false;
                if let Change::Remove(_) = change {
                    self.members.remove(id);
                }
            }
            Change::Transfer(Some(id)) => {
                if !self.members.get(id).ok_or(stranger(id))?.is_voter {
                    return Err(Refusal::NotAVoter(NodeId::new(*id)));
                }
                if verdict == Verdict::Refused {
                    return Err(Refusal::NoQuorum);
                }
            }
            Change::Transfer(None) if voters == 1 => return Err(Refusal::LastVoter),
            Change::Transfer(None) => {}
            Change::Place(revision, _) if *revision <= self.revision => {}
            Change::Place(revision, voters) => {
                let (address, is_voter) = (String::new(), true);
                let listing = Listing { address, is_voter };
                self.members = voters.iter().map(|id| (*id, listing.clone())).collect();
                self.revision = *revision;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_with_an_old_catalog_brings_no_member_back() {
        let (mut roster, group) = (Roster::default(), GroupId::new(1));
        let (moved, old) = (Change::Place(5, vec![1, 4]), Change::Place(3, vec![1, 3]));
        for change in [Change::Begin(BTreeMap::new()), moved, old] {
            assert_eq!(
                roster.apply(group, Verdict::Accepted, &change),
                Some(Ok(()))
            );
        }
        assert!(roster.members.keys().eq(&[1, 4]));
    }
}
