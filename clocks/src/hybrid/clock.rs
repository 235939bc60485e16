//! The single-threaded, in-memory hybrid logical clock (HLC).
//!
//! A [`Clock`] stores its last timestamp, and [`Rule`] computes the next one; the [parent
//! module](super) explains the algorithm. A timestamp has microseconds of wall time in its high
//! bits, and a logical counter in its low `LOGICAL` bits. The caller reads the physical clock and
//! passes it in as `now`.

use core::num::NonZeroU32;

use super::rule::Rule;
use super::{Limits, ObserveError, Run, RunError, TickError, Time};
use crate::{Duration, WallTime};

/// A hybrid logical clock (HLC). Its timestamps are later than everything that this process has
/// done or observed, and close to its physical clock.
///
/// It persists nothing, so it can reissue timestamps if the physical clock is behind after a
/// restart. If timestamps outlive the process, use [`Persisted`](super::Persisted).
///
/// To set other [`Limits`] without naming the number of logical bits, use [`Hlc`].
///
/// ```
/// use clocks::{WallTime, hybrid};
///
/// let mut here = hybrid::Clock::default();
/// let mut there = hybrid::Clock::default();
///
/// let sent = here.tick(WallTime::from_micros(5_000))?;
/// // The receiver's clock is 2 ms behind, but its timestamp is still later.
/// let received = there.observe(WallTime::from_micros(3_000), sent)?;
/// assert!(received > sent);
/// assert!(there.tick(WallTime::from_micros(3_000))? > received);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[doc(alias("HLC", "HybridLogicalClock"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Clock<const LOGICAL: u32 = 12> {
    /// The last timestamp issued.
    last: Time<LOGICAL>,
    rule: Rule,
}

/// A [`Clock`] with the default of 12 logical bits, which needs no type annotation.
///
/// ```
/// use clocks::Duration;
/// use clocks::hybrid::{Hlc, Limits};
///
/// let clock = Hlc::new(Limits {
///     accept_ahead: Duration::from_secs(5),
///     ..Limits::default()
/// });
/// ```
pub type Hlc = Clock<12>;

/// A clock with the default [`Limits`]. Only one layout has a default, so that Rust infers it.
impl Default for Hlc {
    #[inline]
    fn default() -> Self {
        Self::new(Limits::default())
    }
}

impl<const LOGICAL: u32> Clock<LOGICAL> {
    /// Creates a clock that has issued no timestamp.
    #[inline]
    #[must_use]
    pub const fn new(limits: Limits) -> Self {
        Self::restore(limits, Time::ZERO)
    }

    /// Creates a clock that continues after `last`.
    ///
    /// `last` must be at least the last timestamp issued before the restart, for example the
    /// maximum in a database that stores them all.
    #[inline]
    #[must_use]
    pub const fn restore(limits: Limits, last: Time<LOGICAL>) -> Self {
        Self {
            last,
            rule: Rule::new(limits),
        }
    }

    /// Issues a timestamp for a local or send event, later than all that this clock has issued.
    ///
    /// `now` is the reading of the physical clock, which may have gone back.
    ///
    /// # Errors
    ///
    /// [`TickError`]; nothing changed.
    #[inline]
    pub fn tick(&mut self, now: WallTime) -> Result<Time<LOGICAL>, TickError> {
        // The 0 asks for no extra timestamps beyond the first.
        self.last = self.rule.tick(self.last, now, 0)?;
        Ok(self.last)
    }

    /// Issues a timestamp for a receive event, later than `remote` and all that this clock has
    /// issued.
    ///
    /// # Errors
    ///
    /// [`ObserveError`]; nothing changed.
    #[inline]
    pub fn observe(
        &mut self,
        now: WallTime,
        remote: Time<LOGICAL>,
    ) -> Result<Time<LOGICAL>, ObserveError> {
        self.last = self.rule.observe(self.last, now, remote)?;
        Ok(self.last)
    }

    /// Reserves `count` consecutive timestamps, like `count` calls of [`tick`](Clock::tick) with
    /// the same `now`.
    ///
    /// # Errors
    ///
    /// [`RunError`]; nothing changed.
    #[inline]
    pub fn tick_run(&mut self, now: WallTime, count: NonZeroU32) -> Result<Run<LOGICAL>, RunError> {
        self.last = self.rule.tick_run(self.last, now, count)?;
        Ok(Run::ending_at(self.last, count))
    }

    /// How far ahead of the physical clock this clock may issue timestamps.
    #[inline]
    pub(super) const fn issue_ahead_max(&self) -> Duration {
        self.rule.issue_ahead_max()
    }

    /// The last timestamp issued, or [`Time::ZERO`] before the first.
    #[inline]
    #[must_use]
    pub const fn last(&self) -> Time<LOGICAL> {
        self.last
    }
}
