//! How long a node takes, with a long memory for bad times.

use core::time::Duration;

use super::cost::Cost;
use super::fade::HalfLife;
use super::health::REQUEST;
use super::policy::Lesson;

/// What a node that has not answered yet is taken to need, once it has something to do: a second.
const UNKNOWN_NANOS: u64 = 1_000_000_000;

/// The latency to be expected, times the requests in flight with the new one: about how long the new one will wait.
///
/// This is the "peak-EWMA" of Finagle, Linkerd and Tower. A node that becomes slow is believed at once, one that becomes fast
/// only by and by: an answer that took longer than expected *is* the new estimate, a faster one pulls it down, the more the
/// longer ago the last answer was.
///
/// A node that is avoided gives no answers, and would be avoided for ever. So while it has nothing to do, its estimate fades
/// too. As soon as one request is on its way, the old estimate holds again until there is an answer: one request tries it,
/// not a flood. A new node is tried in the same way. Failures never lower an estimate.
#[doc(alias = "PeakEwma")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct PeakLatency {
    half_life: HalfLife,
}

impl PeakLatency {
    /// The weight of what was learned halves in each `half_life`. A hundred times the usual latency is a good start; longer
    /// means fewer requests that try a slow node again.
    #[must_use]
    pub const fn new(half_life: Duration) -> Self {
        Self {
            half_life: HalfLife::new(half_life),
        }
    }
}

/// How long a node takes. By default that is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Latency {
    /// 0 if unknown.
    estimate: u64,
    learned_at: u64,
}

impl Latency {
    /// The estimate when the last request ended; `None` before the first answer.
    #[must_use]
    pub const fn estimate(&self) -> Option<Duration> {
        match self.estimate {
            0 => None,
            nanos => Some(Duration::from_nanos(nanos)),
        }
    }
}

impl Cost for PeakLatency {
    type Note = Latency;

    #[inline]
    fn cost(&self, latency: &Latency, load: u64, now_nanos: u64) -> u64 {
        let expected = match (latency.estimate, load) {
            (0, 0) => 0,
            (0, _) => UNKNOWN_NANOS,
            (estimate, 0) => self
                .half_life
                .left(estimate, now_nanos.saturating_sub(latency.learned_at)),
            (estimate, _) => estimate,
        };
        // Beyond 2^64, which is a minute for each of a billion requests, all are equally bad.
        expected.saturating_mul(load.saturating_add(REQUEST))
    }

    #[inline]
    fn learn(&mut self, latency: &mut Latency, lesson: Lesson) {
        let taken = lesson.latency_nanos.max(1);
        let elapsed = lesson.now_nanos.saturating_sub(latency.learned_at);
        latency.learned_at = lesson.now_nanos;
        latency.estimate = match (latency.estimate, lesson.has_failed) {
            (0, true) => 0,
            (estimate, true) => estimate.max(taken),
            (estimate, false) => {
                taken + self.half_life.left(estimate.saturating_sub(taken), elapsed)
            }
        };
    }
}
