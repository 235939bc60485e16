//! The *ledger* of `kv demo`: the outcome and latency of every write, as its client saw them. The
//! writers fill it, and the data that is read back at the end is compared with it.
//!
//! A write is acknowledged when its `+OK` arrives, and only then must it survive. If the connection
//! broke first, its outcome stays unknown: a retry would hide the loss of the first attempt. A
//! write that a node refused (not the leader, no leader) had no effect, and is retried under the
//! same number.
//!
//! The ledger also times each failover, from the kill to the first acknowledgement of a write sent
//! after the process had exited. Replies that were already in flight do not count.

use core::time::Duration;
use std::time::Instant;

use hdrhistogram::Histogram;

/// The upper bound of the latency histogram. Longer latencies are recorded as this value.
const LATENCY_MICROS_MAX: u64 = 120_000_000;

/// The outcome of one write, as far as its client knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The write has no final reply yet.
    Open,
    /// The server replied `+OK`.
    Acknowledged,
    /// The write may have taken effect: the connection broke, or the server replied `UNCERTAIN`.
    Unknown,
    /// The server refused the write with an error that is not worth a retry.
    Refused,
}

/// A write whose outcome is not recorded yet.
#[derive(Clone, Copy, Debug)]
pub struct Pending {
    /// The write's sequence number, from 0.
    pub number: usize,
    /// When the write was first sent.
    pub since: Instant,
}

/// The moments just before and just after one kill of a leader.
#[derive(Debug)]
pub struct Kill {
    /// Just before the signal was sent.
    pub begun: Instant,
    /// When the process had certainly exited.
    pub done: Instant,
}

/// The outcomes and latencies of all writes, and the outages that kills caused.
#[derive(Debug)]
pub struct Ledger {
    /// The outcome of each write, by number.
    pub(super) outcomes: Vec<Outcome>,
    /// The number of acknowledged writes.
    pub(super) acknowledged: usize,
    /// The number of writes of unknown outcome.
    pub(super) unknown: usize,
    /// The number of refused writes, and the server's error for the first of them.
    pub(super) refused: (usize, Option<String>),
    /// The latencies of acknowledged writes, in microseconds.
    latencies: Histogram<u64>,
    /// The latest kill of a leader, until a write sent after it is acknowledged.
    kill: Option<Kill>,
    /// How long each kill kept clients waiting.
    pub(super) outages: Vec<Duration>,
}

impl Default for Ledger {
    fn default() -> Self {
        let latencies = Histogram::new_with_max(LATENCY_MICROS_MAX, 3);
        Self {
            outcomes: Vec::new(),
            acknowledged: 0,
            unknown: 0,
            refused: (0, None),
            // The bounds are constants that the histogram accepts.
            latencies: latencies.expect("1 µs to 120 s at 3 digits is a valid range"),
            kill: None,
            outages: Vec::new(),
        }
    }
}

impl Ledger {
    /// Records the start of the next write, and returns the handle for recording its outcome.
    pub fn begin(&mut self, now: Instant) -> Pending {
        let number = self.outcomes.len();
        self.outcomes.push(Outcome::Open);
        Pending { number, since: now }
    }

    /// Records that a write was acknowledged at `now`. `sent` is the time of its last attempt.
    pub fn acknowledge(&mut self, pending: Pending, sent: Instant, now: Instant) {
        self.settle(pending, Outcome::Acknowledged);
        self.acknowledged += 1;

        // The latency counts from the first attempt, so it includes redirects and retries.
        let micros = now.saturating_duration_since(pending.since).as_micros();
        let micros = u64::try_from(micros).unwrap_or(u64::MAX);
        self.latencies.saturating_record(micros.max(1));

        // A write that was sent before the process exited may have been answered by the old leader.
        if let Some(kill) = self.kill.take_if(|kill| sent >= kill.done) {
            self.outages.push(now.saturating_duration_since(kill.begun));
        }
    }

    /// Records that the outcome of a write is unknown.
    pub fn mark_unknown(&mut self, pending: Pending) {
        self.settle(pending, Outcome::Unknown);
        self.unknown += 1;
    }

    /// Records that the server refused a write for good, with the error `text`.
    pub fn refuse(&mut self, pending: Pending, text: &[u8]) {
        self.settle(pending, Outcome::Refused);
        let (count, first) = &mut self.refused;
        *count += 1;
        first.get_or_insert_with(|| String::from_utf8_lossy(text).into_owned());
    }

    /// Sets the outcome of a write. Panics if it already has one.
    fn settle(&mut self, pending: Pending, outcome: Outcome) {
        let recorded = &mut self.outcomes[pending.number];
        assert_eq!(
            *recorded,
            Outcome::Open,
            "write {} has two fates",
            pending.number
        );
        *recorded = outcome;
    }

    /// Starts to time a failover.
    pub fn kill(&mut self, kill: Kill) {
        self.kill = Some(kill);
    }

    /// Whether a leader was killed, and no write sent since then has been acknowledged.
    pub fn is_waiting(&self) -> bool {
        self.kill.is_some()
    }

    /// How many writes were begun.
    pub(super) fn len(&self) -> usize {
        self.outcomes.len()
    }

    /// A quantile of the latency of acknowledged writes; 0.5 is the median.
    pub fn latency(&self, quantile: f64) -> Duration {
        Duration::from_micros(self.latencies.value_at_quantile(quantile))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_write_has_one_outcome() {
        let now = Instant::now();
        let mut ledger = Ledger::default();
        let [a, b, c, d] = [(); 4].map(|()| ledger.begin(now));
        ledger.acknowledge(a, now, now + Duration::from_millis(5));
        ledger.mark_unknown(b);
        ledger.refuse(c, b"ERR no");
        assert_eq!(d.number, 3);
        let outcomes = [
            Outcome::Acknowledged,
            Outcome::Unknown,
            Outcome::Refused,
            Outcome::Open,
        ];
        assert_eq!(ledger.outcomes, outcomes);
        assert_eq!((ledger.acknowledged, ledger.unknown), (1, 1));
        assert_eq!(ledger.refused, (1, Some("ERR no".into())));
        let median = ledger.latency(0.5).as_micros();
        assert!((5_000..5_010).contains(&median), "{median}");
    }

    #[test]
    #[should_panic(expected = "two fates")]
    fn an_unknown_write_cannot_become_acknowledged() {
        let now = Instant::now();
        let mut ledger = Ledger::default();
        let write = ledger.begin(now);
        ledger.mark_unknown(write);
        ledger.acknowledge(write, now, now);
    }

    #[test]
    fn answers_already_on_their_way_do_not_end_an_outage() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut ledger = Ledger::default();
        let [early, late] = [(); 2].map(|()| ledger.begin(start));
        ledger.kill(Kill {
            begun: at(10),
            done: at(12),
        });
        ledger.acknowledge(early, at(11), at(13));
        assert!(ledger.is_waiting());
        ledger.acknowledge(late, at(12), at(710));
        assert!(!ledger.is_waiting());
        assert_eq!(ledger.outages, [Duration::from_millis(700)]);
    }
}
