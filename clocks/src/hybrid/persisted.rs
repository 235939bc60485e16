//! A hybrid clock that gives no time twice, whenever the power fails.
//!
//! # The problem
//!
//! A clock that starts again knows nothing of the times it gave. If the physical clock was set back meanwhile, or had
//! been ahead of it, the same times are given to other events. To store each one before it is used would take a write
//! for each.
//!
//! # The idea
//!
//! A bound is stored instead, some way ahead, and no time beyond the stored bound is given. Whoever starts again goes on
//! after the bound: whatever was given before lies below it.
//!
//! The bound lies [`Limits::mint_ahead`] and a reserve ahead of the physical clock, and is renewed when less than half of
//! the reserve is left. Since no time may be further ahead than `mint_ahead`, a burst or a message from a fast clock never
//! has to wait for the medium, and cannot cause a write either: only the passing of time does.
//!
//! A reading far in the future stores a bound far in the future. As long as no time was given from
//! that reading, the bound comes down again with the next write, which is due as soon as the clock
//! is given a right reading. A bound at the very end of time stays.
//!
//! # Bounds
//!
//! 72 bytes, constant time, one write of 8 bytes in half a reserve. After a crash there is a pause, which [`Persisted`]
//! tells more about.

use core::fmt;
use core::num::NonZeroU32;

use super::{Clock, Limits, ObserveError, Run, RunError, TickError, Time};
use crate::{Duration, Latest, WallTime};

/// A [`Clock`] with a durable bound that it stays below.
///
/// It wants something written, and says so: [`poll_persist`](Persisted::poll_persist) lends the bound until it is stored,
/// [`poll_timeout`](Persisted::poll_timeout) tells when to ask next. It asks for its times with
/// [`tick`](Persisted::tick), [`tick_run`](Persisted::tick_run) and [`observe`](Persisted::observe).
///
/// # Choosing the reserve
///
/// A process that starts again at once after a crash finds its bound further ahead than it may mint. It is refused until
/// the physical clock has caught up: for up to the whole reserve. So take as reserve the longest pause that you can bear after a
/// crash, and no more than a small part of the time that the process usually lives: one that crashes every 40 s is without times for
/// more than half of the time with a reserve of 60 s, and for 2 s of every 40 s with one of 2 s. The price of a short reserve is a
/// write in half of it.
///
/// Crashes in quick succession do not add up: the pause counts from the last write before the first of them, because no bound is
/// renewed while no time can be given.
///
/// The first times after a pause are ahead by all of `mint_ahead`, which peers must [allow for](Limits::accept_ahead). Two things
/// avoid the pause:
///
/// - A process that ends on purpose stores its [last time](Persisted::last) in place of the bound.
/// - A process that stamps rarely takes a reserve of zero, and asks [`poll_persist`](Persisted::poll_persist) before each
///   stamp.
///
/// # A wrong clock
///
/// A time that was given cannot be taken back, and neither can a bound that is read after a crash.
/// If either comes from a reading far in the future, no time is given until then. The clock cannot
/// tell such a reading from a long pause, so the caller must check each reading with a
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
///     // What peers may mint ahead, and 10 ms between the physical clocks.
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
/// // The power fails, and the physical clock is late when it returns.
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
    reserve: Duration,
    /// The last time that may be given.
    durable: Time<LOGICAL>,
    /// Whether the driver has yet to report the latest write.
    is_writing: bool,
    /// The last time that was given since that write began, or else the last time there is.
    minted: Time<LOGICAL>,
    start: u64,
    version: u64,
}

impl<const LOGICAL: u32> Persisted<LOGICAL> {
    /// Bootstraps the clock of a process that has never issued a timestamp.
    ///
    /// `reserve` is how far ahead bounds are stored. There is a write whenever half of it has passed, and after a crash a
    /// pause of up to all of it: see [how to choose it](Self#choosing-the-reserve). `start` is as in
    /// [`restore`](Persisted::restore).
    #[doc(alias = "bootstrap")]
    #[must_use]
    pub const fn found(limits: Limits, reserve: Duration, start: u64) -> Self {
        Self::restore(limits, reserve, start, Time::ZERO)
    }

    /// The clock of a process that starts again. `bound` is what was read back: of several sound records the newest, or the
    /// largest if nothing tells which is the newest. Erased memory is not a sound record.
    ///
    /// `start` must differ at every start and between the clocks of a process (from an entropy source, or a counter), so that
    /// a ticket of another clock or an earlier life is known as such.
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
            durable: bound,
            is_writing: false,
            minted: Time::from_bits(u64::MAX),
            start,
            version: 0,
        }
    }

    /// As [`Clock::tick`].
    ///
    /// # Errors
    ///
    /// [`Refused`]; nothing changed.
    #[inline]
    pub fn tick(&mut self, now: WallTime) -> Result<Time<LOGICAL>, Refused<TickError>> {
        self.below_the_bound(|clock| clock.tick(now))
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
        self.below_the_bound(|clock| clock.tick_run(now, count))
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
        self.below_the_bound(|clock| clock.observe(now, remote))
    }

    /// Lends the bound that is to be stored. `None` if there is enough left, if a write is under way, or if `now` is beyond
    /// [`Time::HORIZON`].
    ///
    /// The bound is lower than the stored one if the next write would otherwise be due more than the
    /// reserve and [`Latest::FAR`] from `now`. It is never below a time that was given.
    ///
    /// Let a [`Watch`](super::Watch) check the physical clock first. After a crash with a bound of
    /// the next century the next start can only wait for that, or [`found`](Persisted::found) a new
    /// clock under another [`Stamp::id`](super::Stamp::id).
    #[inline]
    pub fn poll_persist(&mut self, now: WallTime) -> Option<Write<'_, LOGICAL>> {
        // Beyond the horizon nothing can be minted, and a bound from there would end all later lives.
        let is_sound = now <= Time::<LOGICAL>::HORIZON;
        if !is_sound || now < self.due(now.min(self.minted.wall()))? {
            return None;
        }
        let last = now
            .saturating_add(self.clock.mint_ahead())
            .saturating_add(self.reserve);
        // The first time after the last microsecond that is covered, so that all of it is.
        let bound = Time::first_at(last.saturating_add(Duration::from_micros(1)));
        Some(Write {
            bound: bound.unwrap_or(Time::from_bits(u64::MAX)),
            clock: self,
        })
    }

    /// When the next bound has to be stored, on the physical clock: [`poll_persist`](Persisted::poll_persist) has nothing
    /// before, unless a reading shows that the stored bound lies far in the future. A time given
    /// from such a reading makes the write due at once. After a crash the timeout is when times can
    /// be given again. `None` while a write is in flight, and once the bound is the last time there is.
    #[inline]
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<WallTime> {
        self.due(self.minted.wall())
    }

    /// When the next write is due. `reading` is newer than the latest write and at most the horizon.
    #[inline]
    const fn due(&self, reading: WallTime) -> Option<WallTime> {
        if self.is_writing {
            return None;
        }
        let Some(beyond) = self.durable.bits().checked_add(1) else {
            return None;
        };
        // Both count without `mint_ahead`. The last time is below `beyond`, so it does not wrap.
        let (reserve, mint_ahead) = (
            self.reserve.as_micros(),
            self.clock.mint_ahead().as_micros(),
        );
        let renew_at = (beyond >> LOGICAL).saturating_sub(reserve / 2);
        let next = self.clock.last().bits().wrapping_add(1) >> LOGICAL;
        // The horizon has at most 63 bits and `mint_ahead` 48, so this does not wrap either.
        let near = reading.as_micros().wrapping_add(mint_ahead);
        let near = near.wrapping_add(Latest::FAR.as_micros());
        let is_far = renew_at > near && renew_at.wrapping_sub(near) > reserve;
        // Before `next` no time can be given. A bound from then would only make the pause after the
        // next crash longer, or lie below a time that was given.
        let due = if is_far || renew_at < next {
            next
        } else {
            renew_at
        };
        Some(WallTime::from_micros(due.saturating_sub(mint_ahead)))
    }

    /// The bound of this ticket is on the medium and survives a crash. A second report changes nothing.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`]; nothing changed.
    pub const fn handle_persisted(&mut self, ticket: Ticket) -> Result<(), ForeignTicket> {
        match self.finish(&ticket) {
            Ok(Some(bound)) => {
                self.durable = bound;
                Ok(())
            }
            Ok(None) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// The bound of this ticket may or may not be on the medium. It is offered again, or if it
    /// was to lower the stored bound, replaced within half a reserve. A second report changes nothing.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`]; nothing changed.
    pub const fn handle_persist_failed(&mut self, ticket: Ticket) -> Result<(), ForeignTicket> {
        match self.finish(&ticket) {
            Ok(_) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// The ticket of the last write was dropped, for example with a future that was cancelled. The
    /// write counts as [failed](Persisted::handle_persist_failed). If no write is outstanding nothing
    /// changes, and if the ticket turns up after all, handing it back changes nothing.
    ///
    /// First make sure that the dropped write can no longer reach storage, where it would replace a
    /// later bound.
    #[inline]
    pub const fn handle_persist_abandoned(&mut self) {
        self.is_writing = false;
    }

    /// The last time that this clock gave or, after a restart, could have given before.
    ///
    /// A process that ends on purpose can store this in place of the bound, once it asks for no more times. Then the next
    /// start goes on at once.
    #[inline]
    #[must_use]
    pub const fn last(&self) -> Time<LOGICAL> {
        self.clock.last()
    }

    /// Ends the outstanding write, if the ticket is that of it, and gives its bound.
    const fn finish(&mut self, ticket: &Ticket) -> Result<Option<Time<LOGICAL>>, ForeignTicket> {
        if ticket.start != self.start || ticket.version > self.version {
            return Err(ForeignTicket);
        }
        if ticket.version < self.version || !self.is_writing {
            return Ok(None);
        }
        self.is_writing = false;
        Ok(Some(Time::from_bits(ticket.bound)))
    }

    /// Lets a copy of the clock do something, and keeps it if what it gave is below the bound.
    #[inline]
    fn below_the_bound<T, E>(
        &mut self,
        mint: impl FnOnce(&mut Clock<LOGICAL>) -> Result<T, E>,
    ) -> Result<T, Refused<E>> {
        let mut clock = self.clock.clone();
        let minted = mint(&mut clock).map_err(Refused::Clock)?;
        if clock.last() > self.durable {
            return Err(Refused::NotDurable);
        }
        self.minted = clock.last();
        self.clock = clock;
        Ok(minted)
    }
}

/// A bound to be stored. Dropping it without taking the ticket changes nothing: it is offered again.
///
/// Store it so that a torn write is not taken for a sound one, and that no older bound ever replaces it.
/// A newer bound may be lower. Storage that keeps the largest one is safe, but keeps a wrong one
/// too; it must report the write of a lower bound as persisted, not as failed.
#[derive(Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "store it, then call into_ticket"]
pub struct Write<'a, const LOGICAL: u32 = 12> {
    clock: &'a mut Persisted<LOGICAL>,
    bound: Time<LOGICAL>,
}

impl<const LOGICAL: u32> Write<'_, LOGICAL> {
    /// What [`Persisted::restore`] will ask for.
    #[inline]
    #[must_use]
    pub const fn bound(&self) -> Time<LOGICAL> {
        self.bound
    }

    /// Says that the driver has the bound and will report how the write ended.
    pub const fn into_ticket(self) -> Ticket {
        self.clock.version = self.clock.version.wrapping_add(1);
        self.clock.is_writing = true;
        self.clock.minted = Time::from_bits(u64::MAX);
        // A lower bound may be in storage from now on, whether or not the write is reported.
        if self.bound.bits() < self.clock.durable.bits() {
            self.clock.durable = self.bound;
        }
        Ticket {
            start: self.clock.start,
            version: self.clock.version,
            bound: self.bound.bits(),
        }
    }
}

/// Proof that the driver took a [`Write`]; handing it back says how the write ended. It is a fact, so it may be copied; a
/// second use changes nothing. It cannot be made by hand:
///
/// ```compile_fail,E0451
/// let ticket = clocks::hybrid::Ticket { start: 1, version: 1, bound: 1 };
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "hand it back with handle_persisted or handle_persist_failed"]
pub struct Ticket {
    start: u64,
    version: u64,
    bound: u64,
}

/// The ticket belongs to another clock or an earlier life of this one: a mistake of the driver. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ForeignTicket;

impl fmt::Display for ForeignTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the ticket was made by another clock or an earlier start")
    }
}

impl core::error::Error for ForeignTicket {}

/// Why a [`Persisted`] clock gave no time. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Refused<E> {
    /// The clock itself refuses.
    Clock(E),
    /// A crash could give the same time again: it is beyond the durable bound. Store what
    /// [`poll_persist`](Persisted::poll_persist) offers, or wait for the write that is under way, and ask again.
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
