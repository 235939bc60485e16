//! A simulated machine: a node with its disk, its clock and its driver.
//!
//! Simulation and model checking both step nodes through a [`Host`], so a counterexample of the
//! model checker can be replayed in a simulated cluster.
//!
//! The *driver* is the code around a sans-IO node that does the node's pending work, one *task* per
//! call of [`Process::serve`]. *True time* ([`Moment`]) is the simulation's own time, whereas a
//! node sees only its host's drifting clock. In a *timeless* run all clocks read `Instant::MAX`, so
//! that any timer may fire at any moment.

use clocks::{Duration, Instant};

use crate::clock::{HostClock, Moment};
use crate::disk::{Disk, Fate, Write};
use crate::fingerprint::Print;
use crate::hazard::Hazard;
use crate::law::Fault;
use crate::process::{Input, Out, Process, Seat};

/// The limit on tasks in one step, which catches a node that never becomes idle.
const TASKS_MAX: u32 = 100_000;

/// A host's clock.
#[derive(Clone, Debug)]
pub(crate) enum Clock {
    /// A running clock, which may drift.
    Running(HostClock),
    /// A clock that only the model checker advances: its reading, and its drift in ppm. At
    /// `Instant::MAX`, every timer is due.
    Stepped(Instant, i64),
}

/// When a node's driver does the pending work.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Driver {
    /// The work is done immediately, and writes complete later.
    #[default]
    Slow,
    /// The work is done immediately, and writes complete at once.
    Swift,
    /// The work is done one task at a time, each as a separate event.
    Lazy,
}

impl Driver {
    /// Each driver, with its name in traces.
    pub(crate) const ALL: [(&'static str, Driver); 3] = [
        ("slow", Driver::Slow),
        ("swift", Driver::Swift),
        ("lazy", Driver::Lazy),
    ];
}

/// Settings that all hosts of a cluster share.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct HostConfig {
    /// The fault that is injected to show that an invariant detects it, or `Fault::None`.
    pub(crate) fault: Fault,
    pub(crate) driver: Driver,
}

/// One simulated machine, which outlives the crashes of its node.
#[derive(Clone, Debug)]
pub(crate) struct Host<P> {
    /// The running node, or `None` while it is down.
    pub(crate) process: Option<P>,
    pub(crate) disk: Disk,
    /// Pending writes, oldest first.
    pub(crate) writing: Vec<Write>,
    pub(crate) clock: Clock,
    /// How often the node has started.
    pub(crate) starts: u32,
    /// The number of writes that have ended, for [`Fault::LosesWrites`].
    ended_writes: u32,
    /// Whether the driver is postponing pending work.
    pub(crate) is_idle: bool,
    /// The hazard that has struck this host.
    pub(crate) hazard: Option<Hazard>,
    /// Whether the disk hangs, so that no write completes.
    pub(crate) is_hung: bool,
    /// The copy of the disk that [`Hazard::RolledBackDisk`] restores.
    pub(crate) backup: Option<Disk>,
    /// The other process with the same id ([`Hazard::DuplicateId`]), which does not run at the
    /// moment.
    pub(crate) twin: Option<Box<Host<P>>>,
    /// The moment at which the node's timer last fired, and how often it fired at that moment.
    /// `World::wake` uses the count to detect a node that spins.
    pub(crate) woken: (Moment, u32),
}

impl Clock {
    /// The clock's reading at the true time `now`.
    #[inline]
    pub(crate) fn reading(&self, now: Moment) -> Instant {
        match self {
            Clock::Running(clock) => clock.show(now),
            Clock::Stepped(reading, _) => *reading,
        }
    }

    /// Advances a model checker's clock by `micros` of true time.
    pub(crate) fn pass(&mut self, micros: u64) {
        if let Clock::Stepped(reading, rate) = self {
            let local_micros = micros.saturating_mul(speed(*rate)) / MILLION;
            *reading = reading.saturating_add(Duration::from_micros(local_micros));
        }
    }

    /// Returns the microseconds of true time until the clock has advanced by at least
    /// `local_micros`, at a point where it reads whole microseconds. No reading is rounded, so a
    /// running clock gives the same readings in a replay.
    pub(crate) fn true_time_for(&self, local_micros: u64) -> u64 {
        let rate = match self {
            Clock::Running(_) => 0,
            Clock::Stepped(_, rate) => *rate,
        };

        // `unit` is the shortest true time in which the clock advances by whole microseconds.
        let is_whole = |micros: &u64| (micros * speed(rate)).is_multiple_of(MILLION);
        let unit = (1..MILLION).find(is_whole).unwrap_or(MILLION);
        local_micros
            .div_ceil(unit * speed(rate) / MILLION)
            .saturating_mul(unit)
    }
}

/// One million, for microseconds per second and for parts per million (ppm).
const MILLION: u64 = 1_000_000;

/// The microseconds that a clock counts per true second, if its drift is `rate` ppm.
fn speed(rate: i64) -> u64 {
    MILLION.saturating_add_signed(rate).max(1)
}

impl<P: Process> Host<P> {
    pub(crate) fn new(clock: Clock) -> Self {
        Host {
            process: None,
            disk: Disk::default(),
            writing: Vec::new(),
            clock,
            starts: 0,
            ended_writes: 0,
            is_idle: false,
            hazard: None,
            is_hung: false,
            backup: None,
            twin: None,
            woken: Default::default(),
        }
    }

    /// Whether the node is up, but has detected a hazard and refuses all further input.
    #[inline]
    pub(crate) fn has_halted(&self) -> bool {
        self.process.as_ref().is_some_and(P::has_halted)
    }

    /// Adds the host's state to a fingerprint.
    pub(crate) fn print(&self, print: &mut Print<'_>) {
        print.value(&self.process.is_some());
        P::print_disk(&self.disk, print);

        // Each pending write is hashed as the disk that it would leave, so that `print_disk` can
        // treat equivalent records as equal.
        if !self.writing.is_empty() {
            let mut disk = self.disk.clone();
            for write in &self.writing {
                print.value(&write.file);
                disk.store(write.clone());
                P::print_disk(&disk, print);
            }
        }

        if let Clock::Stepped(_, rate) = self.clock {
            print.value(&rate);
        }
        if let Some(process) = &self.process {
            process.print(print);
        }
    }

    /// The input that a node gets right after it starts, which is `Input::Time`. A timeless run has
    /// none, because that input would fire every timer.
    pub(crate) fn first_input<'a>(&self) -> Option<Input<'a, P::Wish>> {
        let is_timeless =
            matches!(self.clock, Clock::Stepped(reading, _) if reading == Instant::MAX);
        (!is_timeless).then_some(Input::Time)
    }

    /// Starts or restarts the node from its disk, as node `me` of `members` nodes. Returns false if
    /// it is already up.
    pub(crate) fn start(
        &mut self,
        (me, members): (usize, usize),
        plan: &P::Plan,
        seed: u64,
        now: Moment,
        fault: Fault,
    ) -> bool {
        if self.process.is_some() {
            return false;
        }

        if fault == Fault::Forgets && self.starts > 0 {
            self.disk.wipe();
        }

        self.starts += 1;
        self.process = Some(P::start(Seat {
            me,
            members,
            plan,
            disk: &self.disk,
            seed,
            now: self.clock.reading(now),
            fault: match fault {
                Fault::Own(name) => name,
                _ => "",
            },
        }));
        true
    }

    /// Gives the node an input, and lets its driver do the resulting work. Returns false if the
    /// node is down.
    pub(crate) fn drive(
        &mut self,
        now: Moment,
        input: Option<Input<'_, P::Wish>>,
        host_config: HostConfig,
        out: &mut Out<P::Fact>,
    ) -> bool {
        let now = self.clock.reading(now);
        let Some(process) = &mut self.process else {
            return false;
        };
        // A halted node is up, but ignores its input.
        if process.has_halted() {
            return true;
        }

        if let Some(input) = input {
            process.handle(now, input, out);
        }

        let reports_early = host_config.fault == Fault::ReportsEarly;
        let is_idle = self.is_idle || host_config.driver == Driver::Lazy;
        let mut tasks = 0;
        loop {
            while !is_idle && !process.has_halted() && process.serve(now, out) {
                tasks += 1;
                assert!(tasks < TASKS_MAX, "a member never becomes idle");
            }

            // Normally the writes stay pending, and later events complete them.
            if host_config.driver != Driver::Swift && !reports_early {
                self.writing.append(&mut out.writes);
                break;
            }

            // Otherwise each write is acknowledged in this step, which may cause more work.
            if out.writes.is_empty() {
                break;
            }
            let write = out.writes.remove(0);
            let file = write.file;
            if reports_early {
                // The node is told that the write is durable, but a crash can still lose it.
                self.writing.push(write);
            } else {
                self.disk.store(write);
            }
            tasks += 1;
            assert!(tasks < TASKS_MAX, "a member never stops writing");
            process.handle(now, Input::Written(file, true), out);
        }

        // Store the synchronous writes, and then let the node derive facts for the checkers from
        // its disk and its packets.
        out.sync_writes
            .drain(..)
            .for_each(|write| self.disk.store(write));
        process.testify(&self.disk, &out.packets, &mut out.facts);
        true
    }

    /// Lets the driver do one task of the kind `chore`, and returns whether there was one.
    pub(crate) fn serve_once(&mut self, chore: u8, now: Moment, out: &mut Out<P::Fact>) -> bool {
        let now = self.clock.reading(now);
        let Some(process) = &mut self.process else {
            return false;
        };

        let has_worked = process.do_chore(chore, now, out);
        self.writing.append(&mut out.writes);
        out.sync_writes
            .drain(..)
            .for_each(|write| self.disk.store(write));
        process.testify(&self.disk, &out.packets, &mut out.facts);
        has_worked
    }

    /// Completes the oldest pending write to `file`, with the outcome `fate`. Returns:
    ///
    /// - `None` if the file has no pending write, or the disk hangs;
    /// - `Some(None)` if the node must not be notified, because [`Fault::ReportsEarly`] has already
    ///   acknowledged the write;
    /// - `Some(Some(is_stored))` with the result to report to the node.
    pub(crate) fn end_write(&mut self, file: u8, fate: Fate, fault: Fault) -> Option<Option<bool>> {
        let index = self.writing.iter().position(|write| write.file == file);
        let index = index.filter(|_| !self.is_hung)?;
        let write = self.writing.remove(index);

        // `Fault::LosesWrites` silently drops every fifth write.
        self.ended_writes += 1;
        let is_lost = fault == Fault::LosesWrites && self.ended_writes.is_multiple_of(5);
        if fate != Fate::Failed && !is_lost {
            self.disk.store(write);
        }
        Some((fault != Fault::ReportsEarly).then_some(fate == Fate::Stored))
    }

    /// Drops the node's volatile state. The oldest `kept` pending writes survive, unless the disk
    /// hangs. Returns false if the node is already down.
    pub(crate) fn crash(&mut self, kept: usize) -> bool {
        if self.process.take().is_none() {
            return false;
        }

        let kept = if self.is_hung { 0 } else { kept };
        for write in self.writing.drain(..).take(kept) {
            self.disk.store(write);
        }
        self.is_idle = false;
        true
    }
}
