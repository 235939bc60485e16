//! A node's permutation of the entries of a Maglev table: the order in which it prefers them.
//!
//! While the table is populated, each node claims the next free entry in its own permutation. The
//! permutation depends only on the node's identifier and the table's length, `entries`. So a node
//! keeps most of its entries when other nodes join or leave.

use crate::bits::{halves, uniform_below};
use crate::partitions::ranges;
use crate::{Identifier, Key};

/// A permutation with a starting offset and a fixed step. It visits every entry once, because the
/// step is coprime with the table's length.
#[derive(Clone, Copy)]
pub(super) struct Permutation {
    /// The next entry, below `entries`.
    pub(super) next: u32,
    /// The distance between consecutive entries. It is at least 1, and below `entries` if that is
    /// more than 1.
    pub(super) step: u32,
}

impl Permutation {
    /// The permutation of `node` for a table with `entries` entries.
    pub(super) fn new<I: Identifier>(node: I, entries: u32) -> Self {
        let (first, step) = halves(node_hash(node));
        let step_max = entries.saturating_sub(1);
        let mut step = 1 + uniform_below(step_max, step);
        // Take the next step that is coprime with `entries`. At the latest, that is `entries - 1`.
        while step < step_max && gcd(entries, step) > 1 {
            step += 1;
        }
        Self {
            next: uniform_below(entries, first),
            step,
        }
    }

    /// Returns the next entry, and advances by one step, modulo `entries`.
    #[inline]
    pub(super) fn advance(&mut self, entries: u32) -> u32 {
        let entry = self.next;
        // Comparing with the distance to the end avoids both a division and an overflow.
        let to_end = entries.saturating_sub(self.step);
        self.next = match entry.checked_sub(to_end) {
            Some(wrapped) => wrapped,
            None => entry + self.step,
        };
        entry
    }
}

/// Returns the first entry in the permutation of `node` that the table assigns to that node, or
/// `None` if it has no entry.
pub(super) fn first_owned_entry<I: Identifier>(node: I, table: &[I]) -> Option<usize> {
    let entries = ranges::count(table);
    let is_owned = |entry: &usize| table.get(*entry) == Some(&node);
    // A node nearly always owns the first entry of its permutation. Checking that first avoids
    // computing the step.
    let first = uniform_below(entries, halves(node_hash(node)).0);
    Some(ranges::index(first)).filter(is_owned).or_else(|| {
        let mut permutation = Permutation::new(node, entries);
        (0..entries)
            .map(|_| ranges::index(permutation.advance(entries)))
            .find(is_owned)
    })
}

/// The hash that seeds a node's permutation. It is rehashed so that it differs from
/// `Key::number(node)`.
fn node_hash<I: Identifier>(node: I) -> u64 {
    Key::number(node.into()).again(1).hash()
}

const fn gcd(mut a: u32, mut b: u32) -> u32 {
    while let Some(rest) = a.checked_rem(b) {
        (a, b) = (b, rest);
    }
    a
}
