//! The state for one server: the request in flight, the clock filter and the poll interval.

use crate::bounded::Drift;
use crate::sync::ntp::{
    Assumptions, Exchange, Filter, Kiss, Measure, Packet, Refusal, Sample, Timestamp,
};
use crate::{Duration, Instant};

use super::Config;

/// The number of requests in a burst, which fills the filter. As many unanswered requests in a row
/// mark a server unreachable.
const BURST_LEN: u8 = 8;

const BURST_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Server {
    filter: Filter,
    exchange: Option<Exchange>,
    interval: Duration,
    /// The configured minimum interval, or a longer one after a `RATE` kiss.
    interval_min: Duration,
    /// The number of requests left in the burst, including the next one.
    burst_left: u8,
    unanswered: u8,
    /// The number of requests since the start, or `None` after the first valid response.
    startup_polls: Option<u8>,
}

impl Config {
    fn shortest(&self) -> Duration {
        self.interval_min.max(Duration::from_millis(1))
    }

    fn longest(&self) -> Duration {
        self.interval_max.max(self.shortest())
    }

    fn burst_interval(&self) -> Duration {
        self.shortest().min(BURST_INTERVAL)
    }
}

impl Server {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            filter: Filter::new(),
            exchange: None,
            interval: config.shortest(),
            interval_min: config.shortest(),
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
        (self.interval, self.interval_min) = (interval_min, interval_min);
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
    /// until the next poll, which is normally the interval lengthened by `stretch / 1024`.
    pub(super) fn on_due(&mut self, config: &Config, stretch: u64) -> Duration {
        if self.exchange.take().is_some() {
            self.unanswered = self.unanswered.saturating_add(1);
        }
        self.burst_left = self.burst_left.saturating_sub(1);
        self.startup_polls = self.startup_polls.map(|asked| asked.saturating_add(1));
        if self.burst_left > 0 {
            return config.burst_interval();
        }
        // Retry early, because after a power cut the server or the network may start later than
        // this client.
        if let Some(asked) = self.startup_polls {
            let wait = config
                .burst_interval()
                .saturating_mul(1 << (asked / BURST_LEN));
            if wait < self.interval_min {
                return wait;
            }
        }
        if self.is_unreachable() {
            self.interval = self.interval.saturating_mul(2).min(config.longest());
        }
        let longer = self.interval.saturating_div(1_024).saturating_mul(stretch);
        self.interval.saturating_add(longer)
    }

    pub(super) fn ask(&mut self, now: Instant, mark: Timestamp) -> Packet {
        self.exchange.insert(Exchange::new(now, mark)).question()
    }

    /// Validates a response. `reading` is the clock reading at its arrival, and `now` is the later
    /// of that and the latest time seen. Changes nothing.
    pub(super) fn judge(
        &self,
        reading: Instant,
        now: Instant,
        answer: &Packet,
        assumptions: &Assumptions,
    ) -> Result<Sample, Refusal> {
        let exchange = self.exchange.as_ref().ok_or(Refusal::Bogus)?;
        let sample = exchange.judge(now, answer, assumptions)?;
        // If the request was stamped with a reading from the future, `now` is that same reading,
        // and the exchange seems to have taken no time at all.
        if reading < now {
            exchange.judge(reading, answer, assumptions)?;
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
        let was_late = self.startup_polls.take().is_some_and(|asked| asked > 1);
        let mut starts_burst = was_late || self.is_unreachable();
        if let Some(before) = self.contradicted(now, sample, config) {
            self.filter = Filter::new();
            // Burst only if the server was stable before, or one whose clock keeps jumping would
            // get bursts forever.
            starts_burst |= before.dispersion <= config.assumptions.error_max;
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
            self.adapt(now, config);
        }
        None
    }

    /// The filter's previous output, if `sample` contradicts it. Then the server's clock was
    /// stepped, for example by a leap second, or the local one was.
    fn contradicted(&self, now: Instant, sample: Sample, config: &Config) -> Option<Measure> {
        let drift = config.assumptions.drift;
        self.measure(now, drift)
            .filter(|before| sample.estimate.contradicts(before.sample.estimate, drift))
    }

    /// Doubles or halves the interval, towards the one over which the drift equals the best
    /// sample's error.
    fn adapt(&mut self, now: Instant, config: &Config) {
        let drift = config.assumptions.drift;
        let Some(measure) = self.measure(now, drift) else {
            return;
        };
        let error = measure.sample.estimate.error;
        let doubled = self.interval.saturating_mul(2);
        if drift.growth(doubled) <= error {
            self.interval = doubled.min(config.longest());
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
        (self.burst_left, self.startup_polls) = (0, None);
        self.interval = self.interval.saturating_mul(2).min(config.longest());
        self.interval_min = self.interval;
        Some(self.interval)
    }

    pub(super) fn on_unreachable(&mut self) {
        self.exchange = None;
        self.unanswered = BURST_LEN;
    }
}
