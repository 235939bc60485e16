//! The NTP client's state for one server: the request in flight, the clock filter and the poll
//! interval.
//!
//! The [`Synchroniser`](super::Synchroniser) owns one [`Server`] for each server that it polls, and
//! keeps the timers itself. So the methods here return the delay until the next poll. Polling
//! starts with a *burst* of closely spaced requests, which fills the [`Filter`] of the server's
//! last eight samples. With a *kiss-o'-death* packet ([`Kiss`]), a server asks the client to slow
//! down or stop.

use crate::bounded::Drift;
use crate::sync::ntp::{
    Assumptions, Exchange, Filter, Kiss, Measure, Packet, Refusal, Sample, Timestamp,
};
use crate::{Duration, Instant};

use super::Config;

/// The number of requests in a burst, which fills the filter. As many unanswered requests in a row
/// mark a server unreachable.
const BURST_LEN: u8 = 8;

/// The time between the requests of a burst, unless the minimum poll interval is shorter.
const BURST_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Server {
    filter: Filter,
    /// The request in flight.
    exchange: Option<Exchange>,
    /// The poll interval outside bursts, before jitter is added.
    interval: Duration,
    /// The configured minimum interval, or a longer one after a `RATE` kiss-o'-death packet.
    interval_min: Duration,
    /// The number of requests left in the burst, including the next one.
    burst_left: u8,
    /// The number of requests in a row without a valid response.
    unanswered: u8,
    /// The number of requests since the start. It is `None` after the first valid response or a
    /// `RATE` kiss-o'-death packet, which end the early retries.
    startup_polls: Option<u8>,
}

impl Config {
    /// The minimum poll interval, raised to at least 1 ms.
    fn effective_interval_min(&self) -> Duration {
        self.interval_min.max(Duration::from_millis(1))
    }

    /// The maximum poll interval, raised to at least the minimum.
    fn effective_interval_max(&self) -> Duration {
        self.interval_max.max(self.effective_interval_min())
    }

    fn burst_interval(&self) -> Duration {
        self.effective_interval_min().min(BURST_INTERVAL)
    }
}

impl Server {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            filter: Filter::new(),
            exchange: None,
            interval: config.effective_interval_min(),
            interval_min: config.effective_interval_min(),
            burst_left: BURST_LEN,
            unanswered: 0,
            startup_polls: Some(0),
        }
    }

    /// Discards the samples and the request in flight, but keeps a rate limit that the server
    /// imposed.
    pub(super) fn restart(&mut self, config: &Config) {
        let interval_min = self.interval_min;
        *self = Self::new(config);
        self.interval = interval_min;
        self.interval_min = interval_min;
    }

    pub(super) fn interval(&self) -> Duration {
        self.interval
    }

    pub(super) fn is_unreachable(&self) -> bool {
        self.unanswered >= BURST_LEN
    }

    pub(super) fn measure(&self, now: Instant, drift: Drift) -> Option<Measure> {
        self.filter.measure(now, drift)
    }

    /// Handles the poll timer. A request that is still in flight counts as lost. Returns the delay
    /// until the next poll, which is normally the interval lengthened by the fraction
    /// `poll_jitter / 1024`.
    pub(super) fn on_poll_timer(&mut self, config: &Config, poll_jitter: u64) -> Duration {
        if self.exchange.take().is_some() {
            self.unanswered = self.unanswered.saturating_add(1);
        }
        self.burst_left = self.burst_left.saturating_sub(1);
        self.startup_polls = self.startup_polls.map(|polls| polls.saturating_add(1));
        if self.burst_left > 0 {
            return config.burst_interval();
        }

        // Until the first valid response, retry early: after a power cut, the server or the network
        // may start later than this client. The delay doubles after every `BURST_LEN` requests.
        if let Some(polls) = self.startup_polls {
            let wait = config
                .burst_interval()
                .saturating_mul(1 << (polls / BURST_LEN));
            if wait < self.interval_min {
                return wait;
            }
        }

        // Back off exponentially from a server that does not respond.
        if self.is_unreachable() {
            self.interval = self
                .interval
                .saturating_mul(2)
                .min(config.effective_interval_max());
        }
        let extra = self
            .interval
            .saturating_div(1_024)
            .saturating_mul(poll_jitter);
        self.interval.saturating_add(extra)
    }

    /// Starts an exchange in place of any that is in flight, and returns its request packet.
    pub(super) fn request(&mut self, now: Instant, nonce: Timestamp) -> Packet {
        self.exchange.insert(Exchange::new(now, nonce)).question()
    }

    /// Validates a response. `reading` is the clock reading at its arrival, and `now` is the later
    /// of that and the latest time seen. Changes nothing.
    pub(super) fn validate(
        &self,
        reading: Instant,
        now: Instant,
        response: &Packet,
        assumptions: &Assumptions,
    ) -> Result<Sample, Refusal> {
        let exchange = self.exchange.as_ref().ok_or(Refusal::Bogus)?;
        let sample = exchange.judge(now, response, assumptions)?;
        // The clock went back, so the request may have been sent at a wrong reading far in the
        // future. `now` is then that same reading, and the exchange seems to have taken no time. So
        // it must also be valid at the actual reading.
        if reading < now {
            exchange.judge(reading, response, assumptions)?;
        }
        Ok(sample)
    }

    /// Records a sample. Returns the delay until the next poll if it starts a new burst.
    pub(super) fn on_sample(
        &mut self,
        now: Instant,
        sample: Sample,
        config: &Config,
    ) -> Option<Duration> {
        // A server that starts responding late, or comes back, gets a new burst to fill its filter.
        let missed_first_poll = self.startup_polls.take().is_some_and(|polls| polls > 1);
        let mut starts_burst = missed_first_poll || self.is_unreachable();
        if let Some(previous) = self.contradicted(now, sample, config) {
            self.filter = Filter::new();
            // Start a burst only if the server was stable before. Otherwise a server whose clock
            // keeps jumping would get bursts forever.
            starts_burst |= previous.dispersion <= config.assumptions.error_max;
        }

        self.exchange = None;
        self.unanswered = 0;
        self.filter.insert(sample);

        if starts_burst {
            self.interval = self.interval_min;
            self.burst_left = BURST_LEN;
            return Some(config.burst_interval());
        }
        if self.burst_left == 0 {
            self.adapt_interval(now, config);
        }
        None
    }

    /// The filter's previous output, if `sample` contradicts it. Then the server's clock was
    /// stepped, for example by a leap second, or the local one was.
    fn contradicted(&self, now: Instant, sample: Sample, config: &Config) -> Option<Measure> {
        let drift = config.assumptions.drift;
        self.measure(now, drift)
            .filter(|previous| sample.estimate.contradicts(previous.sample.estimate, drift))
    }

    /// Doubles or halves the poll interval. The target is the time in which the local clock can
    /// drift by as much as the best sample's error.
    fn adapt_interval(&mut self, now: Instant, config: &Config) {
        let drift = config.assumptions.drift;
        let Some(measure) = self.measure(now, drift) else {
            return;
        };
        let error = measure.sample.estimate.error;
        let doubled = self.interval.saturating_mul(2);
        if drift.growth(doubled) <= error {
            self.interval = doubled.min(config.effective_interval_max());
        } else if drift.growth(self.interval) > error {
            self.interval = self.interval.saturating_div(2).max(self.interval_min);
        }
    }

    /// Handles a kiss-o'-death packet. `RATE` doubles the interval and makes it the new minimum.
    /// Returns the delay until the next poll if that changes.
    pub(super) fn on_kiss(&mut self, kiss: Kiss, config: &Config) -> Option<Duration> {
        self.exchange = None;
        if kiss != Kiss::Rate {
            return None;
        }

        // End the burst and the early retries, both of which ignore the poll interval.
        self.burst_left = 0;
        self.startup_polls = None;
        self.interval = self
            .interval
            .saturating_mul(2)
            .min(config.effective_interval_max());
        self.interval_min = self.interval;
        Some(self.interval)
    }

    /// Marks the server as unreachable at once, as if a whole burst had gone unanswered.
    pub(super) fn on_unreachable(&mut self) {
        self.exchange = None;
        self.unanswered = BURST_LEN;
    }
}
