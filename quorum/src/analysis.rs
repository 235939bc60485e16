//! Analysis of quorum systems: resilience, availability, load, optimal strategies and latency.
//!
//! A majority of five, a grid of six and a tree of seven all have intersecting quorums. They differ
//! in cost and fault tolerance, often unintuitively: a grid does less work per decision than a
//! majority, but two failures can stop it. A benchmark shows only one workload. These properties
//! can instead be computed from the quorum system alone `[Naor98]`, and `[Whittaker21]` shows how
//! to choose a system from the results.
//!
//! A *strategy* says with which probability a client uses each quorum. Its *load* is the share of
//! operations in which the busiest member takes part. Names that end in `_ppb` are in parts per
//! billion.
//!
//! - [`Availability`]: how many members may fail, and the probability that a quorum is up.
//! - [`Quorums`]: the minimal quorums, or the minimal sets that still hold a quorum after some
//!   failures.
//! - [`Balance`]: the strategy that minimises the load of the busiest member, with a lower bound
//!   that certifies it. Members may differ in capacity, and the share of reads may vary.
//! - [`LeastCost`]: the strategy with the lowest latency or the fewest messages under a load limit.
//! - [`Strategy`]: the load, messages and latency of any strategy. [`Sampler`] draws quorums from
//!   it.
//! - [`latency`]: the time until the fastest quorum has answered.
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
//! // With the same quorums for reads and writes, their share does not matter. The load is 3/5.
//! let balance = Balance::of(&quorums, &quorums, 500_000_000)?;
//! assert_eq!(balance.load_lower_ppb(), 600_000_000);
//! # Ok::<(), Box<dyn core::error::Error>>(())
//! ```
//!
//! # Costs
//!
//! Everything except [`latency`] enumerates all sets of members, so its time doubles with each
//! member, and it refuses more than [`MEMBERS_MAX`]. [`Quorums`] needs a caller-provided buffer
//! with one bit per set: 4 KiB for 15 members, 128 KiB for 20. All numbers are integers, and each
//! function says how it rounds.
//!
//! # Limits
//!
//! The analysis does not check that quorums intersect, and assumes that members fail independently.
//! A strategy assumes that all members are up, so compute a new one after a failure. Only the load
//! can be constrained, not the latency or the number of messages. The latency of a strategy assumes
//! that the client waits for every member that it asks, even if fewer would be a quorum.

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

/// The most members that can be analysed. They have 2^20 subsets, about a million.
pub const MEMBERS_MAX: usize = 20;

/// One, in parts per billion.
const BILLION: u32 = 1_000_000_000;

/// The system has too many members to analyse.
///
/// Analyse a smaller system of the same construction instead.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct TooManyMembers {
    /// The number of members, which is above [`MEMBERS_MAX`].
    pub members: usize,
}

impl TooManyMembers {
    /// Checks that the subsets of `members` can be enumerated.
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
            "{members} members have too many subsets to enumerate: the limit is {MEMBERS_MAX} \
             members"
        )
    }
}

impl Error for TooManyMembers {}

/// The time until a quorum has answered a request sent to all members, or `None` if there is no
/// quorum.
///
/// `answer` returns a member's response time in any unit, and is called once per member. This works
/// for up to 64 members, with 64 words of scratch space and at most one quorum check per member.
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
    let mut unanswered = system.members();
    for member in unanswered {
        if let Some(time) = times.get_mut(member.index()) {
            *time = answer(member);
        }
    }

    // Let the members answer in the order of their times, until they are a quorum.
    let time_of = |member: &Member| times.get(member.index()).copied().unwrap_or(u64::MAX);
    let mut answered = MemberSet::EMPTY;
    while let Some(next) = unanswered.iter().min_by_key(time_of) {
        unanswered.remove(next);
        answered.insert(next);
        if system.is_quorum(answered) {
            return Some(time_of(&next));
        }
    }
    None
}
