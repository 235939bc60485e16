//! A node's permutation of the table's entries.

use crate::bits::{halves, part};
use crate::partitions::ranges;
use crate::{Identifier, Key};

/// A permutation with a starting offset and a fixed step. It visits every entry once, because the
/// step is coprime with the table's length.
#[derive(Clone, Copy)]
pub(super) struct Permutation {
    /// The next entry, below `entries`.
    pub(super) next: u32,
    /// At least 1, and below `entries` if that is more than 1.
    pub(super) step: u32,
}

impl Permutation {
    /// The walk of `node` over a table of `entries`.
    pub(super) fn new<I: Identifier>(node: I, entries: u32) -> Self {
        let (first, step) = halves(draw(node));
        let shorter = entries.saturating_sub(1);
        let mut step = 1 + part(shorter, step);
        // `entries - 1` is coprime with `entries`, so the search terminates.
        while step < shorter && gcd(entries, step) > 1 {
            step += 1;
        }
        Self {
            next: part(entries, first),
            step,
        }
    }

    /// The next entry.
    #[inline]
    pub(super) fn advance(&mut self, entries: u32) -> u32 {
        let entry = self.next;
        let to_end = entries.saturating_sub(self.step);
        self.next = match entry.checked_sub(to_end) {
            Some(wrapped) => wrapped,
            None => entry + self.step,
        };
        entry
    }
}

/// The first entry in the permutation of `node` that it owns.
pub(super) fn home<I: Identifier>(node: I, table: &[I]) -> Option<usize> {
    let entries = ranges::count(table);
    let has = |entry: &usize| table.get(*entry) == Some(&node);
    // That is nearly always the very first one, which avoids computing the step.
    let first = part(entries, halves(draw(node)).0);
    Some(ranges::index(first)).filter(has).or_else(|| {
        let mut order = Permutation::new(node, entries);
        (0..entries)
            .map(|_| ranges::index(order.advance(entries)))
            .find(has)
    })
}

/// The hash that seeds a node's permutation. It differs from the key with the same number.
fn draw<I: Identifier>(node: I) -> u64 {
    Key::number(node.into()).again(1).hash()
}

const fn gcd(mut a: u32, mut b: u32) -> u32 {
    while let Some(rest) = a.checked_rem(b) {
        (a, b) = (b, rest);
    }
    a
}
