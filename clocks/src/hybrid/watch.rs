//! Whether the physical clock of this process was set.

use core::fmt;

use crate::{Duration, Instant, Latest, WallTime};

/// Detects clock jumps by comparing the wall clock with a monotonic clock.
///
/// All limits of a [`Clock`](super::Clock) are measured against its own physical clock. If that one leaps into the next
/// year, the clock mints stamps of the next year without a word, and only the others notice. So ask before minting, and
/// before writing the bound of a [`Persisted`](super::Persisted) clock, which a crash makes final.
///
/// The instants must go on while the machine sleeps, or every sleep looks like a leap ahead. That the physical clock was
/// wrong from the start cannot be seen here: where it may be, wait until somebody has set it.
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
/// // Set right again, the clock may be used again.
/// assert_eq!(watch.check(now, wall.saturating_add(later)), Ok(()));
/// ```
#[doc(alias = "clock jump")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Watch {
    tolerance: Duration,
    now: Instant,
    wall: WallTime,
}

impl Watch {
    /// A watch that starts from two readings of the same moment, of which the second is believed.
    ///
    /// `tolerance` is what the clocks may drift apart between two calls of [`check`](Watch::check), including the small
    /// corrections of whoever keeps the physical clock right.
    #[inline]
    #[must_use]
    pub const fn new(tolerance: Duration, now: Instant, wall: WallTime) -> Self {
        Self {
            tolerance,
            now,
            wall,
        }
    }

    /// Whether both clocks went on by the same amount since they last did. A `now` below the last one seen counts as
    /// the last one seen.
    ///
    /// # Errors
    ///
    /// [`Jump`]: the physical clock was set. Nothing changed, so that the answer stays the same until the clock is set right
    /// or [`trust`](Watch::trust) accepts it.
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
        (self.now, self.wall) = (self.now.max(now), wall);
        Ok(())
    }

    /// Believes the physical clock as it is now: somebody who knows the time has set it.
    ///
    /// A `now` that is more than [`Latest::FAR`] below the last one seen is believed too, because
    /// then the monotonic clock was wrong or has started again.
    #[inline]
    pub fn trust(&mut self, now: Instant, wall: WallTime) {
        if now > self.now || self.now.saturating_since(now) > Latest::FAR {
            self.now = now;
        }
        self.wall = wall;
    }
}

/// The physical clock was set, by this much.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Jump {
    /// Mint nothing until it is clear which time was wrong: others would refuse the stamps, or be carried along.
    Ahead(Duration),
    /// Harmless to hybrid stamps, which go on counting; how long they can is up to
    /// [`Limits::mint_ahead`](super::Limits::mint_ahead).
    Back(Duration),
}

impl fmt::Display for Jump {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (by, direction) = match self {
            Self::Ahead(by) => (by, "ahead"),
            Self::Back(by) => (by, "back"),
        };
        write!(
            f,
            "the physical clock jumped {direction} by {} us; set it right, or trust it",
            by.as_micros()
        )
    }
}

impl core::error::Error for Jump {}
