//! The offset of a local clock from wall time, and estimates of it.
//!
//! A node's own clock is monotonic, with an arbitrary origin ([`Instant`]). A synchronisation
//! protocol such as NTP measures its offset from wall time, and returns an [`Estimate`] with an
//! error bound. [`bounded::Clock`](crate::bounded::Clock) turns estimates into uncertainty
//! intervals.

use crate::bounded::{Drift, Interval};
use crate::{Duration, Instant, WallTime};

/// Wall time minus local time, in microseconds. Adding it to an [`Instant`] gives a [`WallTime`].
///
/// A single offset is large and has no meaning by itself, because the local clock's origin is
/// arbitrary. The difference of two offsets, which is also an `Offset`, shows how far a clock has
/// drifted or how far it is ahead of another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Offset(i64);

impl Offset {
    /// An offset of `micros` microseconds, positive if wall time is greater than local time.
    #[inline]
    #[must_use]
    pub const fn from_micros(micros: i64) -> Self {
        Self(micros)
    }

    /// The offset in microseconds, positive if wall time is greater than local time.
    #[inline]
    #[must_use]
    pub const fn as_micros(self) -> i64 {
        self.0
    }

    /// `wall - local`, for two readings taken at the same moment. Saturates beyond 292,000 years.
    #[inline]
    #[must_use]
    pub const fn between(local: Instant, wall: WallTime) -> Self {
        let local = local.as_micros();
        let wall = wall.as_micros();
        // The difference of two `u64`s may not fit in an `i64`, so cap its magnitude first.
        let distance = wall.abs_diff(local);
        let distance = if distance > i64::MAX.unsigned_abs() {
            i64::MAX
        } else {
            distance.cast_signed()
        };
        Self(if wall >= local { distance } else { -distance })
    }

    /// The wall time at a local reading, clamped to [`WallTime::EPOCH`] and [`WallTime::MAX`].
    #[inline]
    #[must_use]
    pub const fn wall(self, local: Instant) -> WallTime {
        WallTime::from_micros(local.as_micros().saturating_add_signed(self.0))
    }

    /// `self + other`, saturating.
    #[inline]
    #[must_use]
    pub const fn saturating_add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }

    /// `self - other`, saturating.
    #[inline]
    #[must_use]
    pub const fn saturating_sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }

    /// The absolute difference of two offsets.
    #[inline]
    #[must_use]
    pub const fn distance(self, other: Self) -> Duration {
        Duration::from_micros(self.0.abs_diff(other.0))
    }
}

/// An estimate of wall time: at the local instant `at` it was `at + offset`, plus or minus `error`.
///
/// The error is a hard bound, not a standard deviation. It holds as long as the assumptions of the
/// estimate's source do, and includes the rounding of clock readings to microseconds.
///
/// A client that queries another machine sets `at` to the start of the exchange. If a sleep or a VM
/// migration disrupts the exchange, [`bounded::Clock`](crate::bounded::Clock) then sees that the
/// estimate predates the disruption. NTP estimates are the exception: `at` is the arrival of the
/// latest response, so the NTP client must discard its own samples after a disruption.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Estimate {
    /// The local instant that the estimate refers to.
    pub at: Instant,
    /// The midpoint of the possible offsets.
    pub offset: Offset,
    /// The maximum distance of the true offset from `offset`, in either direction.
    pub error: Duration,
}

impl Estimate {
    /// Extrapolates to an earlier or later local instant. The offset stays, and the error grows by
    /// the maximum drift over the time in between.
    #[inline]
    #[must_use]
    pub const fn carried_to(self, at: Instant, drift: Drift) -> Self {
        let apart = self.at.as_micros().abs_diff(at.as_micros());
        let growth = drift.growth(Duration::from_micros(apart));
        Self {
            at,
            offset: self.offset,
            error: self.error.saturating_add(growth),
        }
    }

    /// The estimate with the smaller error at the later of the two instants, or the newer one on a
    /// tie.
    #[must_use]
    pub fn better(self, other: Self, drift: Drift) -> Self {
        let (older, newer) = if self.at <= other.at {
            (self, other)
        } else {
            (other, self)
        };
        if older.carried_to(newer.at, drift).error < newer.error {
            older
        } else {
            newer
        }
    }

    /// The possible wall times at the instant [`at`](Estimate::at).
    #[inline]
    #[must_use]
    pub const fn interval(self) -> Interval {
        Interval::around(self.offset.wall(self.at), self.error)
    }

    /// Whether no wall time satisfies both estimates. If so, one of them or `drift` is wrong.
    #[must_use]
    pub const fn contradicts(self, other: Self, drift: Drift) -> bool {
        let error = other.carried_to(self.at, drift).error;
        let allowed = self.error.saturating_add(error);
        self.offset.distance(other.offset).as_micros() > allowed.as_micros()
    }
}
