//! Retries with exponential backoff, full jitter and a retry budget.
//!
//! Callers that fail together retry together, at the worst moment. An overloaded service then gets
//! several times its load.
//!
//! The delay before a retry is uniform between zero and a limit that doubles each time. This "full
//! jitter" spreads callers best and needs the fewest calls `[Brooker15]`. The seed is an argument,
//! because devices with the same seed stay synchronised forever. A client also has one retry budget
//! for all its calls. Each call earns a fraction of a retry, so an outage raises the load by at
//! most that fraction `[Beyer16]`.
//!
//! Retry only idempotent requests.
//!
//! # Bounds
//!
//! The state takes 16 bytes per client. Calls take constant time, except for the random draw; see
//! [`Jitter::below`].

use core::fmt;

use clocks::{Duration, Jitter};

use crate::word::doubled;

/// The backoff and the limits on retries.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Rules {
    /// The maximum delay before the first retry. It doubles for each further one.
    pub wait_first: Duration,
    /// The cap on the delay before any retry.
    pub wait_max: Duration,
    /// The maximum number of retries per call.
    pub retries_max: u8,
    /// The number of calls that earn one retry. Zero disables the budget.
    pub calls_per_retry: u8,
    /// The maximum number of retries that the budget holds. It starts full.
    pub saved_max: u8,
}

impl Rules {
    /// A backoff limit that doubles from 100 ms to 10 s, two retries per call, and a budget of 10
    /// retries that gains one per 10 calls.
    pub const DEFAULT: Self = Self {
        wait_first: Duration::from_millis(100),
        wait_max: Duration::from_secs(10),
        retries_max: 2,
        calls_per_retry: 10,
        saved_max: 10,
    };
}

impl Default for Rules {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// The backoff and the retry budget of a client, for all of its calls to a service.
///
/// ```
/// use resilience_core::Duration;
/// use resilience_core::retry::{Retries, Rules};
///
/// const RULES: Rules = Rules::DEFAULT;
/// // Of the device, so that no two are in step.
/// let serial_number = 4711;
/// let mut retries = Retries::new(serial_number);
/// retries.handle_call();
/// // The call has failed.
/// if retries.spend(&RULES).is_ok() {
///     let pause = retries.pause(0, Duration::ZERO, &RULES);
///     assert!(pause <= Duration::from_millis(100));
/// }
/// ```
#[doc(alias("backoff", "RetryBudget"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Retries {
    jitter: Jitter,
    /// The spent part of the budget. A retry adds `calls_per_retry`, and each new call repays 1.
    debt: u32,
}

/// The budget for retries is used up: too many of the last calls have failed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Spent;

impl fmt::Display for Spent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("too many calls were retried; let this one fail")
    }
}

impl core::error::Error for Spent {}

impl Retries {
    /// Starts with a full budget. Use a different seed for each device and each start.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        let jitter = Jitter::new(seed);
        Self { jitter, debt: 0 }
    }

    /// Records a new call, which earns a fraction of a retry.
    #[inline]
    pub fn handle_call(&mut self) {
        self.debt = self.debt.saturating_sub(1);
    }

    /// Takes a retry out of the budget.
    ///
    /// # Errors
    ///
    /// [`Spent`]; nothing changed.
    #[inline]
    pub fn spend(&mut self, rules: &Rules) -> Result<(), Spent> {
        let price = u32::from(rules.calls_per_retry);
        let capacity = u32::from(rules.saved_max);
        let debt = self.debt.saturating_add(price);
        // A price of zero disables the budget.
        if price > 0 && debt > price * capacity {
            return Err(Spent);
        }
        self.debt = debt;
        Ok(())
    }

    /// The delay before the next attempt of a call that has been retried `retries` times.
    ///
    /// It is `least` plus a random time from zero to the backoff limit, inclusive. Pass the
    /// service's `Retry-After` as `least`.
    pub fn pause(&mut self, retries: u8, least: Duration, rules: &Rules) -> Duration {
        let limit = doubled(rules.wait_first, retries, rules.wait_max);
        // `between` excludes its upper bound.
        let beyond = limit.saturating_add(Duration::from_micros(1));
        least.saturating_add(self.jitter.between(Duration::ZERO, beyond))
    }
}
