//! The clock that one owner drives.

use core::num::NonZeroU32;

use super::rule::Rule;
use super::{Limits, ObserveError, Run, RunError, TickError, Time};
use crate::{Duration, WallTime};

/// A hybrid logical clock (HLC). Its timestamps are later than everything that this process has
/// done or observed, and close to its physical clock.
///
/// It knows nothing of earlier lives: after a restart a physical clock that is behind would mint the same times again.
/// Where stamps outlive the process, use [`Persisted`](super::Persisted).
///
/// ```
/// use clocks::{Duration, WallTime, hybrid};
///
/// let limits = hybrid::Limits {
///     accept_ahead: Duration::from_millis(500),
///     mint_ahead: Duration::from_millis(1_000),
/// };
/// let mut here: hybrid::Clock = hybrid::Clock::new(limits);
/// let mut there: hybrid::Clock = hybrid::Clock::new(limits);
///
/// let sent = here.tick(WallTime::from_micros(5_000))?;
/// // The clock there is 2 ms behind. What it stamps is later all the same.
/// let received = there.observe(WallTime::from_micros(3_000), sent)?;
/// assert!(received > sent);
/// assert!(there.tick(WallTime::from_micros(3_000))? > received);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[doc(alias("HLC", "HybridLogicalClock"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Clock<const LOGICAL: u32 = 12> {
    last: Time<LOGICAL>,
    rule: Rule,
}

impl<const LOGICAL: u32> Clock<LOGICAL> {
    /// A clock that has minted nothing.
    #[inline]
    #[must_use]
    pub const fn new(limits: Limits) -> Self {
        Self::restore(limits, Time::ZERO)
    }

    /// A clock that goes on after `last`, which must be no earlier than what it gave before it stopped: the latest stamp of
    /// a database that holds them all, for example.
    #[inline]
    #[must_use]
    pub const fn restore(limits: Limits, last: Time<LOGICAL>) -> Self {
        Self {
            last,
            rule: Rule::new(limits),
        }
    }

    /// The time of an event here, such as sending a message: later than every time that this clock gave before.
    ///
    /// `now` is what the physical clock shows; it may have run back.
    ///
    /// # Errors
    ///
    /// [`TickError`]; nothing changed.
    #[inline]
    pub fn tick(&mut self, now: WallTime) -> Result<Time<LOGICAL>, TickError> {
        self.last = self.rule.tick(self.last, now, 0)?;
        Ok(self.last)
    }

    /// The time of receiving what was stamped `remote`: later than that, and than every time that this clock gave.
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

    /// The times of `count` events at once, which nobody else gets: as good as that many calls of [`tick`](Clock::tick) with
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

    /// How far its times may be ahead of the physical clock.
    #[inline]
    pub(super) const fn mint_ahead(&self) -> Duration {
        self.rule.mint_ahead()
    }

    /// The last time that this clock gave, [`Time::ZERO`] before the first.
    #[inline]
    #[must_use]
    pub const fn last(&self) -> Time<LOGICAL> {
        self.last
    }
}
