//! Bounds on network delay, and the estimate that follows from a two-way exchange.
//!
//! Cristian's algorithm, NTP and PTP all send one message in each direction. Each message bounds
//! the offset between the two clocks on one side. Every protocol computes its two bounds, and
//! `estimate` turns them into a midpoint and an error.

use crate::bounded::Drift;
use crate::{Duration, Estimate, Instant, Offset};

/// What is known in advance about the network path between two clocks. The default assumes nothing
/// and is always safe.
///
/// An exchange measures the round trip, but not how it divides between the directions. If one is
/// slower, the offset is wrong by half the difference, and no number of exchanges reveals it. A
/// known minimum delay reduces the error bound, but only as far as it holds in both directions. So
/// it is declared together with a bound on the asymmetry.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Path {
    /// Half the shortest physically possible round trip, from propagation and transmission time. Do
    /// not use the shortest observed one.
    pub delay_min: Duration,
    /// The maximum difference between the minimum delays of the two directions.
    pub asymmetry_max: Duration,
}

impl Path {
    /// The minimum delay of a message in either direction.
    #[must_use]
    pub const fn one_way_min(self) -> Duration {
        // The faster direction is below the mean by half the asymmetry. Rounding that half up keeps
        // the result a lower bound.
        let asymmetry = Duration::from_micros(self.asymmetry_max.as_micros().div_ceil(2));
        self.delay_min.saturating_sub(asymmetry)
    }
}

/// The round trip was shorter than the [`Path`] allows.
///
/// The response belongs to another request, the local clock went back, or the declared minimum
/// delay is too large. Discard the exchange and retry.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct TooFast;

impl core::fmt::Display for TooFast {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("the round trip was below the configured minimum: retry, or lower `delay_min`")
    }
}

impl core::error::Error for TooFast {}

/// Builds the estimate from one message in each direction. The two messages bound the offset to
/// `offset_min..=offset_max` microseconds. `first` and `last` are the local instants at which the
/// exchange began and ended.
pub(super) fn estimate(
    (first, last): (Instant, Instant),
    (offset_min, offset_max): (i128, i128),
    drift: Drift,
) -> Result<Estimate, TooFast> {
    if last < first {
        return Err(TooFast);
    }

    // The two bounds held at different moments, so allow for drift in between. Add 2 µs for two
    // readings that are rounded down: `last`, and the one that the estimate will be used with.
    let elapsed = last.saturating_since(first);
    let drift_error = drift.growth(elapsed.saturating_add(Duration::from_micros(2)));

    // The error is half the width, rounded up, plus the drift. It is negative if the bounds cross
    // by more than drift can explain, which means that the round trip was impossibly short.
    let width = offset_max.saturating_sub(offset_min);
    let half_width = (width >> 1).saturating_add(width & 1);
    let error = u128::try_from(half_width.saturating_add(i128::from(drift_error.as_micros())));
    let error = error.map_err(|_| TooFast)?;

    let middle = offset_min.saturating_add(width >> 1);
    let offset = middle.clamp(i128::from(i64::MIN), i128::from(i64::MAX));
    // If the offset had to be clamped to `i64`, widen the error so that the estimate stays correct.
    let error = error.saturating_add(middle.abs_diff(offset));
    Ok(Estimate {
        at: first,
        offset: Offset::from_micros(i64::try_from(offset).unwrap_or_default()),
        error: Duration::from_micros(u64::try_from(error).unwrap_or(u64::MAX)),
    })
}
