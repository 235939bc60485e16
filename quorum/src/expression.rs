//! Quorum expressions: any quorum system as nested, weighted thresholds.
//!
//! A protocol asks a quorum system three things: whether a set is a quorum, the result of a vote,
//! and the highest value that a quorum has reached. Implementing all three separately for
//! majorities, weights, grids and trees invites inconsistencies.
//!
//! Each of those systems is a circuit of threshold *gates*: at least `k` of some members or
//! subexpressions, which are called *groups*. An [`Expression`] lists its gates in postfix order,
//! as instructions that are called *steps*. One loop evaluates them with a stack of bits in a
//! single word.
//!
//! All three questions use that evaluator. A vote is won if the members that granted it are a
//! quorum, and lost if those that have not refused are no longer a quorum. A value is committed if
//! the members that have reached it are a quorum. So "and" yields the smaller of two values, "or"
//! the larger, and "choose `k`" the `k`-th largest.
//!
//! Expressions can be built and checked in `const`, so an assertion can turn quorums that do not
//! intersect into a compile error.
//!
//! # Costs
//!
//! An expression takes 16 bytes per step, plus 8 for the members. A gate is one step, plus one for
//! each distinct weight above 1. A quorum check visits each step once, and
//! [`Expression::committed`] states its own bound. There is no recursion, and no sum overflows,
//! because the [`Builder`] refuses weights whose sum exceeds 32 bits.
//!
//! For more than 64 members, set `WORDS` above 1, and use a [`WideSet`] with the methods whose
//! names end in `_wide`.
//!
//! # Limits
//!
//! Building an expression does not check that its quorums intersect: `1 of {0, 1}` is valid.

mod among;
mod builder;
mod display;
mod error;
#[cfg(feature = "serde")]
mod serde;
mod wide;

pub use builder::Builder;
pub use error::ExpressionError;

use crate::{Member, MemberSet, Outcome, System, WideSet};

/// A quorum system of nested thresholds, in at most `STEPS` steps.
///
/// A [`Builder`] creates and validates it. In a `const`, an invalid expression is a compile error:
///
/// ```
/// use quorum::MemberSet;
/// use quorum::expression::{Builder, Expression};
///
/// /// Two of {0, 1, 2} and two of {3, 4, 5}.
/// const BOTH_SITES: Expression<3> = match Builder::new()
///     .majority(MemberSet::from_bits(0b000_111))
///     .majority(MemberSet::from_bits(0b111_000))
///     .all_of(2)
///     .build()
/// {
///     Ok(expression) => expression,
///     Err(_) => panic!("not an expression"),
/// };
///
/// assert!(BOTH_SITES.is_quorum(MemberSet::from_bits(0b011_011)));
/// assert!(!BOTH_SITES.is_quorum(MemberSet::from_bits(0b001_111)));
/// ```
///
/// ```compile_fail,E0080
/// # use quorum::MemberSet;
/// # use quorum::expression::{Builder, Expression};
/// const FOUR_OF_THREE: Expression<1> = match Builder::new().choose(4, MemberSet::first(3)).build() {
///     Ok(expression) => expression,
///     Err(_) => panic!("not an expression"),
/// };
/// # assert!(FOUR_OF_THREE.is_quorum(MemberSet::first(3)));
/// ```
///
/// It is displayed as `2 of {0, 1, 2} and 2 of {3, 4, 5}`, or with weights as `4 of {0*3, 2*2, 1}`,
/// where member 0 counts three times.
#[doc(alias = "QuorumSet")]
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Expression<const STEPS: usize, const WORDS: usize = 1> {
    /// The instructions in postfix order, padded with `Step::End`.
    steps: [Step; STEPS],
    /// All members that any step mentions.
    members: WideSet<WORDS>,
}

/// One instruction. `Choose` and `Combine` are gates. Each gate pushes its result on a stack of
/// bits, from which a later gate pops it. The weight of the `Weigh` steps just before a gate counts
/// towards its `needed`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Step {
    /// Adds `weight` to the next gate's count for each member of `members` that agrees. `members`
    /// is one word of a wide set, and `word` is its index.
    Weigh {
        word: u8,
        members: MemberSet,
        weight: u32,
    },
    /// Pushes whether `needed` of `members` agree. Their indexes are below 64.
    Choose { members: MemberSet, needed: u32 },
    /// Pops `groups` results, and pushes whether `needed` of them are true.
    Combine { groups: u8, needed: u32 },
    /// Padding after the last step.
    #[cfg_attr(feature = "serde", serde(skip))]
    End,
}

impl<const STEPS: usize> Expression<STEPS> {
    /// All members that the expression mentions.
    #[inline]
    #[must_use]
    pub const fn members(&self) -> MemberSet {
        self.members.word(0)
    }

    /// Whether `agreeing` contains a quorum. Anything outside [`members`](Self::members) is
    /// ignored.
    #[inline]
    #[must_use]
    pub const fn is_quorum(&self, agreeing: MemberSet) -> bool {
        self.evaluate(&WideSet::from_words([agreeing]))
    }

    /// The result of a vote that `granted` have granted and `refused` have rejected.
    ///
    /// Non-members are ignored. A member in both sets counts as having refused, as in
    /// [`Majority::outcome`](crate::Majority::outcome).
    #[inline]
    #[must_use]
    pub const fn outcome(&self, granted: MemberSet, refused: MemberSet) -> Outcome {
        self.outcome_wide(
            &WideSet::from_words([granted]),
            &WideSet::from_words([refused]),
        )
    }

    /// The largest `v` such that a quorum has a `value` of at least `v`.
    ///
    /// It searches like quickselect: each round picks a remaining value and checks whether a quorum
    /// has reached it. That takes one round if all values are equal, and at most one per member.
    /// `value` may be called several times for a member, and must return the same each time.
    #[inline]
    #[must_use]
    pub fn committed(&self, value: impl Fn(Member) -> u64) -> u64 {
        self.largest_reached(|index| Member::new(index).map_or(0, &value))
    }
}

impl<const STEPS: usize, const WORDS: usize> Expression<STEPS, WORDS> {
    /// The dual system, whose quorums are the sets that intersect every quorum of this one.
    ///
    /// If this expression describes the read quorums, the dual has the smallest safe write quorums,
    /// and vice versa. "And" becomes "or", and `k` of `n` becomes `n - k + 1` of `n`. The dual of
    /// the dual is the expression itself.
    #[must_use]
    pub const fn dual(&self) -> Self {
        let mut dual = *self;
        // The total weight of the members that `Weigh` steps have added to the next gate.
        let mut pending_weight = 0u32;

        // The builder has ruled out overflow, so the wrapping operations only avoid panics.
        let mut steps = dual.steps.as_mut_slice();
        while let [step, rest @ ..] = steps {
            match step {
                Step::Weigh {
                    members, weight, ..
                } => {
                    let added = members.bits().count_ones().wrapping_mul(*weight);
                    pending_weight = pending_weight.wrapping_add(added);
                }
                Step::Choose { members, needed } => {
                    let total = pending_weight.wrapping_add(members.bits().count_ones());
                    *needed = total.wrapping_sub(*needed).wrapping_add(1);
                    pending_weight = 0;
                }
                Step::Combine { groups, needed } => {
                    let total = pending_weight.wrapping_add(*groups as u32);
                    *needed = total.wrapping_sub(*needed).wrapping_add(1);
                    pending_weight = 0;
                }
                Step::End => break,
            }
            steps = rest;
        }
        dual
    }

    /// Whether `agreeing` contains a quorum. Votes and commit indexes are derived from this.
    #[inline]
    const fn evaluate(&self, agreeing: &WideSet<WORDS>) -> bool {
        let first_word = agreeing.word(0);
        // The stack of the gates' results, one bit each.
        let mut results = 0u64;
        // The weight of the agreeing members that `Weigh` steps have added to the next gate.
        let mut pending_weight = 0u32;

        // A `const fn` cannot use iterators, so the loop matches on the slice.
        let mut steps = self.steps.as_slice();
        while let [step, rest @ ..] = steps {
            match *step {
                Step::Weigh {
                    word,
                    members,
                    weight,
                } => {
                    let agreeing = agreeing
                        .word(word as usize)
                        .intersection(members)
                        .bits()
                        .count_ones();
                    pending_weight = pending_weight.wrapping_add(agreeing.wrapping_mul(weight));
                }
                Step::Choose { members, needed } => {
                    let agreeing = first_word.intersection(members).bits().count_ones();
                    results =
                        results << 1 | (agreeing.wrapping_add(pending_weight) >= needed) as u64;
                    pending_weight = 0;
                }
                Step::Combine { groups, needed } => {
                    // The top of the stack is the lowest bit. Count the lowest `groups` bits, pop
                    // them, and push the gate's result. `groups` is at most 63, so the mask `& 63`
                    // only shows the compiler that the shifts cannot overflow.
                    let true_groups = (results & !(u64::MAX << (groups & 63))).count_ones();
                    results = results >> (groups & 63) << 1
                        | (true_groups.wrapping_add(pending_weight) >= needed) as u64;
                    pending_weight = 0;
                }
                Step::End => break,
            }
            steps = rest;
        }
        results & 1 == 1
    }

    /// Returns the largest `value` that a quorum has reached, or 0 if there is none. `value` takes
    /// a member's index. The search works like quickselect, without sorting or storing the values.
    #[inline]
    fn largest_reached(&self, value: impl Fn(usize) -> u64) -> u64 {
        let mut committed = 0;
        // The members whose values are above all remaining candidates.
        let mut above = WideSet::EMPTY;
        // The members whose values may still be the result.
        let mut candidates = self.members;
        while let Some(pivot) = Self::pivot(&candidates) {
            // Find the candidates that have reached the pivot's value, and those that exceed it.
            let pivot_value = value(pivot);
            let mut reached = WideSet::EMPTY;
            let mut above_pivot = WideSet::EMPTY;
            reached.insert(pivot);
            for member in candidates.difference(reached).iter() {
                let value = value(member);
                if value >= pivot_value {
                    reached.insert(member);
                }
                if value > pivot_value {
                    above_pivot.insert(member);
                }
            }

            // If a quorum has reached the pivot's value, only a higher value can be better.
            // Otherwise the result is lower, and the members in `reached` count towards it.
            if self.evaluate(&above.union(reached)) {
                committed = pivot_value;
                candidates = above_pivot;
            } else {
                above = above.union(reached);
                candidates = candidates.difference(reached);
            }
        }
        committed
    }

    /// Chooses the next pivot. The first candidate is cheapest, but takes quadratic time if the
    /// values are sorted, which matters only beyond 64 members.
    #[inline]
    fn pivot(candidates: &WideSet<WORDS>) -> Option<usize> {
        if WORDS == 1 {
            candidates.iter().next()
        } else {
            candidates.iter().nth(candidates.len() / 2)
        }
    }
}

impl<const STEPS: usize> System for Expression<STEPS> {
    #[inline]
    fn members(&self) -> MemberSet {
        self.members()
    }

    #[inline]
    fn is_quorum(&self, agreeing: MemberSet) -> bool {
        self.is_quorum(agreeing)
    }

    #[inline]
    fn quorums_among(&self, agreeing: MemberSet, varying: MemberSet) -> u64 {
        self.quorums_among(agreeing, varying)
    }

    #[inline]
    fn threshold(&self) -> Option<usize> {
        // Only an expression of one unweighted gate is a plain threshold.
        match self.steps.as_slice() {
            [Step::Choose { needed, .. }] | [Step::Choose { needed, .. }, Step::End, ..] => {
                usize::try_from(*needed).ok()
            }
            _ => None,
        }
    }

    #[inline]
    fn outcome(&self, granted: MemberSet, refused: MemberSet) -> Outcome {
        self.outcome(granted, refused)
    }

    #[inline]
    fn committed(&self, value: impl Fn(Member) -> u64) -> u64 {
        self.committed(value)
    }
}
