//! Quorum expressions: any quorum system as nested, weighted thresholds.
//!
//! # The problem
//!
//! Protocols ask three questions: is this set a quorum, what has this vote come to, and up to which value do enough
//! members agree. Majorities, weights, grids and trees each answer them in their own way, and code written three times
//! for each of them disagrees with itself sooner or later.
//!
//! # The idea
//!
//! Each of these rules is built from one sentence: *at least so many of these*, where "these" are members or smaller
//! rules. An [`Expression`] is a list of such gates, each behind the ones that it counts (postfix order), and the
//! evaluator is one loop over the list with one word of results.
//!
//! The three questions are one. A vote is won if those who granted are a quorum, and lost if those who did not refuse
//! are none. A value is committed if those who have reached it are a quorum. So "and" takes the smaller of two values,
//! "or" the larger, and "choose `k`" the `k`-th largest, without a second evaluator that could differ from the first.
//!
//! All of it is `const`, so a program can refuse to be built with two rules that can miss each other.
//!
//! # Bounds
//!
//! 16 bytes for each step, and 8 for the members. A gate is one step, and one more for each different weight above 1.
//! A question visits each step once; [`Expression::committed`] states its own bound. Nothing recurses, and no sum
//! overflows, because the [`Builder`] refuses weights that do not add up within 32 bits.
//!
//! With more than 64 members an expression has more `WORDS` than one; it is asked with a [`WideSet`] and the methods
//! whose names end in `_wide`.
//!
//! # What it does not do
//!
//! It does not say whether two quorums share a member: `1 of {0, 1}` is an expression too.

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

/// A rule for which sets of members suffice, in at most `STEPS` steps.
///
/// Built by a [`Builder`], which refuses what makes no sense. In a `const` a wrong expression does not compile:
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
/// Its text is what a person would write: `2 of {0, 1, 2} and 2 of {3, 4, 5}`. With weights it is
/// `4 of {0*3, 2*2, 1}`, where member 0 counts three times.
#[doc(alias = "QuorumSet")]
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Expression<const STEPS: usize, const WORDS: usize = 1> {
    steps: [Step; STEPS],
    members: WideSet<WORDS>,
}

/// One instruction. Results wait in a word of bits until a later gate counts them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Step {
    /// Each of `members`, who are those of one word of a wide set, counts `weight` in the next gate.
    Weigh {
        word: u8,
        members: MemberSet,
        weight: u32,
    },
    /// A result: whether `needed` of `members`, who are below 64, agree.
    Choose { members: MemberSet, needed: u32 },
    /// A result in place of the last `groups` ones: whether `needed` of them are true.
    Combine { groups: u8, needed: u32 },
    /// Nothing follows.
    #[cfg_attr(feature = "serde", serde(skip))]
    End,
}

impl<const STEPS: usize> Expression<STEPS> {
    /// Everybody whose answer can count.
    #[inline]
    #[must_use]
    pub const fn members(&self) -> MemberSet {
        self.members.word(0)
    }

    /// Whether `agreeing` contains a quorum. Whoever is not a [member](Self::members) does not count.
    #[inline]
    #[must_use]
    pub const fn is_quorum(&self, agreeing: MemberSet) -> bool {
        self.evaluate(&WideSet::from_words([agreeing]))
    }

    /// What a vote has come to when `granted` said yes and `refused` said no.
    ///
    /// Answers of strangers do not count. A member in both sets counts as having refused, as in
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
    /// Looks for it as quickselect does: each round takes one of the values still in question and asks whether a
    /// quorum has reached it. Members that agree need one round; there are never more rounds than members. `value` is
    /// called for each member that is still in question, so several times for some: it must not change meanwhile.
    #[inline]
    #[must_use]
    pub fn committed(&self, value: impl Fn(Member) -> u64) -> u64 {
        self.largest_reached(|index| Member::new(index).map_or(0, &value))
    }
}

impl<const STEPS: usize, const WORDS: usize> Expression<STEPS, WORDS> {
    /// The rule whose quorums are the sets that share a member with every quorum of this one.
    ///
    /// It is the smallest safe write rule for a read rule, and the other way round. "And" becomes "or", and `k` of
    /// `n` becomes `n - k + 1` of `n`. The dual of the dual is the expression itself.
    #[must_use]
    pub const fn dual(&self) -> Self {
        let mut dual = *self;
        let mut weighed = 0u32;
        let mut steps = dual.steps.as_mut_slice();
        while let [step, rest @ ..] = steps {
            match step {
                Step::Weigh {
                    members, weight, ..
                } => {
                    let added = members.bits().count_ones().wrapping_mul(*weight);
                    weighed = weighed.wrapping_add(added);
                }
                Step::Choose { members, needed } => {
                    let total = weighed.wrapping_add(members.bits().count_ones());
                    *needed = total.wrapping_sub(*needed).wrapping_add(1);
                    weighed = 0;
                }
                Step::Combine { groups, needed } => {
                    let total = weighed.wrapping_add(*groups as u32);
                    *needed = total.wrapping_sub(*needed).wrapping_add(1);
                    weighed = 0;
                }
                Step::End => break,
            }
            steps = rest;
        }
        dual
    }

    /// The one evaluator: whether `agreeing` contains a quorum.
    #[inline]
    const fn evaluate(&self, agreeing: &WideSet<WORDS>) -> bool {
        let first = agreeing.word(0);
        let mut results = 0u64;
        let mut weighed = 0u32;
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
                    weighed = weighed.wrapping_add(agreeing.wrapping_mul(weight));
                }
                Step::Choose { members, needed } => {
                    let agreeing = first.intersection(members).bits().count_ones();
                    results = results << 1 | (agreeing.wrapping_add(weighed) >= needed) as u64;
                    weighed = 0;
                }
                Step::Combine { groups, needed } => {
                    let last = (results & !(u64::MAX << (groups & 63))).count_ones();
                    results = results >> (groups & 63) << 1
                        | (last.wrapping_add(weighed) >= needed) as u64;
                    weighed = 0;
                }
                Step::End => break,
            }
            steps = rest;
        }
        results & 1 == 1
    }

    /// The largest `value` that a quorum has reached.
    #[inline]
    fn largest_reached(&self, value: impl Fn(usize) -> u64) -> u64 {
        let mut committed = 0;
        // Who is known to have more than any value still in question.
        let mut above = WideSet::EMPTY;
        let mut open = self.members;
        while let Some(pivot) = open.iter().next() {
            let least = value(pivot);
            let mut reached = WideSet::EMPTY;
            let mut beyond = WideSet::EMPTY;
            reached.insert(pivot);
            for member in open.difference(reached).iter() {
                let value = value(member);
                if value >= least {
                    reached.insert(member);
                }
                if value > least {
                    beyond.insert(member);
                }
            }
            if self.evaluate(&above.union(reached)) {
                committed = least;
                open = beyond;
            } else {
                above = above.union(reached);
                open = open.difference(reached);
            }
        }
        committed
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
