//! The NTP clock filter, which selects the best of one server's recent samples.
//!
//! Each valid response gives a [`Sample`] of the clock's offset. The client keeps one [`Filter`]
//! for each server, and compares their outputs ([`Measure`]) to decide which servers to trust.
//! *Jitter* is how much a server's offsets scatter, and *dispersion* is high while its samples are
//! few, old or inexact. `[Mills10]` is RFC 5905.

use core::mem;

use crate::bounded::Drift;
use crate::{Duration, Estimate, Instant, Offset};

use super::Sample;

/// The number of samples in the filter, which NTP calls stages.
const STAGES: usize = 8;

/// The error of a missing sample, which exceeds that of any real one [Mills10 §7.2].
const ERROR_MISSING: Duration = Duration::from_secs(16);

/// The clock filter: the last eight samples of one server [Mills10 §10].
///
/// Queueing delays a response, and can make its offset wrong by up to that delay. So the filter
/// selects the sample with the smallest error bound, which is the least delayed one, and uses the
/// others only to compute jitter and dispersion. Error bounds grow with age, so a newer sample wins
/// once the possible drift since the older one exceeds the newer one's extra error.
///
/// Two filters are equal if they have the same samples in the same order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Filter {
    /// Newest first, with [`UNUSED`] in unused slots.
    samples: [Sample; STAGES],
    len: u8,
}

/// The placeholder in a slot that has no sample yet.
const UNUSED: Sample = Sample {
    estimate: Estimate {
        at: Instant::ZERO,
        offset: Offset::from_micros(0),
        error: Duration::ZERO,
    },
    delay: Duration::ZERO,
};

/// The output of a server's clock filter.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Measure {
    /// The sample with the smallest current error, as it was recorded.
    pub sample: Sample,
    /// The root mean square of the other samples' distances from that sample, or zero if there are
    /// none.
    pub jitter: Duration,
    /// A weighted sum of the current errors of all eight samples. The smallest has the weight 1/2,
    /// the next 1/4, and so on. A missing sample counts as 16 s. So the dispersion falls below 1 s
    /// with the fourth sample, and to the size of the real errors with the eighth.
    pub dispersion: Duration,
}

impl Filter {
    /// A filter without samples.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            samples: [UNUSED; STAGES],
            len: 0,
        }
    }

    /// Adds a sample, and drops the oldest if there are already eight.
    pub fn insert(&mut self, sample: Sample) {
        // Shift all samples back by one slot.
        let mut carried = sample;
        for slot in &mut self.samples {
            mem::swap(slot, &mut carried);
        }
        if usize::from(self.len) < STAGES {
            self.len += 1;
        }
    }

    fn samples(&self) -> impl Iterator<Item = &Sample> {
        self.samples.iter().take(usize::from(self.len))
    }

    /// Selects the best sample as of `now`, and computes jitter and dispersion. Returns `None` if
    /// there are no samples.
    #[must_use]
    pub fn measure(&self, now: Instant, drift: Drift) -> Option<Measure> {
        // The sample with the smallest current error, paired with that error.
        let mut best: Option<(Duration, Sample)> = None;
        let mut errors = [ERROR_MISSING; STAGES];
        for sample in self.samples() {
            // A sample's error grows by the possible drift since it was taken.
            let Estimate { error, .. } = sample.estimate.carried_to(now, drift);
            // The comparison is strict, so that ties go to the newest sample.
            if best.is_none_or(|(smallest, _)| error < smallest) {
                best = Some((error, *sample));
            }
            // Insert the error in sorted order, and drop the largest.
            let mut carried = error;
            for slot in &mut errors {
                if carried < *slot {
                    mem::swap(slot, &mut carried);
                }
            }
        }
        let (_, sample) = best?;

        // Fold from the largest error, halving at each stage.
        let dispersion = errors.iter().rev().fold(Duration::ZERO, |sum, error| {
            error.saturating_add(sum).saturating_div(2)
        });
        Some(Measure {
            sample,
            jitter: self.jitter(&sample),
            dispersion,
        })
    }

    /// The root mean square of the other samples' offsets from that of `best`.
    fn jitter(&self, best: &Sample) -> Duration {
        let mut count = 0u64;
        let mut squares = 0u64;
        for sample in self.samples() {
            let distance = best.estimate.offset.distance(sample.estimate.offset);
            squares = squares.saturating_add(distance.as_micros().saturating_pow(2));
            count += 1;
        }
        // Leave the best sample, whose distance is zero, out of the count.
        let mean = squares.checked_div(count.saturating_sub(1)).unwrap_or(0);
        Duration::from_micros(mean.isqrt())
    }
}

impl Default for Filter {
    fn default() -> Self {
        Self::new()
    }
}
