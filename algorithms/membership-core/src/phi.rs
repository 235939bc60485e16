//! The phi accrual failure detector: a suspicion level that grows while heartbeats are missing.
//!
//! A fixed timeout is too short for one network and too long for another. A program may also want
//! to act at several levels: stop sending work at the first doubt, and move data when it is nearly
//! certain.
//!
//! The monitor learns the distribution of intervals between heartbeats. Φ is -log10 of the
//! probability that a heartbeat arrives later than now, assuming a normal distribution
//! `[Hayashibara04]`. Under that assumption, Φ = 8 is a false positive at most once in 10^8
//! heartbeats. To avoid polling, [`Monitor::deadline`] computes when Φ will reach a threshold.
//!
//! Above the mean interval, Φ is accurate to 0.01; below it, Φ is 0. It saturates at [`Phi::MAX`],
//! 50.435.
//!
//! # Deviations
//!
//! The paper keeps the last 1,000 intervals. Here the mean and the mean absolute deviation are
//! moving averages with a weight of 1/32. That takes 40 bytes per peer instead of 8 KB, and avoids
//! drifting sums and differences of large squares. Outliers are clamped to 8 mean absolute
//! deviations, so an outage does not desensitise the monitor. It adapts to a real change of rate
//! within a few dozen heartbeats.
//!
//! Such a short average often underestimates the deviation by a tenth, which causes most false
//! positives. The learned deviation is therefore increased by a fifth. Up to Φ = 8, false positives
//! are then rarer than Φ says, and at Φ = 12 they are several times as frequent.
//!
//! # Bounds
//!
//! Calls take constant time; the only loop searches a table of 61 values. The estimates are
//! accurate to 32 microseconds, or to a millionth of the configured interval plus the pause if that
//! is more. Φ is at its maximum after a silence of 2^32 microseconds, which is 71 minutes. For
//! slow senders that limit grows, to at least 16 times the interval plus the pause.

use clocks::{Latest, Reading};

use crate::{Duration, Instant};

/// The inverse weight of a new interval in the moving averages.
const INVERSE_WEIGHT: u32 = 32;
/// Intervals are clamped to this many mean absolute deviations from the mean.
const OUTLIER: u32 = 8;

/// Φ in thousandths for 0, 1/4, 2/4, ... standard deviations above the mean.
const CURVE: [u16; 61] = [
    301, 397, 511, 645, 800, 976, 1175, 1397, 1643, 1913, 2207, 2526, 2870, 3239, 3633, 4053, 4499,
    4971, 5469, 5993, 6543, 7119, 7721, 8350, 9006, 9688, 10396, 11131, 11893, 12681, 13496, 14338,
    15206, 16101, 17023, 17972, 18947, 19950, 20979, 22035, 23118, 24228, 25365, 26528, 27719,
    28936, 30181, 31452, 32750, 34076, 35428, 36807, 38213, 39647, 41107, 42594, 44108, 45649,
    47218, 48813, 50435,
];
/// The most bits of the configured interval plus the pause, in a monitor's units. The other four
/// bits leave room for the silence that the whole curve takes.
const EXPECTED_BITS: u32 = 28;
/// Log2 of the number of interpolation steps between two entries of `CURVE`.
const ENTRY_STEP_BITS: u32 = 8;
/// Log2 of the number of steps per standard deviation, which spans four entries of `CURVE`.
const DEVIATION_STEP_BITS: u32 = ENTRY_STEP_BITS + 2;
/// The number of standard deviations that `CURVE` covers.
const CURVE_END: u32 = 15;
/// The bits of the standard deviation that are kept for division, so that 32-bit arithmetic
/// suffices.
const PRECISION: u32 = 18;

/// A suspicion level, stored in thousandths. With normally distributed intervals, 1 is a false
/// positive in at most one case of 10, and 8 in at most one of 10^8. The [module](self) describes
/// higher levels.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Phi(u16);

impl Phi {
    /// The highest level, at which Φ saturates.
    pub const MAX: Self = Self(50_435);

    /// Creates a level from a whole number, capped at 50.
    #[inline]
    #[must_use]
    pub const fn new(whole: u8) -> Self {
        // Cap it first, so that the thousandths fit in 16 bits.
        let whole = if whole > 50 { 50 } else { whole };
        Self(whole as u16 * 1_000)
    }

    /// Creates a level from thousandths, capped at [`Phi::MAX`].
    #[inline]
    #[must_use]
    pub const fn from_thousandths(thousandths: u16) -> Self {
        if thousandths > Self::MAX.0 {
            Self::MAX
        } else {
            Self(thousandths)
        }
    }

    /// The level in thousandths.
    #[inline]
    #[must_use]
    pub const fn as_thousandths(self) -> u16 {
        self.0
    }

    /// The level at `steps` interpolation steps above the mean.
    fn at(steps: u32) -> Self {
        let index = steps >> ENTRY_STEP_BITS;
        let fraction = steps & ((1 << ENTRY_STEP_BITS) - 1);
        let mut curve = CURVE.iter().skip(index as usize);
        match (curve.next(), curve.next()) {
            (Some(low), Some(high)) => {
                let rise = (u32::from(high.saturating_sub(*low)) * fraction) >> ENTRY_STEP_BITS;
                Self(low.saturating_add(u16::try_from(rise).unwrap_or(u16::MAX)))
            }
            _ => Self::MAX,
        }
    }

    /// The inverse of `at`: the fewest steps above the mean with at least this Φ.
    fn steps(self) -> u32 {
        let above = CURVE.partition_point(|phi| *phi < self.0);
        let Some(below) = above.checked_sub(1) else {
            return 0;
        };

        // Interpolate between the two entries, and round up so that the level is reached.
        let mut curve = CURVE.iter().skip(below);
        let low = curve.next().copied().unwrap_or(0);
        let high = curve.next().copied().unwrap_or(u16::MAX);
        let slope = u32::from(high.saturating_sub(low)).max(1);
        let rest = u32::from(self.0.saturating_sub(low)) << ENTRY_STEP_BITS;
        let below = u32::try_from(below).unwrap_or(CURVE_END << 2);
        (below << ENTRY_STEP_BITS) + rest.div_ceil(slope)
    }
}

/// The parameters of a [`Monitor`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config {
    /// The expected heartbeat interval. It is only the initial estimate.
    pub interval: Duration,
    /// A lower bound on the standard deviation. Without it, very regular heartbeats would make the
    /// slightest delay an alarm.
    pub deviation_min: Duration,
    /// The extra silence tolerated before Φ starts to grow. Allow one interval for each consecutive
    /// heartbeat that may be lost, plus the sender's garbage collection pauses.
    pub pause: Duration,
}

impl Config {
    /// Defaults for this interval: a minimum deviation of 1/16 of it, and a pause that tolerates
    /// two lost heartbeats in a row. Allow more on a link that loses more than about 1 %.
    #[must_use]
    pub const fn new(interval: Duration) -> Self {
        Self {
            interval,
            deviation_min: Duration::from_micros(interval.as_micros() / 16),
            pause: interval.saturating_mul(2),
        }
    }
}

/// A phi accrual failure detector, which learns how regular the heartbeats of one sender are.
///
/// All times are the receiver's. Take them from [`Awake`](crate::Awake), or a local pause will look
/// like the sender's silence.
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
    /// The time of the latest heartbeat, or of the monitor's creation.
    last_heard: Latest,
    /// The mean interval. This and the following durations are in units of `2^scale` microseconds.
    mean: u32,
    /// The mean absolute deviation of the intervals.
    mean_deviation: u32,
    /// See [`Config::deviation_min`].
    deviation_min: u32,
    /// See [`Config::pause`].
    pause: u32,
    /// Whether `last_heard` is the time of a heartbeat, from which an interval can be measured.
    has_heard: bool,
    /// Log2 of the microseconds in a unit. It is zero unless heartbeats are minutes apart.
    scale: u8,
}

impl Monitor {
    /// Starts monitoring at `now`.
    #[must_use]
    pub const fn new(now: Instant, config: Config) -> Self {
        let expected = config.interval.saturating_add(config.pause).as_micros();
        let bits = (u64::BITS - EXPECTED_BITS).saturating_sub(expected.leading_zeros());
        let [scale, ..] = bits.to_le_bytes();
        let mean = units(config.interval, scale);
        Self {
            last_heard: Latest::new(now),
            mean,
            mean_deviation: mean / 4,
            deviation_min: units(config.deviation_min, scale),
            pause: units(config.pause, scale),
            has_heard: false,
            scale,
        }
    }

    /// Records a heartbeat. After a reading far in the future, the second heartbeat corrects the
    /// time.
    pub fn handle_heartbeat(&mut self, now: Instant) {
        let interval = units(now.saturating_since(self.last_heard.now()), self.scale);
        let is_current = self.last_heard.observe(now) == Reading::Current;
        // The first heartbeat ends no interval, and a reading that went back measures none.
        if !(core::mem::replace(&mut self.has_heard, true) && is_current) {
            return;
        }

        // Clamp an outlier, so that one outage does not desensitise the monitor.
        let usual = self.mean_deviation.max(self.deviation_min).max(1);
        let distance = interval.abs_diff(self.mean);
        let distance = distance.min(usual.saturating_mul(OUTLIER));

        // Move both averages towards the new sample.
        self.mean = if interval < self.mean {
            self.mean - distance / INVERSE_WEIGHT
        } else {
            self.mean.saturating_add(distance / INVERSE_WEIGHT)
        };
        self.mean_deviation = if distance < self.mean_deviation {
            self.mean_deviation - (self.mean_deviation - distance) / INVERSE_WEIGHT
        } else {
            self.mean_deviation + (distance - self.mean_deviation) / INVERSE_WEIGHT
        };
    }

    /// The current suspicion level. It does not decrease until the next heartbeat.
    #[must_use]
    pub fn phi(&self, now: Instant) -> Phi {
        let silence = now.saturating_since(self.last_heard.now()).as_micros();
        let Ok(silence) = u32::try_from(silence >> self.scale) else {
            return Phi::MAX;
        };
        let Some(late) = silence.checked_sub(self.expected()) else {
            return Phi::default();
        };

        let (deviation, shift) = self.deviation();
        let late = late >> shift;
        // Within the curve, `late` is small enough for the shift below not to overflow.
        if late < deviation * CURVE_END {
            Phi::at((late << DEVIATION_STEP_BITS) / deviation)
        } else {
            Phi::MAX
        }
    }

    /// The first instant at which Φ reaches `threshold`, unless a heartbeat arrives before.
    #[must_use]
    pub fn deadline(&self, threshold: Phi) -> Instant {
        if threshold == Phi::default() {
            return self.last_heard.now();
        }

        // This inverts `phi`, and rounds up.
        let (deviation, shift) = self.deviation();
        let steps = u64::from(threshold.steps()) * u64::from(deviation);
        let late = (steps + ((1 << DEVIATION_STEP_BITS) - 1)) >> DEVIATION_STEP_BITS << shift;
        let silence = late + u64::from(self.expected());
        // Φ is at its maximum once the silence no longer fits in 32 bits.
        let unit = Duration::from_micros(1 << self.scale);
        let silence = unit.saturating_mul(silence.min(1 << u32::BITS));
        self.last_heard.now().saturating_add(silence)
    }

    /// The longest silence that raises no suspicion.
    fn expected(&self) -> u32 {
        self.mean.saturating_add(self.pause)
    }

    /// The standard deviation as `(mantissa, shift)`. The mantissa has at most `PRECISION` bits.
    ///
    /// For a normal distribution it is 1.2533 times the mean absolute deviation. Using 3/2 adds a
    /// margin for the error of that estimate.
    fn deviation(&self) -> (u32, u32) {
        let learned = self.mean_deviation.saturating_add(self.mean_deviation / 2);
        let deviation = learned.max(self.deviation_min).max(1);
        let shift = (u32::BITS - PRECISION).saturating_sub(deviation.leading_zeros());
        ((deviation >> shift).max(1), shift)
    }
}

/// Converts to units of `2^scale` microseconds, saturating at 32 bits.
const fn units(time: Duration, scale: u8) -> u32 {
    let units = time.as_micros() >> scale;
    if units > u32::MAX as u64 {
        return u32::MAX;
    }
    // This truncates without a cast, which the crate's lints deny.
    let [.., a, b, c, d] = units.to_be_bytes();
    u32::from_be_bytes([a, b, c, d])
}
