//! The peak-EWMA latency cost.

use core::time::Duration;

use super::cost::Cost;
use super::decay::HalfLife;
use super::health::REQUEST;
use super::policy::Lesson;

/// The latency assumed for a node that has requests in flight but has never responded: 1 s.
const UNKNOWN_NANOS: u64 = 1_000_000_000;

/// Peak EWMA: the expected latency times the requests in flight, including the new one.
///
/// This approximates the new request's wait, and is the cost that Finagle, Linkerd and Tower use. A
/// response that is slower than expected replaces the estimate at once. A faster one lowers it
/// gradually, by more if the previous response is older. Failures never lower it.
///
/// A node that is avoided gives no responses, and would be avoided forever. So the estimate of an
/// idle node decays too. Once a request is in flight, the undecayed estimate applies until a
/// response arrives, so that the node is probed by one request and not flooded. A new node is
/// probed in the same way.
#[doc(alias = "PeakEwma")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct PeakLatency {
    half_life: HalfLife,
}

impl PeakLatency {
    /// Creates the cost with the `half_life` of its moving average.
    ///
    /// A hundred times the usual latency is a good start. A longer half-life probes slow nodes less
    /// often.
    #[must_use]
    pub const fn new(half_life: Duration) -> Self {
        Self {
            half_life: HalfLife::new(half_life),
        }
    }
}

/// A node's latency estimate, which is initially unknown.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Latency {
    /// 0 if unknown.
    estimate: u64,
    learned_at: u64,
}

impl Latency {
    /// The estimate as of the last completed request, or `None` before the first response.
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
        // Costs saturate at 2^64, and nodes that reach it count as equally bad.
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
