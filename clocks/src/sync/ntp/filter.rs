//! The NTP clock filter.

use core::mem;

use crate::bounded::Drift;
use crate::{Duration, Estimate, Instant, Offset};

use super::Sample;

const STAGES: usize = 8;

/// The error of a missing sample, which exceeds that of any real one [Mills10 §7.2].
const ERROR_MISSING: Duration = Duration::from_secs(16);

/// The clock filter: the last eight samples of one server [Mills10 §10].
///
/// Queueing delays a response and can make its offset wrong by up to as much. Samples without
/// queueing have the smallest delay, so the filter selects the one with the smallest error, and
/// uses the others only to rate its quality. Errors grow with age, so a newer sample wins once the
/// possible drift exceeds its queueing delay.
///
/// Two filters are equal if they have the same samples in the same order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Filter {
    /// Newest first, with [`NONE`] in unused slots.
    samples: [Sample; STAGES],
    taken: u8,
}

const NONE: Sample = Sample {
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
    /// The sum of all stages' current errors in ascending order, weighted 1/2, 1/4 and so on. A
    /// missing sample counts as 16 s, so this falls below 1 s with the fourth sample, and to the
    /// size of the errors with the eighth.
    pub dispersion: Duration,
}

impl Filter {
    /// A filter without samples.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            samples: [NONE; STAGES],
            taken: 0,
        }
    }

    /// Adds a sample, and drops the oldest if there are already eight.
    pub fn insert(&mut self, sample: Sample) {
        let mut pushed = sample;
        for slot in &mut self.samples {
            mem::swap(slot, &mut pushed);
        }
        if usize::from(self.taken) < STAGES {
            self.taken += 1;
        }
    }

    fn samples(&self) -> impl Iterator<Item = &Sample> {
        self.samples.iter().take(usize::from(self.taken))
    }

    /// Evaluates the filter at `now`, in 64 steps. Returns `None` if it has no samples.
    #[must_use]
    pub fn measure(&self, now: Instant, drift: Drift) -> Option<Measure> {
        let mut best: Option<(Duration, Sample)> = None;
        let mut errors = [ERROR_MISSING; STAGES];
        for sample in self.samples() {
            let Estimate { error, .. } = sample.estimate.carried_to(now, drift);
            // The comparison is strict, so that ties go to the newest sample.
            if best.is_none_or(|(least, _)| error < least) {
                best = Some((error, *sample));
            }
            // Insert the error in sorted order, and drop the largest.
            let mut pushed = error;
            for slot in &mut errors {
                if pushed < *slot {
                    mem::swap(slot, &mut pushed);
                }
            }
        }
        let (_, sample) = best?;
        // Fold from the largest error, halving at each stage.
        let dispersion = errors.iter().rev().fold(Duration::ZERO, |behind, error| {
            error.saturating_add(behind).saturating_div(2)
        });
        Some(Measure {
            sample,
            jitter: self.jitter(&sample),
            dispersion,
        })
    }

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
