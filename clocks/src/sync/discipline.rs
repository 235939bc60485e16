//! Clock discipline: slews a clock towards the estimated time, and never steps it back.
//!
//! Logs and file systems need a single time, but each new estimate differs a little from the time
//! reported so far. Applying it directly could report 12:00:01 and then 12:00:00, which gives
//! negative durations and misordered events.
//!
//! The discipline keeps two times. The *model* is the best estimate of true time, together with the
//! oscillator's frequency error. A proportional-integral controller corrects both from each
//! estimate. The *displayed* time, which callers see, follows the model by slewing, that is, by
//! running slightly fast or slow. The model does not depend on the displayed time, so a long slew
//! does not distort the frequency.
//!
//! If the displayed time is behind by more than a threshold, it steps forward. If it is ahead, it
//! never steps, and runs slow until true time catches up. At 500 ppm that takes 2,000 times the
//! error, or 83 days for an hour. [`Discipline::remaining`] reports what is left. To step back
//! instead, create a new [`Discipline`].
//!
//! # Gains and stability
//!
//! Let `r` be the time since the last estimate divided by the time constant, capped at 1. The
//! proportional gain is `r` and the integral gain is `r² / 4`. The error then has the
//! characteristic polynomial `z² - (2 - r - r²/4) z + (1 - r)`, whose roots are real, non-negative
//! and below 1 for every `r`. So it decays without oscillating, whether estimates arrive every
//! second or once a day. A longer time constant averages out more noise but learns the frequency
//! more slowly. So the effective time constant is an eighth of the time since the first estimate,
//! until that reaches the configured value.
//!
//! # Bounds
//!
//! The state is a few words. [`Discipline::now`] has no division, and [`Discipline::steer`] has
//! two. All arithmetic is on integers, so a simulation gives the same results as the device.

use core::cmp::Ordering;

use crate::{Duration, Estimate, Instant, Latest, Offset, Reading, WallTime};

/// The cap on the slew rate and on the frequency correction, just under 1/4. The displayed time
/// still advances when both slow it down.
const RATE_MAX: Rate = (1 << 30) - 1;

/// The denominator of parts per billion (ppb).
const BILLION: u32 = 1_000_000_000;

/// The extra fractional bits of the stored frequency, without which small corrections would be
/// lost.
const EXTRA_BITS: u32 = 32;

/// A fixed-point time in units of 2^-32 µs. 2^64 µs take 96 bits, so it cannot overflow.
type FixedTime = u128;

/// A rate relative to the local clock, in units of 2^-32. Its magnitude is below 1/2.
type Rate = i64;

/// The settings of a [`Discipline`]. All values are safe, and the defaults suit a crystal that is
/// synchronised over a network.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config {
    /// The oscillator's maximum drift, which limits the frequency correction. It is capped at 20 %.
    pub drift_max_ppb: u32,
    /// The maximum slew rate, relative to the model. It is capped at 25 %. With zero, the displayed
    /// time is corrected only by steps.
    pub slew_max_ppb: u32,
    /// The displayed time steps forward if it is behind by more than this. [`Duration::MAX`]
    /// disables steps.
    ///
    /// It is also the threshold for resetting the model. If an estimate differs from the model by
    /// more than this plus the possible drift since the last estimate, the model's time is set to
    /// the estimate. Its frequency stays unchanged.
    pub step_min: Duration,
    /// The controller's time constant. It should be several times the usual interval between
    /// estimates.
    pub time_constant: Duration,
}

impl Default for Config {
    /// 100 ppm of drift, 500 ppm of slew, a step threshold of 128 ms and a time constant of 256 s.
    fn default() -> Self {
        Self {
            drift_max_ppb: 100_000,
            slew_max_ppb: 500_000,
            step_min: Duration::from_millis(128),
            time_constant: Duration::from_secs(256),
        }
    }
}

/// A wall clock that follows estimates and never goes back.
///
/// ```
/// use clocks::sync::discipline::{Config, Discipline, Steered};
/// use clocks::{Duration, Estimate, Instant, Offset, WallTime};
///
/// let mut discipline = Discipline::new(Config::default());
/// let found = |at, offset| Estimate {
///     at: Instant::from_micros(at),
///     offset: Offset::from_micros(offset),
///     error: Duration::from_micros(100),
/// };
/// assert_eq!(discipline.now(Instant::ZERO), None);
/// assert_eq!(discipline.steer(found(0, 5_000_000)), Steered::Started);
///
/// // After 64 s the clock is found to be 10 ms ahead. It slews instead of stepping back.
/// let now = Instant::from_micros(64_000_000);
/// let before = discipline.now(now);
/// assert_eq!(discipline.steer(found(64_000_000, 4_990_000)), Steered::Slewing);
/// assert_eq!(discipline.now(now), before);
/// assert_eq!(discipline.remaining(), Offset::from_micros(-10_000));
/// discipline.now(Instant::from_micros(85_000_000));
/// assert_eq!(discipline.remaining(), Offset::from_micros(0));
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Discipline {
    /// The largest frequency correction, from [`Config::drift_max_ppb`].
    drift_max: Rate,
    /// The rate at which the displayed time approaches the model, from [`Config::slew_max_ppb`].
    slew: Rate,
    step_min: Duration,
    time_constant: Duration,
    /// `None` until the first estimate.
    running: Option<Running>,
}

/// The state after the first estimate: the model and the displayed time at one local instant.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Running {
    /// The latest local instant seen.
    local: Latest,
    /// Set when the local clock is found to have been set back. If the displayed time is ahead of
    /// the model, it then stands still until the model reaches it, instead of slewing.
    is_paused: bool,
    /// The instant of the first estimate. The effective time constant grows with the time since.
    first_estimate_at: Instant,
    last_estimate_at: Instant,
    /// The best estimate of true time. It can move in either direction.
    model: FixedTime,
    /// The time that callers see. It follows the model, and never decreases.
    displayed: FixedTime,
    /// The frequency correction, as a [`Rate`] with [`EXTRA_BITS`] more fractional bits.
    frequency: i64,
    /// How far the displayed time was from the last estimate when that estimate arrived, or `None`
    /// if it was the first.
    difference: Option<Duration>,
}

/// The effect of an estimate on the displayed time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Steered {
    /// This was the first estimate, and the clock now has a time.
    Started,
    /// The displayed time runs faster or slower until it has caught up.
    Slewing,
    /// The displayed time was too far behind and jumped forward by this much.
    Stepped(Duration),
    /// The estimate is not newer than the last one. It was ignored.
    Outdated,
}

impl Discipline {
    /// Creates a clock that has no time until its first estimate.
    #[must_use]
    pub const fn new(config: Config) -> Self {
        Self {
            // A clock that is slow by p counts 1 - p per unit of true time, so it needs a
            // correction of p / (1 - p).
            drift_max: rate(
                config.drift_max_ppb,
                BILLION.saturating_sub(config.drift_max_ppb),
            ),
            slew: rate(config.slew_max_ppb, BILLION),
            step_min: config.step_min,
            time_constant: config.time_constant,
            running: None,
        }
    }

    /// Applies an estimate.
    ///
    /// The estimate's error is ignored, so pass only the best of several that were made together.
    pub fn steer(&mut self, estimate: Estimate) -> Steered {
        let Some(running) = &mut self.running else {
            let start = fixed_time(estimate.offset.wall(estimate.at));
            self.running = Some(Running {
                local: Latest::new(estimate.at),
                is_paused: false,
                first_estimate_at: estimate.at,
                last_estimate_at: estimate.at,
                model: start,
                displayed: start,
                frequency: 0,
                difference: None,
            });
            return Steered::Started;
        };
        if estimate.at <= running.last_estimate_at {
            return Steered::Outdated;
        }

        // An estimate may be old. Passing its instant directly could look as if the local clock had
        // been set back.
        running.advance_to(estimate.at.max(running.local.now()), self.slew);
        let step_min = fixed_duration(self.step_min);
        // The model has already advanced to the latest local instant, so extrapolate the estimate
        // to it.
        let lag = running.local.now().saturating_since(estimate.at);
        let measured = fixed_time(estimate.offset.wall(estimate.at));
        let measured = advance(measured, lag, running.rate());

        // Record how far off the displayed time was, for `is_settled`.
        let difference = wall(measured.abs_diff(running.displayed)).as_micros();
        running.difference = Some(Duration::from_micros(difference));

        // In the worst case, the drift and the frequency correction are both maximal and add up.
        let elapsed = estimate
            .at
            .saturating_since(running.last_estimate_at)
            .as_micros();
        let drift_bound = u128::from(elapsed) * u128::from(2 * self.drift_max.unsigned_abs());
        if measured.abs_diff(running.model) > drift_bound + step_min {
            // Drift cannot explain this difference, so it must not change the frequency.
            running.model = measured;
        } else {
            running.correct_model(measured, elapsed, self.time_constant, self.drift_max);
        }
        running.last_estimate_at = estimate.at;
        // A pause ends once the model has reached the displayed time.
        running.is_paused &= running.displayed > running.model;

        // `behind` is zero if the displayed time is ahead, so it never steps back.
        let behind = running.model.saturating_sub(running.displayed);
        if behind <= step_min {
            return Steered::Slewing;
        }
        let jump = wall(running.model).saturating_since(wall(running.displayed));
        running.displayed = running.model;
        Steered::Stepped(jump)
    }

    /// The displayed time at the local instant `local`, or `None` before the first estimate.
    ///
    /// The result never decreases. If the local clock goes back, the displayed time stops, and
    /// estimates count as outdated. Both last until the local clock has caught up, or [`Latest`]
    /// concludes that it was set back for good.
    ///
    /// After a `local` far in the future, the displayed time stops until true time has caught up.
    /// After the next estimate, [`remaining`](Self::remaining) reports how long that will take. To
    /// step back instead, create a new `Discipline`.
    #[inline]
    pub fn now(&mut self, local: Instant) -> Option<WallTime> {
        let running = self.running.as_mut()?;
        running.advance_to(local, self.slew);
        Some(wall(running.displayed))
    }

    /// The correction that was still to be slewed when the time was last read. It is positive if
    /// the displayed time is behind the model.
    #[must_use]
    pub fn remaining(&self) -> Offset {
        self.running.as_ref().map_or(Offset::default(), |running| {
            // `Offset::between` is used only for its signed difference, hence the `Instant`.
            let displayed = Instant::from_micros(wall(running.displayed).as_micros());
            Offset::between(displayed, wall(running.model))
        })
    }

    /// The frequency correction in parts per billion. It is positive if the local clock is slow.
    #[must_use]
    pub fn frequency_ppb(&self) -> i32 {
        let frequency = self.running.as_ref().map_or(0, |running| running.frequency);
        // At most a quarter, which is 250,000,000 ppb.
        let ppb = (i128::from(frequency) * 1_000_000_000) >> (32 + EXTRA_BITS);
        i32::try_from(ppb).unwrap_or(0)
    }

    /// Whether the displayed time was within `tolerance` of the last estimate when that was
    /// applied.
    ///
    /// It is false until a second estimate has confirmed the first. Choose a tolerance above the
    /// usual error of the estimates. This is a heuristic: for a guaranteed bound, pass the same
    /// estimates to a [`bounded::Clock`](crate::bounded::Clock).
    #[must_use]
    pub fn is_settled(&self, tolerance: Duration) -> bool {
        let difference = self.running.as_ref().and_then(|running| running.difference);
        difference.is_some_and(|difference| difference <= tolerance)
    }
}

impl Running {
    /// Advances the model and the displayed time to `local`. If the local clock went back, they
    /// stay.
    ///
    /// Nothing is rounded, so the result does not depend on how often this is called.
    #[inline]
    fn advance_to(&mut self, local: Instant, slew: Rate) {
        let elapsed = local.saturating_since(self.local.now());
        if let Reading::Corrected { .. } = self.local.observe(local) {
            // The local clock was set back for good. The recorded instants may now lie in the
            // future, which would make every new estimate look outdated.
            self.first_estimate_at = local;
            self.last_estimate_at = local;
            self.is_paused = true;
            self.difference = None;
        }

        let rate = self.rate();
        let model = advance(self.model, elapsed, rate);
        // Slewing ends when the two times meet. Both operands of `min` and `max` only grow with
        // time, so the displayed time is monotonic.
        self.displayed = match self.displayed.cmp(&self.model) {
            Ordering::Equal => model,
            Ordering::Less => advance(self.displayed, elapsed, rate + slew).min(model),
            Ordering::Greater if self.is_paused => self.displayed.max(model),
            Ordering::Greater => advance(self.displayed, elapsed, rate - slew).max(model),
        };
        self.model = model;
    }

    /// One step of the controller: corrects the model's time and frequency towards `measured`.
    /// `elapsed` is the time since the last estimate, in microseconds.
    fn correct_model(
        &mut self,
        measured: FixedTime,
        elapsed: u64,
        time_constant: Duration,
        drift_max: Rate,
    ) {
        // Soon after the first estimate, use a shorter time constant to learn the frequency faster.
        let age = self
            .last_estimate_at
            .saturating_since(self.first_estimate_at)
            .as_micros();
        let age = age.saturating_add(elapsed);
        let time_constant = time_constant.as_micros().min(age / 8).max(1);

        // `gain` is `elapsed / time_constant` (`r` in the module documentation), in units of 2^-32.
        // The shift is split between both operands to avoid overflow.
        let shift = time_constant.leading_zeros().min(32);
        let gain = (elapsed.min(time_constant) << shift).checked_div(time_constant >> (32 - shift));
        let gain = gain.map_or(0, |gain| gain.min(1 << 32));

        // The proportional term moves the model's time by the fraction `gain` of the difference.
        let is_ahead = measured < self.model;
        let difference = measured.abs_diff(self.model);
        // `gain` has 32 fractional bits, which are shifted out in two halves to avoid overflow.
        let time_correction = ((difference >> 16) * u128::from(gain)) >> 16;
        self.model = if is_ahead {
            self.model.saturating_sub(time_correction)
        } else {
            self.model.saturating_add(time_correction)
        };

        // The integral term corrects the frequency. The frequency error is the difference divided
        // by the time over which it arose, or by the time constant if that is longer.
        let frequency_error =
            u64::try_from(difference).unwrap_or(u64::MAX) / elapsed.max(time_constant);
        let frequency_error = frequency_error.min(RATE_MAX.unsigned_abs());
        // The product keeps the 32 fractional bits of `gain`, which become the `EXTRA_BITS`.
        let frequency_correction = (frequency_error * gain / 4).cast_signed();
        let frequency_correction = if is_ahead {
            -frequency_correction
        } else {
            frequency_correction
        };
        let frequency_max = drift_max << EXTRA_BITS;
        // `clamp` would link in a panic for the case of a negative maximum.
        let frequency = self.frequency + frequency_correction;
        self.frequency = frequency.max(-frequency_max).min(frequency_max);
    }

    /// The frequency correction, without its extra fractional bits.
    #[inline]
    const fn rate(&self) -> Rate {
        self.frequency >> EXTRA_BITS
    }
}

/// The time `from`, advanced by `elapsed` of local time with the correction `rate`.
fn advance(from: FixedTime, elapsed: Duration, rate: Rate) -> FixedTime {
    let elapsed = elapsed.as_micros();
    // Multiply the two 32-bit halves of `elapsed` separately. The rate's magnitude is below 1/2, so
    // neither product overflows and time always advances.
    let magnitude = rate.unsigned_abs();
    let [high, low] =
        [elapsed >> 32, elapsed & 0xffff_ffff].map(|half| u128::from(half * magnitude));
    let correction = (high << 32) + low;
    let uncorrected = from + (u128::from(elapsed) << 32);
    if rate < 0 {
        uncorrected - correction
    } else {
        uncorrected + correction
    }
}

#[inline]
fn fixed_time(time: WallTime) -> FixedTime {
    u128::from(time.as_micros()) << 32
}

#[inline]
fn fixed_duration(duration: Duration) -> FixedTime {
    u128::from(duration.as_micros()) << 32
}

/// Converts a fixed-point time to a wall time, rounding down and saturating.
#[inline]
fn wall(fixed_time: FixedTime) -> WallTime {
    WallTime::from_micros(u64::try_from(fixed_time >> 32).unwrap_or(u64::MAX))
}

/// `numerator / denominator` as a rate, rounded down and capped at [`RATE_MAX`].
const fn rate(numerator: u32, denominator: u32) -> Rate {
    match ((numerator as u64) << 32).checked_div(denominator as u64) {
        Some(rate) if rate < RATE_MAX.unsigned_abs() => rate.cast_signed(),
        _ => RATE_MAX,
    }
}
