//! A minimal state machine whose replicas cannot match by accident.

use hashring::hash::fnv1a64;
use raft_core::{Entry, EntryId};

use crate::State;

/// A digest of all commands, in their order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Tally(u64);

impl Tally {
    /// Bytes of a snapshot.
    pub const BYTES: usize = size_of::<u64>();

    /// The digest.
    #[must_use]
    pub fn digest(self) -> u64 {
        self.0
    }
}

impl State for Tally {
    fn apply(&mut self, command: &Entry<'_>) {
        let links = [self.0, command.id.index.value(), fnv1a64(command.payload)];
        let mut bytes = [0; 3 * size_of::<u64>()];
        for (place, link) in bytes.chunks_exact_mut(size_of::<u64>()).zip(links) {
            place.copy_from_slice(&link.to_le_bytes());
        }
        self.0 = fnv1a64(&bytes);
    }

    fn save(&self, _: EntryId, snapshot: &mut [u8]) -> usize {
        let bytes = self.0.to_le_bytes();
        snapshot
            .iter_mut()
            .zip(bytes)
            .for_each(|(to, from)| *to = from);
        bytes.len()
    }

    fn load(snapshot: &[u8]) -> Option<Self> {
        let bytes = snapshot.try_into().ok()?;
        Some(Tally(u64::from_le_bytes(bytes)))
    }
}
