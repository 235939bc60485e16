//! Builds and validates expressions, in postfix order. A *gate* is a threshold: at least `k` of its
//! inputs. Its inputs are members, or subexpressions, which are called *groups*.
//!
//! An [`Expression`] is a list of at most `STEPS` instructions (*steps*). Every method is a
//! `const fn`, so that an invalid expression can be a compile error. That is why the loops match on
//! slices instead of using iterators.

use super::{Expression, ExpressionError, Step};
use crate::{Member, MemberSet, WideSet};

/// Builds an [`Expression`] gate by gate, in postfix order.
///
/// Each call pushes a group. The methods that end in `_of` pop the last groups and combine them
/// into one. The first error is kept and returned by [`build`](Self::build), so that a `const`
/// needs no error handling in between.
///
/// ```
/// use quorum::MemberSet;
/// use quorum::expression::{Builder, ExpressionError};
///
/// // Two of three sites, each by majority.
/// let mut sites = Builder::<4>::new();
/// for site in 0..3 {
///     sites = sites.majority(MemberSet::from_bits(0b111 << (3 * site)));
/// }
/// let sites = sites.choose_of(2, 3).build().unwrap();
/// assert!(sites.is_quorum(MemberSet::from_bits(0b011_000_101)));
///
/// let too_many = Builder::<1>::new().choose(4, MemberSet::first(3)).build();
/// assert_eq!(too_many, Err(ExpressionError::TooMuchNeeded { needed: 4, total: 3 }));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use]
pub struct Builder<const STEPS: usize, const WORDS: usize = 1> {
    expression: Expression<STEPS, WORDS>,
    /// The number of steps, including those that did not fit.
    steps: usize,
    /// The number of groups on the stack.
    groups: u8,
    /// The members already added to the next gate.
    pending: WideSet<WORDS>,
    /// The total weight of `pending`.
    weight: u32,
    /// The first error, which `build` returns.
    error: Option<ExpressionError>,
}

impl<const STEPS: usize> Default for Builder<STEPS> {
    fn default() -> Self {
        Self::new()
    }
}

impl<const STEPS: usize> Builder<STEPS> {
    /// An expression without gates, which is not valid yet.
    pub const fn new() -> Self {
        Self::wide()
    }
}

impl<const STEPS: usize, const WORDS: usize> Builder<STEPS, WORDS> {
    /// The most groups that can be waiting to be combined. Evaluation keeps their results in one
    /// word.
    pub const GROUPS_MAX: u8 = 63;

    /// [`new`](Builder::new) for up to `64 * WORDS` members.
    pub const fn wide() -> Self {
        Self {
            expression: Expression {
                steps: [Step::End; STEPS],
                members: WideSet::EMPTY,
            },
            steps: 0,
            groups: 0,
            pending: WideSet::EMPTY,
            weight: 0,
            error: None,
        }
    }

    /// Adds a group of any `needed` of `members`.
    pub const fn choose(self, needed: u32, members: MemberSet) -> Self {
        self.choose_with(needed, members, 0)
    }

    /// Adds a group of more than half of `members`.
    pub const fn majority(self, members: MemberSet) -> Self {
        self.choose(members.bits().count_ones() / 2 + 1, members)
    }

    /// Adds a group of all of `members`.
    pub const fn all(self, members: MemberSet) -> Self {
        self.choose(members.bits().count_ones(), members)
    }

    /// Adds a group of any one of `members`.
    pub const fn any(self, members: MemberSet) -> Self {
        self.choose(1, members)
    }

    /// Combines the last `groups` groups into one that needs any `needed` of them.
    pub const fn choose_of(self, needed: u32, groups: u8) -> Self {
        self.choose_with(needed, MemberSet::EMPTY, groups)
    }

    /// Combines the last `groups` groups into one that needs all of them.
    pub const fn all_of(self, groups: u8) -> Self {
        self.choose_of(groups as u32, groups)
    }

    /// Combines the last `groups` groups into one that needs any one of them.
    pub const fn any_of(self, groups: u8) -> Self {
        self.choose_of(1, groups)
    }

    /// Combines the last `groups` groups and `members` into one group that needs any `needed` of
    /// them.
    pub const fn choose_with(mut self, needed: u32, members: MemberSet, groups: u8) -> Self {
        if groups == 0 {
            return self.step(Step::Choose { members, needed });
        }
        // A `Combine` step has no members of its own, so a `Weigh` step adds them to its gate.
        if !members.is_empty() {
            self = self.step(Step::Weigh {
                word: 0,
                members,
                weight: 1,
            });
        }
        self.step(Step::Combine { groups, needed })
    }

    /// Adds a group of any members whose weights sum to at least `needed`.
    ///
    /// Takes one step, and one more for each different weight above 1. The order of `weights` does
    /// not matter.
    pub const fn weighted(mut self, needed: u32, weights: &[(Member, u32)]) -> Self {
        // Reject zero weights and repeated members.
        let mut listed = MemberSet::EMPTY;
        let mut remaining = weights;
        while let [(member, weight), rest @ ..] = remaining {
            if *weight == 0 {
                return self.fail(ExpressionError::ZeroWeight(*member));
            }
            if !listed.insert(*member) {
                return self.fail(ExpressionError::DuplicateMember(*member));
            }
            remaining = rest;
        }

        // One step for each weight, ascending, so that equal rules are equal expressions.
        let mut last = 1;
        while let Some(weight) = next_weight(weights, last) {
            let members = members_of_weight(weights, weight);
            self = self.step(Step::Weigh {
                word: 0,
                members,
                weight,
            });
            last = weight;
        }

        // The members of weight 1 fit into the gate's own step.
        let members = members_of_weight(weights, 1);
        self.step(Step::Choose { members, needed })
    }

    /// Adds `expression` as a group.
    pub const fn group<const OTHER: usize>(
        mut self,
        expression: &Expression<OTHER, WORDS>,
    ) -> Self {
        if !self.pending.is_empty() {
            // The pending weighted members would otherwise count in its first gate.
            return self.fail(ExpressionError::Empty);
        }
        let mut steps = expression.steps.as_slice();
        while let [step, rest @ ..] = steps {
            self = self.step(*step);
            steps = rest;
        }
        self
    }

    /// The finished expression.
    ///
    /// # Errors
    ///
    /// The first error of any call. [`ExpressionError`] says how to fix each.
    pub const fn build(self) -> Result<Expression<STEPS, WORDS>, ExpressionError> {
        if let Some(error) = self.error {
            Err(error)
        } else if self.groups == 0 || !self.pending.is_empty() {
            Err(ExpressionError::Empty)
        } else if self.groups > 1 {
            Err(ExpressionError::GroupsLeft(self.groups))
        } else if self.steps > STEPS {
            Err(ExpressionError::TooLarge { steps: self.steps })
        } else {
            Ok(self.expression)
        }
    }

    /// Validates a step and appends it. Every step of an expression passes through here.
    pub(super) const fn step(mut self, step: Step) -> Self {
        self = match step {
            Step::Weigh { members, .. } if members.is_empty() => {
                return self.fail(ExpressionError::Empty);
            }
            Step::Weigh {
                members, weight: 0, ..
            } => {
                return self.fail(ExpressionError::ZeroWeight(Member::lowest(members.bits())));
            }
            Step::Weigh {
                word,
                members,
                weight,
            } => self.add_members(word, members, weight),
            Step::Choose { members, needed } => {
                self.add_members(0, members, 1).close_gate(0, needed)
            }
            Step::Combine { groups: 0, .. } => return self.fail(ExpressionError::Empty),
            Step::Combine { groups, needed } => self.close_gate(groups, needed),
            Step::End => return self,
        };

        // A step that does not fit is still counted, so that `TooLarge` can report the needed size.
        if let Some((_, [slot, ..])) = self.expression.steps.split_at_mut_checked(self.steps) {
            *slot = step;
        }
        self.steps = self.steps.saturating_add(1);
        self
    }

    /// Adds `members` to the next gate, each with `weight`. They are word number `word` of a wide
    /// set.
    const fn add_members(mut self, word: u8, members: MemberSet, weight: u32) -> Self {
        let duplicates = self.pending.word(word as usize).intersection(members);
        if !duplicates.is_empty() {
            return self.fail(ExpressionError::DuplicateMember(Member::lowest(
                duplicates.bits(),
            )));
        }

        let sum = match members.bits().count_ones().checked_mul(weight) {
            Some(added) => self.weight.checked_add(added),
            None => None,
        };
        let Some(sum) = sum else {
            return self.fail(ExpressionError::WeightOverflow);
        };
        self.weight = sum;

        let (Some(pending), Some(all)) = (
            self.pending.word_mut(word as usize),
            self.expression.members.word_mut(word as usize),
        ) else {
            return self.fail(ExpressionError::TooWide);
        };
        *pending = pending.union(members);
        *all = all.union(members);
        self
    }

    /// Closes a gate, which replaces the last `groups` results with its own.
    const fn close_gate(mut self, groups: u8, needed: u32) -> Self {
        let Some(remaining_groups) = self.groups.checked_sub(groups) else {
            return self.fail(ExpressionError::MissingGroups);
        };
        let Some(total) = self.weight.checked_add(groups as u32) else {
            return self.fail(ExpressionError::WeightOverflow);
        };
        if total == 0 {
            return self.fail(ExpressionError::Empty);
        }
        if needed == 0 {
            return self.fail(ExpressionError::NothingNeeded);
        }
        if needed > total {
            return self.fail(ExpressionError::TooMuchNeeded { needed, total });
        }
        // The gate's own result needs room on the stack too.
        if remaining_groups == Self::GROUPS_MAX {
            return self.fail(ExpressionError::TooDeep);
        }

        self.groups = remaining_groups + 1;
        self.pending = WideSet::EMPTY;
        self.weight = 0;
        self
    }

    /// Records the error, unless there is an earlier one.
    pub(super) const fn fail(mut self, error: ExpressionError) -> Self {
        if self.error.is_none() {
            self.error = Some(error);
        }
        self
    }
}

/// Returns the smallest weight above `last`, or `None` if there is none.
const fn next_weight(mut weights: &[(Member, u32)], last: u32) -> Option<u32> {
    let mut next = None;
    while let [(_, weight), rest @ ..] = weights {
        next = match next {
            Some(next) if next <= *weight => Some(next),
            _ if *weight > last => Some(*weight),
            _ => next,
        };
        weights = rest;
    }
    next
}

/// Returns the members whose weight is `wanted`.
const fn members_of_weight(mut weights: &[(Member, u32)], wanted: u32) -> MemberSet {
    let mut members = MemberSet::EMPTY;
    while let [(member, weight), rest @ ..] = weights {
        if *weight == wanted {
            members.insert(*member);
        }
        weights = rest;
    }
    members
}
