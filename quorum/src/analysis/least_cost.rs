//! The cheapest access strategy under a load limit. A strategy gives each quorum a probability, and
//! its load is the share of operations that reach the busiest member.
//!
//! The load-optimal strategy also uses distant members. Always using the nearest quorum is faster,
//! but overloads it. `[Whittaker21]` trades the two off by minimising latency or messages subject
//! to a load limit.
//!
//! The solver needs as much stack as for a [`Balance`](super::Balance). It evaluates the cost of
//! every minimal quorum in each of at most 1,000 steps.

use super::program::{Mix, Program};
use super::{BILLION, Capacity, MEMBERS_MAX, Quorums, Strategy, TooManyMembers};
use crate::{Member, MemberSet};

/// A strategy of minimal cost under a load limit, with bounds on the optimal cost.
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
/// // With a load of at most 0.9, the slow member must take part in 2 of 10 operations.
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
    /// Minimises the mean `cost` of the quorums used, with a share of `reads_ppb` reads in parts
    /// per billion.
    ///
    /// `cost` is any property of a minimal quorum, such as its size or its slowest member's
    /// latency. `capacity` is as for [`Balance::by_capacity`](super::Balance::by_capacity). The
    /// load is at most `load_max_ppb`, up to rounding.
    ///
    /// Returns `None` if there are more than [`MEMBERS_MAX`] members, or if even the load-optimal
    /// strategy exceeds `load_max_ppb`.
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

        // The program has one row per member, and two for the totals of reads and writes.
        // `Mix::ONE` stands for a single workload, with the given shares of reads and writes.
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

    /// The probability of each read and write quorum.
    #[inline]
    #[must_use]
    pub const fn strategy(&self) -> &Strategy {
        &self.strategy
    }

    /// A lower bound on the mean cost of any strategy within the load limit, in billionths.
    #[inline]
    #[must_use]
    pub const fn cost_lower_ppb(&self) -> u64 {
        self.cost_lower_ppb
    }

    /// The mean cost of the [`strategy`](Self::strategy), in billionths.
    #[inline]
    #[must_use]
    pub const fn cost_upper_ppb(&self) -> u64 {
        self.cost_upper_ppb
    }
}
