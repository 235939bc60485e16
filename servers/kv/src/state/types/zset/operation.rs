//! The changes to a sorted set, and their layout in the log.
//!
//! The parsers in `command` build a [`SortedSetChange`], the log entry adds the first key, and
//! `changes` applies it on every replica.

use super::combine::Combination;
use super::interval::{Interval, Selection};
use super::sort::Sort;
use super::{End, Score};
use crate::state::operation::{Strings, layout};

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
    /// Whether a new member may be added. False with `XX`.
    pub(super) may_add: bool,
    /// Whether an existing score may rise. False with `NX` or `LT`.
    pub(super) may_raise: bool,
    /// Whether an existing score may fall. False with `NX` or `GT`.
    pub(super) may_lower: bool,
}

/// The form of the reply to a pop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A member and its score, as for `ZPOPMIN` without a count.
    Pair,
    /// A list of members with their scores, as for `ZPOPMIN` with a count.
    Pairs,
    /// The key, a member and its score, as for `BZPOPMIN`.
    KeyAndPair,
    /// The key, and a list of members with their scores, as for `ZMPOP`.
    KeyAndPairs,
}

// The `layout!` lists define the encoding: the number of each variant, and the order of the fields.
// They must never change, because existing logs have to stay readable.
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

    /// Whether a member may get `score`. `current` is its current score, or `None` if it is new.
    pub(super) fn allows(self, current: Option<Score>, score: Score) -> bool {
        current.map_or(self.may_add, |current| {
            (self.may_raise || score < current) && (self.may_lower || score > current)
        })
    }
}
