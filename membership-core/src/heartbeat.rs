//! A heartbeat failure detector that is configured by its quality of service (Chen et al.).
//!
//! # The problem
//!
//! "Declare it dead after three missed heartbeats" says neither how soon a crash is noticed nor how often somebody is declared dead
//! who is not. Both follow from the interval, the timeout and the network, and are what people really want to choose.
//!
//! # The idea
//!
//! [`Schedule::new`] computes the interval and the timeout from the wanted quality, for any distribution of delays with the stated
//! deviation `[Chen02]`. The [`Monitor`] then expects each heartbeat by its number: it learns when those before it came, so that one
//! late heartbeat does not put off the deadline of the next. A timer that starts with each heartbeat would do that.
//!
//! # Deviations
//!
//! The paper averages the last heartbeats, here each one moves the expectation by an eighth. A heartbeat that is farther from it than
//! the allowance starts it anew: the sender was suspended, or has started again. How long a mistake may last is not asked: it ends with
//! the next heartbeat.
//!
//! # Bounds
//!
//! Constant time; [`Schedule::new`] takes some hundreds of steps, in a constant none at run time.

use crate::{Duration, Instant};

/// A heartbeat moves the expectation by one part in 2^3 of what it is off.
const SHARE: u32 = 3;
/// The interval is a multiple of this part of the detection time.
const PARTS: u64 = 64;
/// Mistakes that are rarer than once in 2^47 microseconds, four years, are not told apart.
const RARE_MAX: u64 = 1 << 47;

/// What is wanted of a detector.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Quality {
    /// A crash is noticed after so long at the latest, not counting the mean time that heartbeats take.
    pub detection_max: Duration,
    /// On average so much time lies between two mistakes, at least: 24 hours for one a day. At most four years.
    pub between_mistakes: Duration,
}

/// What is known of the way that heartbeats take. Measure it, or assume the worst.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Network {
    /// Of a million heartbeats so many are lost, each by chance.
    pub lost_ppm: u32,
    /// The standard deviation of the time that they take.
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
    /// From one heartbeat to the next.
    pub interval: Duration,
    /// A heartbeat may come so much later than expected.
    pub allowance: Duration,
}

impl Schedule {
    /// The fewest heartbeats that give this quality, or `None` if 64 of them in the detection time are not enough: then wait longer,
    /// or accept more mistakes.
    #[must_use]
    pub const fn new(quality: Quality, network: Network) -> Option<Self> {
        let within = quality.detection_max.as_micros();
        let between = quality.between_mistakes.as_micros();
        // In parts of 2^32 of the detection time squared, and rounded up, so that the answer errs on the safe side.
        let deviation = network.deviation.as_micros();
        let Some(ratio) = deviation.saturating_mul(1 << 16).checked_div(within) else {
            return None;
        };
        let variance = ratio.saturating_add(1);
        let variance = variance.saturating_mul(variance);
        let mut parts = PARTS - 1;
        while parts > 0 {
            let interval = within / PARTS * parts;
            if recurrence(parts, interval, variance, network.lost_ppm) >= between {
                return Some(Self {
                    interval: Duration::from_micros(interval),
                    allowance: Duration::from_micros(within - interval),
                });
            }
            parts -= 1;
        }
        None
    }
}

/// The least mean time between two mistakes, if the interval is so many parts of the detection time.
///
/// A mistake needs that each heartbeat that could still prevent it is lost or late, and the chance that one is late by more than
/// `left` is at most V / (V + left²).
const fn recurrence(parts: u64, interval: u64, variance: u64, lost_ppm: u32) -> u64 {
    let mut between = interval;
    let mut left = PARTS - parts;
    while left > 0 && between < RARE_MAX {
        let square = (left * left) << 20;
        let lost = square.saturating_mul(lost_ppm as u64) / 1_000_000 + 1;
        let fails = variance.saturating_add(lost);
        let all = variance.saturating_add(square);
        // Both have at most 33 bits where it matters.
        let times = all.saturating_mul(1 << 16) / if fails == 0 { 1 } else { fails };
        between = between.saturating_mul(times) >> 16;
        left = left.saturating_sub(parts);
    }
    between
}

/// A failure detector that gives the deadline for the next heartbeat of one sender.
///
/// The sender numbers its heartbeats. All times are those of the receiver; give it times of [`Awake`](crate::Awake), or a pause here
/// looks like a silence there.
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
    /// The latest one.
    number: Option<u32>,
}

impl Monitor {
    /// Begins to listen at `now`, and expects the first heartbeat an interval later.
    #[must_use]
    pub const fn new(now: Instant, schedule: Schedule) -> Self {
        Self {
            schedule,
            expected: now.saturating_add(schedule.interval),
            number: None,
        }
    }

    /// The heartbeat with this number came. Numbers may begin anywhere and go on at 0 after the last one.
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
        let before = self.number.unwrap_or(number);
        let missing = number.wrapping_sub(before).wrapping_sub(1);
        let is_newer = missing < u32::MAX / 2;
        let is_ignored = if number == before {
            self.number.is_some() && now < self.deadline()
        } else {
            // A quarter of the allowance is left for the delay of that one.
            let spare = allowance.as_micros() - allowance.as_micros() / 4;
            !is_newer && now < self.expected && spare >= interval.as_micros()
        };
        if is_ignored {
            return;
        }
        self.number = Some(number);
        let skipped = interval.saturating_mul(missing.into());
        let expected = self.expected.saturating_add(skipped);
        let late = now.saturating_since(expected);
        let early = expected.saturating_since(now);
        let is_usual = is_newer && late.max(early) <= allowance;
        let share = |off: Duration| Duration::from_micros(off.as_micros() >> SHARE);
        let came = match is_usual {
            true => expected
                .saturating_add(share(late))
                .saturating_sub(share(early)),
            false => now,
        };
        self.expected = came.saturating_add(interval);
    }

    /// Who was not heard until then is taken for dead, until the next heartbeat.
    #[inline]
    #[must_use]
    pub const fn deadline(&self) -> Instant {
        self.expected.saturating_add(self.schedule.allowance)
    }
}
