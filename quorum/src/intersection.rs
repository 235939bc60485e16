//! Quorum intersection checks, which return a counterexample when they fail.
//!
//! # The problem
//!
//! Two quorums that share no member can decide differently, and nobody notices. Whether a rule permits that is easy to
//! see for majorities and easy to get wrong for anything else: "two of three racks, and two of three machines in each"
//! is safe, "two of four racks" is not. A checker that only answers "no" leaves the reader to find out why.
//!
//! # The idea
//!
//! Looking at every pair of quorums takes `4^n` steps. It is enough to look at ways to *divide* the members, because
//! whoever has more members still has a quorum. [`always_share`] gives one member after the other to the first system
//! or to the second and leaves the others to both. As soon as one system has no quorum with what it may still have, no
//! division that continues like this can be a counterexample, and all of them are passed over. The last six members are
//! divided in all 64 ways at once, by [`System::quorums_among`]. If a whole division is reached, it is a counterexample,
//! and what is not needed of it is taken away.
//!
//! Systems that only count, like majorities, are answered in closed form for any size: see [`System::threshold`].
//!
//! # Bounds
//!
//! At most [`STEPS_MAX`] steps. Each is a question to one system, or one of 64 ways to divide the last members. That
//! suffices for any two systems with up to 21 members in common, or 13 where more than one member must be shared; more
//! members often work too, since most divisions are passed over. What would take longer is refused, never guessed.
//!
//! The memory is a few hundred bytes of stack, and for an [`Expression`] 8 more for each step.
//!
//! # What it does not do
//!
//! It does not know which quorums a protocol needs to meet. Raft elects by the rule that it commits by, so that rule
//! must meet *itself*; in Paxos it suffices that the first phase meets the second `[Howard16]`.

use core::error::Error;
use core::fmt;

use crate::expression::Expression;
use crate::systems::Threshold;
use crate::{Member, MemberSet, System};

/// How many steps [`always_share`] takes at most before it gives up.
pub const STEPS_MAX: u32 = 1 << 22;

/// So many members vary in [`System::quorums_among`].
const VARYING: usize = 6;

/// Why two systems cannot be relied on to meet.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum IntersectionError {
    /// These two quorums share too few members. The systems are wrong for each other: demand more members of one.
    Apart {
        /// A quorum of the first system. It has no member to spare.
        first: MemberSet,
        /// A quorum of the second system. It has no member to spare.
        second: MemberSet,
    },
    /// One of the systems has no quorum, not even all of its members, so that it can decide nothing. It has no members,
    /// or demands more than it has.
    NoQuorum,
    /// There are too many ways to divide the members, so that the answer is not known. Fewer members, or a system that
    /// only counts, can be checked.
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

/// The search for a counterexample. It is written once for all systems and for expressions in a `const`, where no trait
/// can be asked.
macro_rules! search {
    ($first:expr, $second:expr, $shared_min:expr) => {{
        let mut division = Division::new($first.members(), $second.members());
        if !$first.is_quorum(division.first) || !$second.is_quorum(division.second) {
            return Err(IntersectionError::NoQuorum);
        }
        let Some(shared_max) = usize::checked_sub($shared_min, 1) else {
            return Ok(());
        };
        let mut steps = 0;
        while steps < STEPS_MAX {
            steps += 1;
            // The other one has not lost anybody since it was asked.
            let possible = match division.lost {
                Side::First => $first.is_quorum(division.first),
                Side::Second => $second.is_quorum(division.second),
            };
            let apart = if !possible {
                false
            } else if shared_max == 0 && division.open.len() <= VARYING {
                // Whoever is not in one quorum may be in the other, so that each answer meets the opposite one.
                steps += 63;
                let first = $first.quorums_among(division.first, division.open);
                let second = $second.quorums_among(division.second, division.open);
                division.finish(first & second.reverse_bits())
            } else if division.refine(shared_max) {
                continue;
            } else {
                true
            };
            if apart {
                return Err(IntersectionError::Apart {
                    first: without_spare!($first, division.first),
                    second: without_spare!($second, division.second),
                });
            }
            if !division.pass_over(shared_max) {
                return Ok(());
            }
        }
        Err(IntersectionError::TooLarge)
    }};
}

/// A quorum within `quorum` from which nobody can be missing.
macro_rules! without_spare {
    ($system:expr, $quorum:expr) => {{
        let mut quorum = $quorum;
        let mut tried = $quorum;
        while !tried.is_empty() {
            let fewer = quorum.difference(MemberSet::single(Member::lowest(tried.bits())));
            if $system.is_quorum(fewer) {
                quorum = fewer;
            }
            tried = tried.without_lowest();
        }
        quorum
    }};
}

/// Checks that every quorum of `first` shares a member with every quorum of `second`.
///
/// For a rule that must meet itself, as in Raft, pass it twice.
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
/// [`Apart`](IntersectionError::Apart) with a counterexample; [`NoQuorum`](IntersectionError::NoQuorum) if a system can
/// decide nothing; [`TooLarge`](IntersectionError::TooLarge) if there is no answer within [`STEPS_MAX`].
pub fn always_meet<A: System, B: System>(first: &A, second: &B) -> Result<(), IntersectionError> {
    always_share(first, second, 1)
}

/// Checks that every quorum of `first` shares at least `shared_min` members with every quorum of `second`.
///
/// Of `f + 1` shared members one is honest if at most `f` lie; of `2 * f + 1` the honest ones outvote the liars
/// `[Malkhi98]`.
///
/// # Errors
///
/// As [`always_meet`].
pub fn always_share<A: System, B: System>(
    first: &A,
    second: &B,
    shared_min: usize,
) -> Result<(), IntersectionError> {
    if let (Some(size), Some(other_size)) = (first.threshold(), second.threshold()) {
        let first = Threshold::unchecked(first.members(), size);
        let second = Threshold::unchecked(second.members(), other_size);
        return first.always_shares(&second, shared_min);
    }
    search!(first, second, shared_min)
}

impl<const STEPS: usize> Expression<STEPS> {
    /// Checks that every quorum of this expression shares at least `shared_min` members with every one of `other`: like
    /// [`always_share`], but also when a program is built. The compiler has the patience for about a dozen members.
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
    /// One site alone can miss another, so this is no program:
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

/// Who may still be in a quorum of the first system and who in one of the second, while members are divided between
/// them, one after the other. The first ones matter most in many systems, so that deciding on them settles most.
struct Division {
    first: MemberSet,
    second: MemberSet,
    /// Members of both systems.
    common: MemberSet,
    /// Those of them that nobody has decided on. They are in `first` and in `second`.
    open: MemberSet,
    /// Who lost a member last.
    lost: Side,
}

enum Side {
    First,
    Second,
}

impl Division {
    const fn new(first: MemberSet, second: MemberSet) -> Self {
        let common = first.intersection(second);
        Self {
            first,
            second,
            common,
            open: common,
            lost: Side::First,
        }
    }

    /// Gives the next member to the first system alone; `false` if few enough are shared already.
    const fn refine(&mut self, shared_max: usize) -> bool {
        if self.first.intersection(self.second).len() <= shared_max {
            return false;
        }
        // The members shared by decision are at most `shared_max`, so that one is open.
        let next = Member::lowest(self.open.bits());
        self.open.remove(next);
        self.second.remove(next);
        self.lost = Side::Second;
        true
    }

    /// Divides the open members in one of the `ways`, of which bit `i` gives the first system those that
    /// [`System::quorums_among`] means by it, and the second system the others; `false` if there is no way.
    const fn finish(&mut self, ways: u64) -> bool {
        let mut way = ways.trailing_zeros();
        while ways != 0 && !self.open.is_empty() {
            let next = Member::lowest(self.open.bits());
            self.open.remove(next);
            if way & 1 == 1 {
                self.second.remove(next);
            } else {
                self.first.remove(next);
            }
            way >>= 1;
        }
        ways != 0
    }

    /// Leaves out everything that continues like this: the last member decided on goes elsewhere. `false` if all
    /// divisions have been seen.
    const fn pass_over(&mut self, shared_max: usize) -> bool {
        loop {
            let decided = self.common.difference(self.open);
            if decided.is_empty() {
                return false;
            }
            let last = Member::highest(decided.bits());
            if !self.second.contains(last) {
                self.first.remove(last);
                self.second.insert(last);
                self.lost = Side::First;
                return true;
            }
            if !self.first.contains(last) {
                self.first.insert(last);
                if decided
                    .intersection(self.first)
                    .intersection(self.second)
                    .len()
                    <= shared_max
                {
                    return true;
                }
            }
            self.open.insert(last);
        }
    }
}
