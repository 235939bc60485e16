//! Quorum intersection checks, which return a counterexample when they fail.
//!
//! Two disjoint quorums can decide differently without any node noticing. That is easy to rule out
//! for majorities, and easy to get wrong for anything else: "two of three racks, and two of three
//! machines in each" is safe, but "two of four racks" is not.
//!
//! Comparing all pairs of quorums would take `4^n` steps. Because systems are monotone, it is
//! enough to search the *partitions* of the members. [`always_share`] backtracks: it assigns one
//! member after another to the first or the second system, and leaves the unassigned ones to both.
//! It prunes a branch as soon as either system has no quorum among its remaining members. The last
//! six members are partitioned in all 64 ways at once, by [`System::quorums_among`]. A complete
//! partition is a counterexample, which is then reduced to minimal quorums.
//!
//! Threshold systems, such as majorities, are checked in closed form at any size: see
//! [`System::threshold`].
//!
//! # Costs
//!
//! The search takes at most [`STEPS_MAX`] steps, each a quorum check or one of the 64 partitions of
//! the last members. That suffices for any two systems with up to 21 members in common, or 13 if
//! quorums must share more than one. Pruning often makes larger systems feasible. A search that
//! would take longer returns an error, never a guess.
//!
//! It uses a few hundred bytes of stack, plus 8 per step of an [`Expression`].
//!
//! # Which quorums must intersect
//!
//! That depends on the protocol. Raft elects and commits by the same rule, so that rule must
//! intersect *itself*. In Paxos it suffices that phase 1 intersects phase 2 `[Howard16]`.

use core::error::Error;
use core::fmt;

use crate::expression::Expression;
use crate::systems::Threshold;
use crate::{Member, MemberSet, System};

/// How many steps [`always_share`] takes at most before it gives up.
pub const STEPS_MAX: u32 = 1 << 22;

/// The number of members whose subsets [`System::quorums_among`] checks in one call.
const VARYING: usize = 6;

/// Why two systems failed the intersection check.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum IntersectionError {
    /// A counterexample: these two quorums share too few members. Require larger quorums in one of
    /// the systems.
    Apart {
        /// A minimal quorum of the first system.
        first: MemberSet,
        /// A minimal quorum of the second system.
        second: MemberSet,
    },
    /// One of the systems has no quorum at all. It has no members, or requires more than it has.
    NoQuorum,
    /// The search ran out of steps, so the answer is unknown. Use fewer members, or threshold
    /// systems.
    TooLarge,
}

impl fmt::Display for IntersectionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Apart { first, second } => write!(
                f,
                "quorum {first:?} of the first system and quorum {second:?} of the second share too few members: \
                 demand more members of one system"
            ),
            Self::NoQuorum => f.write_str("a system has no quorum at all: give it members, or demand fewer of them"),
            Self::TooLarge => f.write_str(
                "the systems have too many members in common to check them: use fewer, or a system that only counts",
            ),
        }
    }
}

impl Error for IntersectionError {}

/// Searches for two quorums that share fewer than `shared_min` members, and returns the result from
/// the enclosing function. It is a macro so that it also works for expressions in a `const`, where
/// trait methods cannot be called.
macro_rules! search {
    ($first:expr, $second:expr, $shared_min:expr) => {{
        let mut partition = Partition::new($first.members(), $second.members());
        if !$first.is_quorum(partition.first) || !$second.is_quorum(partition.second) {
            return Err(IntersectionError::NoQuorum);
        }
        // A counterexample is a pair of quorums that share at most `shared_max` members. If no
        // shared member is required, there is none.
        let Some(shared_max) = usize::checked_sub($shared_min, 1) else {
            return Ok(());
        };

        let mut steps = 0;
        while steps < STEPS_MAX {
            steps += 1;
            // Check only the system that last lost a member. The other has lost none since it was
            // last checked.
            let has_quorum = match partition.last_reduced {
                Side::First => $first.is_quorum(partition.first),
                Side::Second => $second.is_quorum(partition.second),
            };
            let is_counterexample = if !has_quorum {
                false
            } else if shared_max == 0 && partition.unassigned.len() <= VARYING {
                // Try all splits of the remaining members at once. The second quorum gets the
                // complement of the first, so bit `i` pairs with bit `63 - i`. The 64 splits count
                // as 64 steps, of which one is already counted.
                steps += 63;
                let first = $first.quorums_among(partition.first, partition.unassigned);
                let second = $second.quorums_among(partition.second, partition.unassigned);
                partition.assign_rest(first & second.reverse_bits())
            } else if partition.assign_next(shared_max) {
                continue;
            } else {
                // Both systems still have a quorum, and share at most `shared_max` members.
                true
            };

            if is_counterexample {
                return Err(IntersectionError::Apart {
                    first: minimal_quorum!($first, partition.first),
                    second: minimal_quorum!($second, partition.second),
                });
            }
            if !partition.backtrack(shared_max) {
                return Ok(());
            }
        }
        Err(IntersectionError::TooLarge)
    }};
}

/// Shrinks `quorum` to a minimal quorum of `system`. It is a macro for the same reason as `search`.
macro_rules! minimal_quorum {
    ($system:expr, $quorum:expr) => {{
        let mut quorum = $quorum;
        let mut untried = $quorum;
        // One pass is enough. The system is monotone, so a member that is needed now is also needed
        // in every smaller quorum.
        while !untried.is_empty() {
            let fewer = quorum.difference(MemberSet::single(Member::lowest(untried.bits())));
            if $system.is_quorum(fewer) {
                quorum = fewer;
            }
            untried = untried.without_lowest();
        }
        quorum
    }};
}

/// Checks that every quorum of `first` intersects every quorum of `second`.
///
/// For a rule that must intersect itself, as in Raft, pass it twice.
///
/// ```
/// use quorum::intersection::{IntersectionError, always_meet};
/// use quorum::{Majority, MemberSet};
///
/// let three = Majority::new(MemberSet::first(3));
/// let five = Majority::new(MemberSet::first(5));
/// assert_eq!(always_meet(&five, &five), Ok(()));
/// assert_eq!(
///     always_meet(&three, &five),
///     Err(IntersectionError::Apart {
///         first: MemberSet::from_bits(0b00011),
///         second: MemberSet::from_bits(0b11100),
///     })
/// );
/// ```
///
/// # Errors
///
/// [`Apart`](IntersectionError::Apart) with a counterexample;
/// [`NoQuorum`](IntersectionError::NoQuorum) if a system can decide nothing;
/// [`TooLarge`](IntersectionError::TooLarge) if there is no answer within [`STEPS_MAX`].
pub fn always_meet<A: System, B: System>(first: &A, second: &B) -> Result<(), IntersectionError> {
    always_share(first, second, 1)
}

/// Checks that every quorum of `first` shares at least `shared_min` members with every quorum of
/// `second`.
///
/// With at most `f` Byzantine members, `f + 1` shared members include an honest one, and among
/// `2 * f + 1` the honest ones are a majority `[Malkhi98]`.
///
/// # Errors
///
/// As [`always_meet`].
pub fn always_share<A: System, B: System>(
    first: &A,
    second: &B,
    shared_min: usize,
) -> Result<(), IntersectionError> {
    // Two threshold systems have a closed form, and need no search.
    if let (Some(size), Some(other_size)) = (first.threshold(), second.threshold()) {
        let first = Threshold::unchecked(first.members(), size);
        let second = Threshold::unchecked(second.members(), other_size);
        return first.always_shares(&second, shared_min);
    }
    search!(first, second, shared_min)
}

impl<const STEPS: usize> Expression<STEPS> {
    /// [`always_share`] for two expressions, as a `const fn`. The compiler's evaluation limit
    /// allows about a dozen members.
    ///
    /// ```
    /// use quorum::MemberSet;
    /// use quorum::expression::{Builder, Expression};
    ///
    /// const SITES: Expression<4> = match Builder::new()
    ///     .majority(MemberSet::from_bits(0b000_000_111))
    ///     .majority(MemberSet::from_bits(0b000_111_000))
    ///     .majority(MemberSet::from_bits(0b111_000_000))
    ///     .choose_of(2, 3)
    ///     .build()
    /// {
    ///     Ok(sites) => sites,
    ///     Err(_) => panic!("no expression"),
    /// };
    /// const { assert!(SITES.always_shares(&SITES, 1).is_ok()) }
    /// ```
    ///
    /// Quorums of different sites do not intersect, so this does not compile:
    ///
    /// ```compile_fail,E0080
    /// use quorum::MemberSet;
    /// use quorum::expression::{Builder, Expression};
    ///
    /// const SITES: Expression<3> = match Builder::new()
    ///     .majority(MemberSet::from_bits(0b000_111))
    ///     .majority(MemberSet::from_bits(0b111_000))
    ///     .any_of(2)
    ///     .build()
    /// {
    ///     Ok(sites) => sites,
    ///     Err(_) => panic!("no expression"),
    /// };
    /// const { assert!(SITES.always_shares(&SITES, 1).is_ok()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`always_meet`].
    pub const fn always_shares<const OTHER: usize>(
        &self,
        other: &Expression<OTHER>,
        shared_min: usize,
    ) -> Result<(), IntersectionError> {
        search!(self, other, shared_min)
    }
}

/// The state of the search: the members still available to each system. Members are assigned in
/// ascending order, because the first ones matter most in many systems, which prunes early.
struct Partition {
    /// The members that a quorum of the first system may still use.
    first: MemberSet,
    /// The members that a quorum of the second system may still use.
    second: MemberSet,
    /// Members of both systems.
    common: MemberSet,
    /// The common members that are not assigned yet. They are in both `first` and `second`.
    unassigned: MemberSet,
    /// The system that last lost a member.
    last_reduced: Side,
}

/// One of the two systems that are compared.
enum Side {
    First,
    Second,
}

impl Partition {
    const fn new(first: MemberSet, second: MemberSet) -> Self {
        let common = first.intersection(second);
        Self {
            first,
            second,
            common,
            unassigned: common,
            last_reduced: Side::First,
        }
    }

    /// Assigns the next member to the first system only. Returns `false` if at most `shared_max`
    /// are still shared.
    const fn assign_next(&mut self, shared_max: usize) -> bool {
        if self.first.intersection(self.second).len() <= shared_max {
            return false;
        }
        // At most `shared_max` members are assigned to both, so an unassigned one exists.
        let next = Member::lowest(self.unassigned.bits());
        self.unassigned.remove(next);
        self.second.remove(next);
        self.last_reduced = Side::Second;
        true
    }

    /// Assigns all remaining members. `splits` has a bit for each way of dividing them that leaves
    /// both systems a quorum, numbered as in [`System::quorums_among`]. The first system gets the
    /// subset of the lowest such bit, and the second the rest. Returns `false` if there is none.
    const fn assign_rest(&mut self, splits: u64) -> bool {
        let mut split = splits.trailing_zeros();
        while splits != 0 && !self.unassigned.is_empty() {
            let next = Member::lowest(self.unassigned.bits());
            self.unassigned.remove(next);
            if split & 1 == 1 {
                self.second.remove(next);
            } else {
                self.first.remove(next);
            }
            split >>= 1;
        }
        splits != 0
    }

    /// Abandons this branch, and tries the next assignment of the last assigned member. The order
    /// is: to the first system only, to the second only, and to both. Returns `false` when the
    /// search is exhausted.
    const fn backtrack(&mut self, shared_max: usize) -> bool {
        loop {
            let assigned = self.common.difference(self.unassigned);
            if assigned.is_empty() {
                return false;
            }

            let last = Member::highest(assigned.bits());
            // If the member was in the first system only, move it to the second.
            if !self.second.contains(last) {
                self.first.remove(last);
                self.second.insert(last);
                self.last_reduced = Side::First;
                return true;
            }
            // If it was in the second only, put it in both, unless too many are then shared.
            if !self.first.contains(last) {
                self.first.insert(last);
                if assigned
                    .intersection(self.first)
                    .intersection(self.second)
                    .len()
                    <= shared_max
                {
                    return true;
                }
            }

            // No assignment is left for this member, so go back to the one before it.
            self.unassigned.insert(last);
        }
    }
}
