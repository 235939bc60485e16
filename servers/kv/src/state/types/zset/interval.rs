//! Ranges of a sorted set, as `ZRANGE`, `ZCOUNT` and `ZREMRANGEBY*` give them: by rank, by score,
//! or by *name* (the member's bytes, `BYLEX`).
//!
//! A *rank* is a member's position in ascending order, from 0. Reads, changes and cost estimates
//! all resolve a range to ranks first. The types here are also stored in the log.

use core::ops::Range;

use super::{End, Score, SortedSet};
use crate::state::operation::layout;
use crate::state::types::ranks_between;

/// A boundary between neighbouring members: one end of a range of scores or names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut<'a> {
    /// Before all members.
    Start,
    /// After all members.
    End,
    /// Before the members with this score, or after them if `is_behind` is set.
    Score { score: Score, is_behind: bool },
    /// Before the member with this name, or after it if `is_behind` is set.
    Name { name: &'a [u8], is_behind: bool },
}

/// A contiguous range of members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interval<'a> {
    /// An inclusive range of ranks. Negative ranks count from the end.
    Ranks { first: i64, last: i64 },
    /// The members between two cuts.
    Between { min: Cut<'a>, max: Cut<'a> },
}

/// The members that `ZRANGE` selects: up to `count` of an interval, after skipping `offset` from
/// one end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Selection<'a> {
    pub(super) interval: Interval<'a>,
    /// The end at which counting begins: `Back` for a reversed range.
    pub(super) from: End,
    pub(super) offset: u64,
    /// The most members to select. A client's negative count becomes a huge one, and so means no
    /// limit.
    pub(super) count: u64,
}

// The `layout!` lists define the encoding: the number of each variant, and the order of the fields.
// They must never change, because existing logs have to stay readable.
layout!(enum Cut<'a> {
    1 Start {}
    2 End {}
    3 Score { score, is_behind }
    4 Name { name, is_behind }
});
layout!(enum Interval<'a> {
    1 Ranks { first, last }
    2 Between { min, max }
});
layout!(struct Selection<'a> { interval, from, offset, count });

impl Cut<'_> {
    /// The number of members before the cut.
    fn rank(self, set: &SortedSet) -> usize {
        // `false < true`, so an equal member comes before the cut exactly if `is_behind` is set.
        let is_before = |(own_score, member): (Score, &[u8])| match self {
            Self::Start => false,
            Self::End => true,
            Self::Score { score, is_behind } => (own_score, false) < (score, is_behind),
            Self::Name { name, is_behind } => (member, false) < (name, is_behind),
        };
        if !self.is_name() || set.common_score().is_some() {
            return set.partition_point(is_before);
        }

        // The scores differ, so the names may be out of order, and Redis leaves the result
        // unspecified. Replicas still have to agree on it, so this binary search goes by rank and
        // does not follow the shape of the tree, which differs between them.
        let mut low = 0;
        let mut high = set.len();
        while low < high {
            let middle = low.midpoint(high);
            if set.nth(middle).is_some_and(is_before) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    pub(super) fn is_name(self) -> bool {
        matches!(self, Self::Name { .. })
    }
}

impl Interval<'_> {
    /// The ranks in the interval, clamped to the set. Empty if the ends are in the wrong order.
    pub(super) fn ranks(self, set: &SortedSet) -> Range<usize> {
        match self {
            Self::Ranks { first, last } => ranks_between(first, last, set.len()),
            Self::Between { min, max } => {
                let start = min.rank(set);
                start..start.max(max.rank(set))
            }
        }
    }
}

impl Selection<'_> {
    /// The ranks of the selected members, in ascending order whatever the direction.
    pub(super) fn ranks(self, set: &SortedSet) -> Range<usize> {
        self.from
            .part(self.interval.ranks(set), self.offset, self.count)
    }
}
