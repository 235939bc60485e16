//! A hybrid logical clock (HLC) that never issues a timestamp twice, even across crashes.
//!
//! A restarted clock has forgotten the timestamps that it issued. If the physical clock was set
//! back, or the timestamps were ahead of it, they are issued again. Persisting each timestamp
//! before use would cost one write per event.
//!
//! So the clock persists an upper bound ahead of time, and issues no timestamp above the durable
//! bound. After a restart it continues above that bound.
//!
//! Two durations decide the bound. [`Limits::mint_ahead`] is how far ahead of the physical clock a
//! timestamp may be issued, and the *reserve* is an extra margin that the caller chooses. The bound
//! is the physical time plus both, and is renewed when less than half of the reserve is left. So a
//! burst or a message from a fast clock neither waits for storage nor causes a write. Only the
//! passage of time causes writes.
//!
//! A wrong clock reading far in the future leads to a stored bound far in the future. If no
//! timestamp was issued from that reading, a write that lowers the bound is due as soon as the
//! clock gets a correct reading. A bound at the maximum timestamp is never lowered.
//!
//! The clock does no I/O. Its caller, the *driver*, polls it for a [`Write`], stores that bound,
//! and reports the outcome with the write's [`Ticket`]. An *incarnation* is the time from one start
//! of the process to its end.
//!
//! # Bounds
//!
//! The clock takes 72 bytes, every call takes constant time, and there is one 8-byte write per half
//! reserve. [`Persisted`] describes the pause after a crash.

use core::fmt;
use core::num::NonZeroU32;

use super::{Clock, Limits, ObserveError, Run, RunError, TickError, Time};
use crate::{Duration, Latest, WallTime};

/// A [`Clock`] that never exceeds a durable upper bound.
///
/// Get timestamps from [`tick`](Persisted::tick), [`tick_run`](Persisted::tick_run) and
/// [`observe`](Persisted::observe). [`poll_persist`](Persisted::poll_persist) returns the next
/// bound to store, and [`poll_timeout`](Persisted::poll_timeout) says when to poll again.
///
/// # Choosing the reserve
///
/// After a crash and an immediate restart, the stored bound is more than `mint_ahead` in the
/// future. The clock issues nothing until physical time has caught up, which takes up to the whole
/// reserve. So choose the longest pause that you can accept after a crash, and keep it well below
/// the process's typical uptime. A process that crashes every 40 s is unavailable more than half of
/// the time with a reserve of 60 s, and for 2 s of every 40 s with a reserve of 2 s. A shorter
/// reserve costs more writes: one per half reserve.
///
/// The pauses of crashes in quick succession do not add up. The bound is not renewed during a
/// pause, so the pause counts from the last write before the first crash.
///
/// The first timestamps after a pause are the full `mint_ahead` ahead, which peers must
/// [allow for](Limits::accept_ahead). There are two ways to avoid the pause:
///
/// - On a clean shutdown, store the [last timestamp](Persisted::last) in place of the bound.
/// - If timestamps are rare, use a reserve of zero and call
///   [`poll_persist`](Persisted::poll_persist) before each one.
///
/// # A wrong clock
///
/// Neither an issued timestamp nor a bound that is read after a crash can be taken back. If either
/// comes from a reading far in the future, the clock issues nothing until that time. It cannot tell
/// such a reading from a long pause, so the caller must check each reading with a
/// [`Watch`](super::Watch). The caller must also keep the newest bound: after storage was wiped or
/// restored from a backup, the process needs a new [`Stamp::id`](super::Stamp::id).
///
/// # Example
///
/// ```
/// use clocks::{Canonical, Duration, WallTime, hybrid};
///
/// let limits = hybrid::Limits {
///     mint_ahead: Duration::from_millis(500),
///     // The peers' `mint_ahead`, plus 10 ms of clock skew.
///     accept_ahead: Duration::from_millis(510),
/// };
/// let reserve = Duration::from_secs(60);
/// let now = WallTime::from_micros(1_000_000);
/// let mut flash = [0; 8];
///
/// let mut clock: hybrid::Persisted = hybrid::Persisted::found(limits, reserve, 0x5eed);
/// if let Some(write) = clock.poll_persist(now) {
///     write.bound().to_bytes(&mut flash)?;
///     let ticket = write.into_ticket();
///     clock.handle_persisted(ticket)?;
/// }
/// let before = clock.tick(now)?;
///
/// // The power fails, and the physical clock is behind after the restart.
/// let bound = hybrid::Time::from_bytes(&flash)?;
/// let mut clock: hybrid::Persisted = hybrid::Persisted::restore(limits, reserve, 0xfeed, bound);
/// assert!(clock.tick(WallTime::EPOCH).is_err());
///
/// let now = now.saturating_add(Duration::from_secs(90));
/// if let Some(write) = clock.poll_persist(now) {
///     write.bound().to_bytes(&mut flash)?;
///     let ticket = write.into_ticket();
///     clock.handle_persisted(ticket)?;
/// }
/// assert!(clock.tick(now)? > before);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Persisted<const LOGICAL: u32 = 12> {
    clock: Clock<LOGICAL>,
    /// The margin that a new bound adds to the physical time, beyond `mint_ahead`.
    reserve: Duration,
    /// The durable bound: the greatest timestamp that may be issued.
    durable_bound: Time<LOGICAL>,
    /// Whether the driver has yet to report the latest write.
    is_writing: bool,
    /// The last timestamp issued since the latest write began, or the maximum timestamp if there is
    /// none.
    issued_since_write: Time<LOGICAL>,
    /// The id of this incarnation, which tickets carry.
    start: u64,
    /// The number of writes started in this incarnation.
    write_number: u64,
}

impl<const LOGICAL: u32> Persisted<LOGICAL> {
    /// Bootstraps ("founds") the clock of a process that has never issued a timestamp.
    ///
    /// `reserve` is how far ahead bounds are stored. There is one write per half reserve, and a
    /// pause of up to one reserve after a crash; see [how to choose it](Self#choosing-the-reserve).
    /// `start` is as in [`restore`](Persisted::restore).
    #[doc(alias = "bootstrap")]
    #[must_use]
    pub const fn found(limits: Limits, reserve: Duration, start: u64) -> Self {
        Self::restore(limits, reserve, start, Time::ZERO)
    }

    /// Restores the clock after a restart, from the stored `bound`.
    ///
    /// If there are several valid records, use the newest, or the largest if their order is
    /// unknown. Erased flash is not a valid record.
    ///
    /// `start` identifies this incarnation of this clock, so that the [`Ticket`] of any other is
    /// rejected. It must be unique, so take it from an entropy source or a counter.
    #[must_use]
    pub const fn restore(
        limits: Limits,
        reserve: Duration,
        start: u64,
        bound: Time<LOGICAL>,
    ) -> Self {
        Self {
            clock: Clock::restore(limits, bound),
            reserve,
            durable_bound: bound,
            is_writing: false,
            issued_since_write: Time::from_bits(u64::MAX),
            start,
            write_number: 0,
        }
    }

    /// As [`Clock::tick`].
    ///
    /// # Errors
    ///
    /// [`Refused`]; nothing changed.
    #[inline]
    pub fn tick(&mut self, now: WallTime) -> Result<Time<LOGICAL>, Refused<TickError>> {
        self.within_durable_bound(|clock| clock.tick(now))
    }

    /// As [`Clock::tick_run`].
    ///
    /// # Errors
    ///
    /// [`Refused`]; nothing changed.
    #[inline]
    pub fn tick_run(
        &mut self,
        now: WallTime,
        count: NonZeroU32,
    ) -> Result<Run<LOGICAL>, Refused<RunError>> {
        self.within_durable_bound(|clock| clock.tick_run(now, count))
    }

    /// As [`Clock::observe`].
    ///
    /// # Errors
    ///
    /// [`Refused`]; nothing changed.
    #[inline]
    pub fn observe(
        &mut self,
        now: WallTime,
        remote: Time<LOGICAL>,
    ) -> Result<Time<LOGICAL>, Refused<ObserveError>> {
        self.within_durable_bound(|clock| clock.observe(now, remote))
    }

    /// Returns the next bound to store, if a write is due.
    ///
    /// Returns `None` if enough of the reserve is left, if a write is in flight, or if `now` is
    /// beyond [`Time::HORIZON`].
    ///
    /// The new bound may be lower than the stored one. That happens if the stored one is so far
    /// ahead that its renewal would be due more than the reserve plus [`Latest::FAR`] after `now`.
    /// The bound is never below an issued timestamp.
    ///
    /// Check `now` with a [`Watch`](super::Watch) first. After a crash with a bound far in the
    /// future, the process can only wait for that time, or bootstrap a new clock with
    /// [`found`](Persisted::found) under another [`Stamp::id`](super::Stamp::id).
    #[inline]
    pub fn poll_persist(&mut self, now: WallTime) -> Option<Write<'_, LOGICAL>> {
        // No timestamp exists beyond the horizon, and such a bound would block every later
        // incarnation.
        let is_in_range = now <= Time::<LOGICAL>::HORIZON;
        // Both `now` and a timestamp issued since the latest write can show that the stored bound
        // is too far ahead, so pass the earlier of the two.
        if !is_in_range || now < self.write_due_at(now.min(self.issued_since_write.wall()))? {
            return None;
        }

        let covered_until = now
            .saturating_add(self.clock.issue_ahead_max())
            .saturating_add(self.reserve);
        // Use the start of the next microsecond, so that all counter values of `covered_until` are
        // covered.
        let bound = Time::first_at(covered_until.saturating_add(Duration::from_micros(1)));
        Some(Write {
            bound: bound.unwrap_or(Time::from_bits(u64::MAX)),
            clock: self,
        })
    }

    /// The physical time at which the next write is due.
    ///
    /// [`poll_persist`](Persisted::poll_persist) returns nothing before then, unless a reading
    /// shows that the stored bound is far in the future. A timestamp issued from such a reading
    /// makes the write due at once. After a crash, this is the time at which timestamps can be
    /// issued again.
    ///
    /// Returns `None` while a write is in flight, and once the bound is the maximum timestamp.
    #[inline]
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<WallTime> {
        self.write_due_at(self.issued_since_write.wall())
    }

    /// The physical time at which the next write is due, or `None` if none can start. `reading` is
    /// a physical time seen since the latest write began, and at most [`Time::HORIZON`]. It shows
    /// whether the stored bound is implausibly far ahead and should be lowered.
    #[inline]
    const fn write_due_at(&self, reading: WallTime) -> Option<WallTime> {
        if self.is_writing {
            return None;
        }
        // A bound at the maximum timestamp is neither renewed nor lowered.
        let Some(first_uncovered) = self.durable_bound.bits().checked_add(1) else {
            return None;
        };

        // `renew_at` and `next` are the physical parts of timestamps, which may lead the physical
        // clock by `mint_ahead`, so that is subtracted at the end. The last timestamp is below
        // `first_uncovered`, so incrementing it does not wrap.
        let reserve = self.reserve.as_micros();
        let mint_ahead = self.clock.issue_ahead_max().as_micros();
        let renew_at = (first_uncovered >> LOGICAL).saturating_sub(reserve / 2);
        let next = self.clock.last().bits().wrapping_add(1) >> LOGICAL;

        // The horizon has at most 63 bits and `mint_ahead` 48, so this does not wrap either.
        let plausible_max = reading.as_micros().wrapping_add(mint_ahead);
        let plausible_max = plausible_max.wrapping_add(Latest::FAR.as_micros());
        let is_bound_far_ahead =
            renew_at > plausible_max && renew_at.wrapping_sub(plausible_max) > reserve;

        // No timestamp can be issued before `next`. An earlier write would only lengthen the pause
        // after the next crash, or store a bound below an issued timestamp.
        let due = if is_bound_far_ahead || renew_at < next {
            next
        } else {
            renew_at
        };
        Some(WallTime::from_micros(due.saturating_sub(mint_ahead)))
    }

    /// Reports that the ticket's bound is durable. A second report changes nothing.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`]; nothing changed.
    pub const fn handle_persisted(&mut self, ticket: Ticket) -> Result<(), ForeignTicket> {
        match self.finish_write(&ticket) {
            Ok(Some(bound)) => {
                self.durable_bound = bound;
                Ok(())
            }
            Ok(None) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Reports that the write failed, so its bound may or may not be in storage.
    ///
    /// [`poll_persist`](Persisted::poll_persist) returns a write again at once. If the failed write
    /// was meant to lower the stored bound, the next one is instead due within half a reserve. A
    /// second report changes nothing.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`]; nothing changed.
    pub const fn handle_persist_failed(&mut self, ticket: Ticket) -> Result<(), ForeignTicket> {
        match self.finish_write(&ticket) {
            Ok(_) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Reports that the ticket of the last write was dropped, for example with a cancelled future.
    ///
    /// The write counts as [failed](Persisted::handle_persist_failed). This does nothing if no
    /// write is outstanding, and if the ticket is returned later after all, it is ignored.
    ///
    /// First make sure that the dropped write can no longer reach storage, where it would replace a
    /// later bound.
    #[inline]
    pub const fn handle_persist_abandoned(&mut self) {
        self.is_writing = false;
    }

    /// The last timestamp issued. After a restart, it is the last one that could have been issued.
    ///
    /// On a clean shutdown, stop issuing timestamps and store this in place of the bound. The next
    /// start then has no pause.
    #[inline]
    #[must_use]
    pub const fn last(&self) -> Time<LOGICAL> {
        self.clock.last()
    }

    /// Ends the write in flight if the ticket belongs to it, and returns its bound. Returns
    /// `Ok(None)` for the ticket of a write that has already ended.
    const fn finish_write(
        &mut self,
        ticket: &Ticket,
    ) -> Result<Option<Time<LOGICAL>>, ForeignTicket> {
        if ticket.start != self.start || ticket.write_number > self.write_number {
            return Err(ForeignTicket);
        }
        // The ticket's write has already been reported or abandoned.
        if ticket.write_number < self.write_number || !self.is_writing {
            return Ok(None);
        }
        self.is_writing = false;
        Ok(Some(Time::from_bits(ticket.bound)))
    }

    /// Runs `issue` on a copy of the clock, and keeps the copy only if it is within the durable
    /// bound.
    #[inline]
    fn within_durable_bound<T, E>(
        &mut self,
        issue: impl FnOnce(&mut Clock<LOGICAL>) -> Result<T, E>,
    ) -> Result<T, Refused<E>> {
        let mut clock = self.clock.clone();
        let result = issue(&mut clock).map_err(Refused::Clock)?;
        if clock.last() > self.durable_bound {
            return Err(Refused::NotDurable);
        }
        self.issued_since_write = clock.last();
        self.clock = clock;
        Ok(result)
    }
}

/// A bound to store. If this is dropped without [`into_ticket`](Write::into_ticket), the next poll
/// returns a write again.
///
/// Storage must detect torn writes, and must never replace a bound with an older one. A newer bound
/// may be lower. Storage that keeps only the largest bound is safe, but the clock then cannot
/// recover from a bound far in the future. Such storage must report the write of a lower bound as
/// persisted, not as failed.
#[derive(Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "store it, then call into_ticket"]
pub struct Write<'a, const LOGICAL: u32 = 12> {
    clock: &'a mut Persisted<LOGICAL>,
    bound: Time<LOGICAL>,
}

impl<const LOGICAL: u32> Write<'_, LOGICAL> {
    /// The value to store, and to pass to [`Persisted::restore`] after a restart.
    #[inline]
    #[must_use]
    pub const fn bound(&self) -> Time<LOGICAL> {
        self.bound
    }

    /// Starts the write. The driver reports its outcome with the returned ticket.
    pub const fn into_ticket(self) -> Ticket {
        self.clock.write_number = self.clock.write_number.wrapping_add(1);
        self.clock.is_writing = true;
        self.clock.issued_since_write = Time::from_bits(u64::MAX);
        // A lower bound may be in storage from now on, whether or not the write is reported.
        if self.bound.bits() < self.clock.durable_bound.bits() {
            self.clock.durable_bound = self.bound;
        }
        Ticket {
            start: self.clock.start,
            write_number: self.clock.write_number,
            bound: self.bound.bits(),
        }
    }
}

/// Identifies a [`Write`] that the driver has started, for reporting its outcome.
///
/// A ticket may be copied, and a second use changes nothing. It cannot be constructed directly:
///
/// ```compile_fail,E0451
/// let ticket = clocks::hybrid::Ticket { start: 1, write_number: 1, bound: 1 };
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "hand it back with handle_persisted or handle_persist_failed"]
pub struct Ticket {
    /// The incarnation of the clock that started the write.
    start: u64,
    /// The write's sequence number in that incarnation, from 1.
    write_number: u64,
    /// The bits of the bound that is being written.
    bound: u64,
}

/// The ticket is from another clock or an earlier incarnation, which is a bug in the driver.
/// Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ForeignTicket;

impl fmt::Display for ForeignTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the ticket belongs to another clock, or predates a restart")
    }
}

impl core::error::Error for ForeignTicket {}

/// Why a [`Persisted`] clock issued no timestamp. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Refused<E> {
    /// The underlying [`Clock`] returned an error.
    Clock(E),
    /// The timestamp would exceed the durable bound, so it could be reissued after a crash. Store
    /// the bound from [`poll_persist`](Persisted::poll_persist), or wait for the write in flight,
    /// and retry.
    NotDurable,
}

impl<E: fmt::Display> fmt::Display for Refused<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Clock(error) => error.fmt(f),
            Self::NotDurable => {
                f.write_str("the time is beyond the durable bound; store a new one first")
            }
        }
    }
}

impl<E: core::error::Error> core::error::Error for Refused<E> {}
