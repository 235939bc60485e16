//! The replicas of a host, with a queue of those that have work and a heap of their timers.
//!
//! A turn costs time only for the replicas that have work. An error or a panic in a replica stops
//! only that one. What it held is dropped by a task, once all its other tasks are back.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::io::ErrorKind;
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::SystemTime;

use clocks::{Duration, Instant};

use super::catalog::CATALOG;
use super::counts::{Counts, Share};
use super::links::{Flight, GroupLink, Links};
use super::pace::Pace;
use crate::data::REJOIN;
use crate::network::Link;
use crate::server::prelude::*;
use crate::server::replica::hosted::{Budget, Hosted, Turn};
use crate::server::shared::Shared;
use crate::server::{Error, Stop, Waiting};

/// How soon a replica looks again at a link that was busy.
pub(super) const BUSY_PAUSE: Duration = Duration::from_millis(2);

pub(super) struct Entry {
    pub(super) group: u32,
    pub(super) shared: Arc<Shared>,
    /// `None` while it is opened, and after it has stopped.
    pub(super) replica: Option<Box<Hosted>>,
    pub(super) stop: Option<Stop>,
    /// Its tasks that are not back yet.
    pub(super) away: u32,
    /// What holds its state or its files after a stop.
    pub(super) remains: Vec<Box<dyn Send>>,
    /// The catalog no longer has its seat, and its files are still there.
    pub(super) is_gone: bool,
    pub(super) has_mail: bool,
    pub(super) next_steering: Instant,
    is_ready: bool,
    /// When it needs its next turn, and its earliest time in the heap.
    due: Instant,
    scheduled: Instant,
    flights: Vec<Flight>,
    /// Its part of the table's counts.
    counted: Share,
}

pub(super) struct Table {
    /// By seat.
    pub(super) entries: BTreeMap<u32, Entry>,
    /// The seat of each group that has one here.
    pub(super) seats: BTreeMap<u32, u32>,
    /// Since when each replica has been opened that is not open yet.
    pub(super) opening: BTreeMap<u32, Instant>,
    ready: VecDeque<u32>,
    timers: BinaryHeap<Reverse<(Instant, u32)>>,
    /// The seats of the replicas that have stopped since the host last looked.
    pub(super) stopped: Vec<u32>,
    pub(super) counts: Counts,
    pub(super) links: Links,
    pub(super) budget: Budget,
    pub(super) pace: Pace,
    /// The wall clock when the host started.
    pub(super) wall: SystemTime,
    frame: Vec<u8>,
}

impl Table {
    pub(super) fn new(frame_bytes: usize, budget: Budget) -> Self {
        Table {
            entries: BTreeMap::new(),
            seats: BTreeMap::new(),
            opening: BTreeMap::new(),
            ready: VecDeque::new(),
            timers: BinaryHeap::new(),
            stopped: Vec::new(),
            counts: Counts::default(),
            links: Links::default(),
            budget,
            pace: Pace::new(),
            wall: SystemTime::UNIX_EPOCH,
            frame: vec![0; frame_bytes],
        }
    }

    /// Adds a replica whose first task is to open it.
    pub(super) fn insert(&mut self, seat: u32, group: u32, shared: Arc<Shared>) {
        let entry = Entry {
            group,
            shared,
            replica: None,
            stop: None,
            away: 1,
            remains: Vec::new(),
            is_gone: false,
            has_mail: true,
            next_steering: Instant::ZERO,
            is_ready: false,
            due: Instant::MAX,
            scheduled: Instant::MAX,
            flights: Vec::new(),
            counted: Share::default(),
        };
        self.entries.insert(seat, entry);
        self.seats.insert(group, seat);
        self.opening.insert(seat, self.pace.real());
    }

    /// A replica that is not open does not know when its calls came. So once opening it has taken
    /// longer than a call's timeout, that call fails.
    pub(super) fn expire_early_calls(&self) {
        let (now, error) = (self.pace.real(), Error::Unavailable(Waiting::CatchingUp));
        for (seat, since) in &self.opening {
            if let Some(entry) = self.entries.get(seat) {
                (entry.shared).fail_waiting(&error, now.saturating_since(*since).into());
            }
        }
    }

    pub(super) fn of_group(&self, group: u32) -> Option<(u32, &Entry)> {
        let seat = *self.seats.get(&group)?;
        Some((seat, self.entries.get(&seat)?))
    }

    /// How many of the users' groups have a member here.
    pub(super) fn replicas(&self) -> usize {
        self.seats.len() - usize::from(self.seats.contains_key(&CATALOG))
    }

    /// Gives a replica a turn soon.
    pub(super) fn schedule(&mut self, seat: u32) -> Option<&mut Entry> {
        let entry = self.entries.get_mut(&seat)?;
        if entry.replica.is_some() && !mem::replace(&mut entry.is_ready, true) {
            self.ready.push_back(seat);
        }
        Some(entry)
    }

    pub(super) fn poll_timeout(&self) -> Instant {
        match self.timers.peek() {
            _ if !self.ready.is_empty() => Instant::ZERO,
            Some(Reverse((at, _))) => *at,
            None => Instant::MAX,
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        while let Some(&Reverse((at, seat))) = self.timers.peek().filter(|it| it.0.0 <= now) {
            self.timers.pop();
            let Some(entry) = self.entries.get_mut(&seat).filter(|it| it.scheduled == at) else {
                continue;
            };
            entry.scheduled = Instant::MAX;
            match entry.due {
                due if due <= now => drop(self.schedule(seat)),
                due => self.set_timer(seat, due),
            }
        }
    }

    /// A timer that moves back stays in the heap, and is put back when it expires.
    pub(super) fn set_timer(&mut self, seat: u32, due: Instant) {
        if let Some(entry) = self.entries.get_mut(&seat) {
            entry.due = due;
            if due < entry.scheduled {
                entry.scheduled = due;
                self.timers.push(Reverse((due, seat)));
            }
        }
    }

    /// The replicas with work, in the order in which they got it.
    pub(super) fn poll_ready(&mut self) -> Option<u32> {
        let seat = self.ready.pop_front()?;
        (self.entries.entry(seat)).and_modify(|entry| entry.is_ready = false);
        Some(seat)
    }

    pub(super) fn ready_len(&self) -> usize {
        self.ready.len()
    }

    /// Calls a replica, if it runs, and stops it if that fails. Also says whether a link was busy.
    pub(super) fn call<T>(
        &mut self,
        seat: u32,
        (now, link): (Instant, &mut dyn Link),
        call: impl FnOnce(&mut Hosted, Turn<'_>) -> Result<T, Stop>,
    ) -> Option<(T, bool)> {
        let entry = self.entries.get_mut(&seat)?;
        let replica = entry.replica.as_mut()?;
        replica.set_lag(self.pace.lag());
        let mut link = GroupLink {
            link,
            links: &mut self.links,
            group: entry.group,
            flights: &mut entry.flights,
            was_busy: Cell::new(false),
        };
        let turn = Turn {
            now,
            slowdown: self.pace.slowdown.into(),
            wall: self.wall,
            link: &mut link,
            frame: &mut self.frame,
            budget: &mut self.budget,
        };
        // After a panic the replica is only halted.
        let result = catch_unwind(AssertUnwindSafe(|| call(replica, turn)));
        let was_busy = link.was_busy.get();
        entry.count(&mut self.counts);
        match result.unwrap_or_else(|panic| Err(Stop::panicked(&*panic))) {
            Ok(value) => Some((value, was_busy)),
            Err(stop) => {
                self.stop(seat, stop);
                None
            }
        }
    }

    /// Ends a replica's calls, unless it has stopped before.
    pub(super) fn stop(&mut self, seat: u32, stop: Stop) {
        let Some(entry) = self.entries.get_mut(&seat).filter(|it| it.stop.is_none()) else {
            return;
        };
        let stop = with_cure_for_one_member(stop);
        match entry.replica.take() {
            Some(mut replica) => {
                // The text of `Removed` asks for an empty directory, and this one has other groups.
                let shown = if stop == Stop::Removed {
                    &Stop::Gone
                } else {
                    &stop
                };
                replica.halt(shown, &mut self.frame, &mut self.budget);
                entry.remains.push(replica);
            }
            None => {
                entry.shared.close(&stop);
                (entry.shared)
                    .fail_waiting(&Error::Stopped(stop.clone()), std::time::Duration::MAX);
            }
        }
        entry.count(&mut self.counts);
        // The task that drops the remains also tells the handles that they are gone.
        entry.remains.push(Box::new(()));
        (entry.stop, entry.due) = (Some(stop), Instant::MAX);
        self.stopped.push(seat);
    }
}

impl Entry {
    fn count(&mut self, counts: &mut Counts) {
        let share = |replica| Share::of(replica, self.group != CATALOG);
        let new = self.replica.as_deref().map(share).unwrap_or_default();
        if new != self.counted {
            counts.replace(mem::replace(&mut self.counted, new), new);
        }
    }
}

/// The cure for a node of its own is an empty directory, which here would take all groups with it.
fn with_cure_for_one_member(stop: Stop) -> Stop {
    const CURE: &str = "replace only this member, with `move_member` from this host to itself";
    /// How the cure of `node_io::Error::Damaged` begins.
    const DAMAGED: &str = "remove this node from its cluster";
    let with_cure = |why: &str| {
        let start = why
            .find(REJOIN)
            .into_iter()
            .chain(why.find(DAMAGED))
            .min()?;
        Some(format!("{}{CURE}", why.get(..start)?))
    };
    match stop {
        Stop::State(why) => Stop::State(with_cure(&why).unwrap_or(why)),
        Stop::Storage(kind @ ErrorKind::InvalidData, why) => {
            Stop::Storage(kind, with_cure(&why).unwrap_or(format!("{why}; {CURE}")))
        }
        Stop::Storage(kind @ ErrorKind::Unsupported, why) => {
            Stop::Storage(kind, with_cure(&why).unwrap_or(why))
        }
        stop => stop,
    }
}
