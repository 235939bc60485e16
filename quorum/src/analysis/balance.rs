//! The load-optimal strategy, with a lower bound that certifies it.
//!
//! A *strategy* gives each quorum a probability of being used, and a member's *load* is the share
//! of operations in which it takes part. Names that end in `_ppb` are in parts per billion.
//!
//! A group's throughput is limited by its busiest member. Minimising that member's load is a linear
//! program `[Naor98]` with one variable per quorum. There can be thousands, and a microcontroller
//! has room for dozens, so the module `program` solves it by column generation.
//!
//! The result does not rely on the solver being correct. [`Balance`] reports the recomputed load of
//! its strategy, and a lower bound for all strategies. The optimum lies between them.
//!
//! The solver takes 4.5 KiB of stack, or 32 KiB for several workloads, and twice that during a
//! pivot. It scans the minimal quorums at most 1,000 times. The bounds normally differ only by
//! rounding, for which the tests allow 20 parts per billion. If the members' capacities, or the
//! shares of reads and writes, have no common factors, they can overflow the arithmetic and end the
//! search early. The bounds then show how far from optimal the result may be.

use core::iter;
use core::num::NonZeroU8;

use super::program::{Mix, Program};
use super::{
    BILLION, Capacity, Distribution, MEMBERS_MAX, Quorums, Strategy, TooManyMembers, Workload,
};
use crate::{Member, MemberSet};

/// A load-optimal strategy for reads and writes, with bounds on the optimal load.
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
    /// The largest product of workloads and members that [`Balance::over`] accepts: 3 workloads for
    /// 20 members, or 12 for 5. Each pair is one constraint of the linear program.
    pub const LIMITS_MAX: usize = 60;

    /// Balances reads and writes among members of equal capacity. Both may use the same system.
    ///
    /// `reads_ppb` is the share of reads in parts per billion, capped at a billion. An operation
    /// with a share of zero is given a single fixed quorum.
    ///
    /// # Errors
    ///
    /// [`TooManyMembers`] if the two systems together have more than [`MEMBERS_MAX`].
    pub fn of(
        reads: &Quorums<'_>,
        writes: &Quorums<'_>,
        reads_ppb: u32,
    ) -> Result<Self, TooManyMembers> {
        Self::by_capacity(reads, writes, reads_ppb, |_| NonZeroU8::MIN)
    }

    /// Like [`Balance::of`], for members of different capacities.
    ///
    /// `capacity` returns a [`Capacity`], or a single number if reads and writes cost the same.
    ///
    /// ```
    /// use core::num::NonZeroU8;
    /// use quorum::analysis::{Balance, Capacity, Quorums};
    /// use quorum::{Majority, MemberSet};
    ///
    /// let mut memory = [0; Quorums::words(3)];
    /// let quorums = Quorums::of(&Majority::new(MemberSet::first(3)), &mut memory)?;
    /// // On every member a write costs as much as ten reads.
    /// let capacity = Capacity { reads: NonZeroU8::new(10).unwrap(), writes: NonZeroU8::MIN };
    /// let balance = Balance::by_capacity(&quorums, &quorums, 900_000_000, |_| capacity)?;
    /// // The load is 2/3 of (0.9 / 10 + 0.1).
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

        // The program has one row per member, and two for the totals of reads and writes.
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

    /// Minimises the weighted mean load over several `workloads`, for when the share of reads
    /// changes more often than the strategy can.
    ///
    /// `capacity` is as for [`Balance::by_capacity`]. All loads in the result are means. Returns
    /// `None` if all weights are zero, or if workloads times members exceeds
    /// [`Balance::LIMITS_MAX`].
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
        let constraints = weighted.clone().count().checked_mul(members.len())?;
        if constraints == 0 || constraints > Self::LIMITS_MAX {
            return None;
        }

        // A `Mix` is the solver's form of a workload. It carries the ratio of reads to writes
        // itself, so the program's own shares of reads and writes are both set to 100 %.
        let mixes = weighted.map(|workload| Mix::new(workload.percent(), workload.weight));
        let program = Program::<{ Self::LIMITS_MAX + 2 }>::new(
            [reads, writes],
            [BILLION; 2],
            mixes.clone(),
            &capacity,
        );
        let (strategy, lower_ppb) = program.solve();

        // `Mix::new` reduces each workload's ratio of reads to writes to lowest terms, and scales
        // up its weight to compensate. Undo that scaling. The 100 converts from percentages.
        let scaled_weight = mixes.fold(0, |sum, mix| sum + mix.weight.unsigned_abs());
        let weights = workloads.iter().map(|workload| u64::from(workload.weight));
        let lower_ppb = lower_ppb
            .saturating_mul(scaled_weight)
            .checked_div(100 * weights.sum::<u64>())?;
        Some(Self {
            strategy,
            load_lower_ppb: u32::try_from(lower_ppb).unwrap_or(BILLION),
            load_upper_ppb: strategy.mean_load_ppb(workloads, capacity),
        })
    }

    /// Balances threshold systems, with quorums of any `reads` and any `writes` members, in closed
    /// form.
    ///
    /// Returns `None` if either size is 0 or exceeds the number of members, or if there are more
    /// than [`MEMBERS_MAX`] members.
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

        // No strategy can do better than to spread the work evenly over the members.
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

    /// The probability of each read and write quorum.
    #[inline]
    #[must_use]
    pub const fn strategy(&self) -> &Strategy {
        &self.strategy
    }

    /// A lower bound on the load of any strategy, in parts per billion.
    #[inline]
    #[must_use]
    pub const fn load_lower_ppb(&self) -> u32 {
        self.load_lower_ppb
    }

    /// The load of the [`strategy`](Self::strategy), in parts per billion: see
    /// [`Strategy::load_ppb`].
    #[inline]
    #[must_use]
    pub const fn load_upper_ppb(&self) -> u32 {
        self.load_upper_ppb
    }

    /// The group's throughput relative to one member of capacity 1, in billionths.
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
