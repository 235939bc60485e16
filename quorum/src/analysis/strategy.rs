//! Access strategies, and their load, network load and latency.
//!
//! A quorum system says which sets suffice, but not which to use. Always using the same quorum
//! overloads its members while the others idle, and asking all members sends the most messages. A
//! strategy gives each quorum a probability `[Naor98]`, separately for reads and writes
//! `[Whittaker21]`. Names that end in `_ppb` are in parts per billion.
//!
//! A [`Distribution`] takes 256 bytes. It holds at most 21 quorums, which is enough because an
//! optimal strategy never needs more quorums than there are members, plus one under a load limit.

#[cfg(feature = "serde")]
mod serde;

use core::error::Error;
use core::fmt;
use core::num::NonZeroU8;

use super::{BILLION, MEMBERS_MAX, Sampler};
use crate::{Member, MemberSet};

/// Quorums with their probabilities, at most [`Distribution::QUORUMS_MAX`] of them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Distribution {
    quorums: [MemberSet; Distribution::QUORUMS_MAX],
    /// The probabilities, in parts per billion. They sum to a billion. Unused entries are 0.
    ppb: [u32; Distribution::QUORUMS_MAX],
    /// The number of entries of both arrays that are in use.
    len: u32,
}

impl Distribution {
    /// The most quorums in a distribution: one more than [`MEMBERS_MAX`].
    pub const QUORUMS_MAX: usize = MEMBERS_MAX + 1;

    /// A distribution that always picks `quorum`.
    #[must_use]
    pub const fn always(quorum: MemberSet) -> Self {
        let mut quorums = [MemberSet::EMPTY; Self::QUORUMS_MAX];
        let mut ppb = [0; Self::QUORUMS_MAX];
        // The pattern reaches the first elements without indexing, which this crate forbids.
        let ([first, ..], [first_ppb, ..]) = (&mut quorums, &mut ppb);
        *first = quorum;
        *first_ppb = BILLION;
        Self {
            quorums,
            ppb,
            len: 1,
        }
    }

    /// A distribution that picks each quorum in proportion to its weight.
    ///
    /// Probabilities are rounded to parts per billion, and sum to exactly a billion. Quorums that
    /// round to zero are dropped.
    ///
    /// # Errors
    ///
    /// [`DistributionError`] if there are too many quorums, or all weights are zero.
    pub fn new(
        weights: impl IntoIterator<Item = (MemberSet, u64)>,
    ) -> Result<Self, DistributionError> {
        // The weights are buffered, because the probabilities depend on their total.
        let mut given = [(MemberSet::EMPTY, 0); Self::QUORUMS_MAX];
        let mut slots = given.iter_mut();
        let mut total = 0u128;
        for (quorum, weight) in weights {
            let slot = slots.next().ok_or(DistributionError::TooManyQuorums)?;
            *slot = (quorum, weight);
            total += u128::from(weight);
        }
        if total == 0 {
            return Err(DistributionError::NoWeight);
        }

        let mut distribution = Self {
            quorums: [MemberSet::EMPTY; Self::QUORUMS_MAX],
            ppb: [0; Self::QUORUMS_MAX],
            len: 0,
        };
        let mut slots = distribution.quorums.iter_mut().zip(&mut distribution.ppb);

        // Round the running sum instead of each probability, so that the probabilities add up to
        // exactly a billion. `previous` is the rounded sum before the current quorum.
        let mut sum = 0;
        let mut previous = 0;
        for (quorum, weight) in given {
            sum += u128::from(weight);
            let cumulative = (sum * u128::from(BILLION) + total / 2) / total;
            let cumulative = u32::try_from(cumulative).unwrap_or(BILLION);
            if cumulative > previous {
                if let Some((slot, ppb)) = slots.next() {
                    *slot = quorum;
                    *ppb = cumulative - previous;
                    distribution.len += 1;
                }
                previous = cumulative;
            }
        }
        Ok(distribution)
    }

    /// Picks `size` consecutive members, wrapping around, from a uniformly random start.
    ///
    /// This is optimal for threshold systems. Each of `n` members takes part in `size / n` of the
    /// decisions, and no strategy has a lower load `[Naor98]`.
    ///
    /// Returns `None` if `size` is 0 or exceeds the number of members, or if there are more than
    /// [`MEMBERS_MAX`] members.
    #[must_use]
    pub fn rotating(members: MemberSet, size: usize) -> Option<Self> {
        if size == 0 || size > members.len() || members.len() > MEMBERS_MAX {
            return None;
        }
        let start_at = |start| {
            let circle = members.iter().chain(members);
            (circle.skip(start).take(size).collect(), 1)
        };
        Self::new((0..members.len()).map(start_at)).ok()
    }

    /// Each quorum with its probability in parts per billion, which is never 0. The sum is a
    /// billion.
    pub fn iter(&self) -> impl Iterator<Item = (MemberSet, u32)> {
        let all = self.quorums.iter().copied().zip(self.ppb.iter().copied());
        all.take(self.len as usize)
    }

    /// The table from which quorums are drawn with these probabilities.
    #[must_use]
    pub fn sampler(&self) -> Sampler {
        Sampler::new(self)
    }

    /// How many quorums there are, at least 1.
    pub(super) const fn len(&self) -> u32 {
        self.len
    }

    /// The expected value of `cost`, times a billion.
    fn expected(&self, cost: impl Fn(MemberSet) -> u64) -> u128 {
        self.iter()
            .map(|(quorum, ppb)| u128::from(ppb) * u128::from(cost(quorum)))
            .sum()
    }
}

/// A member's relative throughput: with 2 it handles twice as many operations as with 1.
///
/// If reads and writes cost the same, convert it from a single number. Otherwise prefer small
/// numbers, such as 10 and 1. With many members and large numbers without common factors, a
/// [`Balance`](super::Balance) can be far from optimal, as its bounds then show.
///
/// ```
/// use core::num::NonZeroU8;
/// use quorum::analysis::Capacity;
///
/// let two = NonZeroU8::new(2).unwrap();
/// assert_eq!(Capacity::from(two), Capacity { reads: two, writes: two });
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Capacity {
    /// Reads per unit of time. All members must use the same unit.
    pub reads: NonZeroU8,
    /// Writes per unit of time.
    pub writes: NonZeroU8,
}

impl From<NonZeroU8> for Capacity {
    fn from(both: NonZeroU8) -> Self {
        Self {
            reads: both,
            writes: both,
        }
    }
}

/// A share of reads, and how often it occurs.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Workload {
    /// The percentage of operations that are reads, capped at 100.
    pub reads_percent: u8,
    /// How often this workload occurs, relative to the others.
    pub weight: u8,
}

impl Workload {
    /// The percentages of reads and writes.
    pub(super) fn percent(self) -> [u32; 2] {
        let reads = u32::from(self.reads_percent.min(100));
        [reads, 100 - reads]
    }
}

/// An access strategy: the probability of each read quorum and each write quorum.
///
/// Its costs depend on `reads_ppb`, the share of reads in parts per billion, which is capped at a
/// billion. All costs are rounded up.
///
/// ```
/// use quorum::MemberSet;
/// use quorum::analysis::{Distribution, Strategy};
///
/// // Two rows of two members. A read asks a row, a write one member of each.
/// let [first, second] = [0b0011, 0b1100].map(MemberSet::from_bits);
/// let [left, right] = [0b0101, 0b1010].map(MemberSet::from_bits);
/// let strategy = Strategy {
///     reads: Distribution::new([(first, 1), (second, 1)])?,
///     writes: Distribution::new([(left, 1), (right, 1)])?,
/// };
/// let only_reads = 1_000_000_000;
/// assert_eq!(strategy.load_ppb(only_reads), 500_000_000);
/// assert_eq!(strategy.messages_ppb(only_reads), 2_000_000_000);
///
/// let milliseconds = [1, 1, 9, 9];
/// assert_eq!(strategy.latency(only_reads, |member| milliseconds[member.index()]), 5);
/// # Ok::<(), quorum::analysis::DistributionError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Strategy {
    /// The quorums for reads.
    pub reads: Distribution,
    /// The quorums for writes.
    pub writes: Distribution,
}

impl Strategy {
    /// The load: the share of operations in which the busiest member takes part, in parts per
    /// billion.
    ///
    /// Its inverse is the capacity, the group's throughput relative to a single member.
    #[must_use]
    pub fn load_ppb(&self, reads_ppb: u32) -> u32 {
        self.load_by_capacity_ppb(reads_ppb, |_| NonZeroU8::MIN)
    }

    /// The load if members differ in capacity, in parts per billion. The work of a member with a
    /// [`Capacity`] of 2 counts half.
    #[must_use]
    pub fn load_by_capacity_ppb<C: Into<Capacity>>(
        &self,
        reads_ppb: u32,
        capacity: impl Fn(Member) -> C,
    ) -> u32 {
        let reads_ppb = reads_ppb.min(BILLION);
        self.load_of([reads_ppb, BILLION - reads_ppb], capacity)
    }

    /// The weighted mean load over several [`Workload`]s, or 0 if all weights are zero.
    ///
    /// `capacity` is as for [`load_by_capacity_ppb`](Self::load_by_capacity_ppb).
    #[must_use]
    pub fn mean_load_ppb<C: Into<Capacity>>(
        &self,
        workloads: &[Workload],
        capacity: impl Fn(Member) -> C,
    ) -> u32 {
        let mut loads = 0;
        let mut weights = 0;
        for workload in workloads {
            let weight = u64::from(workload.weight);
            loads += weight * u64::from(self.load_of(workload.percent(), &capacity));
            weights += weight;
        }
        u32::try_from(loads.div_ceil(weights.max(1))).unwrap_or(BILLION)
    }

    /// Returns the load for this ratio of reads to writes, in parts per billion.
    fn load_of<C: Into<Capacity>>(
        &self,
        [reads, writes]: [u32; 2],
        capacity: impl Fn(Member) -> C,
    ) -> u32 {
        let all = self.reads.iter().chain(self.writes.iter());
        let members = all.fold(MemberSet::EMPTY, |all, (quorum, _)| all.union(quorum));
        let operations = u128::from(reads) + u128::from(writes);

        let load = |member| {
            let capacity = capacity(member).into();
            let read_capacity = u128::from(capacity.reads.get());
            let write_capacity = u128::from(capacity.writes.get());
            let takes_part = |quorum: MemberSet| u64::from(quorum.contains(member));
            let read = u128::from(reads) * self.reads.expected(takes_part);
            let write = u128::from(writes) * self.writes.expected(takes_part);
            // `read / read_capacity + write / write_capacity`, per operation, over a common
            // denominator.
            (read * write_capacity + write * read_capacity)
                .div_ceil((read_capacity * write_capacity * operations).max(1))
        };

        let busiest = members.iter().map(load).max().unwrap_or(0);
        u32::try_from(busiest).unwrap_or(BILLION)
    }

    /// The network load: how many members an operation asks on average, in billionths.
    #[must_use]
    pub fn messages_ppb(&self, reads_ppb: u32) -> u64 {
        self.cost_ppb(reads_ppb, |quorum| quorum.len() as u64)
    }

    /// The mean `cost` of an operation's quorum, in billionths.
    pub(super) fn cost_ppb(&self, reads_ppb: u32, cost: impl Fn(MemberSet) -> u64) -> u64 {
        let cost = self.expected(reads_ppb, cost).div_ceil(u128::from(BILLION));
        u64::try_from(cost).unwrap_or(u64::MAX)
    }

    /// The mean latency of an operation that waits for every member of its quorum.
    ///
    /// `answer` returns a member's response time, in any unit.
    #[must_use]
    pub fn latency(&self, reads_ppb: u32, answer: impl Fn(Member) -> u64) -> u64 {
        let slowest = |quorum: MemberSet| quorum.iter().map(&answer).max().unwrap_or(0);
        let latency = self.expected(reads_ppb, slowest);
        let billion = u128::from(BILLION);
        u64::try_from(latency.div_ceil(billion * billion)).unwrap_or(u64::MAX)
    }

    /// The expected value of `cost` over reads and writes, times 10^18.
    fn expected(&self, reads_ppb: u32, cost: impl Fn(MemberSet) -> u64) -> u128 {
        let reads_ppb = reads_ppb.min(BILLION);
        u128::from(reads_ppb) * self.reads.expected(&cost)
            + u128::from(BILLION - reads_ppb) * self.writes.expected(&cost)
    }
}

/// Why a [`Distribution`] could not be built.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum DistributionError {
    /// There are more than [`Distribution::QUORUMS_MAX`] quorums. Drop some; an optimal strategy
    /// needs no more.
    TooManyQuorums,
    /// All weights are zero. Give at least one quorum a positive weight.
    NoWeight,
}

impl fmt::Display for DistributionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooManyQuorums => {
                write!(
                    f,
                    "there are too many quorums: choose at most {}",
                    Distribution::QUORUMS_MAX
                )
            }
            Self::NoWeight => {
                f.write_str("all quorums have weight 0: give at least one a positive weight")
            }
        }
    }
}

impl Error for DistributionError {}
