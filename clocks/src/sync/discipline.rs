//! Clock discipline: slews a clock towards the estimated time, and never steps it back.
//!
//! # The problem
//!
//! People, logs and file systems want one number, and each new estimate of the time disagrees a little with what was
//! shown before. Whoever simply believes it shows 12:00:01 and then 12:00:00; intervals become negative, and what
//! happened later sorts first.
//!
//! # The idea
//!
//! Two things are kept apart. A *model* is the best guess: where the truth is, and by how much the oscillator is fast
//! or slow. Each estimate corrects it by a part of the difference (the proportional gain) and its frequency by another
//! (the integral gain). The *displayed* time follows the model, but it only ever runs faster or slower, within a
//! declared rate. Because the model does not wait for the display, a long correction does not confuse the frequency.
//!
//! A display that is behind by more than a declared threshold jumps forward. One that is ahead never jumps: it runs
//! slow until the truth has caught up. With 500 ppm that takes 2,000 times as long as it was ahead, for an hour 83
//! days; [`Discipline::remaining`] says how much is left, and whoever prefers the jump starts a new [`Discipline`].
//!
//! # Gains and stability
//!
//! With `r` the time since the last estimate in time constants, at most 1, the gains are `r` and `r² / 4`. The error
//! then follows `z² - (2 - r - r²/4) z + (1 - r)`, whose roots are real, not negative and below one for every `r`: it
//! dies out and does not oscillate, whether estimates come each second or once a day. A longer time constant averages
//! more of their noise and takes longer to learn the frequency. So it is short at first, an eighth of the time since
//! the start, until that reaches the declared one.
//!
//! # Bounds
//!
//! A few words. [`Discipline::now`] multiplies and does not divide; [`Discipline::steer`] divides twice.
//! All integers, so that a simulation behaves as the device does.

use core::cmp::Ordering;

use crate::{Duration, Estimate, Instant, Latest, Offset, Reading, WallTime};

/// A little less than a quarter of the speed of time, as a [`Rate`]: the most that either may be, so that the display
/// still runs when both act against it.
const RATE_MAX: Rate = (1 << 30) - 1;

const BILLION: u32 = 1_000_000_000;

/// The frequency is kept this many bits finer than it is applied, or small corrections would be lost.
const FINER: u32 = 32;

/// A time in microseconds, in parts of 2^32 of one. 2^64 microseconds take 96 bits, so that nothing gets near the end.
type Position = u128;

/// A speed, in parts of 2^32 of that of the local clock; below one half in size.
type Rate = i64;

/// How a [`Discipline`] behaves. Every value is safe; the default suits a crystal and a network.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config {
    /// How fast or slow the oscillator can be; the frequency correction does not go beyond. At most a fifth.
    pub drift_max_ppb: u32,
    /// How much faster or slower than the model the displayed time may run while it catches up. At most a quarter; with
    /// zero it only ever jumps.
    pub slew_max_ppb: u32,
    /// A displayed time that is behind by more than this jumps forward. [`Duration::MAX`]: never.
    ///
    /// An estimate that is off by more, in either direction, and by more than the oscillator can have drifted since the
    /// last one, moves the model at once and teaches nothing about the frequency.
    pub step_min: Duration,
    /// How long it takes to believe a new estimate: best several times what usually lies between two of them.
    pub time_constant: Duration,
}

impl Default for Config {
    /// 100 ppm of drift, 500 ppm of slewing, a jump beyond 128 ms, a time constant of 256 s.
    fn default() -> Self {
        Self {
            drift_max_ppb: 100_000,
            slew_max_ppb: 500_000,
            step_min: Duration::from_millis(128),
            time_constant: Duration::from_secs(256),
        }
    }
}

/// Shows a time that is steered by estimates.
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
/// // 64 seconds later the clock turns out to be 10 ms ahead. It is not set back; it runs slower for a while.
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
    drift_max: Rate,
    slew: Rate,
    step_min: Duration,
    time_constant: Duration,
    running: Option<Running>,
}

/// Both times at one local instant, and how they go on from there.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Running {
    /// The latest local instant anybody showed.
    local: Latest,
    /// The local clock was corrected: a display that is ahead stands still instead of running slow.
    waits: bool,
    /// When the first estimate held, and when the last one did.
    started: Instant,
    estimated: Instant,
    model: Position,
    shown: Position,
    /// What is added to the speed of the local clock, 2^[`FINER`] times as fine as a [`Rate`].
    frequency: i64,
    /// How far the display was from the last estimate before it learnt of it; `None` if that started it.
    difference: Option<Duration>,
}

/// What an estimate did to the displayed time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Steered {
    /// It was the first: from now on there is a time to show.
    Started,
    /// The displayed time runs faster or slower until it has caught up.
    Slewing,
    /// The displayed time was too far behind and jumped forward by this much.
    Stepped(Duration),
    /// The estimate is not newer than the last one. It was ignored.
    Outdated,
}

impl Discipline {
    /// One that has no time to show yet.
    #[must_use]
    pub const fn new(config: Config) -> Self {
        Self {
            // A clock that is slow by p counts 1 - p while 1 passes, so it lacks p / (1 - p) of what it counts.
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

    /// Takes an estimate and corrects the course. Of several that were made together give it only the best: its error
    /// makes no difference here.
    pub fn steer(&mut self, estimate: Estimate) -> Steered {
        let Some(running) = &mut self.running else {
            let start = position(estimate.offset.wall(estimate.at));
            self.running = Some(Running {
                local: Latest::new(estimate.at),
                waits: false,
                started: estimate.at,
                estimated: estimate.at,
                model: start,
                shown: start,
                frequency: 0,
                difference: None,
            });
            return Steered::Started;
        };
        if estimate.at <= running.estimated {
            return Steered::Outdated;
        }
        // An estimate may be old, so its instant says nothing about a correction of the clock.
        running.run_to(estimate.at.max(running.local.now()), self.slew);
        let step_min = length(self.step_min);
        // The estimate is a little old, and only the later of the two moments can still be changed.
        let lag = running.local.now().saturating_since(estimate.at);
        let found = position(estimate.offset.wall(estimate.at));
        let found = advance(found, lag, running.rate());

        let difference = wall(found.abs_diff(running.shown)).as_micros();
        running.difference = Some(Duration::from_micros(difference));
        // The oscillator and its correction may both be wrong by the most, in opposite directions.
        let elapsed = estimate.at.saturating_since(running.estimated).as_micros();
        let drifted = u128::from(elapsed) * u128::from(2 * self.drift_max.unsigned_abs());
        if found.abs_diff(running.model) > drifted + step_min {
            running.model = found;
        } else {
            running.learn(found, elapsed, self.time_constant, self.drift_max);
        }
        running.estimated = estimate.at;
        running.waits &= running.shown > running.model;

        let behind = running.model.saturating_sub(running.shown);
        if behind <= step_min {
            return Steered::Slewing;
        }
        let jump = wall(running.model).saturating_since(wall(running.shown));
        running.shown = running.model;
        Steered::Stepped(jump)
    }

    /// The time to show when the local clock shows `local`: never less than what was shown before, whatever `local` is.
    /// `None` before the first estimate.
    ///
    /// If the local clock runs back the display stands still until it has come forward again, or
    /// until [`Latest`] finds that it was corrected. Then the display runs on, and estimates count
    /// again. A time that was shown cannot be taken back: after a `local` far in the future the
    /// display waits until the truth has caught up. [`remaining`](Self::remaining) says how long
    /// after the next estimate, and a caller that prefers a jump back starts a new `Discipline`.
    #[inline]
    pub fn now(&mut self, local: Instant) -> Option<WallTime> {
        let running = self.running.as_mut()?;
        running.run_to(local, self.slew);
        Some(wall(running.shown))
    }

    /// By how much the displayed time was behind the model (positive) or ahead of it (negative) when it was last asked
    /// for.
    #[must_use]
    pub fn remaining(&self) -> Offset {
        self.running.as_ref().map_or(Offset::default(), |running| {
            let shown = Instant::from_micros(wall(running.shown).as_micros());
            Offset::between(shown, wall(running.model))
        })
    }

    /// By how much the local clock is corrected all the time, in parts per billion: positive if it is slow.
    #[must_use]
    pub fn frequency_ppb(&self) -> i32 {
        let frequency = self.running.as_ref().map_or(0, |running| running.frequency);
        // At most a quarter, which is 250,000,000 ppb.
        let ppb = (i128::from(frequency) * 1_000_000_000) >> (32 + FINER);
        i32::try_from(ppb).unwrap_or(0)
    }

    /// Whether the displayed time was within `tolerance` of the last estimate when that was made. Not before the second
    /// estimate: the first one sets the time, and nothing confirms it.
    ///
    /// Choose the tolerance above the usual error of the estimates. For what is certain, and not only likely, ask a
    /// [`bounded::Clock`](crate::bounded::Clock) that is fed the same estimates.
    #[must_use]
    pub fn is_settled(&self, tolerance: Duration) -> bool {
        let difference = self.running.as_ref().and_then(|running| running.difference);
        difference.is_some_and(|difference| difference <= tolerance)
    }
}

impl Running {
    /// Lets both times pass until the local clock shows `local`. One that runs back stands still here.
    ///
    /// In how many steps makes no difference, because nothing is rounded.
    #[inline]
    fn run_to(&mut self, local: Instant, slew: Rate) {
        let elapsed = local.saturating_since(self.local.now());
        if let Reading::Corrected { .. } = self.local.observe(local) {
            (self.started, self.estimated) = (local, local);
            (self.waits, self.difference) = (true, None);
        }
        let rate = self.rate();
        let model = advance(self.model, elapsed, rate);
        // It ends where the two meet. Both sides of the comparison only grow with time, so what is shown does too.
        self.shown = match self.shown.cmp(&self.model) {
            Ordering::Equal => model,
            Ordering::Less => advance(self.shown, elapsed, rate + slew).min(model),
            Ordering::Greater if self.waits => self.shown.max(model),
            Ordering::Greater => advance(self.shown, elapsed, rate - slew).max(model),
        };
        self.model = model;
    }

    /// Corrects the model by a part of its difference to what was found, and its frequency by another.
    fn learn(&mut self, found: Position, elapsed: u64, constant: Duration, drift_max: Rate) {
        let age = self.estimated.saturating_since(self.started).as_micros();
        let age = age.saturating_add(elapsed);
        let constant = constant.as_micros().min(age / 8).max(1);
        // `r` in the documentation of the module, in parts of 2^32: as many bits as both sides have room for.
        let bits = constant.leading_zeros().min(32);
        let share = (elapsed.min(constant) << bits).checked_div(constant >> (32 - bits));
        let share = share.map_or(0, |share| share.min(1 << 32));

        let ahead = found < self.model;
        let difference = found.abs_diff(self.model);
        let part = ((difference >> 16) * u128::from(share)) >> 16;
        self.model = if ahead {
            self.model.saturating_sub(part)
        } else {
            self.model.saturating_add(part)
        };

        // The difference over the time in which it arose, which is at least the time constant.
        let slope = u64::try_from(difference).unwrap_or(u64::MAX) / elapsed.max(constant);
        let slope = slope.min(RATE_MAX.unsigned_abs());
        let correction = (slope * share / 4).cast_signed();
        let correction = if ahead { -correction } else { correction };
        let frequency_max = drift_max << FINER;
        // Not `clamp`, which would bring a panic into every program, for a maximum below zero.
        let frequency = self.frequency + correction;
        self.frequency = frequency.max(-frequency_max).min(frequency_max);
    }

    #[inline]
    const fn rate(&self) -> Rate {
        self.frequency >> FINER
    }
}

/// Where a time is after the local clock has counted `elapsed`.
fn advance(from: Position, elapsed: Duration, rate: Rate) -> Position {
    let elapsed = elapsed.as_micros();
    // The rate is below one half in size. So neither product overflows, and time passes in any case.
    let size = rate.unsigned_abs();
    let [high, low] = [elapsed >> 32, elapsed & 0xffff_ffff].map(|half| u128::from(half * size));
    let gained = (high << 32) + low;
    let passed = from + (u128::from(elapsed) << 32);
    if rate < 0 {
        passed - gained
    } else {
        passed + gained
    }
}

#[inline]
fn position(time: WallTime) -> Position {
    u128::from(time.as_micros()) << 32
}

#[inline]
fn length(duration: Duration) -> Position {
    u128::from(duration.as_micros()) << 32
}

#[inline]
fn wall(position: Position) -> WallTime {
    WallTime::from_micros(u64::try_from(position >> 32).unwrap_or(u64::MAX))
}

/// So many parts of `whole`, rounded down, and at most [`RATE_MAX`].
const fn rate(parts: u32, whole: u32) -> Rate {
    match ((parts as u64) << 32).checked_div(whole as u64) {
        Some(rate) if rate < RATE_MAX.unsigned_abs() => rate.cast_signed(),
        _ => RATE_MAX,
    }
}
