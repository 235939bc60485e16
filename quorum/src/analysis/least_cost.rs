//! The strategy that costs least, with a load that is still bearable.
//!
//! # The problem
//!
//! The strategy with the least load also asks members that are far away. Always asking the nearest quorum is faster, and
//! wears it out. `[Whittaker21]` chooses between both: the least latency, or the fewest messages, with a load of at most
//! so much.
//!
//! # Bounds
//!
//! The stack of a [`Balance`](super::Balance). It asks for the cost of each minimal quorum in each of at most a thousand
//! steps.

use super::program::{Mix, Program};
use super::{BILLION, Capacity, MEMBERS_MAX, Quorums, Strategy, TooManyMembers};
use crate::{Member, MemberSet};

/// A strategy with the least cost within a limit of the load, and how far from the least it can be.
///
/// ```
/// use core::num::NonZeroU8;
/// use quorum::analysis::{LeastCost, Quorums};
/// use quorum::{Majority, MemberSet};
///
/// let mut memory = [0; Quorums::words(3)];
/// let quorums = Quorums::of(&Majority::new(MemberSet::first(3)), &mut memory)?;
/// let milliseconds = [1, 5, 90];
/// let slowest = |quorum: MemberSet| {
///     let times = quorum.iter().map(|member| milliseconds[member.index()]);
///     times.max().unwrap_or(0)
/// };
/// // If nobody may take part in more than 9 of 10 operations, the slow member has to in 2 of them.
/// let same = |_| NonZeroU8::MIN;
/// let least = LeastCost::of([&quorums, &quorums], 500_000_000, same, 900_000_000, slowest).unwrap();
/// assert!(least.cost_upper_ppb().abs_diff(22_000_000_000) < 1000);
/// # Ok::<(), quorum::analysis::QuorumsError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct LeastCost {
    strategy: Strategy,
    cost_lower_ppb: u64,
    cost_upper_ppb: u64,
}

impl LeastCost {
    /// Minimises the average `cost` of the quorums that `reads_ppb` parts per billion of reads and the writes ask.
    ///
    /// `cost` may be anything that a minimal quorum has, such as its slowest answer or its size. `capacity` is as for
    /// [`Balance::by_capacity`](super::Balance::by_capacity). The load is at most `load_max_ppb`, give or take rounding.
    ///
    /// `None` if there are more than [`MEMBERS_MAX`] members, or if the load is above `load_max_ppb` even with the strategy
    /// of a [`Balance`](super::Balance).
    #[must_use]
    pub fn of<C: Into<Capacity>>(
        [reads, writes]: [&Quorums<'_>; 2],
        reads_ppb: u32,
        capacity: impl Fn(Member) -> C,
        load_max_ppb: u32,
        cost: impl Fn(MemberSet) -> u32,
    ) -> Option<Self> {
        TooManyMembers::check(reads.members().union(writes.members())).ok()?;
        let reads_ppb = reads_ppb.min(BILLION);
        let program = Program::<{ MEMBERS_MAX + 2 }>::new(
            [reads, writes],
            [reads_ppb, BILLION - reads_ppb],
            core::iter::once(Mix::ONE),
            capacity,
        );
        let (strategy, cost_lower_ppb) = program.cheapest(load_max_ppb, &cost)?;
        Some(Self {
            strategy,
            cost_lower_ppb,
            cost_upper_ppb: strategy.cost_ppb(reads_ppb, |quorum| u64::from(cost(quorum))),
        })
    }

    /// Whom to ask how often.
    #[inline]
    #[must_use]
    pub const fn strategy(&self) -> &Strategy {
        &self.strategy
    }

    /// No strategy within the limit costs less than this on average, in billionths.
    #[inline]
    #[must_use]
    pub const fn cost_lower_ppb(&self) -> u64 {
        self.cost_lower_ppb
    }

    /// What the [`strategy`](Self::strategy) costs on average, in billionths.
    #[inline]
    #[must_use]
    pub const fn cost_upper_ppb(&self) -> u64 {
        self.cost_upper_ppb
    }
}
