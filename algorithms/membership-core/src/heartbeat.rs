//! A heartbeat failure detector that is configured by its quality of service (Chen et al.).
//!
//! "Dead after three missed heartbeats" specifies neither the detection time nor the rate of false
//! positives, which are what users want to choose. Both follow from the interval, the timeout and
//! the network.
//!
//! [`Schedule::new`] computes the interval and the timeout from the required quality, for any delay
//! distribution with the given standard deviation `[Chen02]`. The [`Monitor`] predicts each
//! heartbeat's arrival from its sequence number and from earlier arrivals. Unlike a timer that
//! restarts at every heartbeat, it does not let one late heartbeat postpone the next deadline.
//!
//! # Deviations
//!
//! The paper averages the latest arrivals. Here each one moves the estimate by an eighth of its
//! error. A heartbeat that is off by more than [`Schedule::allowance`] resets the estimate, since
//! the sender was suspended or restarted. The duration of a false positive is not a parameter: it
//! ends with the next heartbeat.
//!
//! # Bounds
//!
//! Calls take constant time. [`Schedule::new`] takes a few hundred steps, and can run at compile
//! time.

use crate::{Duration, Instant};

/// Each heartbeat moves the estimate by 1/2^3 of its error.
const GAIN_SHIFT: u32 = 3;
/// The detection time is divided into this many parts, and the interval is a whole number of them.
const PARTS: u64 = 64;
/// The cap on the time between false positives: 2^47 microseconds, about four years.
const RECURRENCE_MAX: u64 = 1 << 47;

/// The required quality of service of a failure detector.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Quality {
    /// The maximum time to detect a crash, excluding the mean network delay.
    pub detection_max: Duration,
    /// The minimum mean time between false positives, such as 24 hours for one a day. At most four
    /// years.
    pub between_mistakes: Duration,
}

/// The loss and jitter of the network. Measure them, or assume the worst.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Network {
    /// The rate of independent heartbeat losses, in parts per million.
    pub lost_ppm: u32,
    /// The standard deviation of the delay.
    pub deviation: Duration,
}

/// How often to send heartbeats, and how long to wait for one.
///
/// ```
/// use membership_core::Duration;
/// use membership_core::heartbeat::{Network, Quality, Schedule};
///
/// // Two seconds to notice a crash, one mistake a month, on a network that loses one packet in a hundred.
/// const WANTED: Quality = Quality {
///     detection_max: Duration::from_secs(2),
///     between_mistakes: Duration::from_secs(30 * 24 * 3_600),
/// };
/// const NETWORK: Network = Network { lost_ppm: 10_000, deviation: Duration::from_millis(20) };
/// const SCHEDULE: Schedule = Schedule::new(WANTED, NETWORK).expect("a network that is good enough");
/// assert_eq!(SCHEDULE.interval, Duration::from_micros(468_750));
/// assert_eq!(SCHEDULE.allowance, Duration::from_micros(1_531_250));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Schedule {
    /// The time between heartbeats.
    pub interval: Duration,
    /// How much later than expected a heartbeat may arrive.
    pub allowance: Duration,
}

impl Schedule {
    /// The schedule with the fewest heartbeats that meets `quality`.
    ///
    /// Returns `None` if 64 heartbeats per detection time are not enough. Allow a longer detection
    /// time, or more false positives.
    #[must_use]
    pub const fn new(quality: Quality, network: Network) -> Option<Self> {
        let detection = quality.detection_max.as_micros();
        let required = quality.between_mistakes.as_micros();

        // The variance is in units of 2^-32 of the squared detection time, rounded up to be safe.
        let deviation = network.deviation.as_micros();
        let Some(ratio) = deviation.saturating_mul(1 << 16).checked_div(detection) else {
            return None;
        };
        let variance = ratio.saturating_add(1);
        let variance = variance.saturating_mul(variance);

        // Try the longest interval first, because it needs the fewest heartbeats.
        let mut parts = PARTS - 1;
        while parts > 0 {
            let interval = detection / PARTS * parts;
            if recurrence(parts, interval, variance, network.lost_ppm) >= required {
                return Some(Self {
                    interval: Duration::from_micros(interval),
                    allowance: Duration::from_micros(detection - interval),
                });
            }
            parts -= 1;
        }
        None
    }
}

/// A lower bound on the mean time between false positives, in microseconds, for an interval of
/// `parts` / `PARTS` of the detection time. `interval` is the same length in microseconds, and
/// `variance` is in units of 2^-32 of the squared detection time.
///
/// A false positive requires every heartbeat that could prevent it to be lost or late. With a
/// variance of V, the probability of being more than `slack` late is at most V / (V + slack²), by
/// Cantelli's inequality.
const fn recurrence(parts: u64, interval: u64, variance: u64, lost_ppm: u32) -> u64 {
    let mut between = interval;
    // Each iteration accounts for one heartbeat, which is expected `slack` parts before the
    // deadline.
    let mut slack = PARTS - parts;
    while slack > 0 && between < RECURRENCE_MAX {
        // A part is 2^-6 of the detection time, so a squared part is 2^20 units of the variance.
        let square = (slack * slack) << 20;
        // The heartbeat is lost or late with a probability of at most `fails / all`.
        let lost = square.saturating_mul(lost_ppm as u64) / 1_000_000 + 1;
        let fails = variance.saturating_add(lost);
        let all = variance.saturating_add(square);
        // Divide by that probability, with 16 fractional bits. `all` and `fails` have at most 33
        // bits where it matters.
        let factor = all.saturating_mul(1 << 16) / if fails == 0 { 1 } else { fails };
        between = between.saturating_mul(factor) >> 16;
        slack = slack.saturating_sub(parts);
    }
    between
}

/// A failure detector that gives the deadline for the next heartbeat of one sender.
///
/// The sender numbers its heartbeats. All times are the receiver's. Take them from
/// [`Awake`](crate::Awake), or a local pause will look like the sender's silence.
///
/// ```
/// use membership_core::heartbeat::{Monitor, Schedule};
/// use membership_core::{Duration, Instant};
///
/// let at = |millis| Instant::ZERO.saturating_add(Duration::from_millis(millis));
/// let (interval, allowance) = (Duration::from_millis(100), Duration::from_millis(150));
/// let mut monitor = Monitor::new(at(0), Schedule { interval, allowance });
/// monitor.handle_heartbeat(at(20), 7);
/// assert_eq!(monitor.deadline(), at(20 + 100 + 150));
/// // One is lost. The next one comes 40 ms late, and that after it may not be as late again.
/// monitor.handle_heartbeat(at(260), 9);
/// assert_eq!(monitor.deadline(), at(220 + 5 + 100 + 150));
/// ```
#[doc(alias = "FailureDetector")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Monitor {
    schedule: Schedule,
    /// When the next heartbeat is expected.
    expected: Instant,
    /// The sequence number of the latest heartbeat.
    number: Option<u32>,
}

impl Monitor {
    /// Starts monitoring at `now`, and expects the first heartbeat one interval later.
    #[must_use]
    pub const fn new(now: Instant, schedule: Schedule) -> Self {
        Self {
            schedule,
            expected: now.saturating_add(schedule.interval),
            number: None,
        }
    }

    /// Records a heartbeat. Sequence numbers may start anywhere, and wrap around.
    ///
    /// A lower number is an old heartbeat or the first one after a restart. It is ignored while the
    /// next heartbeat is not yet due and the schedule can wait for one more, and otherwise counts
    /// as a restart. A repeated number is ignored until the deadline. So a heartbeat that was
    /// overtaken can delay the detection of a crash, by no more than it was delayed itself.
    pub fn handle_heartbeat(&mut self, now: Instant, number: u32) {
        let Schedule {
            interval,
            allowance,
        } = self.schedule;

        // `missing` counts the heartbeats that were skipped. For a first, repeated or older number,
        // it wraps into the upper half of the range.
        let previous = self.number.unwrap_or(number);
        let missing = number.wrapping_sub(previous).wrapping_sub(1);
        let is_newer = missing < u32::MAX / 2;
        let is_ignored = if number == previous {
            self.number.is_some() && now < self.deadline()
        } else {
            // Ignoring an older number is safe only if the heartbeat after it would still arrive
            // before the deadline. A quarter of the allowance is reserved for its delay.
            let spare = allowance.as_micros() - allowance.as_micros() / 4;
            !is_newer && now < self.expected && spare >= interval.as_micros()
        };
        if is_ignored {
            return;
        }
        self.number = Some(number);

        // Compare the arrival with the time at which this particular heartbeat was expected.
        let skipped = interval.saturating_mul(missing.into());
        let expected = self.expected.saturating_add(skipped);
        let late = now.saturating_since(expected);
        let early = expected.saturating_since(now);
        let is_on_schedule = is_newer && late.max(early) <= allowance;

        // A heartbeat on schedule only adjusts the estimate. Any other resets it.
        let correction = |error: Duration| Duration::from_micros(error.as_micros() >> GAIN_SHIFT);
        let arrival = if is_on_schedule {
            expected
                .saturating_add(correction(late))
                .saturating_sub(correction(early))
        } else {
            now
        };
        self.expected = arrival.saturating_add(interval);
    }

    /// The time from which the sender counts as failed, until another heartbeat arrives.
    #[inline]
    #[must_use]
    pub const fn deadline(&self) -> Instant {
        self.expected.saturating_add(self.schedule.allowance)
    }
}
