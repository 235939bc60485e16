//! Detection of steps of the local physical clock.
//!
//! A step is a sudden jump of the wall clock, as when an operator or NTP sets it. A hybrid logical
//! clock (HLC) trusts the wall time that it is given, so its caller passes each reading to a
//! [`Watch`] first.

use core::fmt;

use crate::{Duration, Instant, Latest, WallTime};

/// Detects clock jumps by comparing the wall clock with a monotonic clock.
///
/// The limits of a [`Clock`](super::Clock) are relative to its own physical clock. If that jumps a
/// year ahead, the clock issues timestamps a year ahead without an error, and only its peers
/// notice. So check each reading before issuing a timestamp. Also check it before a
/// [`Persisted`](super::Persisted) clock stores its upper bound, because a wrong bound cannot be
/// corrected after a crash.
///
/// The monotonic clock must keep running during sleep, or every sleep looks like a jump ahead. A
/// physical clock that was wrong from the start is not detected. If that is possible, wait until it
/// has been set.
///
/// ```
/// use clocks::{Duration, Instant, WallTime, hybrid::{Jump, Watch}};
///
/// let (start, wall) = (Instant::from_micros(10), WallTime::from_micros(5_000_000));
/// let mut watch = Watch::new(Duration::from_millis(1), start, wall);
///
/// let later = Duration::from_secs(3);
/// let now = start.saturating_add(later);
/// let leap = Duration::from_secs(3_600);
/// let leapt = wall.saturating_add(later).saturating_add(leap);
/// assert_eq!(watch.check(now, leapt), Err(Jump::Ahead(leap)));
/// // Once the wall clock is corrected, the check passes again.
/// assert_eq!(watch.check(now, wall.saturating_add(later)), Ok(()));
/// ```
#[doc(alias = "clock jump")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Watch {
    /// How far the two clocks may diverge between two checks.
    tolerance: Duration,
    /// The monotonic reading at the last successful check.
    now: Instant,
    /// The wall-clock reading at the last successful check.
    wall: WallTime,
}

impl Watch {
    /// Starts from two readings taken at the same moment, and trusts `wall`.
    ///
    /// `tolerance` is how far the clocks may diverge between two calls of [`check`](Watch::check),
    /// including small corrections by time synchronisation.
    #[inline]
    #[must_use]
    pub const fn new(tolerance: Duration, now: Instant, wall: WallTime) -> Self {
        Self {
            tolerance,
            now,
            wall,
        }
    }

    /// Checks that both clocks have advanced equally since the last successful check.
    ///
    /// If `now` is before the latest monotonic time seen, that time is used instead.
    ///
    /// # Errors
    ///
    /// [`Jump`] if the physical clock was stepped. Nothing changed, so the error repeats until the
    /// clock is corrected or [`trust`](Watch::trust) accepts it.
    #[inline]
    pub fn check(&mut self, now: Instant, wall: WallTime) -> Result<(), Jump> {
        let expected = self.wall.saturating_add(now.saturating_since(self.now));
        let ahead = wall.saturating_since(expected);
        if ahead > self.tolerance {
            return Err(Jump::Ahead(ahead));
        }
        let back = expected.saturating_since(wall);
        if back > self.tolerance {
            return Err(Jump::Back(back));
        }

        // The next check starts from these readings, so drift does not accumulate across checks.
        self.now = self.now.max(now);
        self.wall = wall;
        Ok(())
    }

    /// Accepts the current wall time as correct, for example after it was set from a reliable
    /// source.
    ///
    /// A `now` slightly before the latest monotonic time is ignored. If it is more than
    /// [`Latest::FAR`] (10 s) before, it replaces that time, because the monotonic clock was wrong
    /// or has restarted.
    #[inline]
    pub fn trust(&mut self, now: Instant, wall: WallTime) {
        if now > self.now || self.now.saturating_since(now) > Latest::FAR {
            self.now = now;
        }
        self.wall = wall;
    }
}

/// The direction and size of a step of the physical clock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Jump {
    /// A step forward. Issue no timestamps until you know which time is right, because peers would
    /// either reject them or be pulled forward.
    Ahead(Duration),
    /// A step back. HLC timestamps keep increasing, until they lead the physical clock by more than
    /// [`Limits::mint_ahead`](super::Limits::mint_ahead).
    Back(Duration),
}

impl fmt::Display for Jump {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (step, direction) = match self {
            Self::Ahead(step) => (step, "ahead"),
            Self::Back(step) => (step, "back"),
        };
        write!(
            f,
            "the physical clock jumped {direction} by {} us; correct it, or accept the new time",
            step.as_micros()
        )
    }
}

impl core::error::Error for Jump {}
