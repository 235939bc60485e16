//! The list type: a sequence of items.
//!
//! The items are kept in a tree, so access at any position takes logarithmic time. A *rank* is a
//! position counted from the left, starting at 0. An *index* comes from a client, and counts from
//! the right if it is negative.
//!
//! This file has the storage. The child modules parse the commands, apply the changes, answer the
//! reads and estimate the costs. The *digest* is a hash of the value that every change updates, so
//! that `WATCH` can compare values in constant time.

mod answer;
mod changes;
mod command;
mod cost;
mod operation;

use core::ops::Range;
use std::io;

use hashring::hash::xx64;

use super::{EmitCommand, End, Flush, ValueType, members, ranks_between};
use crate::state::operation::{DecodeError, Layout};
use crate::state::store::member::Member;
use crate::state::store::{Footprint, Input, Sorted};

pub use answer::{ListRead, Search};
pub(super) use command::COMMANDS;
pub use operation::ListChange;

/// The bytes that a list counts against `--max-memory` besides its items.
const OVERHEAD: usize = 192;

/// A sequence of items, which may repeat.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct List {
    /// The tree has no keys, so it is a plain sequence.
    items: Sorted<(), Member>,
    /// A running hash of all insertions and removals so far. It depends on the history, so
    /// snapshots store it.
    digest: u64,
}

impl List {
    pub(crate) fn len(&self) -> usize {
        self.items.len()
    }

    /// The items from left to right.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> + DoubleEndedIterator {
        self.items.iter().map(|(_, item)| &**item)
    }

    /// Iterates over the items and their ranks, starting at the end `from` and omitting the first
    /// `skipped` items.
    fn walk(&self, from: End, skipped: usize) -> impl Iterator<Item = (usize, &Member)> {
        let ranks = from.part(0..self.len(), skipped as u64, u64::MAX);
        let items = from.walk(ranks.clone().zip(self.items.range(ranks)));
        items.map(|(rank, (_, item))| (rank, item))
    }

    /// The ranks of the items that equal `sought`, starting at the end `from`.
    fn find(&self, from: End, sought: &[u8]) -> impl Iterator<Item = usize> {
        self.walk(from, 0)
            .filter_map(move |(rank, item)| (**item == *sought).then_some(rank))
    }

    /// The ranks of the `count` items at one end. The list must have at least that many.
    ///
    /// For a `count` of 0, the range starts at the rank where a push would insert.
    fn outermost(&self, end: End, count: usize) -> Range<usize> {
        end.part(0..self.len(), 0, count as u64)
    }

    /// Converts an inclusive range of indexes to ranks, clamped to the list.
    fn ranks(&self, first: i64, last: i64) -> Range<usize> {
        ranks_between(first, last, self.len())
    }

    fn insert(&mut self, rank: usize, item: &[u8]) {
        self.insert_with_identity(rank, item.into(), xx64(0, item));
    }

    /// Inserts an item. The digest gets `identity` in place of the item's bytes, so `identity` must
    /// tell the item apart from all others.
    fn insert_with_identity(&mut self, rank: usize, item: Member, identity: u64) {
        self.update_digest([0, rank as u64, identity]);
        self.items.insert_at(rank, (), item);
    }

    fn remove(&mut self, ranks: Range<usize>) {
        match ranks.len() {
            0 => return,
            1 => _ = self.items.remove_at(ranks.start),
            _ => self.items.remove_range(ranks.clone()),
        }
        self.digest_removal(ranks);
    }

    /// Records in the digest that the items with these ranks were removed.
    fn digest_removal(&mut self, ranks: Range<usize>) {
        self.update_digest([1, ranks.start as u64, ranks.end as u64]);
    }

    /// Adds a change to the digest: `[0, rank, identity]` for an insertion, or `[1, start, end]`
    /// for a removal.
    fn update_digest(&mut self, record: [u64; 3]) {
        self.digest = xx64(self.digest, record.map(u64::to_le_bytes).as_flattened());
    }
}

impl<'a> FromIterator<&'a [u8]> for List {
    fn from_iter<I: IntoIterator<Item = &'a [u8]>>(items: I) -> Self {
        let mut list = Self::default();
        for item in items {
            list.insert(list.len(), item);
        }
        list
    }
}

impl Footprint for List {
    fn footprint(&self) -> usize {
        OVERHEAD + self.items.footprint()
    }
}

impl ValueType for List {
    const NAME: &str = "list";

    fn supply(&self) -> usize {
        self.len()
    }

    fn digest(&self) -> u64 {
        self.digest
    }

    fn save(&self, out: &mut Vec<u8>, flush: &mut Flush<'_>) {
        self.digest.put(out);
        members::save(self.iter(), out, flush);
    }

    fn load(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let digest = input.take()?;
        let mut items = Sorted::default();
        members::load(input, |item| items.insert_at(items.len(), (), item))?;
        Ok(Self { items, digest })
    }

    fn export(&self, key: &[u8], emit: &mut EmitCommand<'_>) -> io::Result<()> {
        members::export(b"RPUSH", key, self.iter(), emit)
    }
}
