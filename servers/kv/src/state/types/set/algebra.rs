//! Unions, intersections and differences of sets, and bounds on their cost.
//!
//! The reads (`SUNION`, `SINTER`, `SDIFF`, `SINTERCARD`) and the `*STORE` writes share this code.
//! They check the bound first, so that an expensive request is refused before it runs. Work is
//! counted in the *steps* of the request [budget](crate::base::budget): one step is one byte of a
//! reply, or work that takes about as long.

use super::{Set, Size};
use crate::base::budget::{ITEM, scan};
use crate::base::timestamp::Timestamp;
use crate::state::operation::{Strings, layout};
use crate::state::store::member::Hashed;
use crate::state::store::{Footprint, Store, WrongType};

/// How sets or sorted sets are combined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    /// The members of any set.
    Union,
    /// The members of all sets.
    Intersection,
    /// The members of the first set and of no other.
    Difference,
}

layout!(enum Operator {
    1 Union {}
    2 Intersection {}
    3 Difference {}
});

impl Set {
    /// The number of members, and the bytes of memory that they take.
    pub(super) fn size(&self) -> Size {
        Size {
            len: self.len(),
            bytes: self.members.footprint(),
        }
    }
}

impl Size {
    /// The steps for looking up each member in another set. Both sets have the same order, so the
    /// lookups hit the CPU cache and cost half of the usual.
    pub(super) fn lookup_steps(self) -> usize {
        self.len
            .saturating_mul(ITEM / 2)
            .saturating_add(scan(self.bytes))
    }
}

impl Operator {
    /// Returns upper bounds on the steps for combining `count` operands of these `sizes`, and on
    /// the size of the result. `steps` gives the cost of one pass over an operand.
    pub(in crate::state::types) fn bounds(
        self,
        mut sizes: impl Iterator<Item = Size>,
        count: usize,
        steps: fn(Size) -> usize,
    ) -> (usize, Size) {
        // A union walks all sets once. An intersection walks the smallest set and a difference the
        // first, and both look each member up in the others. The result is a subset of the members
        // that are walked.
        let (walked, passes) = match self {
            Self::Union => (sizes.reduce(Size::plus), 1),
            Self::Intersection => (sizes.min_by_key(|size| steps(*size)), count),
            Self::Difference => (sizes.next(), count),
        };
        let walked = walked.unwrap_or_default();
        (steps(walked).saturating_mul(passes), walked)
    }

    /// Returns the members of the result, ordered by hash like those of any set.
    pub(super) fn combine(self, sets: &[Set]) -> Vec<&Hashed> {
        match (self, sets) {
            (Self::Intersection, _) => candidates(sets)
                .filter(|key| is_common(key, sets))
                .collect(),
            (Self::Difference, [first, others @ ..]) => {
                let is_only_in_first =
                    |key: &&Hashed| others.iter().all(|set| set.members.get(*key).is_none());
                keys(first).filter(is_only_in_first).collect()
            }
            (Self::Union, _) | (Self::Difference, []) => {
                // Each set is already sorted, and the stable sort merges such runs cheaply.
                let mut all: Vec<_> = sets.iter().flat_map(keys).collect();
                all.sort();
                all.dedup();
                all
            }
        }
    }
}

/// The sets at `keys`, as cheap clones that share their memory with the map. A missing key counts
/// as an empty set.
pub(super) fn operands(
    store: &Store,
    keys: Strings<'_>,
    now: Timestamp,
) -> Result<Vec<Set>, WrongType> {
    let operand = |key| Ok(store.get(key, now)?.cloned().unwrap_or_default());
    keys.iter().map(operand).collect()
}

/// The members of the smallest set, which are the only candidates for the intersection.
pub(super) fn candidates(sets: &[Set]) -> impl Iterator<Item = &Hashed> {
    let smallest = sets.iter().min_by_key(|set| set.size().lookup_steps());
    smallest.into_iter().flat_map(keys)
}

/// Whether all sets contain the member `key`.
pub(super) fn is_common(key: &Hashed, sets: &[Set]) -> bool {
    sets.iter().all(|set| set.members.get(key).is_some())
}

/// The members of a set with their hashes, which are the keys of its tree.
fn keys(set: &Set) -> impl Iterator<Item = &Hashed> {
    set.members.iter().map(|(key, ())| key)
}
