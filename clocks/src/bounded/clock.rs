//! A local clock that knows how far from the truth it can be.

use core::fmt;

use super::{Drift, Interval};
use crate::{Duration, Estimate, Instant, Latest, Reading, WallTime};

/// A TrueTime-style clock. It returns an interval that contains the true time, or the reason why it
/// has none.
///
/// # What it assumes
///
/// - Every [`Estimate`] is true within its error.
/// - The local clock is never faster or slower than the declared [`Drift`], and it does not stop. A sleep in which it
///   stood still, or the migration of a virtual machine, must be reported by [`disrupt`](Clock::disrupt).
/// - It counts microseconds. If it counts in longer steps, such as 31 of them at 32,768 Hz, add one step to the error of
///   every estimate.
///
/// Then the truth is inside of every interval it gives. It cannot check this; it notices only an estimate that
/// excludes what it knew.
///
/// # A new estimate replaces the old one
///
/// The common part of both would be narrower, and true under the same assumptions. But then one wrong estimate would
/// live on in all that follow. Here it is forgotten at the next synchronisation; so give it the best estimate of a
/// round rather than every single one.
///
/// ```
/// use clocks::bounded::{Clock, Drift, Synchronised, Unknown};
/// use clocks::{Duration, Estimate, Instant, Offset, WallTime};
///
/// let mut clock = Clock::new(Drift::from_ppb(50_000), Duration::from_secs(3_600));
/// let start = Instant::ZERO;
/// assert_eq!(clock.now(start), Err(Unknown::NeverSynchronised));
///
/// let estimate = Estimate {
///     at: start,
///     offset: Offset::from_micros(1_000_000_000),
///     error: Duration::from_millis(2),
/// };
/// assert_eq!(clock.synchronise(estimate), Synchronised::First);
///
/// // A minute later it is 3 ms less certain, on either side.
/// let mut now = start.saturating_add(Duration::from_secs(60));
/// let interval = clock.now(now)?;
/// assert_eq!(interval.width(), Duration::from_micros(10_002));
///
/// // Commit wait: nobody may learn of the transaction before its stamp has passed everywhere.
/// let stamp = interval.latest();
/// while let Some(until) = clock.commit_wait(now, stamp)? {
///     now = until; // Here the driver sleeps.
/// }
/// assert!(clock.now(now)?.definitely_after(stamp.into()));
/// # Ok::<(), Unknown>(())
/// ```
#[doc(alias("TrueTime", "ClockBound"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Clock {
    drift: Drift,
    validity: Duration,
    /// The latest local instant anybody showed: a clock that runs back has not, as far as `latest` is concerned.
    seen: Latest,
    known: Known,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Known {
    Estimate(Estimate),
    /// Nothing, and estimates from before `from` do not count.
    Nothing {
        why: Unknown,
        from: Instant,
    },
}

impl Clock {
    /// A clock that knows nothing yet. After `validity` without a synchronisation it knows nothing again: choose it so
    /// that the interval is still of use by then and the drift still believable.
    #[must_use]
    pub const fn new(drift: Drift, validity: Duration) -> Self {
        Self {
            drift,
            validity,
            seen: Latest::new(Instant::ZERO),
            known: Known::Nothing {
                why: Unknown::NeverSynchronised,
                from: Instant::ZERO,
            },
        }
    }

    /// What time it can be, at a moment when the local clock showed `local`.
    ///
    /// Read the local clock after the event that is to be stamped, not before. A `local` below one that it saw before
    /// makes the interval begin earlier and end no earlier: it never gives up what it already held possible.
    ///
    /// When [`Latest`] finds that the local clock was corrected, as after a reading far in the
    /// future, the clock is [`Unknown::Disrupted`] until the next estimate. That takes two readings
    /// and misses a step back that ends after the last reading or within 10 s before it,
    /// so call [`disrupt`](Clock::disrupt) if you know of one.
    ///
    /// # Errors
    ///
    /// [`Unknown`], until the next synchronisation.
    #[inline]
    pub fn now(&mut self, local: Instant) -> Result<Interval, Unknown> {
        if let Reading::Corrected { .. } = self.seen.observe(local) {
            self.disrupt(local);
        }
        let seen = self.seen.now();
        let interval = self.estimate()?.carried_to(seen, self.drift).interval();
        Ok(interval.begun_earlier(seen.saturating_since(local)))
    }

    /// The local instant until which to wait before `stamp` has certainly passed; `None` if it has `[Corbett12]`.
    ///
    /// Ask again after waiting: a synchronisation meanwhile may have taught better.
    ///
    /// # Errors
    ///
    /// [`Unknown`]. [`Unknown::Expired`] also if `stamp` lies so far ahead that the clock will have expired by then.
    pub fn commit_wait(
        &mut self,
        local: Instant,
        stamp: WallTime,
    ) -> Result<Option<Instant>, Unknown> {
        if self.now(local)?.definitely_after(stamp.into()) {
            return Ok(None);
        }
        let estimate = self.estimate()?;
        // What was missing when the estimate was made: from then on time passes. The earliest time can have been before
        // the epoch, which an interval does not say.
        let earliest = i128::from(estimate.at.as_micros())
            + i128::from(estimate.offset.as_micros())
            - i128::from(estimate.error.as_micros());
        let missing = i128::from(stamp.as_micros()) - earliest;
        let until = u64::try_from(missing.max(0))
            .ok()
            .and_then(|missing| self.drift.outlast(Duration::from_micros(missing)))
            .filter(|wait| *wait <= self.validity)
            .and_then(|wait| estimate.at.checked_add(wait))
            // A clock that ran back must first come forward again.
            .map(|until| until.max(self.seen.now()))
            // At the end of time it would never be over.
            .filter(|until| *until > local);
        until.map(Some).ok_or(Unknown::Expired)
    }

    /// Takes what somebody found out about the time, and says how it fits to what was known.
    ///
    /// If they contradict each other nothing is known any more: the estimate was wrong, or the one before it, or the
    /// local clock jumped, and nobody here can tell which. The next estimate counts as the first.
    pub fn synchronise(&mut self, estimate: Estimate) -> Synchronised {
        let verdict = match self.known {
            Known::Nothing { from, .. } if estimate.at < from => return Synchronised::Outdated,
            Known::Nothing { .. } => Synchronised::First,
            Known::Estimate(old) if estimate.at < old.at => return Synchronised::Outdated,
            Known::Estimate(old) if estimate.at.saturating_since(old.at) > self.validity => {
                Synchronised::First
            }
            Known::Estimate(old) if estimate.contradicts(old, self.drift) => {
                Synchronised::Contradicts
            }
            Known::Estimate(_) => Synchronised::Agrees,
        };
        self.known = if verdict == Synchronised::Contradicts {
            Known::Nothing {
                why: Unknown::Contradicted,
                from: estimate.at,
            }
        } else {
            Known::Estimate(estimate)
        };
        // Outdated estimates do not get here, so a correction never revives one from before a
        // disruption. It leaves nothing to undo: this estimate replaces all that was known.
        let _: Reading = self.seen.observe(estimate.at);
        verdict
    }

    /// Something happened that the declared drift does not cover, and the local clock shows `local` now: a virtual
    /// machine was moved or restored, a device slept while its clock stood still, somebody set it.
    ///
    /// Nothing is known until an estimate whose exchange began later than `local`. One that began at `local` itself may
    /// have begun before a sleep in which the clock stood still. If the clock was set back, drop the estimates that were
    /// made before: by their numbers they look newer than `local`. An NTP client is to begin anew with each server, because
    /// its estimates build on earlier answers.
    pub const fn disrupt(&mut self, local: Instant) {
        self.seen = Latest::new(local);
        self.known = Known::Nothing {
            why: Unknown::Disrupted,
            from: local.saturating_add(Duration::from_micros(1)),
        };
    }

    /// The last local instant at which it still knows the time without another synchronisation; `None` if it knows
    /// nothing.
    #[must_use]
    pub fn valid_until(&self) -> Option<Instant> {
        let estimate = self.estimate().ok()?;
        Some(estimate.at.saturating_add(self.validity))
    }

    #[inline]
    fn estimate(&self) -> Result<Estimate, Unknown> {
        match self.known {
            Known::Estimate(estimate) => {
                if self.seen.now().saturating_since(estimate.at) > self.validity {
                    return Err(Unknown::Expired);
                }
                Ok(estimate)
            }
            Known::Nothing { why, .. } => Err(why),
        }
    }
}

/// How a new estimate fitted to what a [`Clock`] knew.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Synchronised {
    /// Nothing was known that it could contradict. It counts.
    First,
    /// Both can be true. The new one counts.
    Agrees,
    /// It is older than the last one, or than the last disruption. It was ignored.
    Outdated,
    /// They exclude each other, so one of the assumptions of [`Clock`] is broken. Neither counts any more. If it
    /// happens again, declare more drift, or find the server that lies.
    Contradicts,
}

/// Why a [`Clock`] does not know the time. The remedy is a synchronisation; after a local time
/// far in the future it may take two.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Unknown {
    /// Nobody ever told it.
    NeverSynchronised,
    /// The last synchronisation is too long ago.
    Expired,
    /// The local clock was disturbed or corrected since.
    Disrupted,
    /// The last estimate excluded what was known before.
    Contradicted,
}

impl fmt::Display for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NeverSynchronised => "the clock was never synchronised: do it now",
            Self::Expired => "the last synchronisation is too long ago: do it again",
            Self::Disrupted => "the local clock was disturbed: synchronise it again",
            Self::Contradicted => {
                "the last two estimates exclude each other: synchronise again, and ask more servers"
            }
        })
    }
}

impl core::error::Error for Unknown {}
