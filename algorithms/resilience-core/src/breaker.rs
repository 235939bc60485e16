//! A circuit breaker: it opens after too many failures, and later admits one half-open probe.
//!
//! Calls to a service that is down waste the callers' time and keep it from recovering. A breaker
//! rejects them immediately for a while, and then admits a probe. In many implementations, a probe
//! whose caller is cancelled or crashes leaves the breaker half-open forever.
//!
//! Here each call needs a [`Permit`], which is a lease. One probe is in flight at a time, and it
//! counts as failed if it does not report in time. Each permit identifies the period in which it
//! was issued (one stretch of being closed, or one probe), and reports from earlier periods are
//! ignored.
//!
//! Failures accumulate as a debt: each adds one, and [`Rules::successes`] successes repay one. The
//! debt shrinks while the failure rate is below `1 / (successes + 1)`, and otherwise grows until
//! the breaker opens. This is the cumulative sum (CUSUM) of `[Page54]`. It needs no sliding window
//! or clock, and works alike for ten calls a day and ten thousand a second.
//!
//! # Bounds
//!
//! A breaker takes 8 bytes, excluding its rules, so each peer can have one. Calls take constant
//! time. Probes are at most `open_max` + `probe_time` + 4 ms apart.

use core::fmt;

use clocks::{Duration, Instant};

use crate::word::{REST_BITS, after, doubled, start_of, tick};

/// When a breaker opens, and when it closes. All values are safe; 0 counts as 1.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Rules {
    /// The debt, in failures, at which the breaker opens.
    pub failures: u8,
    /// The number of successes that repay one failure.
    pub successes: u8,
    /// How long the breaker first stays open. This doubles after each failed probe.
    pub open_min: Duration,
    /// The maximum time for which it stays open.
    pub open_max: Duration,
    /// The timeout of a probe.
    pub probe_time: Duration,
    /// The number of consecutive successful probes that close the breaker.
    pub probes: u8,
}

impl Rules {
    /// Opens after 5 failures, with 10 successes repaying one, and stays open for 1 to 60 seconds.
    /// Closes after one probe, with a timeout of 10 seconds.
    pub const DEFAULT: Self = Self {
        failures: 5,
        successes: 10,
        open_min: Duration::from_secs(1),
        open_max: Duration::from_secs(60),
        probe_time: Duration::from_secs(10),
        probes: 1,
    };
}

impl Default for Rules {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// A circuit breaker, which decides whether a call may go ahead.
///
/// Take its time from a [`SteadyClock`](crate::SteadyClock), or one reading far ahead can keep it
/// open until that time.
///
/// ```
/// use resilience_core::breaker::{Breaker, Open, Rules};
/// use resilience_core::{Duration, Instant};
///
/// const RULES: Rules = Rules { failures: 2, ..Rules::DEFAULT };
/// let mut breaker = Breaker::new();
/// let mut now = Instant::ZERO;
/// for _ in 0..2 {
///     let permit = breaker.admit(now, &RULES)?;
///     breaker.handle_failure(now, permit, &RULES);
/// }
/// let Err(Open { until }) = breaker.admit(now, &RULES) else { panic!("two have failed") };
///
/// now = until;
/// let probe = breaker.admit(now, &RULES)?;
/// assert!(breaker.admit(now, &RULES).is_err(), "one probe at a time");
/// breaker.handle_success(now, probe, &RULES);
/// assert!(breaker.admit(now, &RULES).is_ok());
/// # Ok::<(), Open>(())
/// ```
#[doc(alias = "CircuitBreaker")]
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct Breaker(u64);

/// Permission for one call, whose outcome must be reported to the breaker.
///
/// An unreported probe counts as failed, and any other unreported call is ignored.
///
/// A permit can be cloned along with a program's state, but reporting it twice may count twice.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "tell the breaker how the call went"]
pub struct Permit(u64);

/// The breaker is open: do not call.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Open {
    /// When to try again. The breaker may close earlier if a probe is in flight.
    pub until: Instant,
}

impl fmt::Display for Open {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("too many calls have failed; the circuit breaker is open")
    }
}

impl core::error::Error for Open {}

impl Breaker {
    /// Creates a closed breaker, which admits calls.
    #[must_use]
    pub const fn new() -> Self {
        Self(CLOSED)
    }

    /// Requests a permit for a call.
    ///
    /// # Errors
    ///
    /// [`Open`]; nothing changed. A stale `now` can cause this, but nothing worse.
    #[inline]
    pub fn admit(&mut self, now: Instant, rules: &Rules) -> Result<Permit, Open> {
        self.0 = admit(self.0, now, rules)?;
        Ok(Permit::of(self.0))
    }

    /// Reports a success: the service responded, even if it rejected the request.
    #[inline]
    pub fn handle_success(&mut self, now: Instant, permit: Permit, rules: &Rules) {
        self.0 = succeed(self.0, now, &permit, rules);
    }

    /// Reports a failure or a timeout.
    #[inline]
    pub fn handle_failure(&mut self, now: Instant, permit: Permit, rules: &Rules) {
        self.0 = fail(self.0, now, &permit, rules);
    }

    /// Returns a permit without an outcome. If it was the probe's, the next call becomes the probe.
    pub(crate) fn release(&mut self, now: Instant, permit: &Permit, rules: &Rules) {
        let word = self.0;
        let now = report_tick(word, now, rules);
        if *permit == Permit::of(word) && state(word) == PROBING && now < time(word) {
            // Use a later tick, or the next probe would get the same permit as this one.
            self.0 = pack(after(now, Duration::ZERO), OPEN | counters(word));
        }
    }

    /// Opens the breaker, for an application that knows that the service is down. Does nothing if
    /// it is already open.
    pub fn trip(&mut self, now: Instant, rules: &Rules) {
        self.0 = trip(self.0, now, rules);
    }

    /// Whether [`admit`](Self::admit) would refuse now.
    #[inline]
    #[must_use]
    pub fn is_open(&self, now: Instant, rules: &Rules) -> bool {
        admit(self.0, now, rules).is_err()
    }
}

// A breaker is one `u64`, called its word:
//
//   bits 22 to 63: a time, in ticks of 1,024 microseconds (see `word.rs`)
//   bits 20 and 21: the state, which is `CLOSED`, `OPEN` or `PROBING`
//   bits 0 to 19: the counters
//
// Time and state together identify a period uniquely, so a `Permit` is the word without its
// counters. The transitions below are pure functions of the word, so that `AtomicBreaker` can share
// them. In their matches, state 0 is `CLOSED`.

/// Closed since the word's time. The counter is the debt, in units of successes.
pub(crate) const CLOSED: u64 = 0;
/// Open until the word's time, after which the next call is a probe. The counters track probes.
const OPEN: u32 = 1 << COUNTER_BITS;
/// Half-open: a probe is in flight, and times out at the word's time. The counters track probes.
const PROBING: u32 = 2 << COUNTER_BITS;

/// The mask of the counters. For probes, the low eight bits count successes and the next eight
/// count earlier failures.
const COUNTER_MASK: u32 = (1 << COUNTER_BITS) - 1;
const COUNTER_BITS: u32 = 20;
/// The position of the count of failed probes among the counters.
const FAILED_SHIFT: u32 = 8;

/// The word's time, in ticks.
#[inline]
const fn time(word: u64) -> u64 {
    word >> REST_BITS
}

/// The word's state: 0 if it is closed, `OPEN` or `PROBING`.
#[inline]
const fn state(word: u64) -> u32 {
    low(word) & (OPEN | PROBING)
}

#[inline]
const fn counters(word: u64) -> u32 {
    low(word) & COUNTER_MASK
}

/// The low 32 bits, without a truncating cast, which the crate's lints deny.
#[inline]
const fn low(word: u64) -> u32 {
    let [.., a, b, c, d] = word.to_be_bytes();
    u32::from_be_bytes([a, b, c, d])
}

/// Makes a word from a time in ticks, and the state and counters in `rest`.
#[inline]
fn pack(time: u64, rest: u32) -> u64 {
    time << REST_BITS | u64::from(rest)
}

impl Permit {
    /// The permit for this word's period.
    #[inline]
    pub(crate) fn of(word: u64) -> Self {
        Self(pack(time(word), state(word)))
    }
}

/// The word after admitting a call.
#[inline]
pub(crate) fn admit(word: u64, now: Instant, rules: &Rules) -> Result<u64, Open> {
    match state(word) {
        0 => Ok(word),
        _ => probe(word, tick(now), rules),
    }
}

/// Admits a probe if the open period has ended, and returns the new word. `now` is in ticks.
fn probe(mut word: u64, now: u64, rules: &Rules) -> Result<u64, Open> {
    while now >= time(word) {
        if state(word) == OPEN {
            return Ok(pack(after(now, rules.probe_time), PROBING | counters(word)));
        }
        // The probe never reported, so it failed at its timeout.
        word = probe_failed(word, time(word), rules);
    }
    let until = start_of(time(word));
    Err(Open { until })
}

/// The word after a success.
#[inline]
pub(crate) fn succeed(word: u64, now: Instant, permit: &Permit, rules: &Rules) -> u64 {
    if *permit != Permit::of(word) {
        return word;
    }
    match state(word) {
        // The debt is in the lowest bits, and a success repays one unit of it.
        0 => word - u64::from(counters(word) > 0),
        // A probe that reports after its timeout has already failed.
        _ => match report_tick(word, now, rules) {
            now if now < time(word) => probe_succeeded(word, now, rules),
            _ => word,
        },
    }
}

/// The word after a failure.
#[inline]
pub(crate) fn fail(word: u64, now: Instant, permit: &Permit, rules: &Rules) -> u64 {
    if *permit != Permit::of(word) {
        return word;
    }
    match state(word) {
        0 => {
            // The debt is in units of successes, so a failure adds `successes` of them.
            let successes = u32::from(rules.successes.max(1));
            if counters(word) + successes < u32::from(rules.failures) * successes {
                word + u64::from(successes)
            } else {
                trip(word, now, rules)
            }
        }
        // A probe that has timed out is counted as failed by the next `admit`.
        _ => match report_tick(word, now, rules) {
            now if now < time(word) => probe_failed(word, now, rules),
            _ => word,
        },
    }
}

/// The word after opening the breaker.
pub(crate) fn trip(word: u64, now: Instant, rules: &Rules) -> u64 {
    match state(word) {
        // A stale `now` must not move the word's time back, or an old permit could match again.
        0 => opened(tick(now).max(time(word)), 0, rules),
        _ => word,
    }
}

/// The tick of a probe's report, clamped so that it is not before the probe's start.
#[cfg_attr(target_pointer_width = "32", inline(never))]
fn report_tick(word: u64, now: Instant, rules: &Rules) -> u64 {
    let began = time(word).saturating_sub(after(0, rules.probe_time));
    tick(now).max(began)
}

/// The word after a successful probe.
fn probe_succeeded(word: u64, now: u64, rules: &Rules) -> u64 {
    let counts = counters(word) + 1;
    match counts & ((1 << FAILED_SHIFT) - 1) {
        // Close the breaker, with no debt.
        successes if successes >= u32::from(rules.probes) => pack(now, 0),
        // Use a later tick, or the next probe would get the same permit as this one.
        _ => pack(after(now, Duration::ZERO), OPEN | counts),
    }
}

/// The word after a failed probe.
#[cfg_attr(target_pointer_width = "32", inline(never))]
fn probe_failed(word: u64, now: u64, rules: &Rules) -> u64 {
    // The second-lowest byte counts the failed probes.
    let [.., failed, _] = word.to_be_bytes();
    opened(now, failed.saturating_add(1), rules)
}

/// The word of a breaker that opens at tick `from`, with exponential backoff for `failed` probes.
#[cfg_attr(target_pointer_width = "32", inline(never))]
fn opened(from: u64, failed: u8, rules: &Rules) -> u64 {
    let pause = doubled(rules.open_min, failed, rules.open_max);
    pack(after(from, pause), OPEN | u32::from(failed) << FAILED_SHIFT)
}

impl fmt::Debug for Breaker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(word) = *self;
        let (name, time) = match state(word) {
            0 => return write!(f, "Closed {{ debt: {} }}", counters(word)),
            OPEN => ("Open", start_of(time(word))),
            _ => ("Probing", start_of(time(word))),
        };
        f.debug_struct(name).field("until", &time).finish()
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Breaker {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "{}", defmt::Debug2Format(self));
    }
}
