//! Analysis of quorum systems: resilience, availability, load, optimal strategies and latency.
//!
//! # The problem
//!
//! A majority of five, a grid of six and a tree of seven all let two decisions meet. They differ in what they cost and
//! in what they survive, and intuition is a bad guide: a grid does less work per decision than a majority, and yet two
//! failures can stop it. Measuring a cluster shows one workload on one day. All of it can be computed instead, from
//! nothing but the rule itself `[Naor98]`, and `[Whittaker21]` shows how to choose by the results.
//!
//! # What it answers
//!
//! - [`Availability`]: how many members may fail, and how probably a quorum is left when each is up with a given
//!   probability.
//! - [`Quorums`]: the minimal quorums, those that need all of their members; or those that can spare a few.
//! - [`Balance`]: which quorums to ask how often, so that the busiest member has as little to do as possible, and the
//!   proof that it cannot have much less. Members may differ in what they can do, and the share of reads may change.
//! - [`LeastCost`]: the same for the least latency or the fewest messages, with a load of at most so much.
//! - [`Strategy`]: what any such choice costs, in load, messages and waiting; [`Sampler`] draws from it.
//! - [`latency`]: how long it takes until the fastest quorum has answered.
//!
//! ```
//! use quorum::analysis::{Availability, Balance, Quorums};
//! use quorum::{Majority, MemberSet};
//!
//! let system = Majority::new(MemberSet::first(5));
//! assert_eq!(Availability::of(&system)?.resilience(), Some(2));
//!
//! let mut memory = [0; Quorums::words(5)];
//! let quorums = Quorums::of(&system, &mut memory)?;
//! assert_eq!(quorums.iter().count(), 10);
//!
//! // Reads and writes ask the same quorums, so their share does not matter: each member sees 3 of 5 decisions.
//! let balance = Balance::of(&quorums, &quorums, 500_000_000)?;
//! assert_eq!(balance.load_lower_ppb(), 600_000_000);
//! # Ok::<(), Box<dyn core::error::Error>>(())
//! ```
//!
//! # Bounds
//!
//! Everything but [`latency`] looks at every set of members, so that its time doubles with each further member. It
//! takes up to [`MEMBERS_MAX`] and refuses more. [`Quorums`] works in lent memory, one bit for each set: 4 KiB for 15
//! members, 128 KiB for 20. All numbers are integers; each function says how it rounds.
//!
//! # What it does not do
//!
//! It does not ask whether any two quorums intersect, and takes members to fail independently of each other. A strategy
//! is chosen for when everybody is up; after a failure choose again. Only the load can be limited, not the latency or the
//! number of messages, and one waits for all who are asked, also where a quorum could spare some.

mod availability;
mod balance;
mod least_cost;
mod program;
mod quorums;
mod sampler;
mod simplex;
mod strategy;

use core::error::Error;
use core::fmt;

pub use availability::Availability;
pub use balance::Balance;
pub use least_cost::LeastCost;
pub use quorums::{Quorums, QuorumsError};
pub use sampler::Sampler;
pub use strategy::{Capacity, Distribution, DistributionError, Strategy, Workload};

use crate::{Member, MemberSet, System};

/// The largest number of members whose sets are enumerated: there are 2^20, about a million.
pub const MEMBERS_MAX: usize = 20;

/// One, in parts per billion.
const BILLION: u32 = 1_000_000_000;

/// There are more members than can be analysed. Nothing was computed.
///
/// The caller's mistake: analyse a smaller system that is built by the same rule.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct TooManyMembers {
    /// How many there are; at most [`MEMBERS_MAX`] are possible.
    pub members: usize,
}

impl TooManyMembers {
    /// Lets pass what can be enumerated.
    const fn check(members: MemberSet) -> Result<(), Self> {
        if members.len() > MEMBERS_MAX {
            return Err(Self {
                members: members.len(),
            });
        }
        Ok(())
    }
}

impl fmt::Display for TooManyMembers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { members } = self;
        write!(
            f,
            "{members} members have too many sets to enumerate: analyse a system of at most {MEMBERS_MAX}"
        )
    }
}

impl Error for TooManyMembers {}

/// The time until a quorum has answered when everybody is asked at once, or `None` if all together are no quorum.
///
/// `answer` is the time that a member takes, in any unit; it is called once for each member. Works for up to 64
/// members, with 64 words of scratch space, and asks the system at most once for each.
///
/// ```
/// use quorum::{Majority, MemberSet, analysis};
///
/// let milliseconds = [3, 80, 9, 120, 40];
/// let system = Majority::new(MemberSet::first(5));
/// let waited = analysis::latency(&system, |member| milliseconds[member.index()]);
/// assert_eq!(waited, Some(40));
/// ```
#[must_use]
pub fn latency<S: System + ?Sized>(system: &S, answer: impl Fn(Member) -> u64) -> Option<u64> {
    let mut times = [0; Member::COUNT_MAX];
    let mut silent = system.members();
    for member in silent {
        if let Some(time) = times.get_mut(member.index()) {
            *time = answer(member);
        }
    }
    let time_of = |member: &Member| times.get(member.index()).copied().unwrap_or(u64::MAX);
    let mut answered = MemberSet::EMPTY;
    while let Some(next) = silent.iter().min_by_key(time_of) {
        silent.remove(next);
        answered.insert(next);
        if system.is_quorum(answered) {
            return Some(time_of(&next));
        }
    }
    None
}
