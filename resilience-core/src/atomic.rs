//! An atomic circuit breaker and token bucket, shared by threads and interrupt handlers.
//!
//! They follow the same rules as [`Breaker`](crate::Breaker) and [`Bucket`](crate::Bucket), whose state is one number, and replace it
//! in one step. Nobody waits for anybody: an attempt is repeated only because somebody else succeeded. The storage is that of
//! [`clocks::atomic`], which has one for each kind of processor, those without compare-and-swap included.
//!
//! Each call brings its own `now`, and it need not be in order: a thread that was interrupted after it had read the clock is late. What
//! is late can only be refused.
//!
//! Where a processor compares and swaps 32 bits, [`CONTEXTS_MAX`](clocks::atomic::CONTEXTS_MAX) threads and handlers can be in the
//! middle of a call at once. One more is told to try again at once, and what it reports is lost: a probe then counts as failed.

use clocks::Instant;
use clocks::atomic::{Native, Refused, Storage};

use crate::breaker::{self, Open, Permit};
use crate::rate::{self, Rate};

/// A [`Bucket`](crate::Bucket) for many.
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

/// A [`Breaker`](crate::Breaker) for many.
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

/// Replaces the number, unless that changes nothing. Gives the new one.
#[inline]
fn replace<S: Storage, E>(
    storage: &S,
    crowded: impl FnOnce() -> E,
    next: impl Fn(u64) -> Result<u64, E>,
) -> Result<u64, E> {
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
    /// A full one.
    #[cfg(not(loom))]
    #[must_use]
    pub const fn new() -> Self {
        Self(S::ZERO)
    }

    /// A full one.
    #[cfg(loom)]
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
}

impl<S: Storage> AtomicBreaker<S> {
    /// A closed one.
    #[cfg(not(loom))]
    #[must_use]
    pub const fn new() -> Self {
        Self(S::ZERO)
    }

    /// A closed one.
    #[cfg(loom)]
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
        let word = self.change(|word| word);
        word.is_some_and(|word| breaker::admit(word, now, rules).is_err())
    }

    #[inline]
    fn change(&self, next: impl Fn(u64) -> u64) -> Option<u64> {
        replace(&self.0, || (), |word| Ok(next(word))).ok()
    }
}

#[cfg(not(loom))]
impl<S: Storage> Default for AtomicBucket<S> {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(not(loom))]
impl<S: Storage> Default for AtomicBreaker<S> {
    fn default() -> Self {
        Self::new()
    }
}
