//! Upper bounds on the members that a sorted set command touches, and on the work that it takes.
//!
//! Cost estimates and reads use them to refuse an expensive request before it runs. Work is counted
//! in the *steps* of the request [budget](crate::base::budget): one step is one byte of a reply, or
//! work that takes about as long. Replicas must agree on which log entries exceed the budget, so
//! these numbers are part of the log's format.

use super::Size;
use crate::base::budget::{ITEM, scan};
use crate::state::store::{Footprint, VALUE_BYTES_MAX, Value};

/// The greatest member length, in bytes, in each class (bucket) of the `Lengths` histogram.
const CLASSES: [usize; 8] = [
    1 << 6,
    1 << 8,
    1 << 10,
    1 << 12,
    1 << 14,
    1 << 16,
    1 << 18,
    VALUE_BYTES_MAX,
];

impl Size {
    /// The size of a sorted set, a set or a list. Any other value counts as empty.
    pub(super) fn of(value: Option<Value<'_>>) -> Self {
        let (len, bytes) = match value {
            Some(Value::SortedSet(set)) => (set.len(), set.lengths.bytes),
            Some(Value::Set(set)) => (set.len(), set.footprint()),
            Some(Value::List(list)) => (list.len(), list.footprint()),
            _ => (0, 0),
        };
        Self { len, bytes }
    }

    pub(super) fn times(self, factor: usize) -> Self {
        Self {
            len: self.len.saturating_mul(factor),
            bytes: self.bytes.saturating_mul(factor),
        }
    }

    /// A bound on the size of any `len` of these members.
    pub(super) fn at_most(self, len: usize) -> Self {
        Self {
            len: self.len.min(len),
            bytes: self.bytes.min(len.saturating_mul(VALUE_BYTES_MAX)),
        }
    }

    /// The steps for finding or returning each member once.
    pub(super) fn steps(self) -> usize {
        self.len.saturating_mul(ITEM).saturating_add(self.bytes)
    }

    /// The steps for inserting each member into both trees of a sorted set.
    pub(super) fn insertion_steps(self) -> usize {
        self.steps().saturating_mul(2)
    }

    /// The steps for removing each member, whose bytes are hashed but not copied.
    pub(super) fn removal_steps(self) -> usize {
        let bytes = scan(self.bytes);
        Self { bytes, ..self }.steps()
    }
}

/// A histogram of the lengths of a set's members. It bounds the cost of a range without visiting
/// its members.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Lengths {
    /// The number of members in each of the `CLASSES`.
    counts: [u32; CLASSES.len()],
    /// The exact total length of all members.
    bytes: usize,
}

impl Lengths {
    pub(super) fn add(&mut self, member: &[u8]) {
        *self.count(member) += 1;
        self.bytes += member.len();
    }

    pub(super) fn remove(&mut self, member: &[u8]) {
        *self.count(member) -= 1;
        self.bytes -= member.len();
    }

    /// An upper bound on the size of any `wanted` members, in constant time.
    pub(super) fn longest(&self, wanted: usize) -> Size {
        // Take members from the longest class downwards, each at the greatest length of its class.
        let mut size = Size::default();
        for (count, bytes) in self.counts.into_iter().zip(CLASSES).rev() {
            let taken = (wanted - size.len).min(count as usize);
            size = size.plus(Size { len: 1, bytes }.times(taken));
        }
        size.bytes = size.bytes.min(self.bytes);
        size
    }

    /// The counter of the class that `member` belongs to.
    fn count(&mut self, member: &[u8]) -> &mut u32 {
        let class = CLASSES.iter().position(|max| member.len() <= *max);
        &mut self.counts[class.unwrap_or(CLASSES.len() - 1)]
    }
}
