//! A table of a state machine's timers that tracks the next deadline.
//!
//! If each timer is a separate field, the code that computes the next wake-up must list them all,
//! and a timer that it omits never fires. Here timers are keyed by an enum and kept in one table,
//! so [`next`](TimerTable::next) covers them all.
//!
//! The most frequent query is whether any timer is due, and usually none is. So the earliest
//! deadline is cached, and the table is scanned only when the earliest timer is postponed or
//! cleared. A heap would make that logarithmic, but for a dozen timers a scan needs less code.
//!
//! A table has at most 32 timers and takes `8 * COUNT + 16` bytes. [`next`](TimerTable::next),
//! [`deadline`](TimerTable::deadline) and a [`pop_expired`](TimerTable::pop_expired) with nothing
//! due take constant time. A scan takes `COUNT` steps.

use core::fmt;
use core::hash::{Hash, Hasher};
use core::marker::PhantomData;

use crate::Instant;

/// The key of a timer: a fieldless enum, numbered from 0.
///
/// [`index`](TimerKey::index) and [`from_index`](TimerKey::from_index) must be inverses on
/// `0..COUNT`. An incorrect implementation loses timers, but cannot cause a panic or an infinite
/// loop.
///
/// ```
/// use clocks::TimerKey;
///
/// #[derive(Clone, Copy, PartialEq, Debug)]
/// enum Timer {
///     Election,
///     Heartbeat,
/// }
///
/// impl TimerKey for Timer {
///     const COUNT: usize = 2;
///
///     fn index(self) -> usize {
///         match self {
///             Timer::Election => 0,
///             Timer::Heartbeat => 1,
///         }
///     }
///
///     fn from_index(index: usize) -> Option<Self> {
///         [Timer::Election, Timer::Heartbeat].get(index).copied()
///     }
/// }
///
/// assert_eq!(Timer::from_index(Timer::Heartbeat.index()), Some(Timer::Heartbeat));
/// ```
pub trait TimerKey: Copy {
    /// The number of timers.
    const COUNT: usize;

    /// This timer's index, below [`TimerKey::COUNT`]. Timers with equal deadlines fire in index
    /// order.
    fn index(self) -> usize;

    /// The timer with this index, or `None` if `index` is not below [`TimerKey::COUNT`].
    fn from_index(index: usize) -> Option<Self>;
}

/// An optional deadline for each of the `COUNT` timers of `K`.
///
/// `COUNT` is a separate parameter because an associated constant cannot yet be an array length. A
/// compile-time check ensures that it equals `K::COUNT`.
///
/// `Eq`, `Hash` and `Debug` depend only on which timers are set and on their deadlines.
///
/// ```
/// use clocks::{Duration, Instant, TimerKey, TimerTable};
/// # #[derive(Clone, Copy, PartialEq, Debug)]
/// # enum Timer { Election, Heartbeat }
/// # impl TimerKey for Timer {
/// #     const COUNT: usize = 2;
/// #     fn index(self) -> usize { self as usize }
/// #     fn from_index(index: usize) -> Option<Self> { [Timer::Election, Timer::Heartbeat].get(index).copied() }
/// # }
///
/// let mut timers = TimerTable::<Timer, { Timer::COUNT }>::new();
/// let mut now = Instant::ZERO;
/// timers.set(Timer::Election, now.saturating_add(Duration::from_millis(150)));
/// timers.set(Timer::Heartbeat, now.saturating_add(Duration::from_millis(50)));
///
/// // Sleep until the next deadline, then take what is due.
/// now = timers.next().unwrap();
/// assert_eq!(timers.pop_expired(now), Some(Timer::Heartbeat));
/// assert_eq!(timers.pop_expired(now), None);
/// ```
///
/// A table of the wrong size does not compile:
///
/// ```compile_fail,E0080
/// # use clocks::{TimerKey, TimerTable};
/// # #[derive(Clone, Copy)]
/// # struct Only;
/// # impl TimerKey for Only {
/// #     const COUNT: usize = 1;
/// #     fn index(self) -> usize { 0 }
/// #     fn from_index(index: usize) -> Option<Self> { (index == 0).then_some(Only) }
/// # }
/// let timers = TimerTable::<Only, 2>::new();
/// ```
pub struct TimerTable<K, const COUNT: usize> {
    /// Each timer's deadline, or zero if it is not set. Together with the bitmap `set`, this takes
    /// half the space of `Option`s.
    deadlines: [Instant; COUNT],
    /// A bitmap of the timers that are set.
    set: u32,
    /// The cached index of the earliest timer, with ties going to the lowest index. It is always up
    /// to date, but meaningless if no timer is set.
    earliest: u8,
    /// The cached deadline of that timer.
    earliest_deadline: Instant,
    keys: PhantomData<fn() -> K>,
}

impl<K: TimerKey, const COUNT: usize> TimerTable<K, COUNT> {
    /// A table in which no timer is set.
    #[must_use]
    pub const fn new() -> Self {
        const {
            assert!(
                K::COUNT == COUNT && COUNT <= 32,
                "the length of a timer table is the COUNT of its keys, at most 32"
            )
        };
        Self {
            deadlines: [Instant::ZERO; COUNT],
            set: 0,
            earliest: 0,
            earliest_deadline: Instant::ZERO,
            keys: PhantomData,
        }
    }

    /// Sets the timer, or moves it if it is set already, earlier or later.
    pub fn set(&mut self, key: K, deadline: Instant) {
        let index = key.index();
        let Some(slot) = self.deadlines.get_mut(index) else {
            return;
        };
        *slot = deadline;
        let was_empty = self.set == 0;
        self.set |= bit(index);

        // Update the cache. Comparing `(deadline, index)` pairs breaks ties by the lowest index.
        // If the earliest timer was postponed, another one may now come first, which needs a scan.
        let earliest = (self.earliest_deadline, usize::from(self.earliest));
        if was_empty || (deadline, index) <= earliest {
            self.cache_earliest(index, deadline);
        } else if index == earliest.1 {
            self.recompute_earliest();
        }
    }

    /// Cancels the timer if it is set.
    // On a microcontroller, a call takes less flash than a copy at each use.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub fn clear(&mut self, key: K) {
        self.clear_index(key.index());
    }

    /// Clears and returns the earliest timer that is due at `now`. Ties go to the lowest index.
    ///
    /// Call it until it returns `None`. That last call costs one comparison. A timer that is set to
    /// `now` or earlier between the calls is returned again.
    #[inline]
    pub fn pop_expired(&mut self, now: Instant) -> Option<K> {
        while self.set != 0 && self.earliest_deadline <= now {
            let index = usize::from(self.earliest);
            self.clear_index(index);
            // Only an incorrect `TimerKey` has no key for the index. The timer is then dropped.
            if let Some(key) = K::from_index(index) {
                return Some(key);
            }
        }
        None
    }

    /// The earliest deadline, or `None` if no timer is set. It costs two loads.
    #[inline]
    #[must_use]
    pub fn next(&self) -> Option<Instant> {
        (self.set != 0).then_some(self.earliest_deadline)
    }

    /// The deadline of the timer, `None` if it is not set.
    #[inline]
    #[must_use]
    pub fn deadline(&self, key: K) -> Option<Instant> {
        let deadline = self.deadlines.get(key.index())?;
        self.is_set(key).then_some(*deadline)
    }

    /// Whether the timer is set.
    #[inline]
    #[must_use]
    pub fn is_set(&self, key: K) -> bool {
        self.set & bit(key.index()) != 0
    }

    fn clear_index(&mut self, index: usize) {
        if let Some(slot) = self.deadlines.get_mut(index) {
            // `Eq` and `Hash` read all deadlines, so a cleared timer must not keep its old one.
            *slot = Instant::ZERO;
            self.set &= !bit(index);
            if index == usize::from(self.earliest) {
                self.recompute_earliest();
            }
        }
    }

    /// Scans the table for the earliest timer, and caches it.
    fn recompute_earliest(&mut self) {
        let mut earliest: Option<(usize, Instant)> = None;
        for (index, deadline) in self.deadlines.iter().enumerate() {
            // The comparison is strict, so that ties go to the lowest index.
            if self.set & bit(index) != 0
                && earliest.is_none_or(|(_, earliest)| *deadline < earliest)
            {
                earliest = Some((index, *deadline));
            }
        }
        let (index, deadline) = earliest.unwrap_or((0, Instant::ZERO));
        self.cache_earliest(index, deadline);
    }

    fn cache_earliest(&mut self, index: usize, deadline: Instant) {
        // The index is below `COUNT`, which is at most 32.
        self.earliest = u8::try_from(index).unwrap_or(0);
        self.earliest_deadline = deadline;
    }
}

/// The bitmap mask of a timer, or zero if `index` is out of range.
#[inline]
const fn bit(index: usize) -> u32 {
    if index < 32 { 1 << index } else { 0 }
}

impl<K: TimerKey, const COUNT: usize> Default for TimerTable<K, COUNT> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K, const COUNT: usize> Clone for TimerTable<K, COUNT> {
    fn clone(&self) -> Self {
        Self {
            deadlines: self.deadlines,
            set: self.set,
            earliest: self.earliest,
            earliest_deadline: self.earliest_deadline,
            keys: PhantomData,
        }
    }
}

impl<K, const COUNT: usize> PartialEq for TimerTable<K, COUNT> {
    fn eq(&self, other: &Self) -> bool {
        (self.set, self.deadlines) == (other.set, other.deadlines)
    }
}

impl<K, const COUNT: usize> Eq for TimerTable<K, COUNT> {}

impl<K, const COUNT: usize> Hash for TimerTable<K, COUNT> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.set.hash(state);
        self.deadlines.hash(state);
    }
}

/// Prints the timers that are set: `{Heartbeat: Instant { micros: 50000 }}`.
impl<K: TimerKey + fmt::Debug, const COUNT: usize> fmt::Debug for TimerTable<K, COUNT> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut map = f.debug_map();
        for (index, deadline) in self.deadlines.iter().enumerate() {
            if let Some(key) = K::from_index(index).filter(|_| self.set & bit(index) != 0) {
                map.entry(&key, deadline);
            }
        }
        map.finish()
    }
}

#[cfg(feature = "defmt")]
impl<K: TimerKey + fmt::Debug, const COUNT: usize> defmt::Format for TimerTable<K, COUNT> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "{}", defmt::Debug2Format(self));
    }
}
