//! A cost based on latency: the peak exponentially weighted moving average (EWMA).
//!
//! The policies `Least` and `TwoChoices` can compare nodes by [`PeakLatency`]. The balancer keeps a
//! [`Latency`] estimate for each node, and reports each finished request as a [`Lesson`]. A node's
//! `load` is its requests in flight plus a failure penalty, in units of 1/256 of a request.

use core::time::Duration;

use super::cost::Cost;
use super::decay::HalfLife;
use super::health::LOAD_PER_REQUEST;
use super::policy::Lesson;

/// The latency assumed for a node that has requests in flight but has never responded: 1 s.
const UNKNOWN_NANOS: u64 = 1_000_000_000;

/// Peak EWMA: the expected latency times the requests in flight, including the new one.
///
/// This approximates the new request's wait, and is the cost that Finagle, Linkerd and Tower use. A
/// response that is slower than expected replaces the estimate at once. A faster one only pulls the
/// estimate towards it, by more if the previous response was long ago. Failures never
/// lower the estimate.
///
/// A node with a high estimate gets no requests, so its estimate would never improve. The estimate
/// of an idle node therefore decays too, until the node gets a request. While that request is in
/// flight, the undecayed estimate applies again, so the node is probed by one request and not
/// flooded. A new node is probed in the same way.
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
    /// The expected latency in nanoseconds, or 0 if it is unknown.
    estimate: u64,
    /// The time at which the node's last request succeeded or failed, in nanoseconds.
    updated_at: u64,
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
            // A new, idle node costs nothing, so that it is probed.
            (0, 0) => 0,
            (0, _) => UNKNOWN_NANOS,
            // An idle node's estimate decays, so that it is eventually probed again.
            (estimate, 0) => self
                .half_life
                .decay(estimate, now_nanos.saturating_sub(latency.updated_at)),
            (estimate, _) => estimate,
        };
        // Costs saturate at 2^64, and nodes that reach it count as equally bad.
        expected.saturating_mul(load.saturating_add(LOAD_PER_REQUEST))
    }

    #[inline]
    fn learn(&mut self, latency: &mut Latency, feedback: Lesson) {
        // At least 1, because an estimate of 0 means unknown.
        let measured = feedback.latency_nanos.max(1);
        let elapsed = feedback.now_nanos.saturating_sub(latency.updated_at);
        latency.updated_at = feedback.now_nanos;

        latency.estimate = match (latency.estimate, feedback.has_failed) {
            // A node may fail fast, so a failure neither gives a first estimate nor lowers one.
            (0, true) => 0,
            (estimate, true) => estimate.max(measured),
            // The estimate rises to a higher measurement at once, and decays towards a lower one.
            (estimate, false) => {
                measured
                    + self
                        .half_life
                        .decay(estimate.saturating_sub(measured), elapsed)
            }
        };
    }
}
