//! Formats expressions in infix notation: `2 of {0, 1, 2} and 2 of {3, 4}`.
//!
//! A *gate* is a threshold over members or subexpressions (*groups*). Gates are stored in postfix
//! order, so the text that opens a group depends on later steps. Those are searched again for each
//! group, which is slow for hundreds of steps but needs no memory.

use core::fmt::{self, Debug, Display, Formatter};

use super::{Expression, Step};
use crate::{Member, MemberSet};

/// The gate that consumes a result, and the position of that result among the gate's operands.
struct Parent {
    /// The index of the gate's step.
    index: usize,
    /// The number of operands before the result.
    before: u8,
    /// The number of operands after the result.
    after: u8,
}

impl<const STEPS: usize, const WORDS: usize> Display for Expression<STEPS, WORDS> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (index, step) in self.steps.iter().enumerate() {
            match *step {
                // Weighted members are printed with the gate that counts them.
                Step::Weigh { .. } => continue,
                Step::Choose { members, needed } => {
                    self.open_gates(f, index)?;
                    write!(f, "{needed} of {{")?;
                    self.members_of_gate(f, index, members, "")?;
                    f.write_str("}")?;
                }
                // Closes `k of (`, which `open_gates` has written.
                Step::Combine { .. } if self.operator(index).is_none() => {
                    self.members_of_gate(f, index, MemberSet::EMPTY, ", ")?;
                    f.write_str(")")?;
                }
                // An "and" or an "or" has parentheses unless it is the outermost gate.
                Step::Combine { .. } if self.parent(index).is_some() => f.write_str(")")?,
                Step::Combine { .. } => {}
                Step::End => break,
            }

            // Separate this operand from the next one of the same gate.
            if let Some(parent) = self.parent(index)
                && parent.after > 0
            {
                f.write_str(self.operator(parent.index).unwrap_or(", "))?;
            }
        }
        Ok(())
    }
}

/// The same text as [`Display`].
impl<const STEPS: usize, const WORDS: usize> Debug for Expression<STEPS, WORDS> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}

impl<const STEPS: usize, const WORDS: usize> Expression<STEPS, WORDS> {
    /// The gate that consumes the result of the step at `index`. `None` for the outermost gate.
    fn parent(&self, index: usize) -> Option<Parent> {
        // The number of results above this one on the evaluation stack.
        let mut after = 0u8;
        for (index, step) in self.steps.iter().enumerate().skip(index.saturating_add(1)) {
            match *step {
                Step::Weigh { .. } => {}
                Step::Choose { .. } => after = after.saturating_add(1),
                Step::Combine { groups, .. } => match after.checked_sub(groups) {
                    // This gate consumes only later results, and pushes its own.
                    Some(left) => after = left.saturating_add(1),
                    None => {
                        let before = groups.saturating_sub(after).saturating_sub(1);
                        return Some(Parent {
                            index,
                            before,
                            after,
                        });
                    }
                },
                Step::End => break,
            }
        }
        None
    }

    /// Returns the infix operator, " and " or " or ", of a gate that needs all or one of its groups
    /// and has no members. Any other gate gives `None`, and is written as `k of ...`.
    fn operator(&self, index: usize) -> Option<&'static str> {
        match self.steps.get(index) {
            Some(Step::Combine { groups, needed })
                if self.weighted_members(index).next().is_none() =>
            {
                match *needed {
                    needed if needed == u32::from(*groups) => Some(" and "),
                    1 => Some(" or "),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    /// The `Weigh` steps of the gate at `index`, as `(word, members, weight)`. They come last step
    /// first, which for `Builder::weighted` is heaviest first.
    fn weighted_members(&self, index: usize) -> impl Iterator<Item = (u8, MemberSet, u32)> {
        let before = self.steps.get(..index).unwrap_or_default();
        before.iter().rev().map_while(|step| match *step {
            Step::Weigh {
                word,
                members,
                weight,
            } => Some((word, members, weight)),
            Step::Choose { .. } | Step::Combine { .. } | Step::End => None,
        })
    }

    /// Writes the opening text of each gate whose first operand starts at `index`, outermost first.
    fn open_gates(&self, f: &mut Formatter<'_>, index: usize) -> fmt::Result {
        let parent_if_first = |index: &usize| {
            let parent = self.parent(*index)?;
            (parent.before == 0).then_some(parent.index)
        };
        let gates = || core::iter::successors(parent_if_first(&index), parent_if_first);
        // `gates` goes from the inside out and cannot be reversed, so it is restarted for each one.
        for level in (0..gates().count()).rev() {
            let Some(gate) = gates().nth(level) else {
                continue;
            };
            match self.steps.get(gate) {
                Some(Step::Combine { needed, .. }) if self.operator(gate).is_none() => {
                    write!(f, "{needed} of (")?;
                }
                _ if self.parent(gate).is_some() => f.write_str("(")?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Writes the members that the gate at `index` counts, with their weights: `0*3, 1, 2`.
    /// `unweighted` are the members of the gate's own step. `separator` precedes the first member.
    fn members_of_gate(
        &self,
        f: &mut Formatter<'_>,
        index: usize,
        unweighted: MemberSet,
        mut separator: &'static str,
    ) -> fmt::Result {
        for (word, members, weight) in self.weighted_members(index).chain([(0, unweighted, 1)]) {
            for member in members {
                let index = usize::from(word) * Member::COUNT_MAX + member.index();
                write!(f, "{separator}{index}")?;
                if weight != 1 {
                    write!(f, "*{weight}")?;
                }
                separator = ", ";
            }
        }
        Ok(())
    }
}
