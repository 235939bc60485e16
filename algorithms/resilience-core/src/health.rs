//! Health checks: readiness (may others send work?) and liveness (do all tasks still run?).
//!
//! The two are independent. A program whose database is down is not *ready*, and should get no
//! work. It is still *alive*: a restart would not help, and restarting all instances because of one
//! database causes a second outage. Readiness is therefore built from [`Check`]s of dependencies,
//! and liveness from heartbeats of the program's own tasks.
//!
//! # Bounds
//!
//! A [`Check`] takes 2 bytes. [`Liveness`] is a [`TimerTable`], with 32 tasks at most.

use clocks::{Instant, TimerKey, TimerTable};

/// The thresholds of a [`Check`]: how many results in a row change its state. 0 counts as 1.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Rules {
    /// The number of consecutive successes that make a check healthy.
    pub rise: u8,
    /// The number of consecutive failures that make it unhealthy.
    pub fall: u8,
}

impl Rules {
    /// Healthy after 2 successes, unhealthy after 3 failures.
    pub const DEFAULT: Self = Self { rise: 2, fall: 3 };
}

impl Default for Rules {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// The health of a dependency, with hysteresis so that one stray result does not make it flap.
///
/// ```
/// use resilience_core::health::{Check, Rules};
///
/// const RULES: Rules = Rules { rise: 1, fall: 2 };
/// let [mut database, mut radio] = [const { Check::new() }; 2];
/// database.handle_success(&RULES);
/// radio.handle_success(&RULES);
/// radio.handle_failure(&RULES);
/// let is_leaving = false;
/// let is_ready = database.is_good() && radio.is_good() && !is_leaving;
/// assert!(is_ready);
/// ```
#[doc(alias = "readiness")]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Check {
    is_good: bool,
    /// The number of consecutive results that contradict the current state.
    contrary_streak: u8,
}

impl Check {
    /// Creates a check that is unhealthy until it has seen enough successes.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            is_good: false,
            contrary_streak: 0,
        }
    }

    /// Records a success.
    #[inline]
    pub fn handle_success(&mut self, rules: &Rules) {
        self.handle(true, rules.rise);
    }

    /// Records a failure or a timeout.
    #[inline]
    pub fn handle_failure(&mut self, rules: &Rules) {
        self.handle(false, rules.fall);
    }

    /// Whether the dependency is considered healthy.
    #[inline]
    #[must_use]
    pub const fn is_good(&self) -> bool {
        self.is_good
    }

    /// Records a result, and changes the state after `threshold` contrary ones in a row.
    #[inline]
    fn handle(&mut self, is_success: bool, threshold: u8) {
        self.contrary_streak = if is_success == self.is_good {
            0
        } else {
            self.contrary_streak.saturating_add(1)
        };
        if self.contrary_streak >= threshold.max(1) {
            self.is_good = is_success;
            self.contrary_streak = 0;
        }
    }
}

/// A software watchdog: each task declares the deadline for its next heartbeat.
///
/// Feed the hardware watchdog only while [`is_alive`](Self::is_alive) holds, rather than from a
/// timer interrupt, which keeps running when everything else hangs. Before the reset,
/// [`missing`](Self::missing) identifies the hung task.
///
/// Take its time from a [`SteadyClock`](crate::SteadyClock), or one reading far ahead can hide a
/// task that hangs until that time.
///
/// ```
/// use resilience_core::health::Liveness;
/// use resilience_core::{Duration, Instant};
/// # #[derive(Clone, Copy, PartialEq, Debug)]
/// # enum Task { Radio, Sensor }
/// # impl clocks::TimerKey for Task {
/// #     const COUNT: usize = 2;
/// #     fn index(self) -> usize { self as usize }
/// #     fn from_index(index: usize) -> Option<Self> { [Task::Radio, Task::Sensor].get(index).copied() }
/// # }
///
/// // `Task` is an enum that implements `clocks::TimerKey`.
/// let mut liveness = Liveness::<Task, 2>::new();
/// let now = Instant::ZERO;
/// liveness.promise(Task::Radio, now.saturating_add(Duration::from_secs(1)));
/// liveness.promise(Task::Sensor, now.saturating_add(Duration::from_secs(5)));
///
/// let later = now.saturating_add(Duration::from_secs(2));
/// assert!(!liveness.is_alive(later));
/// assert_eq!(liveness.missing(later), Some(Task::Radio));
/// ```
#[doc(alias = "watchdog")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Liveness<K: TimerKey, const COUNT: usize> {
    /// The deadline of each task's next heartbeat.
    deadlines: TimerTable<K, COUNT>,
}

impl<K: TimerKey, const COUNT: usize> Liveness<K, COUNT> {
    /// Creates a watchdog that monitors no task yet.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            deadlines: TimerTable::new(),
        }
    }

    /// Records a heartbeat of `task`, whose next one is due before `by`.
    pub fn promise(&mut self, task: K, by: Instant) {
        self.deadlines.set(task, by);
    }

    /// Stops monitoring a task, because it has ended or may wait indefinitely.
    pub fn excuse(&mut self, task: K) {
        self.deadlines.clear(task);
    }

    /// Whether no heartbeat is overdue.
    #[inline]
    #[must_use]
    pub fn is_alive(&self, now: Instant) -> bool {
        self.deadlines.next().is_none_or(|by| now < by)
    }

    /// The task whose heartbeat has been overdue longest, if any.
    #[must_use]
    pub fn missing(&self, now: Instant) -> Option<K> {
        if self.is_alive(now) {
            return None;
        }
        let mut tasks = (0..COUNT).filter_map(K::from_index);
        tasks.find(|task| self.deadlines.deadline(*task) == self.deadlines.next())
    }

    /// The earliest heartbeat deadline.
    #[inline]
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.next()
    }
}

impl<K: TimerKey, const COUNT: usize> Default for Liveness<K, COUNT> {
    fn default() -> Self {
        Self::new()
    }
}
