//! Health checks: readiness (may others send work?) and liveness (do all tasks still run?).
//!
//! Two questions, with two answers. A program whose database is down is not *ready*, and gets no work for a while. It is *alive* all
//! the same: to start it again helps nobody, and if all instances are started again because of one database, then one outage has
//! become two. So here readiness is made of [`Check`]s of what the program needs, and liveness of signs that its own tasks give.
//! Nothing leads from one to the other.
//!
//! # Bounds
//!
//! A [`Check`] takes 2 bytes. [`Liveness`] is a [`TimerTable`], with 32 tasks at most.

use clocks::{Instant, TimerKey, TimerTable};

/// How many results in a row change a [`Check`]; 0 counts as 1.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Rules {
    /// So many successes make it good.
    pub rise: u8,
    /// So many failures make it bad.
    pub fall: u8,
}

impl Rules {
    /// Good after 2 successes, bad after 3 failures.
    pub const DEFAULT: Self = Self { rise: 2, fall: 3 };
}

impl Default for Rules {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// Whether something works that the program needs. A single odd result changes nothing, so that it does not flicker.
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
    /// Results in a row that say otherwise.
    contrary: u8,
}

impl Check {
    /// Of which nothing is known: it is bad until something has worked.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            is_good: false,
            contrary: 0,
        }
    }

    /// It worked.
    #[inline]
    pub fn handle_success(&mut self, rules: &Rules) {
        self.handle(true, rules.rise);
    }

    /// It did not work, or not in time.
    #[inline]
    pub fn handle_failure(&mut self, rules: &Rules) {
        self.handle(false, rules.fall);
    }

    /// Whether it works, as far as anybody can tell.
    #[inline]
    #[must_use]
    pub const fn is_good(&self) -> bool {
        self.is_good
    }

    #[inline]
    fn handle(&mut self, result: bool, enough: u8) {
        self.contrary = match result == self.is_good {
            true => 0,
            false => self.contrary.saturating_add(1),
        };
        if self.contrary >= enough.max(1) {
            (self.is_good, self.contrary) = (result, 0);
        }
    }
}

/// Whether all tasks still run: each says by when it will give the next sign.
///
/// Feed the watchdog of the processor while [`is_alive`](Self::is_alive), and not in a timer's interrupt, which goes on when
/// everything else hangs. Before the reset, [`missing`](Self::missing) says whose fault it was.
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
    signs: TimerTable<K, COUNT>,
}

impl<K: TimerKey, const COUNT: usize> Liveness<K, COUNT> {
    /// Nobody has promised anything yet.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            signs: TimerTable::new(),
        }
    }

    /// This task gives a sign, and promises the next one before `by`.
    pub fn promise(&mut self, task: K, by: Instant) {
        self.signs.set(task, by);
    }

    /// This task waits for something that may never come, or has ended: nothing is expected of it.
    pub fn excuse(&mut self, task: K) {
        self.signs.clear(task);
    }

    /// Whether no sign is missing.
    #[inline]
    #[must_use]
    pub fn is_alive(&self, now: Instant) -> bool {
        self.signs.next().is_none_or(|by| now < by)
    }

    /// A task whose sign is missing, the one that has been for longest.
    #[must_use]
    pub fn missing(&self, now: Instant) -> Option<K> {
        if self.is_alive(now) {
            return None;
        }
        let mut tasks = (0..COUNT).filter_map(K::from_index);
        tasks.find(|task| self.signs.deadline(*task) == self.signs.next())
    }

    /// When the next sign will be missing, unless it comes.
    #[inline]
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.signs.next()
    }
}

impl<K: TimerKey, const COUNT: usize> Default for Liveness<K, COUNT> {
    fn default() -> Self {
        Self::new()
    }
}
