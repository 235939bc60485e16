//! The replicated state: a map, and the position and members of the log.

use std::collections::BTreeMap;

use paxos_core::multi::{Entry, Slot};
use paxos_core::quorum::MemberSet;
use paxos_core::{Epoch, HeapBytes};
use serde::{Deserialize, Serialize};

use super::Result;

/// An encoded [`Put`]. In a stop it is the set of the next members.
pub(crate) type Command = HeapBytes<Box<[u8]>, 1_024>;

#[derive(Serialize, Deserialize)]
pub(crate) struct Put {
    /// The client numbers its writes from 0.
    pub(crate) sequence: u64,
    pub(crate) key: u64,
    pub(crate) value: String,
}

pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>> {
    Ok(postcard::to_extend(value, Vec::new())?)
}

/// A snapshot is the encoding of this whole struct, so the epoch is stored with the map.
#[derive(Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) map: BTreeMap<u64, String>,
    /// The number of the client's next write. With several clients, keep one for each.
    pub(crate) next_sequence: u64,
    applied: u64,
    epoch: u32,
    members: u64,
}

impl State {
    pub(crate) fn new(members: MemberSet) -> Self {
        Self {
            map: BTreeMap::new(),
            next_sequence: 0,
            applied: 0,
            epoch: Epoch::FIRST.number(),
            members: members.bits(),
        }
    }

    /// The first slot that the state does not contain.
    pub(crate) fn applied(&self) -> Slot {
        Slot::new(self.applied)
    }

    pub(crate) fn epoch(&self) -> Result<Epoch> {
        Ok(Epoch::new(self.epoch).ok_or("all epochs are used up")?)
    }

    pub(crate) fn members(&self) -> MemberSet {
        MemberSet::from_bits(self.members)
    }

    /// Applies the entry of the next slot. An error stops every node, so check what you propose.
    pub(crate) fn apply(&mut self, entry: &Entry<Command>) -> Result {
        match entry {
            Entry::Noop => {}
            Entry::Command(command) => {
                // A write can be chosen twice, or without the one before it.
                let put: Put = postcard::from_bytes(command)?;
                if put.sequence == self.next_sequence {
                    self.map.insert(put.key, put.value);
                    self.next_sequence += 1;
                }
            }
            Entry::Stop(members) => {
                self.members = postcard::from_bytes(members)?;
                self.epoch += 1;
            }
        }
        self.applied += 1;
        Ok(())
    }
}
