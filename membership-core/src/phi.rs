//! The phi accrual failure detector: a suspicion level that grows while heartbeats are missing.
//!
//! # The problem
//!
//! A fixed timeout is too short for one network and too long for another, and one program wants to act on a first doubt
//! (send it no new work) and on near certainty (move its data).
//!
//! # The idea
//!
//! The intervals between heartbeats are learned. Φ is the negative decimal logarithm of the chance that a heartbeat comes still
//! later than this one, if intervals are normally distributed `[Hayashibara04]`. For such intervals,
//! Φ = 8 is wrong at most once in 10^8 heartbeats. A
//! loop that sleeps does not want to ask again and again, so there is the inverse too:
//! [`Monitor::deadline`] says when Φ reaches a threshold.
//!
//! Above the mean, Φ differs from the logarithm by at most 0.01; below the mean it is 0. It ends at [`Phi::MAX`], which is
//! 50.435, and stays there.
//!
//! # Deviations
//!
//! The paper keeps the last 1,000 intervals. Here each new one moves the mean, and the mean distance from it, by a 32nd: 40 bytes
//! for each peer instead of 8 KB, no sum that drifts, no difference of large squares. An interval counts as no farther from the
//! mean than 8 times the usual distance, so that an outage does not make the monitor patient; if the pace has really changed, it
//! follows within some tens of heartbeats.
//!
//! So short a memory often underestimates the deviation by a tenth, and those moments cause most
//! false positives. The learned deviation therefore counts a fifth more. Up to Φ = 8, false
//! positives are then rarer than Φ says, and at Φ = 12 they are several times as frequent.
//!
//! # Bounds
//!
//! Constant time, no loop but a search among 61 numbers. What is learned is right to 32 microseconds. A silence of 71 minutes is the most
//! suspicious there is, however rare heartbeats are.

use clocks::{Latest, Reading};

use crate::{Duration, Instant};

/// Each interval counts for one part in so many of what is known.
const SHARE: u32 = 32;
/// An interval that is farther from the mean than so many usual distances counts as so far.
const OUTLIER: u32 = 8;

/// Φ in thousandths for 0, 1/4, 2/4, ... standard deviations above the mean.
const CURVE: [u16; 61] = [
    301, 397, 511, 645, 800, 976, 1175, 1397, 1643, 1913, 2207, 2526, 2870, 3239, 3633, 4053, 4499,
    4971, 5469, 5993, 6543, 7119, 7721, 8350, 9006, 9688, 10396, 11131, 11893, 12681, 13496, 14338,
    15206, 16101, 17023, 17972, 18947, 19950, 20979, 22035, 23118, 24228, 25365, 26528, 27719,
    28936, 30181, 31452, 32750, 34076, 35428, 36807, 38213, 39647, 41107, 42594, 44108, 45649,
    47218, 48813, 50435,
];
/// Steps between two numbers of the curve, as a power of two.
const STEPS: u32 = 8;
/// Steps in a standard deviation, as a power of two.
const FINENESS: u32 = STEPS + 2;
/// Standard deviations on the curve.
const CURVE_END: u32 = 15;
/// A standard deviation is divided by with so many bits, so that 32 are enough for all.
const PRECISION: u32 = 18;

/// A suspicion level: with normally distributed intervals, 1 is a false positive in at most one
/// case of 10, and 8 in at most one of 10^8. The [module](self) describes higher levels.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Phi(u16);

impl Phi {
    /// The most that there is. Nobody waits for more.
    pub const MAX: Self = Self(50_435);

    /// A whole number, at most 50.
    #[inline]
    #[must_use]
    pub const fn new(whole: u8) -> Self {
        // Of 255 at most, which 16 bits hold in hundreds.
        let whole = if whole > 50 { 50 } else { whole };
        Self(whole as u16 * 1_000)
    }

    /// From thousandths, at most [`Phi::MAX`].
    #[inline]
    #[must_use]
    pub const fn from_thousandths(thousandths: u16) -> Self {
        if thousandths > Self::MAX.0 {
            Self::MAX
        } else {
            Self(thousandths)
        }
    }

    /// In thousandths.
    #[inline]
    #[must_use]
    pub const fn as_thousandths(self) -> u16 {
        self.0
    }

    /// So many steps above the mean.
    fn at(steps: u32) -> Self {
        let (step, part) = (steps >> STEPS, steps & ((1 << STEPS) - 1));
        let mut curve = CURVE.iter().skip(step as usize);
        match (curve.next(), curve.next()) {
            (Some(low), Some(high)) => {
                let more = (u32::from(high.saturating_sub(*low)) * part) >> STEPS;
                Self(low.saturating_add(u16::try_from(more).unwrap_or(u16::MAX)))
            }
            _ => Self::MAX,
        }
    }

    /// The fewest steps above the mean with at least this Φ.
    fn steps(self) -> u32 {
        let above = CURVE.partition_point(|phi| *phi < self.0);
        let Some(below) = above.checked_sub(1) else {
            return 0;
        };
        let mut curve = CURVE.iter().skip(below);
        let low = curve.next().copied().unwrap_or(0);
        let high = curve.next().copied().unwrap_or(u16::MAX);
        let slope = u32::from(high.saturating_sub(low)).max(1);
        let rest = u32::from(self.0.saturating_sub(low)) << STEPS;
        let below = u32::try_from(below).unwrap_or(CURVE_END << 2);
        (below << STEPS) + rest.div_ceil(slope)
    }
}

/// What is known of a sender before it is heard.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config {
    /// How often it sends heartbeats. Only the beginning depends on it.
    pub interval: Duration,
    /// The standard deviation counts as at least so much. With very regular heartbeats anything later would be an alarm.
    pub deviation_min: Duration,
    /// So much silence is excused before Φ starts to grow: an interval for each heartbeat in a row that the network may lose, and
    /// the pauses of senders that collect garbage.
    pub pause: Duration,
}

impl Config {
    /// For heartbeats of this interval: the deviation is at least a 16th of it, and nothing is excused.
    #[must_use]
    pub const fn new(interval: Duration) -> Self {
        Self {
            interval,
            deviation_min: Duration::from_micros(interval.as_micros() / 16),
            pause: Duration::ZERO,
        }
    }
}

/// A phi accrual failure detector, which learns how regular the heartbeats of one sender are.
///
/// All times are those of the receiver. Give it times of [`Awake`](crate::Awake), or a pause here looks like a silence there.
///
/// ```
/// use membership_core::phi::{Config, Monitor, Phi};
/// use membership_core::{Duration, Instant};
///
/// let mut now = Instant::ZERO;
/// let mut monitor = Monitor::new(now, Config::new(Duration::from_millis(100)));
/// for late in [0, 3, 1, 4, 1, 5, 9, 2, 6] {
///     now = now.saturating_add(Duration::from_millis(97 + late));
///     monitor.handle_heartbeat(now);
/// }
/// assert_eq!(monitor.phi(now), Phi::new(0));
///
/// // Nothing has to be looked at before this moment.
/// let doubtful = monitor.deadline(Phi::new(8));
/// assert!(monitor.phi(doubtful) >= Phi::new(8));
/// assert!(monitor.phi(doubtful.saturating_sub(Duration::from_micros(1))) < Phi::new(8));
/// ```
#[doc(alias = "PhiAccrualFailureDetector")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Monitor {
    /// When the latest heartbeat came, or the monitor began.
    heard: Latest,
    /// In microseconds, as all that follows: the mean interval, and the mean distance from it.
    mean: u32,
    distance: u32,
    deviation_min: u32,
    pause: u32,
    /// Whether `heard` is a heartbeat: from anything else there is no interval.
    has_heard: bool,
}

impl Monitor {
    /// Begins to listen at `now`.
    #[must_use]
    pub const fn new(now: Instant, config: Config) -> Self {
        Self {
            heard: Latest::new(now),
            mean: micros(config.interval),
            distance: micros(config.interval) / 4,
            deviation_min: micros(config.deviation_min),
            pause: micros(config.pause),
            has_heard: false,
        }
    }

    /// A heartbeat came. After a reading far in the future, the second one corrects the time.
    pub fn handle_heartbeat(&mut self, now: Instant) {
        let interval = micros(now.saturating_since(self.heard.now()));
        let is_current = self.heard.observe(now) == Reading::Current;
        if !(core::mem::replace(&mut self.has_heard, true) && is_current) {
            return;
        }
        let usual = self.distance.max(self.deviation_min).max(1);
        let distance = interval.abs_diff(self.mean);
        let distance = distance.min(usual.saturating_mul(OUTLIER));
        self.mean = if interval < self.mean {
            self.mean - distance / SHARE
        } else {
            self.mean.saturating_add(distance / SHARE)
        };
        self.distance = if distance < self.distance {
            self.distance - (self.distance - distance) / SHARE
        } else {
            self.distance + (distance - self.distance) / SHARE
        };
    }

    /// How suspicious the silence is. It does not fall until the next heartbeat.
    #[must_use]
    pub fn phi(&self, now: Instant) -> Phi {
        let Ok(silence) = u32::try_from(now.saturating_since(self.heard.now()).as_micros()) else {
            return Phi::MAX;
        };
        let Some(late) = silence.checked_sub(self.expected()) else {
            return Phi::default();
        };
        let (deviation, shift) = self.deviation();
        let late = late >> shift;
        if late < deviation * CURVE_END {
            Phi::at((late << FINENESS) / deviation)
        } else {
            Phi::MAX
        }
    }

    /// When Φ reaches `threshold` if no heartbeat comes before: the first such moment.
    #[must_use]
    pub fn deadline(&self, threshold: Phi) -> Instant {
        if threshold == Phi::default() {
            return self.heard.now();
        }
        let (deviation, shift) = self.deviation();
        let steps = u64::from(threshold.steps()) * u64::from(deviation);
        let late = (steps + ((1 << FINENESS) - 1)) >> FINENESS << shift;
        let silence = late + u64::from(self.expected());
        let silence = Duration::from_micros(silence.min(1 << u32::BITS));
        self.heard.now().saturating_add(silence)
    }

    /// The longest silence that means nothing.
    fn expected(&self) -> u32 {
        self.mean.saturating_add(self.pause)
    }

    /// The standard deviation: so much, times two to the power of the second.
    ///
    /// Of a normal distribution it is 1.2533 times the mean distance; 3/2 adds the margin for the
    /// error of that estimate.
    fn deviation(&self) -> (u32, u32) {
        let learned = self.distance.saturating_add(self.distance / 2);
        let deviation = learned.max(self.deviation_min).max(1);
        let shift = (u32::BITS - PRECISION).saturating_sub(deviation.leading_zeros());
        ((deviation >> shift).max(1), shift)
    }
}

/// What a timer of 32 bits can count.
const fn micros(time: Duration) -> u32 {
    let micros = time.as_micros();
    if micros > u32::MAX as u64 {
        return u32::MAX;
    }
    let [.., a, b, c, d] = micros.to_be_bytes();
    u32::from_be_bytes([a, b, c, d])
}
