//! A queue of future events, ordered by time.

use std::collections::BTreeMap;

use clocks::Instant;

/// Events, each at its time; those of one moment in the order in which they were added. Times are microseconds.
pub(crate) struct Agenda<E> {
    now: u64,
    added: u64,
    events: BTreeMap<(u64, u64), E>,
}

impl<E> Agenda<E> {
    pub(crate) const fn new() -> Self {
        Self {
            now: 0,
            added: 0,
            events: BTreeMap::new(),
        }
    }

    pub(crate) const fn now(&self) -> u64 {
        self.now
    }

    /// The current time, as a state machine takes it.
    pub(crate) const fn instant(&self) -> Instant {
        Instant::from_micros(self.now)
    }

    /// Adds `event` at a machine's deadline, unless `alarm` shows that it was added before.
    pub(crate) fn set_alarm(
        &mut self,
        alarm: &mut Option<Instant>,
        deadline: Option<Instant>,
        event: E,
    ) {
        if std::mem::replace(alarm, deadline) != deadline
            && let Some(deadline) = deadline
        {
            self.add(deadline.as_micros().saturating_sub(self.now), event);
        }
    }

    /// Schedules `event` in `delay` microseconds.
    pub(crate) fn add(&mut self, delay: u64, event: E) {
        self.events.insert((self.now + delay, self.added), event);
        self.added += 1;
    }

    /// Lets time go on to the next event, or to `end` if that comes first.
    pub(crate) fn next_before(&mut self, end: u64) -> Option<E> {
        let (&(at, _), _) = self.events.first_key_value()?;
        if at >= end {
            self.now = end;
            return None;
        }
        self.next()
    }

    /// Lets time go on to the next event.
    pub(crate) fn next(&mut self) -> Option<E> {
        let ((now, _), event) = self.events.pop_first()?;
        self.now = now;
        Some(event)
    }
}
