//! An atomic circuit breaker, token bucket and steady clock, shared by threads and interrupt
//! handlers.
//!
//! The state of a [`Breaker`](crate::Breaker) or a [`Bucket`](crate::Bucket) is one 64-bit word.
//! These types follow the same rules and replace that word atomically. They are lock-free: an
//! update is retried only because another one succeeded. [`clocks::atomic`] provides the storage
//! for each kind of target, including those without compare-and-swap.
//!
//! Each call passes its own `now`, and these need not be in order, since a thread may be preempted
//! after reading the clock. A stale time can only cause a rejection. To recover from a reading far
//! ahead, take `now` from an [`AtomicSteadyClock`].
//!
//! On targets with a 32-bit compare-and-swap, at most
//! [`CONTEXTS_MAX`](clocks::atomic::CONTEXTS_MAX) threads and handlers can be inside a call at
//! once. Any further caller is told to retry immediately, and any outcome that it reports is lost,
//! so a probe counts as failed.

use clocks::atomic::{Native, Refused, Storage};
use clocks::{Instant, Latest};

use crate::SteadyClock;
use crate::breaker::{self, Open, Permit};
use crate::rate::{self, Rate};

/// A token [`Bucket`](crate::Bucket) that threads and interrupt handlers share.
///
/// ```
/// use resilience_core::atomic::AtomicBucket;
/// use resilience_core::{Instant, Rate};
///
/// const RATE: Rate = Rate::per_second(10, 1);
/// static ALARMS: AtomicBucket = AtomicBucket::new();
///
/// let now = Instant::ZERO;
/// let other = std::thread::spawn(move || ALARMS.take(now, 1, &RATE).is_ok());
/// let here = ALARMS.take(now, 1, &RATE).is_ok();
/// assert_ne!(other.join().unwrap(), here);
/// ```
#[derive(Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct AtomicBucket<S = Native>(S);

/// A circuit [`Breaker`](crate::Breaker) that threads and interrupt handlers share.
///
/// ```
/// use resilience_core::atomic::AtomicBreaker;
/// use resilience_core::breaker::{Open, Rules};
/// use resilience_core::Instant;
///
/// const RULES: Rules = Rules { failures: 1, ..Rules::DEFAULT };
/// static SERVICE: AtomicBreaker = AtomicBreaker::new();
///
/// let now = Instant::ZERO;
/// let permit = SERVICE.admit(now, &RULES)?;
/// std::thread::spawn(move || SERVICE.handle_failure(now, permit, &RULES)).join().unwrap();
/// assert!(SERVICE.is_open(now, &RULES));
/// # Ok::<(), Open>(())
/// ```
#[derive(Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct AtomicBreaker<S = Native>(S);

/// A [`SteadyClock`] that threads and interrupt handlers share.
///
/// Two threads that pass in their readings more than [`Latest::FAR`] late look like a corrected
/// clock. Steady time then jumps ahead by that delay, which can refill a bucket once.
///
/// ```
/// use resilience_core::atomic::{AtomicBucket, AtomicSteadyClock};
/// use resilience_core::{Instant, Rate};
///
/// const RATE: Rate = Rate::per_second(10, 1);
/// static CLOCK: AtomicSteadyClock = AtomicSteadyClock::new();
/// static ALARMS: AtomicBucket = AtomicBucket::new();
///
/// let reading = Instant::ZERO;
/// assert!(ALARMS.take(CLOCK.observe(reading), 1, &RATE).is_ok());
/// ```
#[derive(Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct AtomicSteadyClock<S = Native> {
    /// The steady time, which only grows.
    now: S,
    /// The steady time minus the latest reading, wrapping. It changes only when the clock jumps.
    offset: S,
    /// The previous reading in microseconds plus one, if it was far behind the latest reading.
    /// Otherwise 0.
    behind: S,
}

/// Updates the word atomically and returns its new value. Skips the write if it is unchanged.
///
/// `crowded` makes the error for a storage that too many threads are using at once.
#[inline]
fn replace<S: Storage, E>(
    storage: &S,
    crowded: impl FnOnce() -> E,
    next: impl Fn(u64) -> Result<u64, E>,
) -> Result<u64, E> {
    // `advance` skips the write if its closure fails. So an unchanged word leaves the closure as
    // `Err(Ok(word))`, and a real error as `Err(Err(error))`. `Refused::Clock` wraps both.
    let advanced = storage.advance(|number| match next(number) {
        Ok(new) if new == number => Err(Ok(new)),
        Ok(new) => Ok(new),
        Err(error) => Err(Err(error)),
    });
    match advanced {
        Ok(new) => Ok(new),
        Err(Refused::Clock(unchanged)) => unchanged,
        Err(Refused::Crowded) => Err(crowded()),
    }
}

impl<S: Storage> AtomicBucket<S> {
    /// Creates a full bucket.
    #[cfg(not(quorate_loom))]
    #[must_use]
    pub const fn new() -> Self {
        Self(S::ZERO)
    }

    /// Creates a full bucket.
    #[cfg(quorate_loom)]
    pub fn new() -> Self {
        Self(S::zero())
    }

    /// As [`Bucket::take`](crate::Bucket::take).
    ///
    /// # Errors
    ///
    /// [`rate::Refused`]; nothing changed.
    #[inline]
    pub fn take(&self, now: Instant, count: u32, rate: &Rate) -> Result<(), rate::Refused> {
        let crowded = || rate::Refused::Until(now);
        let next = |full_at| rate::book(full_at, now, now, count, rate);
        replace(&self.0, crowded, next).map(|_| ())
    }

    /// As [`Bucket::change_rate`](crate::Bucket::change_rate). One thread calls it, once for each
    /// change. Tokens that another thread still takes at the old rate are refilled at the old rate.
    ///
    /// # Errors
    ///
    /// [`rate::Refused::Until`] if too many threads are in the middle of a call; nothing changed.
    pub fn change_rate(&self, now: Instant, old: &Rate, new: &Rate) -> Result<(), rate::Refused> {
        let crowded = || rate::Refused::Until(now);
        let next = |full_at| Ok(rate::convert(full_at, now, old, new));
        replace(&self.0, crowded, next).map(|_| ())
    }
}

impl<S: Storage> AtomicBreaker<S> {
    /// Creates a closed breaker.
    #[cfg(not(quorate_loom))]
    #[must_use]
    pub const fn new() -> Self {
        Self(S::ZERO)
    }

    /// Creates a closed breaker.
    #[cfg(quorate_loom)]
    pub fn new() -> Self {
        Self(S::zero())
    }

    /// As [`Breaker::admit`](crate::Breaker::admit).
    ///
    /// # Errors
    ///
    /// [`Open`]; nothing changed.
    #[inline]
    pub fn admit(&self, now: Instant, rules: &breaker::Rules) -> Result<Permit, Open> {
        let next = |word| breaker::admit(word, now, rules);
        replace(&self.0, || Open { until: now }, next).map(Permit::of)
    }

    /// As [`Breaker::handle_success`](crate::Breaker::handle_success).
    #[inline]
    pub fn handle_success(&self, now: Instant, permit: Permit, rules: &breaker::Rules) {
        self.change(|word| breaker::succeed(word, now, &permit, rules));
    }

    /// As [`Breaker::handle_failure`](crate::Breaker::handle_failure).
    #[inline]
    pub fn handle_failure(&self, now: Instant, permit: Permit, rules: &breaker::Rules) {
        self.change(|word| breaker::fail(word, now, &permit, rules));
    }

    /// As [`Breaker::trip`](crate::Breaker::trip).
    pub fn trip(&self, now: Instant, rules: &breaker::Rules) {
        self.change(|word| breaker::trip(word, now, rules));
    }

    /// As [`Breaker::is_open`](crate::Breaker::is_open).
    #[inline]
    #[must_use]
    pub fn is_open(&self, now: Instant, rules: &breaker::Rules) -> bool {
        // An update that changes nothing is a plain read.
        let word = self.change(|word| word);
        word.is_some_and(|word| breaker::admit(word, now, rules).is_err())
    }

    /// Applies `next` and returns the new word, or `None` if too many threads are inside a call.
    #[inline]
    fn change(&self, next: impl Fn(u64) -> u64) -> Option<u64> {
        replace(&self.0, || (), |word| Ok(next(word))).ok()
    }
}

impl<S: Storage> AtomicSteadyClock<S> {
    /// Starts at [`Instant::ZERO`].
    #[cfg(not(quorate_loom))]
    #[must_use]
    pub const fn new() -> Self {
        Self {
            now: S::ZERO,
            offset: S::ZERO,
            behind: S::ZERO,
        }
    }

    /// Starts at [`Instant::ZERO`].
    #[cfg(quorate_loom)]
    pub fn new() -> Self {
        Self {
            now: S::zero(),
            offset: S::zero(),
            behind: S::zero(),
        }
    }

    /// As [`SteadyClock::observe`]. If too many threads are in the middle of a call, the reading is
    /// lost and the time is zero: a bucket may refuse, no deadline is over, and a breaker that
    /// opens then admits a probe at once.
    pub fn observe(&self, reading: Instant) -> Instant {
        Instant::from_micros(self.try_observe(reading).unwrap_or(0))
    }

    /// Rebuilds a `SteadyClock` from the three words, passes it the reading, and writes it back.
    /// Returns the steady time in microseconds. Fails if too many threads are inside a call.
    fn try_observe(&self, reading: Instant) -> Result<u64, ()> {
        let load = |storage: &S| storage.load().map_err(|_| ());
        // The time is read before the offset and written after it. So a time is never combined with
        // an offset from before the jump that led to it.
        let now = load(&self.now)?;
        let offset = load(&self.offset)?;
        let mut clock = SteadyClock {
            latest: Latest::new(Instant::from_micros(now.wrapping_sub(offset))),
            now: Instant::from_micros(now),
        };

        // A correction takes two readings that are far behind, so replay the previous one.
        let behind = load(&self.behind)?.checked_sub(1).map(Instant::from_micros);
        if let Some(behind) = behind.filter(|behind| *behind < clock.latest.now()) {
            clock.observe(behind);
        }
        let next = clock.observe(reading).as_micros();
        let new_offset = next.wrapping_sub(clock.latest.now().as_micros());

        // Of the threads that see the same jump, only one applies it.
        let apply = |known| (known == offset).then_some(new_offset).ok_or(());
        if replace(&self.offset, || (), apply).is_err() {
            return load(&self.now);
        }

        // `Latest` has a timeout only while it waits for a second reading that is far behind.
        let behind = clock.latest.poll_timeout();
        let behind = behind.map_or(0, |_| reading.as_micros().saturating_add(1));
        replace(&self.behind, || (), |_| Ok(behind))?;
        replace(&self.now, || (), |now| Ok(now.max(next)))
    }
}

#[cfg(not(quorate_loom))]
impl<S: Storage> Default for AtomicSteadyClock<S> {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(not(quorate_loom))]
impl<S: Storage> Default for AtomicBucket<S> {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(not(quorate_loom))]
impl<S: Storage> Default for AtomicBreaker<S> {
    fn default() -> Self {
        Self::new()
    }
}
