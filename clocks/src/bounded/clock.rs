//! A local clock with an error bound.
//!
//! A synchronisation protocol such as NTP supplies an [`Estimate`]: the offset of wall time from
//! the local monotonic clock, with a maximum error. [`Clock`] keeps the latest one, and widens its
//! error by the possible drift since then. This gives the [`Interval`] that contains the true time.
//! The [parent module](super) explains commit wait.

use core::fmt;

use super::{Drift, Interval};
use crate::{Duration, Estimate, Instant, Latest, Reading, WallTime};

/// A TrueTime-style clock. It returns an interval that contains the true time, or the reason why it
/// has none.
///
/// # Assumptions
///
/// - Every [`Estimate`] is correct within its error.
/// - The local clock stays within the declared [`Drift`] and never stops. Report a sleep that
///   stopped it, or a VM migration, with [`disrupt`](Clock::disrupt).
/// - The local clock has a resolution of one microsecond. If it is coarser, such as 31 µs at 32,768
///   Hz, add one step to the error of every estimate.
///
/// Under these assumptions every interval contains the true time. The clock cannot verify them, and
/// detects only an estimate that contradicts the previous one.
///
/// # A new estimate replaces the old one
///
/// Intersecting the two would give a narrower interval that is valid under the same assumptions,
/// but one wrong estimate would then affect all later ones. Since only the last estimate is used,
/// pass the best one of a round, not every sample.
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
/// // Commit wait: do not reveal the transaction until its timestamp has definitely passed.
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
    /// How long an estimate may be used, in local time.
    validity: Duration,
    /// The latest reading of the local clock. Intervals are computed from it, so that their upper
    /// end does not fall when the local clock goes back.
    latest_reading: Latest,
    state: State,
}

/// Whether the clock has an estimate to compute intervals from.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum State {
    /// The last accepted estimate, which may have expired since.
    Estimate(Estimate),
    /// No estimate. Estimates dated before `valid_from` are ignored.
    NoEstimate {
        reason: Unknown,
        valid_from: Instant,
    },
}

impl Clock {
    /// Creates an unsynchronised clock.
    ///
    /// An estimate expires after `validity`. Choose it so that the interval, which widens with the
    /// estimate's age, is still narrow enough to be useful, and the drift bound still holds.
    #[must_use]
    pub const fn new(drift: Drift, validity: Duration) -> Self {
        Self {
            drift,
            validity,
            latest_reading: Latest::new(Instant::ZERO),
            state: State::NoEstimate {
                reason: Unknown::NeverSynchronised,
                valid_from: Instant::ZERO,
            },
        }
    }

    /// The interval that contains the true time when the local clock read `local`.
    ///
    /// Read the local clock after the event that you are timestamping, not before. If `local` is
    /// below an earlier reading, the interval's start moves back but its end does not. So the
    /// interval covers both readings.
    ///
    /// Two advancing readings in a row that are more than 10 s before the latest one mean that the
    /// local clock was set back (see [`Latest`]). The result is then [`Unknown::Disrupted`] until
    /// the next estimate. Any other step back goes unnoticed, so call [`disrupt`](Clock::disrupt)
    /// if you know of one.
    ///
    /// # Errors
    ///
    /// [`Unknown`], until the next synchronisation.
    #[inline]
    pub fn now(&mut self, local: Instant) -> Result<Interval, Unknown> {
        if let Reading::Corrected { .. } = self.latest_reading.observe(local) {
            self.disrupt(local);
        }

        let latest_reading = self.latest_reading.now();
        let interval = self
            .estimate()?
            .carried_to(latest_reading, self.drift)
            .interval();
        // If `local` is behind the latest reading, the interval must cover both.
        Ok(interval.extend_back(latest_reading.saturating_since(local)))
    }

    /// The local instant at which `stamp` will definitely have passed, or `None` if it already has
    /// `[Corbett12]`.
    ///
    /// Call again after waiting, because a new estimate may have changed the result.
    ///
    /// # Errors
    ///
    /// [`Unknown`]. [`Unknown::Expired`] also if `stamp` lies so far ahead that the clock will have
    /// expired by then.
    pub fn commit_wait(
        &mut self,
        local: Instant,
        stamp: WallTime,
    ) -> Result<Option<Instant>, Unknown> {
        if self.now(local)?.definitely_after(stamp.into()) {
            return Ok(None);
        }

        let estimate = self.estimate()?;
        // The wait is measured from the estimate. Its lower end may be before the epoch, which an
        // `Interval` cannot represent, so compute it in `i128`.
        let earliest = i128::from(estimate.at.as_micros())
            + i128::from(estimate.offset.as_micros())
            - i128::from(estimate.error.as_micros());
        let remaining = i128::from(stamp.as_micros()) - earliest;

        // Convert the remaining true time to local time, assuming that the local clock runs as fast
        // as its drift allows.
        let until = u64::try_from(remaining.max(0))
            .ok()
            .and_then(|remaining| {
                self.drift
                    .local_duration_exceeding(Duration::from_micros(remaining))
            })
            // The estimate must still be valid when the wait ends.
            .filter(|wait| *wait <= self.validity)
            .and_then(|wait| estimate.at.checked_add(wait))
            // If the local clock went back, it must first reach its latest reading again.
            .map(|until| until.max(self.latest_reading.now()))
            // At `Instant::MAX` the wait would never end.
            .filter(|until| *until > local);
        until.map(Some).ok_or(Unknown::Expired)
    }

    /// Applies a new estimate, and returns how it compares with the previous one.
    ///
    /// If they contradict each other, both are discarded, because the clock cannot tell which is
    /// wrong or whether the local clock jumped. The next estimate then counts as the first.
    pub fn synchronise(&mut self, estimate: Estimate) -> Synchronised {
        let outcome = match self.state {
            State::NoEstimate { valid_from, .. } if estimate.at < valid_from => {
                return Synchronised::Outdated;
            }
            State::NoEstimate { .. } => Synchronised::First,
            State::Estimate(old) if estimate.at < old.at => return Synchronised::Outdated,
            // The drift bound need not hold beyond `validity`, so an expired estimate cannot
            // contradict the new one.
            State::Estimate(old) if estimate.at.saturating_since(old.at) > self.validity => {
                Synchronised::First
            }
            State::Estimate(old) if estimate.contradicts(old, self.drift) => {
                Synchronised::Contradicts
            }
            State::Estimate(_) => Synchronised::Agrees,
        };

        self.state = if outcome == Synchronised::Contradicts {
            State::NoEstimate {
                reason: Unknown::Contradicted,
                valid_from: estimate.at,
            }
        } else {
            State::Estimate(estimate)
        };

        // This may detect that the local clock was set back, which needs no handling here. The
        // state was just replaced, and estimates from before a disruption were rejected above.
        let _: Reading = self.latest_reading.observe(estimate.at);
        outcome
    }

    /// Reports an event that the declared drift does not cover. `local` is the current reading.
    ///
    /// Examples are a VM migration or restore, a sleep that stopped the local clock, and a step of
    /// that clock.
    ///
    /// The time is unknown until an estimate arrives that is dated after `local`. One dated exactly
    /// `local` is ignored, because it may predate a sleep that stopped the clock.
    ///
    /// If the local clock was set back, the caller must discard estimates made before that, because
    /// they appear newer than `local`. An NTP client must also reset its state for every server,
    /// because its estimates build on earlier responses.
    pub const fn disrupt(&mut self, local: Instant) {
        self.latest_reading = Latest::new(local);
        self.state = State::NoEstimate {
            reason: Unknown::Disrupted,
            valid_from: local.saturating_add(Duration::from_micros(1)),
        };
    }

    /// The last local instant at which the current estimate is valid, or `None` if the time is
    /// unknown.
    #[must_use]
    pub fn valid_until(&self) -> Option<Instant> {
        let estimate = self.estimate().ok()?;
        Some(estimate.at.saturating_add(self.validity))
    }

    /// The current estimate, unless it has expired by the latest reading of the local clock.
    #[inline]
    fn estimate(&self) -> Result<Estimate, Unknown> {
        match self.state {
            State::Estimate(estimate) => {
                if self.latest_reading.now().saturating_since(estimate.at) > self.validity {
                    return Err(Unknown::Expired);
                }
                Ok(estimate)
            }
            State::NoEstimate { reason, .. } => Err(reason),
        }
    }
}

/// How a new estimate compares with the previous one of a [`Clock`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Synchronised {
    /// There was no valid estimate to compare it with. It was accepted.
    First,
    /// The two are compatible. The new one was accepted.
    Agrees,
    /// It is older than the last one, or than the last disruption. It was ignored.
    Outdated,
    /// The two are incompatible, so an assumption of [`Clock`] is violated, and both were
    /// discarded. If this recurs, declare more drift or find the faulty server.
    Contradicts,
}

/// Why a [`Clock`] does not know the time. Pass it a new estimate. After a local reading far in the
/// future, it may need two.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Unknown {
    /// The clock has never had an estimate.
    NeverSynchronised,
    /// The last estimate is older than the clock's `validity`.
    Expired,
    /// The local clock was disrupted or corrected after the last estimate.
    Disrupted,
    /// The last estimate contradicted the one before it.
    Contradicted,
}

impl fmt::Display for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NeverSynchronised => "the clock was never synchronised: do it now",
            Self::Expired => "the last synchronisation has expired: synchronise again",
            Self::Disrupted => "the local clock was disturbed: synchronise it again",
            Self::Contradicted => {
                "the last two time estimates do not overlap: synchronise again with more servers"
            }
        })
    }
}

impl core::error::Error for Unknown {}
