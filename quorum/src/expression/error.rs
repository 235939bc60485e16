//! The errors of building an expression. A *gate* is a threshold: at least `k` of its inputs. Its
//! inputs are members, or subexpressions, which are called *groups*.

use core::fmt;

use crate::Member;

/// The first error that a [`Builder`](super::Builder) found in an expression.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ExpressionError {
    /// There is no gate, a gate has no inputs, or weighted members belong to no gate.
    Empty,
    /// A gate has a threshold of 0, so the empty set would be a quorum.
    NothingNeeded,
    /// A gate's threshold exceeds the total weight of its inputs.
    TooMuchNeeded {
        /// The gate's threshold.
        needed: u32,
        /// The total weight of the gate's members and groups.
        total: u32,
    },
    /// A member has weight 0. Leave it out instead.
    ZeroWeight(Member),
    /// The weights of a gate overflow a `u32`. Divide them and the threshold by a common factor.
    WeightOverflow,
    /// A gate lists a member twice. With more than 64 members, this is the member's index modulo
    /// 64.
    DuplicateMember(Member),
    /// A gate combines more groups than precede it.
    MissingGroups,
    /// More than one group is left at the end. Say how many of them are needed.
    GroupsLeft(u8),
    /// More than [`Builder::GROUPS_MAX`](super::Builder::GROUPS_MAX) groups are uncombined at once.
    /// Combine them earlier.
    TooDeep,
    /// A member's index is too high. An expression holds 64 members for each of its `WORDS`.
    TooWide,
    /// The expression needs more steps (instructions) than its parameter `STEPS` allows.
    TooLarge {
        /// How many `STEPS` it takes.
        steps: usize,
    },
}

impl core::error::Error for ExpressionError {}

impl fmt::Display for ExpressionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str(
                "a threshold has no inputs, or is missing: add members or groups to a \
                     threshold",
            ),
            Self::NothingNeeded => f.write_str("a threshold is 0: ask for at least 1"),
            Self::TooMuchNeeded { needed, total } => {
                write!(
                    f,
                    "a threshold of {needed} exceeds the total weight of its inputs: lower it to \
                     at most {total}"
                )
            }
            Self::ZeroWeight(member) => write!(f, "member {member} has weight 0: leave it out"),
            Self::WeightOverflow => f.write_str(
                "the weights of a threshold exceed 32 bits: divide them by a common number",
            ),
            Self::DuplicateMember(member) => {
                write!(
                    f,
                    "member {member} is listed twice in a threshold: list it once"
                )
            }
            Self::MissingGroups => {
                f.write_str("a threshold counts more groups than precede it: put them before it")
            }
            Self::GroupsLeft(groups) => {
                write!(
                    f,
                    "{groups} groups are not combined: add a threshold over them"
                )
            }
            Self::TooDeep => {
                f.write_str("too many groups are uncombined at once: combine some of them earlier")
            }
            Self::TooWide => {
                f.write_str("a member index exceeds the capacity of 64 * WORDS: increase `WORDS`")
            }
            Self::TooLarge { steps } => {
                write!(f, "the expression needs {steps} steps: increase `STEPS`")
            }
        }
    }
}
