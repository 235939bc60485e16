//! The strategy that spreads work best, with the proof that none is much better.
//!
//! # The problem
//!
//! The throughput of a group is limited by its busiest member. Choosing the quorums so that it has as little to do as
//! possible is a linear program `[Naor98]`, with one variable for each quorum: thousands of them, where a device has room
//! for dozens.
//!
//! # The idea
//!
//! The program is solved without ever being written down; the module `program` tells how. Nobody has to trust it:
//! [`Balance`] states the load of its strategy, counted anew, and a lower bound that holds for all. The truth lies between
//! both.
//!
//! # Bounds
//!
//! The program takes 4.5 KiB of stack, or 32 KiB for several workloads, and twice that while it changes. It looks at all
//! minimal quorums at most a thousand times. What remains between the bounds is rounding: the tests allow 20 parts per
//! billion. Should the search ever end early, because capacities or shares without common factors have made the numbers
//! too large, the bounds say what may be missing.

use core::iter;
use core::num::NonZeroU8;

use super::program::{Mix, Program};
use super::{
    BILLION, Capacity, Distribution, MEMBERS_MAX, Quorums, Strategy, TooManyMembers, Workload,
};
use crate::{Member, MemberSet};

/// A strategy for reads and writes with the least load, and how far from the least it can be.
///
/// ```
/// use quorum::analysis::{Balance, Quorums};
/// use quorum::{Majority, MemberSet};
///
/// let mut memory = [0; Quorums::words(3)];
/// let quorums = Quorums::of(&Majority::new(MemberSet::first(3)), &mut memory)?;
/// let balance = Balance::of(&quorums, &quorums, 900_000_000)?;
/// // Two of three members take part in each decision.
/// assert_eq!(balance.load_lower_ppb(), 666_666_666);
/// assert!(balance.load_upper_ppb() - balance.load_lower_ppb() < 50);
///
/// let reads = balance.strategy().reads.sampler();
/// assert_eq!(reads.sample(0x0123_4567_89ab_cdef).len(), 2);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Balance {
    strategy: Strategy,
    load_lower_ppb: u32,
    load_upper_ppb: u32,
}

impl Balance {
    /// How many workloads times members [`Balance::over`] takes: 3 for 20 members, 12 for 5.
    pub const LIMITS_MAX: usize = 60;

    /// Balances reads from one system and writes to another, or to the same, among members that can all do the same.
    ///
    /// `reads_ppb` parts per billion of all operations are reads; more than a billion counts as a billion. What never
    /// happens always asks the same quorum.
    ///
    /// # Errors
    ///
    /// [`TooManyMembers`] if both systems together have too many, which is the caller's mistake.
    pub fn of(
        reads: &Quorums<'_>,
        writes: &Quorums<'_>,
        reads_ppb: u32,
    ) -> Result<Self, TooManyMembers> {
        Self::by_capacity(reads, writes, reads_ppb, |_| NonZeroU8::MIN)
    }

    /// Balances like [`Balance::of`] among members that differ in what they can do.
    ///
    /// `capacity` returns a [`Capacity`], or a single number if reads and writes are the same work.
    ///
    /// ```
    /// use core::num::NonZeroU8;
    /// use quorum::analysis::{Balance, Capacity, Quorums};
    /// use quorum::{Majority, MemberSet};
    ///
    /// let mut memory = [0; Quorums::words(3)];
    /// let quorums = Quorums::of(&Majority::new(MemberSet::first(3)), &mut memory)?;
    /// // Everybody does ten reads in the time of a write.
    /// let capacity = Capacity { reads: NonZeroU8::new(10).unwrap(), writes: NonZeroU8::MIN };
    /// let balance = Balance::by_capacity(&quorums, &quorums, 900_000_000, |_| capacity)?;
    /// // Two of three members have (0.9 / 10 + 0.1) to do.
    /// assert_eq!(balance.load_lower_ppb(), 126_666_666);
    /// # Ok::<(), Box<dyn core::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As for [`Balance::of`].
    pub fn by_capacity<C: Into<Capacity>>(
        reads: &Quorums<'_>,
        writes: &Quorums<'_>,
        reads_ppb: u32,
        capacity: impl Fn(Member) -> C,
    ) -> Result<Self, TooManyMembers> {
        let members = reads.members().union(writes.members());
        TooManyMembers::check(members)?;
        let reads_ppb = reads_ppb.min(BILLION);
        let shares_ppb = [reads_ppb, BILLION - reads_ppb];
        let program = Program::<{ MEMBERS_MAX + 2 }>::new(
            [reads, writes],
            shares_ppb,
            iter::once(Mix::ONE),
            &capacity,
        );
        let (strategy, load_lower_ppb) = program.solve();
        Ok(Self {
            strategy,
            load_lower_ppb: u32::try_from(load_lower_ppb).unwrap_or(BILLION),
            load_upper_ppb: strategy.load_by_capacity_ppb(reads_ppb, capacity),
        })
    }

    /// Balances for the least average load over several `workloads` by their weights, as the share of reads changes more
    /// often than the strategy can.
    ///
    /// `capacity` is as for [`Balance::by_capacity`]. All loads of the result are averages. `None` if no workload has a
    /// weight, or if their number times that of the members is above [`Balance::LIMITS_MAX`].
    ///
    /// ```
    /// use core::num::NonZeroU8;
    /// use quorum::analysis::{Balance, Quorums, Workload};
    /// use quorum::{Majority, MemberSet};
    ///
    /// let mut memory = [0; Quorums::words(5)];
    /// let quorums = Quorums::of(&Majority::new(MemberSet::first(5)), &mut memory)?;
    /// let day = Workload { reads_percent: 90, weight: 2 };
    /// let night = Workload { reads_percent: 10, weight: 1 };
    /// let balance = Balance::over(&quorums, &quorums, &[day, night], |_| NonZeroU8::MIN).unwrap();
    /// assert!(balance.load_upper_ppb() - 600_000_000 < 50);
    /// # Ok::<(), quorum::analysis::QuorumsError>(())
    /// ```
    #[must_use]
    pub fn over<C: Into<Capacity>>(
        reads: &Quorums<'_>,
        writes: &Quorums<'_>,
        workloads: &[Workload],
        capacity: impl Fn(Member) -> C,
    ) -> Option<Self> {
        let members = reads.members().union(writes.members());
        let weighted = workloads.iter().filter(|workload| workload.weight > 0);
        let limits = weighted.clone().count().checked_mul(members.len())?;
        if limits == 0 || limits > Self::LIMITS_MAX {
            return None;
        }
        let mixes = weighted.map(|workload| Mix::new(workload.percent(), workload.weight));
        let program = Program::<{ Self::LIMITS_MAX + 2 }>::new(
            [reads, writes],
            [BILLION; 2],
            mixes.clone(),
            &capacity,
        );
        let (strategy, lower_ppb) = program.solve();
        // The program counts a load for as many operations as its mix has, and weighs it the more the fewer these are.
        let mixed = mixes.fold(0, |sum, mix| sum + mix.weight.unsigned_abs());
        let weights = workloads.iter().map(|workload| u64::from(workload.weight));
        let lower_ppb = lower_ppb
            .saturating_mul(mixed)
            .checked_div(100 * weights.sum::<u64>())?;
        Some(Self {
            strategy,
            load_lower_ppb: u32::try_from(lower_ppb).unwrap_or(BILLION),
            load_upper_ppb: strategy.mean_load_ppb(workloads, capacity),
        })
    }

    /// Balances systems in which any `reads` or any `writes` of the `members` are a quorum, without looking at any.
    ///
    /// `None` if one of these numbers is 0 or above that of the members, or if there are more than [`MEMBERS_MAX`].
    ///
    /// ```
    /// use quorum::MemberSet;
    /// use quorum::analysis::Balance;
    ///
    /// // Writes ask four of five members, reads two. One operation in five is a write.
    /// let balance = Balance::symmetric(MemberSet::first(5), 2, 4, 800_000_000).unwrap();
    /// assert_eq!(balance.load_upper_ppb(), 480_000_000);
    /// assert_eq!(balance.capacity_ppb(), 2_083_333_333);
    /// ```
    #[must_use]
    pub fn symmetric(
        members: MemberSet,
        reads: usize,
        writes: usize,
        reads_ppb: u32,
    ) -> Option<Self> {
        let strategy = Strategy {
            reads: Distribution::rotating(members, reads)?,
            writes: Distribution::rotating(members, writes)?,
        };
        let reads_ppb = reads_ppb.min(BILLION);
        let work =
            reads as u64 * u64::from(reads_ppb) + writes as u64 * u64::from(BILLION - reads_ppb);
        let lower_ppb = work.checked_div(members.len() as u64)?;
        Some(Self {
            strategy,
            load_lower_ppb: u32::try_from(lower_ppb).unwrap_or(BILLION),
            load_upper_ppb: strategy.load_ppb(reads_ppb),
        })
    }

    /// Whom to ask how often.
    #[inline]
    #[must_use]
    pub const fn strategy(&self) -> &Strategy {
        &self.strategy
    }

    /// No strategy has a load below this, in parts per billion.
    #[inline]
    #[must_use]
    pub const fn load_lower_ppb(&self) -> u32 {
        self.load_lower_ppb
    }

    /// The load of the [`strategy`](Self::strategy), in parts per billion: see [`Strategy::load_ppb`].
    #[inline]
    #[must_use]
    pub const fn load_upper_ppb(&self) -> u32 {
        self.load_upper_ppb
    }

    /// The capacity: how many operations the group does while a member of capacity 1 can do one, in billionths.
    ///
    /// The inverse of [`load_upper_ppb`](Self::load_upper_ppb), rounded down.
    #[must_use]
    pub const fn capacity_ppb(&self) -> u64 {
        let billion = BILLION as u64;
        match (billion * billion).checked_div(self.load_upper_ppb as u64) {
            Some(capacity) => capacity,
            None => u64::MAX,
        }
    }
}
