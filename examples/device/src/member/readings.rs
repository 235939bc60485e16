//! The latest reading of every meter.
//!
//! A meter only counts up, so the larger reading is the later one, and a delayed or duplicated
//! command changes nothing.

use raft_core::{Entry, EntryId};

use super::MEMBERS_MAX;
use crate::State;

const VALUE_BYTES: usize = size_of::<u32>();

/// The latest reading of each member's meter.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Readings([u32; MEMBERS_MAX]);

impl Readings {
    /// Bytes of a snapshot.
    pub const BYTES: usize = MEMBERS_MAX * VALUE_BYTES;

    /// The latest reading of the member with this address.
    #[must_use]
    pub fn of(&self, address: u8) -> Option<u32> {
        self.0.get(usize::from(address).checked_sub(1)?).copied()
    }

    /// Encodes the command that reports a meter's current reading.
    pub(super) fn command(address: u8, value: u32) -> [u8; 1 + VALUE_BYTES] {
        let [a, b, c, d] = value.to_le_bytes();
        [address, a, b, c, d]
    }
}

impl State for Readings {
    fn apply(&mut self, command: &Entry<'_>) {
        if let [address, value @ ..] = command.payload
            && let Ok(value) = value.try_into()
            && let Some(place) = usize::from(*address).checked_sub(1)
            && let Some(reading) = self.0.get_mut(place)
        {
            *reading = (*reading).max(u32::from_le_bytes(value));
        }
    }

    fn save(&self, _: EntryId, snapshot: &mut [u8]) -> usize {
        let places = snapshot.chunks_exact_mut(VALUE_BYTES);
        places
            .zip(self.0)
            .for_each(|(place, value)| place.copy_from_slice(&value.to_le_bytes()));
        Self::BYTES
    }

    fn load(snapshot: &[u8]) -> Option<Self> {
        let mut readings = Self::default();
        let (values, rest) = snapshot.as_chunks::<VALUE_BYTES>();
        if values.len() != MEMBERS_MAX || !rest.is_empty() {
            return None;
        }
        for (reading, value) in readings.0.iter_mut().zip(values) {
            *reading = u32::from_le_bytes(*value);
        }
        Some(readings)
    }
}
