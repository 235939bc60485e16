//! A replica on a host of many groups: it borrows the host's buffers, and sleeps while its group is
//! [quiet](raft_core::ConfigBuilder::quiet_after).
//!
//! A sleeping replica has no timer, no review and no buffers. It watches no member, so its host has
//! to [wake](Hosted::wake) it when another host fails or returns.

mod clock;
mod condition;
mod exports;
mod placement;
mod window;

use std::io;
use std::mem;
use std::sync::Arc;
use std::time::SystemTime;

use clocks::{Duration, Instant};
use quorum::NodeId;

use super::Replica;
use super::env::Env;
use super::open::{Found, Parts, unusable};
use super::outgoing::SILENCE_MAX;
use super::report::REVIEW_INTERVAL_MAX;
use crate::network::Link;
use crate::protocol::Server as _;
use crate::server::job::Job;
use crate::server::prelude::*;
use crate::server::shared::{Mail, Request, Shared};
use crate::server::storage::Storage;
use crate::server::storage::index::{Index, Summary};
use crate::server::storage::stream::{OVERHEAD_BYTES, Place, Records, Stream};
use crate::server::{Machine, Stop};
use clock::Clock;
pub(crate) use condition::Condition;
use exports::Export;
pub(crate) use placement::Progress;
use placement::Steering;
pub(crate) use window::Budget;
use window::{Window, raft_of};

/// What a host lends to the replica whose turn it is.
pub(crate) struct Turn<'a> {
    /// By the host's clock.
    pub(crate) now: Instant,
    /// How many times slower than real time that clock runs.
    pub(crate) slowdown: u64,
    /// The wall clock when the host started.
    pub(crate) wall: SystemTime,
    pub(crate) link: &'a mut dyn Link,
    pub(crate) frame: &'a mut Vec<u8>,
    pub(crate) budget: &'a mut Budget,
}

pub(crate) struct Hosted {
    replica: Replica,
    stream: Stream,
    clock: Clock,
    /// After a restart, until its first record is written: whether it is the one that is to lead.
    is_first: Option<bool>,
    window: Window,
    steering: Steering,
    export: Export,
    was_quiet: bool,
    is_asleep: bool,
}

impl Found {
    /// Reads a stream, and says how large a window its last records have got.
    fn read_stream(
        stream: Stream,
        storage: &Storage,
        shared: Arc<Shared>,
    ) -> io::Result<(Self, usize)> {
        let engine = crate::Machine::engine();
        let (mut index, mut tail) = (Index::default(), Vec::new());
        for number in stream.numbers() {
            let record = stream.read(number)?;
            let summary = (engine.decode)(&record).map(|it| Summary::of(&it));
            match &summary {
                Some(Summary { full: Some(_), .. }) => tail.clear(),
                // It was dropped, and is only still on the disk.
                Some(_) if tail.is_empty() && number + 1 < stream.numbers().end => continue,
                Some(_) | None => {}
            }
            let bytes = record.len() as u64 + OVERHEAD_BYTES;
            (summary.into_iter()).for_each(|it| index.push(Place::Number(number), 0, bytes, it));
            tail.push(record);
        }
        let bytes = Window::bytes_to_restore(tail.iter().map(Vec::len).sum());
        let mut recovered = (engine.open)(vec![0; bytes]).map_err(unusable)?;
        (tail.iter().try_for_each(|it| recovered.replay(it))).map_err(unusable)?;
        let found = Found {
            journal: Records::Stream(stream, storage.clone()),
            index,
            engine,
            recovered,
            shared: Some(shared),
        };
        Ok((found, bytes))
    }
}

impl Hosted {
    /// Builds a replica from its stream and its files. It blocks, and runs the state's code.
    pub(crate) fn open(
        parts: Parts,
        (stream, storage): (Stream, &Storage),
        shared: Arc<Shared>,
        (seat, seed): (u32, u64),
    ) -> io::Result<Box<Self>> {
        let (found, bytes) = Found::read_stream(stream.clone(), storage, shared)?;
        let window = Window::new(seat, bytes, parts.settings.window());
        let mut replica = Replica::open(parts, storage, found, seed)?;
        replica.outgoing.takes_turns = true;
        replica.store.may_export = false;
        replica.store.replaces_copies = true;
        replica.store.drop_unindexed();
        Ok(Box::new(Hosted {
            replica,
            stream,
            clock: Clock::default(),
            is_first: None,
            window,
            steering: Steering::new(seat),
            export: Export::None,
            was_quiet: false,
            is_asleep: false,
        }))
    }

    /// For a host on real time, before the first turn.
    pub(crate) fn limit_run_time(&mut self) {
        self.replica.limit_run_time();
    }

    /// Before the first turn: names the member that is to lead.
    pub(crate) fn prefer(&mut self, first: Option<NodeId>) {
        let raft = self.replica.raft().filter(|raft| raft.is_voter());
        self.is_first = raft.zip(first).map(|(raft, it)| raft.identity().node == it);
    }

    /// Precedes each use: says how far the host's clock is behind real time.
    pub(crate) const fn set_lag(&mut self, lag: Duration) {
        self.clock.host_lag = lag;
    }

    /// Starts the replica's clock.
    pub(crate) fn begin(&mut self, now: Instant, lag: Duration, budget: &mut Budget) {
        self.clock.begin(now, lag);
        self.window.enter(budget);
    }

    pub(crate) fn raft(&self) -> Option<&Machine> {
        self.replica.raft()
    }

    pub(crate) fn has_applied_all(&self) -> bool {
        self.replica.has_applied_all()
    }

    pub(crate) const fn is_asleep(&self) -> bool {
        self.is_asleep
    }

    /// The bytes of its records in the journal, or zero while a member catches up and needs them.
    /// Under load that member would otherwise begin again for ever. It takes time in proportion to
    /// the number of records.
    pub(crate) fn sheddable_bytes(&self) -> u64 {
        let (env, store) = (&self.replica.env, &self.replica.store);
        let bytes = self
            .stream
            .table()
            .locations
            .iter()
            .map(|it| it.bytes)
            .sum();
        let Some(raft) = self.raft().filter(|_| !self.is_asleep) else {
            return bytes;
        };
        let sent = self
            .replica
            .outgoing
            .snapshots()
            .map(|name| name.last.index);
        let on_disk = store.index.start().index..raft.base().index;
        let heard = Env::followers(raft).filter(|(_, it)| env.since(it.contact) < SILENCE_MAX);
        let behind = (heard.map(|(_, it)| it.matched)).filter(|it| on_disk.contains(it));
        // As on a node of its own, a much longer log is not worth keeping.
        let kept_max = store.quota.state_bytes().saturating_mul(4);
        match behind.chain(sent).next() {
            Some(_) if bytes <= kept_max => 0,
            Some(_) | None => bytes,
        }
    }

    /// Precedes each input. Returns the replica's own time.
    fn prepare(&mut self, now: Instant) -> Instant {
        self.replica.env.lag = self.clock.lag(now);
        let (now, replica) = (self.clock.read(now), &mut self.replica);
        let is_quiet = replica.raft().is_some_and(Machine::is_quiet);
        if let Some((from, until)) = replica.env.quiet.as_mut().filter(|_| is_quiet) {
            (*from, *until) = (if self.was_quiet { *from } else { now }, now);
            replica.reads.note_quiet(now);
        }
        (self.was_quiet, self.is_asleep, replica.env.now) = (is_quiet, false, now);
        now
    }

    pub(crate) fn handle_mail(&mut self, now: Instant, mail: Mail) -> Result<(), Stop> {
        // Forwarding wakes no follower, and this one must notice if its leader does not answer.
        let needs_leader = matches!(
            mail,
            Mail::Commands(..)
                | Mail::Call(
                    Request::Command(_)
                        | Request::AboveQuota(_)
                        | Request::Verify
                        | Request::Probe(..),
                    ..
                )
        );
        let woken = if needs_leader { self.wake(now) } else { Ok(()) };
        let now = self.prepare(now);
        self.replica.handle_mail(now, mail).and(woken)
    }

    pub(crate) fn handle_frame(
        &mut self,
        turn: Turn<'_>,
        from: NodeId,
        frame: &[u8],
    ) -> Result<(), Stop> {
        let now = self.prepare(turn.now);
        if self.handle_claim(from, frame) {
            return Ok(());
        }
        // A candidate asks again unless it is refused, and in a moment this member would not refuse.
        let is_early = self.is_first.is_some()
            && now < Instant::ZERO.saturating_add(self.replica.env.election_min);
        if is_early && self.raft().is_some_and(|raft| raft.is_campaign(frame)) {
            return Ok(());
        }
        (self.window).make_room(&mut self.replica, frame.len(), turn.budget);
        mem::swap(&mut self.replica.env.frame, turn.frame);
        let handled = self.replica.handle_frame(now, from, frame, turn.link);
        mem::swap(&mut self.replica.env.frame, turn.frame);
        self.window.count_queues(&self.replica, turn.budget);
        handled
    }

    /// Ends the quiet. A follower then campaigns unless it hears its leader.
    pub(crate) fn wake(&mut self, now: Instant) -> Result<(), Stop> {
        let now = self.prepare(now);
        let raft = self.replica.machine.raft_mut();
        (raft.filter(|it| it.is_quiet())).map_or(Ok(()), |raft| Ok(raft.wake(now)?))
    }

    /// The process of a host seems to have ended.
    pub(crate) fn handle_peer_down(&mut self, now: Instant, peer: NodeId) {
        let now = self.prepare(now);
        self.replica.handle_peer_down(now, peer);
    }

    /// Drops as much of the log as a snapshot allows, whatever a member that lags still needs.
    pub(crate) fn shed_log(&mut self) {
        if let Some(raft) = self.replica.machine.raft() {
            self.replica.store.shed(raft.delivered());
        }
    }

    /// Does all pending work, and returns when the next turn is due, by the host's clock.
    pub(crate) fn serve(&mut self, turn: Turn<'_>) -> Result<Instant, Stop> {
        let (now, replica) = (self.prepare(turn.now), &mut self.replica);
        let wall = turn.wall.checked_add(self.clock.began.into());
        replica.set_wall_clock(Instant::ZERO, wall.unwrap_or(turn.wall));
        let reviews = now >= replica.report.next_review;
        if reviews {
            // The probes of all followers together must leave an election timeout without a read.
            let members = replica.raft().map_or(0, |raft| raft.members().count());
            replica.reads.probe_delay = replica.env.election_max.saturating_mul(2 * members as u64);
            // Idle time is real time. Otherwise a slowdown keeps more groups awake, and so grows.
            let interval = replica.env.heartbeat.as_micros().max(1);
            let count = replica.env.election_max.as_micros().div_ceil(interval);
            let count = u8::try_from((count / turn.slowdown).max(2)).unwrap_or(u8::MAX);
            if let (Some(raft), Ok(count)) = (raft_of(&mut replica.machine), count.try_into()) {
                raft.set_idle_heartbeats(count);
            }
        }
        if reviews || replica.store.is_wanted {
            self.export.review(replica, &mut turn.budget.exports);
        }
        self.window.fit(replica, turn.budget);
        mem::swap(&mut replica.env.frame, turn.frame);
        let served = replica.serve(now, turn.link);
        mem::swap(&mut replica.env.frame, turn.frame);
        served?;
        self.window.count_queues(replica, turn.budget);
        if reviews && self.needs_news() {
            self.wake(turn.now)?;
        }
        self.is_asleep = reviews && self.fall_asleep();
        Ok(match self.is_asleep {
            true => self.next_verification(turn.now),
            false => self.next_turn(turn.now, turn.slowdown),
        })
    }

    /// When a sleeping leader wakes for `verify_interval`. The groups of a host do so at different
    /// times, up to a quarter of the interval late.
    fn next_verification(&self, now: Instant) -> Instant {
        let leads = self.raft().is_some_and(Machine::is_leader);
        let Some(interval) = self.replica.env.settings.verify_interval.filter(|_| leads) else {
            return Instant::MAX;
        };
        let (interval, last) = (Duration::from(interval), self.replica.verifier.begun.1);
        let late =
            (interval.saturating_div(1024)).saturating_mul(u64::from(self.window.seat % 256));
        let soonest = self.replica.report.next_review;
        let due = last.saturating_add(interval).saturating_add(late);
        self.clock.host_at(now, due.max(soonest))
    }

    fn next_turn(&mut self, now: Instant, slowdown: u64) -> Instant {
        let (replica, env) = (&self.replica, &self.replica.env);
        let led = replica.raft().filter(|raft| raft.leader().is_some());
        match self.is_first.take_if(|_| replica.store.log.is_some()) {
            _ if led.is_some() => self.clock.end_pause(now),
            Some(true) => self.clock.skip(now, env.election_max, Duration::ZERO),
            Some(false) => self.clock.skip(now, env.election_min, env.election_min),
            None => {}
        }
        // The regular review takes no turn of its own if one for a heartbeat comes soon.
        let mut review = replica.report.next_review;
        if review > env.now && led.is_some_and(|raft| !raft.is_quiet()) {
            review = review.saturating_add(env.heartbeat.min(REVIEW_INTERVAL_MAX));
        }
        // Deadlines are in real time, and pass while this clock is slowed or stands still.
        let left = replica.deadlines.next.saturating_since(env.real());
        let left = Duration::from_micros(left.as_micros().div_ceil(slowdown));
        let timer = self.clock.host_at(now, replica.first_timer(review));
        timer.min(now.saturating_add(left))
    }

    /// Frees the buffers, and says whether the status is final and nothing else needs a timer.
    fn fall_asleep(&mut self) -> bool {
        let replica = &mut self.replica;
        // A group of one has no heartbeats to stop.
        let is_alone = |raft: &Machine| raft.is_established() && raft.members().count() == 1;
        let is_quiet = |raft: &Machine| {
            (raft.is_quiet() || (is_alone(raft) && self.window.is_idle(&replica.env)))
                && raft.delivered() == raft.last().index
        };
        let is_idle = replica.machine.raft().is_some_and(is_quiet)
            && replica.report.next_review > replica.env.now
            && replica.env.jobs.is_empty()
            && replica.deadlines.is_empty()
            && replica.vitals.alarms.is_empty()
            && replica.closing.is_none()
            && !self.steering.is_busy
            && matches!(self.export, Export::None)
            && self.window.is_smallest()
            && replica.waiting().is_none()
            && replica.proposals.trim()
            && replica.applying.trim()
            && replica.outgoing.trim()
            && replica.store.trim();
        if is_idle {
            replica.deadlines.trim();
            replica.env.shared.trim();
            replica.env.message = Vec::new();
            self.stream.table().cached.clear();
        }
        is_idle
    }

    pub(crate) fn poll_job(&mut self) -> Option<Job> {
        self.replica.poll_job()
    }

    /// Ends all calls, and returns what the replica has of the host's. After a panic that may be the
    /// buffer for frames.
    pub(crate) fn halt(&mut self, stop: &Stop, frame: &mut Vec<u8>, budget: &mut Budget) {
        if frame.is_empty() {
            mem::swap(&mut self.replica.env.frame, frame);
        }
        self.window.leave(budget);
        self.export.end(&mut budget.exports);
        self.replica.halt(stop);
    }
}
