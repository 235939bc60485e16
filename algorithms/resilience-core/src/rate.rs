//! A rate limiter: a token bucket, implemented as the generic cell rate algorithm (GCRA).
//!
//! A conventional token bucket stores a level and a timestamp, which must be updated together. If
//! they are not, or if a backward clock step is mistaken for a long elapsed time, it grants many
//! times its limit.
//!
//! GCRA `[ATM99]` stores one number: the time at which the bucket will be full again. Taking a
//! token postpones that by one interval, and is rejected if it would then be further ahead than an
//! empty bucket takes to fill. A clock that goes back, or a stale reading, makes that time seem
//! further away, so it can only cause a rejection.
//!
//! # Bounds
//!
//! In any period, the bucket grants at most the burst plus one token per interval, exactly. It
//! takes 8 bytes, so each client can have one. Intervals are rounded up to 1/1,024 of a
//! microsecond, and the time range is 571 years.

use core::fmt;

use clocks::{Duration, Instant};

/// Times in this module are fixed-point microseconds, with this many fractional bits.
const FINE_BITS: u32 = 10;
/// One microsecond in those units.
const FINE: u64 = 1 << FINE_BITS;

/// A rate limit: a sustained rate and a burst size.
///
/// A full bucket grants its burst in addition to the tokens that it gains meanwhile. For a limit
/// that must hold in every window of time, use [`Rate::within`].
///
/// ```
/// use resilience_core::{Duration, Rate};
///
/// const REQUESTS: Rate = Rate::per_second(100, 20);
/// // 10,000 bytes a second, in bursts of up to 64,000: a token is a byte.
/// const BYTES: Rate = Rate::every(Duration::from_micros(100), 64_000);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(from = "(u64, u64)", into = "(u64, u64)"))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Rate {
    /// The time between tokens, in 1/1,024 of a microsecond.
    interval: u64,
    /// The bucket's capacity. `interval * burst` does not overflow.
    burst: u64,
}

impl Rate {
    /// No limit at all.
    pub const UNLIMITED: Self = Self {
        interval: 0,
        burst: u64::MAX,
    };

    /// One token per `interval`, with a burst of at least 1. The burst is reduced if the bucket
    /// would take more than 571 years to fill.
    #[must_use]
    pub const fn every(interval: Duration, burst: u32) -> Self {
        Self::new(interval.as_micros().saturating_mul(FINE), burst as u64)
    }

    /// `count` tokens per second, with the given burst. Both are at least 1.
    #[must_use]
    pub const fn per_second(count: u32, burst: u32) -> Self {
        const SECOND: u32 = 1_000_000 << FINE_BITS;
        let count = if count > 1 { count } else { 1 };
        Self::new(SECOND.div_ceil(count) as u64, burst as u64)
    }

    /// At most `count` in any `window`, the burst included. `count` is at least 1, and `burst` from
    /// 1 to `count`. The larger the burst, the lower the sustained rate.
    ///
    /// ```
    /// use resilience_core::{Duration, Rate};
    ///
    /// // A radio may send for 36 s in any hour, and a token is a millisecond on the air. One second
    /// // is kept back for a frame that began just before the hour.
    /// const AIRTIME: Rate = Rate::within(Duration::from_secs(3_600), 35_000, 2_000);
    /// ```
    #[must_use]
    pub const fn within(window: Duration, count: u32, burst: u32) -> Self {
        let burst = if burst < count { burst } else { count };
        let burst = if burst > 1 { burst } else { 1 };
        // A window may gain `count - burst` tokens on top of the burst. Choose the interval so that
        // gaining one more takes longer than the window.
        let too_many = count.saturating_sub(burst) as u64 + 1;
        let interval = window.as_micros().saturating_mul(FINE) / too_many;
        Self::new(interval.saturating_add(1), burst as u64)
    }

    const fn new(interval: u64, mut burst: u64) -> Self {
        // A bucket that takes longer to fill than the time range is equivalent to a smaller one.
        while interval.checked_mul(burst).is_none() {
            burst /= 2;
        }
        Self {
            interval,
            burst: if burst > 1 { burst } else { 1 },
        }
    }
}

#[cfg(feature = "serde")]
impl From<(u64, u64)> for Rate {
    fn from((interval, burst): (u64, u64)) -> Self {
        Self::new(interval, burst)
    }
}

#[cfg(feature = "serde")]
impl From<Rate> for (u64, u64) {
    fn from(rate: Rate) -> Self {
        (rate.interval, rate.burst)
    }
}

/// A token bucket, which tracks the tokens that are left under a [`Rate`]. When the rate changes,
/// call [`change_rate`](Self::change_rate), or the tokens that were taken are refilled at the old
/// one.
///
/// Take its time from a [`SteadyClock`](crate::SteadyClock), or one reading far ahead can keep it
/// empty until that time.
///
/// ```
/// use resilience_core::rate::{Bucket, Rate, Refused};
/// use resilience_core::{Duration, Instant};
///
/// const RATE: Rate = Rate::every(Duration::from_millis(100), 2);
/// let mut bucket = Bucket::new();
/// let now = Instant::ZERO;
/// assert_eq!(bucket.take(now, 2, &RATE), Ok(()));
/// let until = Instant::from_micros(100_000);
/// assert_eq!(bucket.take(now, 1, &RATE), Err(Refused::Until(until)));
/// assert_eq!(bucket.take(until, 1, &RATE), Ok(()));
/// ```
#[doc(alias("TokenBucket", "RateLimiter", "GCRA"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Bucket(
    /// When the bucket is full again, in 1/1,024 of a microsecond.
    u64,
);

/// Why no tokens were taken.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Refused {
    /// There are too few tokens. There will be enough at this time, unless others take them.
    Until(Instant),
    /// The request exceeds the burst size. Ask for fewer tokens, or allow a larger burst.
    Never,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Until(_) => "the rate limit is reached; try again later",
            Self::Never => "the request exceeds the burst size of this rate limit",
        })
    }
}

impl core::error::Error for Refused {}

impl Bucket {
    /// Creates a full bucket.
    #[must_use]
    pub const fn new() -> Self {
        Self(FULL)
    }

    /// Takes `count` tokens, or none.
    ///
    /// # Errors
    ///
    /// [`Refused`]; nothing changed.
    #[inline]
    pub fn take(&mut self, now: Instant, count: u32, rate: &Rate) -> Result<(), Refused> {
        self.0 = book(self.0, now, now, count, rate)?;
        Ok(())
    }

    /// Reserves tokens that will be available by `latest`, and returns when they may be used.
    ///
    /// Each waiting caller gets its own time, which avoids a thundering herd.
    ///
    /// # Errors
    ///
    /// [`Refused`]; nothing changed.
    pub fn reserve(
        &mut self,
        now: Instant,
        latest: Instant,
        count: u32,
        rate: &Rate,
    ) -> Result<Instant, Refused> {
        self.0 = book(self.0, now, latest, count, rate)?;
        Ok(available_at(self.0, rate).max(now))
    }

    /// Changes the rate: from `now` on, missing tokens are refilled at the `new` one. If more are
    /// missing than its burst, the bucket is empty. Reserved tokens stay reserved.
    ///
    /// ```
    /// use resilience_core::{Bucket, Duration, Instant, Rate};
    ///
    /// const FREE: Rate = Rate::every(Duration::from_secs(60), 60);
    /// const PAID: Rate = Rate::per_second(100, 100);
    /// let (mut bucket, now) = (Bucket::new(), Instant::ZERO);
    /// bucket.take(now, 60, &FREE)?;
    /// bucket.change_rate(now, &FREE, &PAID);
    /// bucket.take(now, 40, &PAID)?;
    /// # Ok::<(), resilience_core::rate::Refused>(())
    /// ```
    pub fn change_rate(&mut self, now: Instant, old: &Rate, new: &Rate) {
        self.0 = convert(self.0, now, old, new);
    }

    /// The time at which a token is available to a caller that lets `ahead` others go first.
    pub(crate) fn turn(&self, now: Instant, ahead: usize, rate: &Rate) -> Instant {
        let mut bucket = self.clone();
        // A saturating multiplication would take more flash on small targets.
        for _ in 0..ahead.saturating_add(1) {
            bucket.spend(now, rate);
        }
        available_at(bucket.0, rate)
    }

    /// Takes one token for a caller whose [`turn`](Self::turn) has come.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(crate) fn spend(&mut self, now: Instant, rate: &Rate) {
        self.0 = self.0.max(fine(now)).saturating_add(rate.interval);
    }
}

/// The time at which the bucket is full again after a change of its rate.
pub(crate) fn convert(full_at: u64, now: Instant, old: &Rate, new: &Rate) -> u64 {
    if old == new {
        return full_at;
    }

    // Count the missing tokens at the old rate. An interval of 0 means that there was no limit.
    let missing = match old.interval {
        0 => 0,
        interval => full_at.saturating_sub(fine(now)).div_ceil(interval),
    };
    // More tokens than the burst can be missing only through reservations, which are kept.
    let reserved = missing.saturating_sub(old.burst);
    let missing = missing.min(new.burst.saturating_add(reserved));
    fine(now).saturating_add(missing.saturating_mul(new.interval))
}

/// The state of a bucket that has been full since time zero.
pub(crate) const FULL: u64 = 0;

/// Takes `count` tokens from a bucket that is full at `full_at`, provided that they are available
/// by `latest`. Returns the new `full_at`. `AtomicBucket` shares this function.
#[inline]
pub(crate) fn book(
    full_at: u64,
    now: Instant,
    latest: Instant,
    count: u32,
    rate: &Rate,
) -> Result<u64, Refused> {
    let count = u64::from(count);
    if count > rate.burst {
        return Err(Refused::Never);
    }
    // This cannot wrap, because `interval * burst` does not.
    let cost = rate.interval.wrapping_mul(count);
    if cost == 0 {
        return Ok(full_at);
    }

    // A bucket that is already full gains nothing more, so the cost counts from now.
    let booked = full_at.max(fine(now)).checked_add(cost);
    let booked = booked.ok_or(Refused::Never)?;
    match available_at(booked, rate) {
        at if at <= latest || at <= now => Ok(booked),
        at => Err(Refused::Until(at)),
    }
}

/// The time at which the most recently booked tokens become available: `full_at` minus the time
/// that an empty bucket takes to fill.
#[inline]
fn available_at(full_at: u64, rate: &Rate) -> Instant {
    let fill_time = rate.interval.wrapping_mul(rate.burst);
    let at = full_at.saturating_sub(fill_time);
    Instant::from_micros(at.div_ceil(FINE))
}

/// Converts an instant to fixed-point microseconds, saturating.
#[inline]
const fn fine(at: Instant) -> u64 {
    let micros = at.as_micros();
    if micros > u64::MAX >> FINE_BITS {
        return u64::MAX;
    }
    micros << FINE_BITS
}
