//! Retries with exponential backoff, full jitter and a retry budget.
//!
//! # The problem
//!
//! Callers that fail together try again together, in step, at the worst moment. And a service that fails because it has too much to
//! do gets several times as much when everybody tries three times.
//!
//! # The idea
//!
//! The pause before a retry is anything from nothing to a limit that doubles each time: "full jitter" spreads callers best and
//! needs the fewest calls `[Brooker15]`. The seed is an argument, because devices with the same seed stay in step for good. And a
//! client has one budget for all of its calls: each call pays for a part of a retry, so that in an outage the load grows by that part
//! and no more `[Beyer16]`.
//!
//! Retry only what may happen twice.
//!
//! # Bounds
//!
//! 16 bytes a client. Constant time but for the draw, see [`Jitter::below`].

use core::fmt;

use clocks::{Duration, Jitter};

use crate::word::doubled;

/// How long to wait, and how often.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Rules {
    /// The longest pause before the first retry. Twice as long before each further one.
    pub wait_first: Duration,
    /// The longest pause before any.
    pub wait_max: Duration,
    /// Retries of one call.
    pub retries_max: u8,
    /// So many calls pay for one retry; 0: retries cost nothing.
    pub calls_per_retry: u8,
    /// What was not used is saved for so many retries. A new client has as many.
    pub saved_max: u8,
}

impl Rules {
    /// Up to 100 ms, then 200 ms and so on up to 10 s; two retries of a call, and one for 10 calls, with 10 saved.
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
    /// For which no call has paid yet, counted in calls.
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
    /// Those of a new client. Each device, and each start, needs another seed.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        let jitter = Jitter::new(seed);
        Self { jitter, debt: 0 }
    }

    /// A call begins, and pays for a part of a retry.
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
        let (price, saved) = (u32::from(rules.calls_per_retry), u32::from(rules.saved_max));
        let debt = self.debt.saturating_add(price);
        if price > 0 && debt > price * saved {
            return Err(Spent);
        }
        self.debt = debt;
        Ok(())
    }

    /// How long to wait before the next retry of a call that was retried so many times already: from `least` to `least` and
    /// the limit, both possible. A service that says when to come again gives `least`, and nobody comes earlier.
    pub fn pause(&mut self, retries: u8, least: Duration, rules: &Rules) -> Duration {
        let limit = doubled(rules.wait_first, retries, rules.wait_max);
        let beyond = limit.saturating_add(Duration::from_micros(1));
        least.saturating_add(self.jitter.between(Duration::ZERO, beyond))
    }
}
