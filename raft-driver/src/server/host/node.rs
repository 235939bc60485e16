//! A host of many groups, as a sans-IO machine.
//!
//! Its runtime passes it packets, calls [`serve`](Node::serve), runs its [tasks](Task) and posts them
//! back to its [board](Board), and waits until [`poll_timeout`](Node::poll_timeout). After an error
//! the runtime [halts](Node::halt) it.

mod cluster;
mod fetches;
mod health;
mod replicas;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::SystemTime;

use clocks::{Duration, Instant};
use node_io::peer::{Contact, Predecessor};
use quorum::NodeId;
use raft_core::GroupId;

use super::board::{Board, Mail};
use super::catalog::CATALOG;
use super::checks::{Checks, Order};
use super::files::Files;
use super::journal::{Commit, Journal, Usage};
use super::links::{HEADER_BYTES, Packet};
use super::pace::IDLE_TURN_WEIGHT;
use super::peers::Peers;
use super::probes::Probes;
use super::requests::Requests;
use super::setup::Setup;
use super::table::{BUSY_PAUSE, Table};
use super::task::{Lane, Task};
use super::view::{Feed, View};
use crate::network::Link;
use crate::server::Stop;
use crate::server::call::Reply;
use crate::server::job::Work;
use crate::server::prelude::*;
use crate::server::replica::hosted::{Budget, Hosted, Progress, Turn};
use crate::server::shared::{self, Shared};
use crate::server::storage::Storage;
use fetches::{Fetches, fetched_for};

/// After this many replicas, or a quarter of a heartbeat interval, a turn ends, so that their records
/// are written and frames are read.
const TURNS_MAX: usize = 256;

pub(crate) struct Node {
    setup: Arc<Setup>,
    board: Arc<Board>,
    /// By the clock of the groups, which [may be slowed](super::pace). The runtime uses real time.
    now: Instant,
    /// Gives each replica its seed.
    random: clocks::Jitter,
    table: Table,
    files: Files,
    /// The memory of all calls that exceed their groups' own queues.
    queued_bytes: Arc<AtomicUsize>,
    /// `None` while it is written.
    journal: Option<Box<Journal>>,
    usage: Usage,
    commit: Commit,
    tasks: VecDeque<Task>,
    fetches: BTreeMap<NodeId, Fetches>,
    view: View,
    feed: Feed,
    peers: Peers,
    requests: Requests,
    checks: Checks,
    probes: Probes,
    summary: health::Summary,
    /// The progress of groups that this host leads, until it is reported.
    progress: BTreeMap<u32, (u64, Progress)>,
    /// The groups and seats of replicas that have stopped because they were removed.
    removed: Vec<(u32, u32)>,
    /// The replicas are those of the catalog. They are not while it lists another directory.
    is_in_step: bool,
    /// The host's own request in flight.
    own_request: Option<Reply>,
    /// The replicas to wake, each perhaps with a host whose process has ended.
    waking: VecDeque<(u32, Option<NodeId>)>,
    timers: Timers,
    /// The hosts and their addresses have changed.
    has_new_hosts: bool,
    /// The real time at which a graceful shutdown ends at the latest.
    closing: Option<Instant>,
    /// The cluster whose backups were restored, until the runtime has taken it.
    pub(super) predecessor: Option<Predecessor>,
    mail: Mail,
    replica_mail: Vec<shared::Mail>,
}

#[derive(Default)]
struct Timers {
    heartbeat: Instant,
    waking: Instant,
    /// No other request for the catalog is sent before this.
    pull: Instant,
    shedding: Instant,
    /// When the last write of the journal began.
    journal: Instant,
    fetches: Option<Instant>,
}

impl Node {
    /// Reads the directory, and gives out the tasks that open the replicas. `seed` differs at every
    /// start. The host's clock begins at zero.
    pub(crate) fn open(setup: Arc<Setup>, storage: Storage, seed: u64) -> io::Result<Self> {
        let (settings, mut random) = (&setup.settings, clocks::Jitter::new(seed));
        let files = Files::open(storage.clone())?;
        let mut journal = Box::new(Journal::open(storage, setup.log_bytes_max)?);
        let mut node = Node {
            board: Board::new(Shared::new(setup.id, settings.queue_bytes_max)),
            now: Instant::ZERO,
            table: Table::new(
                Self::frame_bytes(&setup),
                Budget::new(setup.memory_bytes_max),
            ),
            files,
            queued_bytes: Arc::default(),
            view: View::open(&mut journal, random.next_u64())?,
            usage: journal.usage,
            journal: Some(journal),
            commit: Commit::default(),
            tasks: VecDeque::new(),
            fetches: BTreeMap::new(),
            feed: Feed::default(),
            peers: Peers::new(random.next_u64() | 1, settings.election_timeout_min.into()),
            requests: Requests::default(),
            checks: Checks::default(),
            probes: Probes::default(),
            summary: health::Summary::default(),
            progress: BTreeMap::new(),
            removed: Vec::new(),
            is_in_step: false,
            own_request: None,
            waking: VecDeque::new(),
            timers: Timers::default(),
            has_new_hosts: true,
            closing: None,
            predecessor: None,
            mail: Mail::default(),
            replica_mail: Vec::new(),
            random,
            setup,
        };
        node.check_owner()?;
        node.follow_catalog(Vec::new());
        Ok(node)
    }

    fn frame_bytes(setup: &Setup) -> usize {
        setup.settings.frame_bytes() - HEADER_BYTES
    }

    pub(crate) const fn board(&self) -> &Arc<Board> {
        &self.board
    }

    /// The cluster, once a durable record names it.
    pub(crate) fn cluster(&self) -> Option<GroupId> {
        self.view.cluster().map(GroupId::new)
    }

    /// The hosts and their addresses, if those may have changed.
    pub(crate) fn poll_hosts(&mut self) -> Option<BTreeMap<NodeId, String>> {
        let catalog = self.view.catalog.as_ref()?;
        let hosts = mem::take(&mut self.has_new_hosts).then_some(&catalog.hosts)?;
        let hosts = (hosts.iter()).map(|(id, it)| (NodeId::new(*id), it.address.clone()));
        Some(hosts.collect())
    }

    pub(crate) fn set_wall_clock(&mut self, now: Instant, wall: SystemTime) {
        let since_start = now.saturating_since(Instant::ZERO).into();
        self.table.wall = wall.checked_sub(since_start).unwrap_or(wall);
    }

    pub(crate) fn poll_task(&mut self) -> Option<Task> {
        self.tasks.pop_front()
    }

    /// The catalog has a lane of its own, so that it can destroy or move the groups that hang.
    pub(crate) fn lane_of(&self, task: &Task) -> Lane {
        match task.seat() {
            Some(seat) if self.table.seats.get(&CATALOG) == Some(&seat) => Lane::Catalog,
            Some(_) | None => task.lane(),
        }
    }

    pub(crate) fn poll_timeout(&self) -> Instant {
        let waking = Some(self.timers.waking).filter(|_| !self.waking.is_empty());
        let timers = [waking, self.timers.fetches];
        let first = self.table.poll_timeout().min(self.timers.heartbeat);
        let first = timers.into_iter().flatten().fold(first, Instant::min);
        (self.table.pace.real_at(first)).min(self.closing.unwrap_or(Instant::MAX))
    }

    pub(crate) fn handle_packet(
        &mut self,
        now: Instant,
        from: NodeId,
        bytes: &[u8],
        link: &mut dyn Link,
    ) {
        let now = self.set_time(now);
        let (own, Some((cluster, packet))) = (self.view.cluster(), Packet::read(bytes)) else {
            return;
        };
        if own.zip(cluster).is_some_and(|(own, other)| own != other) {
            return;
        }
        self.peers.note_heard(now, from);
        match packet {
            Packet::Message(message) => self.handle_message(from, cluster, message, link),
            // Only the catalog creates a replica. One that a late frame created would have no vote.
            Packet::Frame(group, frame) => {
                if let Some(&seat) = self.table.seats.get(&group) {
                    let handle =
                        |it: &mut Hosted, turn: Turn<'_>| it.handle_frame(turn, from, frame);
                    self.table.call(seat, (now, link), handle);
                    self.table.schedule(seat);
                }
            }
        }
    }

    /// A long transfer has advanced. It is not known whose, so it must not count as contact within
    /// any group. Instead the heartbeats of the groups that wait for the link overtake it.
    pub(crate) fn handle_contact(&mut self, now: Instant, host: NodeId, contact: Contact) {
        let now = self.set_time(now);
        self.peers.note_heard(now, host);
        if contact == Contact::Receiving {
            self.table.links.slow.insert(host, now);
        }
    }

    fn set_time(&mut self, real: Instant) -> Instant {
        self.now = self.table.pace.read(real);
        self.now
    }

    /// Takes the mail. Call it before [`serve`](Self::serve), and read the clock in between: a command
    /// must not get a time from before its call.
    pub(crate) fn collect(&mut self) {
        self.board.collect(&mut self.mail);
    }

    /// Does all pending work, or a bounded part of it.
    pub(crate) fn serve(
        &mut self,
        clock: &dyn Fn() -> Instant,
        link: &mut dyn Link,
    ) -> Result<(), Stop> {
        self.set_time(clock());
        self.handle_mail(link)?;
        self.serve_cluster(link);
        self.table.handle_timeout(self.now);
        self.set_time(clock());
        let interval = Duration::from(self.setup.settings.heartbeat_interval);
        let until = self
            .table
            .pace
            .real()
            .saturating_add(interval.saturating_div(4));
        for _ in 0..self.table.ready_len().min(TURNS_MAX) {
            if let Some(seat) = self.table.poll_ready() {
                self.serve_replica(seat, clock, link);
            }
            if self.table.pace.real() >= until {
                break;
            }
        }
        self.answer_requests(link);
        while let Some(seat) = self.table.stopped.pop() {
            self.handle_stopped(seat)?;
        }
        self.start_fetches(link);
        self.start_journal();
        self.close()
    }

    fn handle_mail(&mut self, link: &mut dyn Link) -> Result<(), Stop> {
        for seat in self.mail.woken.drain(..) {
            (self.table.schedule(seat).into_iter()).for_each(|entry| entry.has_mail = true);
        }
        self.predecessor = self.predecessor.take().or(self.mail.predecessor.take());
        for (order, reply, timeout) in mem::take(&mut self.mail.calls) {
            match order {
                Order::Change(command) => self.request(command, reply, timeout.into()),
                Order::Check(host, purpose) => {
                    self.begin_check(host, purpose, reply, timeout.into(), link)
                }
            }
        }
        while let Some(task) = self.mail.done.pop() {
            match task {
                Task::Journal(journal, written) => self.handle_written(journal, written, link)?,
                task => self.handle_done(task, link),
            }
        }
        Ok(())
    }

    fn handle_written(
        &mut self,
        mut journal: Box<Journal>,
        written: Result<(), Stop>,
        link: &mut dyn Link,
    ) -> Result<(), Stop> {
        written.map_err(|stop| match stop {
            Stop::Storage(kind, why) => {
                Stop::Storage(kind, format!("the journal of all groups has failed: {why}"))
            }
            stop => stop,
        })?;
        for (seat, log) in journal.commit.logs.drain(..) {
            self.give_back(seat, Work::Journal(log).into(), link);
        }
        (self.usage, self.journal) = (journal.usage, Some(journal));
        if let Some(changed) = self.view.handle_written().map_err(Stop::storage)? {
            self.follow_catalog(changed);
        }
        Ok(())
    }

    fn serve_replica(&mut self, seat: u32, clock: &dyn Fn() -> Instant, link: &mut dyn Link) {
        let Some(entry) = (self.table.entries.get_mut(&seat)).filter(|it| it.replica.is_some())
        else {
            return;
        };
        let (id, mut has_more) = (entry.group, false);
        let (has_mail, writes) = (mem::take(&mut entry.has_mail), self.commit.logs.len());
        if has_mail {
            entry.shared.collect(&mut self.replica_mail);
            has_more = !entry.shared.fall_asleep();
            // A command must not get a time from before its call, since leases count from it.
            self.now = self.table.pace.read(clock());
        }
        let now = self.now;
        // A leader that has fallen quiet may get no further turn.
        let raft = entry.replica.as_ref().and_then(|it| it.raft());
        let steers = now >= entry.next_steering || raft.is_some_and(|it| it.is_quiet());
        if steers && raft.is_some() {
            let interval = Duration::from(self.setup.settings.heartbeat_interval);
            entry.next_steering = now.saturating_add(interval.saturating_div(4));
        }
        let catalog = self
            .view
            .catalog
            .as_ref()
            .filter(|_| steers && self.closing.is_none());
        let group = catalog.and_then(|it| it.groups.get(&id));
        let (peers, mail, mut jobs) = (&self.peers, &mut self.replica_mail, Vec::new());
        let (me, progress, logs) = (self.setup.id, &mut self.progress, &mut self.commit.logs);
        let served = self.table.call(seat, (now, link), |replica, turn| {
            // Every call has to reach the replica, which ends it.
            let handled = mail.drain(..).map(|mail| replica.handle_mail(now, mail));
            handled.fold(Ok(()), Result::and)?;
            let is_down = |it| it != me && !peers.is_up(it);
            if let Some(group) = group
                && let Some(made) = replica.steer(now, turn.link, group, &is_down)?
            {
                progress.insert(id, (group.epoch, made));
            }
            let due = replica.serve(turn)?;
            while let Some(job) = replica.poll_job() {
                match job.work {
                    Work::Journal(log) => logs.push((seat, log)),
                    _ => jobs.push(job),
                }
            }
            Ok(due)
        });
        if let Some((due, was_busy)) = served {
            let retry = was_busy.then(|| now.saturating_add(BUSY_PAUSE));
            self.table
                .set_timer(seat, retry.map_or(due, |it| it.min(due)));
        }
        if has_more && let Some(entry) = self.table.schedule(seat) {
            entry.has_mail = true;
        }
        let ended = clock();
        let is_idle = !has_mail && jobs.is_empty() && self.commit.logs.len() == writes;
        (self.table.pace).note_turn(ended, if is_idle { IDLE_TURN_WEIGHT } else { 1 });
        self.set_time(ended);
        for job in jobs {
            (self.table.entries.entry(seat)).and_modify(|entry| entry.away += 1);
            match fetched_for(&job) {
                Some(to) => (self.fetches.entry(to).or_default().waiting).push_back((seat, job)),
                None => self.tasks.push_back(Task::Job(seat, job)),
            }
        }
    }

    fn start_journal(&mut self) {
        let Some(journal) = &mut self.journal else {
            return;
        };
        self.view.write(&mut self.commit);
        if !self.commit.is_empty() || journal.has_chores() {
            mem::swap(&mut journal.commit, &mut self.commit);
            self.timers.journal = self.now;
            let journal = self.journal.take();
            (self.tasks).extend(journal.map(|it| Task::Journal(it, Ok(()))));
        }
    }

    /// Shuts each replica down as a node of its own would, and then ends in [`Stop::Shutdown`].
    fn close(&mut self) -> Result<(), Stop> {
        let (entries, real) = (|| self.table.entries.values(), self.table.pace.real());
        match self.closing {
            None if self.board.life.is_closed() => {
                entries().for_each(|entry| entry.shared.post(shared::Mail::Shutdown));
                let time = Duration::from(self.setup.settings.election_timeout_min);
                self.closing = Some(real.saturating_add(time.saturating_mul(3)));
                self.timers.heartbeat = self.now;
                Ok(())
            }
            Some(until) if real >= until => Err(Stop::Shutdown),
            Some(_) if self.table.counts.running == 0 => match self.table.of_group(CATALOG) {
                Some((_, entry)) if entry.replica.is_some() => Ok(()),
                Some(_) | None => Err(Stop::Shutdown),
            },
            Some(_) | None => Ok(()),
        }
    }

    /// Says why the host has stopped, ends all calls and cancels long tasks. It is not served again.
    pub(crate) fn halt(&mut self, stop: &Stop) {
        self.board.life.close(stop);
        self.board.fail_calls();
        for (_, reply, _) in self.mail.calls.drain(..) {
            reply.fail(crate::server::Error::Stopped(stop.clone()));
        }
        self.requests.fail(None, stop);
        self.checks.fail(stop);
        for seat in self.table.entries.keys().copied().collect::<Vec<_>>() {
            self.table.stop(seat, stop.clone());
        }
        self.publish();
    }

    /// Closes the journal and drops the states. Call it after [`halt`](Self::halt), when no task runs.
    pub(crate) fn finish(mut self) {
        let mut done = mem::take(&mut self.mail.done);
        self.collect();
        done.extend(self.mail.done.drain(..).chain(self.tasks.drain(..)));
        for task in done {
            match task {
                Task::Journal(journal, Ok(())) => self.journal = Some(journal),
                close @ Task::Close(..) => drop(close.run()),
                other => Task::discard(other),
            }
        }
        if let (Some(mut journal), Some(Stop::Shutdown)) =
            (self.journal.take(), self.board.life.stop())
            && let Err(error) = journal.close()
        {
            tracing::warn!("the journal was not closed: {error}");
        }
        let entries = mem::take(&mut self.table.entries);
        drop(self);
        for entry in entries.into_values() {
            Task::discard(entry.remains);
            entry.shared.finish();
        }
    }
}
