//! The sorted set type: distinct members in the order of their scores.
//!
//! Finding a member, a rank or the end of a range takes logarithmic time. `SORT` is here too,
//! because it shares its scores, its limits and its access to other types with `ZUNION`.
//!
//! This file connects the type to the store by implementing `ValueType`. `members` has the storage,
//! `command` the parsers, `changes` the writes, `answer` the reads, and `cost` the estimates for
//! the request [budget](crate::base::budget). `geo` builds the geospatial commands on sorted sets.

mod answer;
mod changes;
mod combine;
mod command;
mod cost;
mod geo;
mod interval;
mod members;
mod operation;
mod score;
mod size;
mod sort;
#[cfg(test)]
mod tests;

use std::io;

use super::{EmitCommand, End, Flush, Size, ValueType};
use crate::state::operation::{DecodeError, Layout};
use crate::state::store::Input;
pub use answer::SortedSetRead;
pub use changes::Popped;
pub(super) use command::COMMANDS;
pub(crate) use geo::COMMANDS as GEO_COMMANDS;
pub use geo::Places;
pub use members::SortedSet;
pub use operation::SortedSetChange;
pub use score::Score;

impl ValueType for SortedSet {
    const NAME: &str = "zset";

    fn supply(&self) -> usize {
        self.len()
    }

    fn digest(&self) -> u64 {
        self.digest
    }

    fn save(&self, out: &mut Vec<u8>, flush: &mut Flush<'_>) {
        super::members::save(self.iter(), out, flush);
    }

    fn load(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let mut set = Self::default();
        for _ in 0..input.take::<u64>()? {
            // `item` may run the closure again with more input, so insert only a complete pair.
            input.item(|rest| Layout::take(rest).map(|pair| _ = set.insert(pair)))?;
        }
        // No key holds an empty set.
        (set.len() > 0).then_some(set).ok_or(DecodeError::Length)
    }

    fn export(&self, key: &[u8], emit: &mut EmitCommand<'_>) -> io::Result<()> {
        self.iter()
            .try_for_each(|(score, member)| emit(&[b"ZADD", key, score.text().as_bytes(), member]))
    }
}
