//! What a message between two clocks can have cost.

use crate::bounded::Drift;
use crate::{Duration, Estimate, Instant, Offset};

/// What is known about the way between two clocks before anything is measured. The default, nothing, is always safe.
///
/// Two messages, one each way, tell how long both took together. They do not tell how that divides: if the way there
/// takes longer than the way back, the clock is wrong by half of the difference, and no number of exchanges shows it.
/// So whoever claims to know the delay must also say how unequal the two ways can be, and that is added to the error.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Path {
    /// Half of the shortest round trip that is possible: time in the air, in cables, at a known bit rate. Not the
    /// shortest one that was seen.
    pub delay_min: Duration,
    /// By how much the shortest way there and the shortest way back can differ, whichever is the longer.
    pub asymmetry_max: Duration,
}

impl Path {
    /// No message takes less than this, whichever way it goes.
    #[must_use]
    pub const fn one_way_min(self) -> Duration {
        let asymmetry = Duration::from_micros(self.asymmetry_max.as_micros().div_ceil(2));
        self.delay_min.saturating_sub(asymmetry)
    }
}

/// The two messages together took less time than the [`Path`] allows.
///
/// The answer belongs to another question, the local clock ran back between them, or the path is declared longer than
/// it is. Nothing follows from such an exchange; ask again.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct TooFast;

impl core::fmt::Display for TooFast {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(
            "the answer came sooner than the path allows: ask again, or declare a shorter path",
        )
    }
}

impl core::error::Error for TooFast {}

/// What follows from two messages, one each way, sent or received here at `first` and then at `last`: the one says that
/// wall time is not less than `offset_min` microseconds ahead of the local clock, the other that it is not more than
/// `offset_max`.
pub(super) fn estimate(
    (first, last): (Instant, Instant),
    (offset_min, offset_max): (i128, i128),
    drift: Drift,
) -> Result<Estimate, TooFast> {
    if last < first {
        return Err(TooFast);
    }
    // Each was true at its own moment. Two microseconds more, because readings are rounded down: the last one, and the
    // one that the estimate will be used with.
    let apart = last.saturating_since(first);
    let growth = drift.growth(apart.saturating_add(Duration::from_micros(2)));

    let width = offset_max.saturating_sub(offset_min);
    let half = (width >> 1).saturating_add(width & 1);
    let error = u128::try_from(half.saturating_add(i128::from(growth.as_micros())));
    let error = error.map_err(|_| TooFast)?;

    let middle = offset_min.saturating_add(width >> 1);
    let offset = middle.clamp(i128::from(i64::MIN), i128::from(i64::MAX));
    // Clocks that are further apart than an offset can say are badly known, but not wrongly.
    let error = error.saturating_add(middle.abs_diff(offset));
    Ok(Estimate {
        at: first,
        offset: Offset::from_micros(i64::try_from(offset).unwrap_or_default()),
        error: Duration::from_micros(u64::try_from(error).unwrap_or(u64::MAX)),
    })
}
