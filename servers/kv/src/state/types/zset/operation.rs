//! The changes to a sorted set, and their layout in the log.

use super::Score;
use super::combine::{Combination, Operator};
use super::interval::{Cut, End, Interval, Selection};
use super::sort::Sort;
use crate::state::operation::{DecodeError, Layout, Strings, layout};

/// A change to a sorted set. A missing key counts as an empty set, and an empty set is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SortedSetChange<'a> {
    /// `ZADD`.
    Add {
        /// Scores and members, alternating, as the client wrote them.
        pairs: Strings<'a>,
        /// Which additions and updates are allowed.
        rule: Rule,
        /// Whether the reply also counts the members whose score changed (`CH`).
        counts_changes: bool,
    },
    /// `ZINCRBY`, `ZADD INCR`.
    Increment {
        /// The increment, and the member.
        pair: (Score, &'a [u8]),
        /// Which additions and updates are allowed.
        rule: Rule,
    },
    /// `ZREM`.
    Remove {
        /// The members to remove.
        members: Strings<'a>,
    },
    /// `ZREMRANGEBYRANK`, `ZREMRANGEBYSCORE`, `ZREMRANGEBYLEX`.
    RemoveRange {
        /// The range to remove.
        interval: Interval<'a>,
    },
    /// Pops from the first key that exists (`ZPOPMIN`, `ZPOPMAX`, `ZMPOP`, and their blocking
    /// forms).
    Pop {
        /// The keys after the first.
        others: Strings<'a>,
        /// The end to pop from.
        from: End,
        /// The most members to pop.
        count: u64,
        /// The form of the reply.
        shape: Shape,
    },
    /// `ZRANGESTORE`.
    StoreRange {
        /// The key that is read.
        source: &'a [u8],
        /// Which of its members are stored.
        selection: Selection<'a>,
    },
    /// `ZUNIONSTORE`, `ZINTERSTORE`, `ZDIFFSTORE`.
    StoreCombined {
        /// The sources, and how they are combined.
        combination: Combination<'a>,
    },
    /// `SORT STORE`.
    StoreSorted {
        /// The key that gets the list.
        destination: &'a [u8],
        /// The options.
        sort: Sort,
    },
}

/// Which additions and updates the options `NX`, `XX`, `GT` and `LT` allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    pub(super) may_add: bool,
    pub(super) may_raise: bool,
    pub(super) may_lower: bool,
}

/// The form of the reply to a pop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// `ZPOPMIN` without a count.
    Pair,
    /// `ZPOPMIN` with a count.
    Pairs,
    /// `BZPOPMIN`.
    KeyAndPair,
    /// `ZMPOP`.
    KeyAndPairs,
}

layout!(enum SortedSetChange<'a> {
    1 Add { pairs, rule, counts_changes }
    2 Increment { pair, rule }
    3 Remove { members }
    4 RemoveRange { interval }
    5 Pop { others, from, count, shape }
    6 StoreRange { source, selection }
    7 StoreCombined { combination }
    8 StoreSorted { destination, sort }
});
layout!(struct Rule { may_add, may_raise, may_lower });
layout!(enum Shape {
    1 Pair {}
    2 Pairs {}
    3 KeyAndPair {}
    4 KeyAndPairs {}
});

impl Rule {
    /// The rule without any option.
    pub(super) const ALWAYS: Self = Self {
        may_add: true,
        may_raise: true,
        may_lower: true,
    };

    /// Whether a member may get `score`. `held` is its current score, or `None` if it is new.
    pub(super) fn allows(self, held: Option<Score>, score: Score) -> bool {
        held.map_or(self.may_add, |held| {
            (self.may_raise || score < held) && (self.may_lower || score > held)
        })
    }
}

impl<'a> SortedSetChange<'a> {
    /// The name of the change in keyspace notifications.
    pub(super) fn event(&self) -> &'static str {
        match self {
            Self::Add { .. } => "zadd",
            Self::Increment { .. } => "zincr",
            Self::Remove { .. } => "zrem",
            Self::RemoveRange { interval } => match interval {
                Interval::Ranks { .. } => "zremrangebyrank",
                Interval::Between {
                    min: Cut::Score { .. },
                    ..
                } => "zremrangebyscore",
                Interval::Between { .. } => "zremrangebylex",
            },
            Self::Pop { from: End::Min, .. } => "zpopmin",
            Self::Pop { from: End::Max, .. } => "zpopmax",
            Self::StoreRange { .. } => "zrangestore",
            Self::StoreCombined { combination } => match combination.operator {
                Operator::Union => "zunionstore",
                Operator::Intersection => "zinterstore",
                Operator::Difference => "zdiffstore",
            },
            Self::StoreSorted { .. } => "sortstore",
        }
    }

    /// Visits every key but the first that the change reads or writes.
    pub(super) fn other_keys(&self, visit: &mut dyn FnMut(&'a [u8])) {
        match *self {
            Self::Add { .. }
            | Self::Increment { .. }
            | Self::Remove { .. }
            | Self::RemoveRange { .. } => {}
            Self::Pop { others, .. } => others.iter().for_each(visit),
            Self::StoreRange { source, .. } => visit(source),
            Self::StoreCombined { combination } => combination.keys.iter().for_each(visit),
            Self::StoreSorted { destination, .. } => visit(destination),
        }
    }
}
