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

use resp::encode::Encoder;

use super::{Context, EmitCommand, Flush, ValueType};
use crate::base::timestamp::Timestamp;
use crate::state::command::table::Specification;
use crate::state::operation::{DecodeError, Layout, Strings};
use crate::state::store::{Estimate, Input, Outcome, Store, WrongType};
pub use answer::SortedSetRead;
pub use changes::Popped;
pub(crate) use geo::COMMANDS as GEO_COMMANDS;
pub use geo::Places;
pub use members::SortedSet;
pub use operation::SortedSetChange;
pub use score::Score;

impl ValueType for SortedSet {
    const NAME: &str = "zset";
    const COMMANDS: &[Specification] = command::COMMANDS;

    type Change<'a> = SortedSetChange<'a>;
    type Read<'a> = SortedSetRead<'a>;

    fn event(change: &SortedSetChange<'_>) -> &'static str {
        change.event()
    }

    fn only_deletes(change: &SortedSetChange<'_>) -> bool {
        use SortedSetChange::{Pop, Remove, RemoveRange};
        matches!(change, Remove { .. } | RemoveRange { .. } | Pop { .. })
    }

    fn other_keys<'a>(change: &Self::Change<'a>, visit: &mut dyn FnMut(&'a [u8])) {
        change.other_keys(visit);
    }

    fn other_keys_read<'a>(read: &Self::Read<'a>, visit: &mut dyn FnMut(&'a [u8])) {
        if let SortedSetRead::Combine(combination, _) | SortedSetRead::CountCommon(combination, _) =
            read
        {
            combination.keys.iter().skip(1).for_each(visit);
        }
    }

    fn estimate<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], change: Self::Change<'a>) {
        cost::add(estimate, key, change);
    }

    fn apply(
        store: &mut Store,
        key: &[u8],
        change: &SortedSetChange<'_>,
        context: Context,
    ) -> Result<Outcome, WrongType> {
        changes::apply(store, key, change, context.audience)
    }

    fn answer(
        store: &Store,
        key: &[u8],
        read: &SortedSetRead<'_>,
        now: Timestamp,
        encoder: &mut Encoder<'_>,
    ) -> Result<(), WrongType> {
        answer::read(store, key, read, now, encoder)
    }

    fn demand<'a>(change: &Self::Change<'a>) -> Option<(Strings<'a>, u64)> {
        match *change {
            SortedSetChange::Pop { others, count, .. } => Some((others, count)),
            _ => None,
        }
    }

    fn drop_other_sources(change: &mut Self::Change<'_>) {
        if let SortedSetChange::Pop { others, .. } = change {
            *others = Strings::from(&[][..]);
        }
    }

    fn supply(&self) -> usize {
        self.len()
    }

    fn digest(&self) -> u64 {
        self.digest
    }

    fn save(&self, out: &mut Vec<u8>, flush: &mut Flush<'_>) {
        (self.len() as u64).put(out);
        for pair in self.iter() {
            pair.put(out);
            flush(out);
        }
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
