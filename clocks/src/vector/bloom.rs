//! Bloom clocks: probabilistic causality in a fixed size, for any number of processes.
//!
//! A vector clock needs one counter per process. A [`Bloom`] clock hashes all events into `M`
//! shared counters instead, so comparing two timestamps gives a [`Guess`], which may wrongly order
//! two concurrent events.

use core::fmt;

use crate::{BufferTooSmall, Canonical, Causality, DecodeError, Jitter};

/// A Bloom clock of `M` counters `[Ramabaja19]`. A copy of the clock is an event's timestamp.
///
/// Each event hashes to `K` counters and increments them, as in a counting Bloom filter. A
/// timestamp includes all events before it. So if `a` has any counter greater than `b`'s, `a`
/// definitely did not happen before `b`. If it has none, `a` probably happened before `b`, but that
/// may be a false positive. The result is therefore a [`Guess`], with a bound on the probability of
/// a false positive.
///
/// **Never drop or overwrite data because of a guess.** Use it to choose which peer to ask first,
/// to find suspicious parts of a trace, or as a filter before an exact check.
///
/// It only distinguishes events that are close together. With many more than `M / K` events between
/// two timestamps, all pairs look ordered and the bound reaches 100 %. A clock takes `4 * M` bytes
/// in memory and on the wire, and all operations are linear in `M`.
///
/// ```
/// use clocks::{Causality, vector::Bloom};
///
/// let (mut alice, mut bob) = (Bloom::<128, 4>::new(), Bloom::<128, 4>::new());
/// alice.tick(0xa000_0001)?; // she sends a message
/// let message = alice.clone();
/// bob.observe(0xb000_0001, &message)?;
/// let guess = message.guess(&bob);
/// assert_eq!(guess.causality, Causality::Before);
/// assert!(guess.doubt_ppm < 20);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
///
/// # Deviations
///
/// The paper estimates the false positive rate from the sums of all counters, which makes it high
/// for every pair of old timestamps. Here it is an upper bound based on the number of counters that
/// differ.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Bloom<const M: usize, const K: usize> {
    #[cfg_attr(feature = "serde", serde(with = "crate::array"))]
    counters: [u32; M],
}

/// The probable relation of two [`Bloom`] timestamps. Never drop data because of it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Guess {
    /// [`Causality::Concurrent`] is certain. Any other result may be a false positive.
    pub causality: Causality,
    /// The false positive rate, in parts per million: an upper bound on the probability that two
    /// concurrent events would look ordered with at most this many differing counters. It is zero
    /// if the result is certain. If you accept only guesses below some limit, at most that fraction
    /// of concurrent pairs is mistaken for ordered.
    pub doubt_ppm: u32,
}

/// A counter of a [`Bloom`] clock would overflow. Nothing changed.
///
/// This happens after about `2^32 * M / K` events in the whole system, or through a forged message.
/// All processes need new clocks.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Exhausted;

impl fmt::Display for Exhausted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a counter of the Bloom clock is exhausted; all processes need new clocks")
    }
}

impl core::error::Error for Exhausted {}

impl<const M: usize, const K: usize> Bloom<M, K> {
    /// Creates a clock that has seen no events.
    #[inline]
    #[must_use]
    pub const fn new() -> Self {
        Self { counters: [0; M] }
    }

    /// Records an event.
    ///
    /// `event` must be unique in the whole system. For example, put the process number in its high
    /// bits and a counter in its low bits.
    ///
    /// # Errors
    ///
    /// [`Exhausted`]; nothing changed.
    pub fn tick(&mut self, event: u64) -> Result<(), Exhausted> {
        self.check_overflow(event)?;
        for index in Self::indexes(event) {
            if let Some(counter) = self.counters.get_mut(index) {
                *counter = counter.saturating_add(1);
            }
        }
        Ok(())
    }

    /// Merges a message's timestamp and records the receive event, which needs its own unique
    /// `event`.
    ///
    /// # Errors
    ///
    /// [`Exhausted`]; nothing changed.
    pub fn observe(&mut self, event: u64, message: &Self) -> Result<(), Exhausted> {
        // Each merged counter comes from one of the two clocks. Checking both first ensures that
        // `tick` cannot fail after the merge has changed this one.
        self.check_overflow(event)?;
        message.check_overflow(event)?;
        self.merge(message);
        self.tick(event)
    }

    /// Merges `other` without recording an event.
    ///
    /// The result is not a timestamp. Record an event before comparing it, or the [`Guess`]
    /// understates the false positive rate.
    #[inline]
    pub fn merge(&mut self, other: &Self) {
        for (own, theirs) in self.counters.iter_mut().zip(&other.counters) {
            *own = (*own).max(*theirs);
        }
    }

    /// The probable relation between the events of these two timestamps.
    #[must_use]
    pub fn guess(&self, other: &Self) -> Guess {
        let mut greater_count = 0_u64;
        let mut smaller_count = 0_u64;
        for (own, theirs) in self.counters.iter().zip(&other.counters) {
            greater_count += u64::from(own > theirs);
            smaller_count += u64::from(own < theirs);
        }

        let causality = Causality::from_news(greater_count > 0, smaller_count > 0);
        let doubt_ppm = match causality {
            Causality::Concurrent => 0,
            Causality::Equal | Causality::Before | Causality::After => {
                Self::doubt_ppm(greater_count + smaller_count)
            }
        };
        Guess {
            causality,
            doubt_ppm,
        }
    }

    /// Returns a bound on the false positive rate, in parts per million, for two timestamps that
    /// differ in `differing` counters.
    ///
    /// A concurrent event looks earlier only if all its `K` increments hit counters in which the
    /// other timestamp was already ahead. The candidates are the counters that still differ, plus
    /// at most `K` that the increments made equal. So the bound is `(candidates / M)^K`.
    fn doubt_ppm(differing: u64) -> u32 {
        let total = M.max(1) as u64;
        let candidates = differing.saturating_add(K as u64).min(total);
        // Start from certainty, a million parts. Each step rounds up, so that the result remains an
        // upper bound.
        let probability = (0..K).fold(1_000_000, |ppm: u64, _| (ppm * candidates).div_ceil(total));
        u32::try_from(probability).unwrap_or(1_000_000)
    }

    /// The indexes of the counters that an event increments. They may repeat.
    fn indexes(event: u64) -> impl Iterator<Item = usize> {
        // A pseudorandom generator that is seeded with the event serves as the `K` hash functions.
        let mut generator = Jitter::new(event);
        (0..K).filter_map(move |_| usize::try_from(generator.below(M as u64)).ok())
    }

    /// Checks that each counter of `event` can take `K` increments, since all `K` may hit the same
    /// one.
    fn check_overflow(&self, event: u64) -> Result<(), Exhausted> {
        let mut counters = Self::indexes(event).filter_map(|index| self.counters.get(index));
        let fits = counters.all(|counter| (u32::MAX - counter) as usize >= K);
        fits.then_some(()).ok_or(Exhausted)
    }
}

impl<const M: usize, const K: usize> Default for Bloom<M, K> {
    fn default() -> Self {
        Self::new()
    }
}

/// The counters, 4 bytes each.
impl<const M: usize, const K: usize> Canonical for Bloom<M, K> {
    const LEN_MAX: usize = M * u32::LEN_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let mut counters = self.counters.iter();
        counters.try_fold(buffer, |rest, counter| counter.put(rest))
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let mut clock = Self::new();
        let mut rest = bytes;
        for counter in &mut clock.counters {
            (*counter, rest) = Canonical::take(rest)?;
        }
        Ok((clock, rest))
    }
}
