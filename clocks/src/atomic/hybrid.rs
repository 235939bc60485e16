//! The atomic hybrid logical clock (HLC).
//!
//! The last timestamp is one `u64` in a [`Storage`]. Each call computes the next one with [`Rule`],
//! the algorithm that the single-threaded clock also uses, and installs it atomically. `LOGICAL` is
//! the number of low bits that hold a timestamp's logical counter.
//!
//! The cfg `quorate_loom` selects the build for the concurrency checker `loom`, whose atomics
//! cannot be created in a `const fn`.

use core::num::NonZeroU32;

use super::{Crowded, Native, Refused, Storage};
use crate::WallTime;
use crate::hybrid::rule::Rule;
use crate::hybrid::{Limits, ObserveError, Run, RunError, TickError, Time};

/// A [`hybrid::Clock`](crate::hybrid::Clock) that threads and interrupt handlers share.
///
/// Each call passes its own `now`, and these need not be in order. If a thread is interrupted
/// between reading the physical clock and calling `tick`, it gets a later timestamp than the
/// interrupt handler did.
///
/// ```
/// use clocks::atomic::AtomicHlc;
/// use clocks::{Duration, WallTime, hybrid::Limits};
///
/// static CLOCK: AtomicHlc = AtomicHlc::new(Limits {
///     accept_ahead: Duration::from_millis(510),
///     mint_ahead: Duration::from_millis(500),
/// });
///
/// let handler = std::thread::spawn(|| CLOCK.tick(WallTime::from_micros(5_000)));
/// let handled = handler.join().unwrap()?;
/// // The physical clock was read before the handler ran.
/// assert!(CLOCK.tick(WallTime::from_micros(4_999))? > handled);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct AtomicHlc<const LOGICAL: u32 = 12, S = Native> {
    /// The bits of the last timestamp issued.
    last: S,
    rule: Rule,
}

impl<const LOGICAL: u32, S: Storage> AtomicHlc<LOGICAL, S> {
    /// Creates a clock that has issued no timestamp.
    #[cfg(not(quorate_loom))]
    #[must_use]
    pub const fn new(limits: Limits) -> Self {
        Self {
            last: S::ZERO,
            rule: Rule::new(limits),
        }
    }

    /// Creates a clock that has issued no timestamp.
    #[cfg(quorate_loom)]
    pub fn new(limits: Limits) -> Self {
        Self {
            last: S::zero(),
            rule: Rule::new(limits),
        }
    }

    /// Issues a timestamp for a local or send event, later than all that this clock has issued.
    ///
    /// # Errors
    ///
    /// [`Refused`] with a [`TickError`], or if there are too many concurrent calls. Nothing
    /// changed.
    #[inline]
    pub fn tick(&self, now: WallTime) -> Result<Time<LOGICAL>, Refused<TickError>> {
        // The 0 asks for no extra timestamps beyond the first.
        self.issue(|last| self.rule.tick(last, now, 0))
    }

    /// Issues a timestamp for a receive event, later than `remote` and all that this clock has
    /// issued.
    ///
    /// # Errors
    ///
    /// [`Refused`] if `remote` is too far ahead, and as for [`tick`](Self::tick). Nothing changed.
    #[inline]
    pub fn observe(
        &self,
        now: WallTime,
        remote: Time<LOGICAL>,
    ) -> Result<Time<LOGICAL>, Refused<ObserveError>> {
        self.issue(|last| self.rule.observe(last, now, remote))
    }

    /// Reserves `count` consecutive timestamps in one atomic update, which reduces contention.
    /// [`Run`] explains which events they may be used for.
    ///
    /// # Errors
    ///
    /// [`Refused`] if `count` is too large, and as for [`tick`](Self::tick). Nothing changed.
    #[inline]
    pub fn tick_run(
        &self,
        now: WallTime,
        count: NonZeroU32,
    ) -> Result<Run<LOGICAL>, Refused<RunError>> {
        let last = self.issue(|last| self.rule.tick_run(last, now, count))?;
        Ok(Run::ending_at(last, count))
    }

    /// Makes all future timestamps later than `last`. Call it after a restart, before using the
    /// clock; see [`hybrid::Clock::restore`](crate::hybrid::Clock::restore).
    ///
    /// # Errors
    ///
    /// [`Crowded`] if there are too many concurrent calls. Nothing changed.
    pub fn resume_after(&self, last: Time<LOGICAL>) -> Result<(), Crowded> {
        self.last.raise(last.bits())
    }

    /// The last timestamp issued, or [`Time::ZERO`] before the first.
    ///
    /// # Errors
    ///
    /// [`Crowded`] if there are too many concurrent calls.
    #[inline]
    pub fn last(&self) -> Result<Time<LOGICAL>, Crowded> {
        self.last.load().map(Time::from_bits)
    }

    /// Atomically replaces the last timestamp with `next(last)`, and returns the new one.
    #[inline]
    fn issue<E>(
        &self,
        next: impl Fn(Time<LOGICAL>) -> Result<Time<LOGICAL>, E>,
    ) -> Result<Time<LOGICAL>, Refused<E>> {
        let next = |last| next(Time::from_bits(last)).map(Time::bits);
        self.last.advance(next).map(Time::from_bits)
    }
}

/// Formats the result of [`last`](AtomicHlc::last).
#[cfg(feature = "defmt")]
impl<const LOGICAL: u32, S: Storage> defmt::Format for AtomicHlc<LOGICAL, S> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "AtomicHlc({})", self.last());
    }
}
