//! The state for one server: the request in flight, the clock filter and the poll interval.

use crate::bounded::Drift;
use crate::sync::ntp::{
    Assumptions, Exchange, Filter, Kiss, Measure, Packet, Refusal, Sample, Timestamp,
};
use crate::{Duration, Instant};

use super::Config;

/// The number of requests in a burst, which fills the filter. As many unanswered requests in a row
/// mark a server unreachable.
const IN_A_ROW: u8 = 8;

const IN_A_ROW_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Server {
    filter: Filter,
    exchange: Option<Exchange>,
    interval: Duration,
    /// The configured minimum interval, or a longer one after a `RATE` kiss.
    interval_min: Duration,
    /// The number of requests left in the burst, including the next one.
    in_a_row: u8,
    unanswered: u8,
    /// The number of requests since the start, or `None` after the first valid response.
    cold: Option<u8>,
}

impl Config {
    fn shortest(&self) -> Duration {
        self.interval_min.max(Duration::from_millis(1))
    }

    fn longest(&self) -> Duration {
        self.interval_max.max(self.shortest())
    }

    fn in_a_row(&self) -> Duration {
        self.shortest().min(IN_A_ROW_INTERVAL)
    }
}

impl Server {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            filter: Filter::new(),
            exchange: None,
            interval: config.shortest(),
            interval_min: config.shortest(),
            in_a_row: IN_A_ROW,
            unanswered: 0,
            cold: Some(0),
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
        self.unanswered >= IN_A_ROW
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
        self.in_a_row = self.in_a_row.saturating_sub(1);
        self.cold = self.cold.map(|asked| asked.saturating_add(1));
        if self.in_a_row > 0 {
            return config.in_a_row();
        }
        // Retry early, because after a power cut the server or the network may start later than
        // this client.
        if let Some(asked) = self.cold {
            let wait = config.in_a_row().saturating_mul(1 << (asked / IN_A_ROW));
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

    /// Validates a response that was read at `reading` and counts as of `now`. Changes nothing.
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
        let was_late = self.cold.take().is_some_and(|asked| asked > 1);
        let mut begins_anew = was_late || self.is_unreachable();
        if let Some(before) = self.contradicted(now, sample, config) {
            self.filter = Filter::new();
            // Burst only if the server was stable before, or one whose clock keeps jumping would
            // get bursts forever.
            begins_anew |= before.dispersion <= config.assumptions.error_max;
        }
        self.exchange = None;
        self.unanswered = 0;
        self.filter.insert(sample);
        if begins_anew {
            self.interval = self.interval_min;
            self.in_a_row = IN_A_ROW;
            return Some(config.in_a_row());
        }
        if self.in_a_row == 0 {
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
        (self.in_a_row, self.cold) = (0, None);
        self.interval = self.interval.saturating_mul(2).min(config.longest());
        self.interval_min = self.interval;
        Some(self.interval)
    }

    pub(super) fn on_unreachable(&mut self) {
        self.exchange = None;
        self.unanswered = IN_A_ROW;
    }
}
