//! The logic of a host of many groups, as a sans-IO state machine.
//!
//! The runtime passes it packets, calls [`serve`](Core::serve), runs its [tasks](Task) and posts
//! them back to its [mailbox](Channels), and waits until [`poll_timeout`](Core::poll_timeout).
//! After an error the runtime [halts](Core::halt) it.
//!
//! A replica is identified by the number of its slot in the [catalog](super::catalog), and does its
//! work in *turns*, one replica at a time.

mod additions;
mod alarms;
mod cluster;
mod fetches;
mod health;
mod replicas;
mod shutdown;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::SystemTime;

use clocks::{Duration, Instant};
use node_io::peer::Contact;
use node_io::sorted::SortedMap;
use quorum::NodeId;
use raft_core::GroupId;

use super::catalog::{CATALOG, Command};
use super::channels::{Channels, Mail};
use super::checks::{Checks, HostCall};
use super::files::HostDirectory;
use super::inquiries::Inquiries;
use super::journal::{Commit, Journal, Usage};
use super::links::{HEADER_BYTES, Packet};
use super::peers::Peers;
use super::requests::Requests;
use super::setup::Setup;
use super::slowdown::IDLE_TURN_WEIGHT;
use super::table::{BUSY_PAUSE, Table};
use super::task::{Lane, Task};
use super::view::{Feed, View};
use crate::server::Stop;
use crate::server::calls::call::Reply;
use crate::server::channels::mailbox::{self, Shared};
use crate::server::jobs::Work;
use crate::server::link::Link;
use crate::server::replica::hosted::{Budget, Hosted, Progress, Turn};
use crate::server::storage::Storage;
use fetches::{Fetches, fetched_for};

/// `serve` returns after this many turns, or after a quarter of a heartbeat interval, so that the
/// replicas' records get written and incoming frames get read.
const TURNS_MAX: usize = 256;

/// A whole host. Unlike a standalone node, it has one replica for each of many groups.
pub(crate) struct Core {
    setup: Arc<Setup>,
    channels: Arc<Channels>,
    /// The time on the clock of the groups, which [may be slowed](super::slowdown). The runtime
    /// uses real time.
    now: Instant,
    /// Gives each replica its seed.
    random: clocks::Jitter,
    /// The replicas, with their run queue and timers.
    table: Table,
    files: HostDirectory,
    /// The bytes of all queued calls that did not fit into their groups' own small queues.
    queued_bytes: Arc<AtomicUsize>,
    /// `None` while a task is writing it.
    journal: Option<Box<Journal>>,
    /// The journal's usage after its last write.
    usage: Usage,
    /// Collects the input of the journal's next write.
    commit: Commit,
    /// The tasks that the runtime has yet to take.
    tasks: VecDeque<Task>,
    /// The reads for members that catch up, by receiving host.
    fetches: SortedMap<NodeId, Fetches>,
    /// This host's copy of the catalog.
    view: View,
    /// The updates that the catalog's replica on this host has applied.
    feed: Feed,
    peers: Peers,
    requests: Requests,
    /// The `ok_to_stop` calls made at this host. `inquiries` answers those of all hosts.
    checks: Checks,
    inquiries: Inquiries,
    summary: health::Summary,
    reach: health::Reach,
    additions: additions::Additions,
    alarms: alarms::Alarms,
    /// By group id: the epoch and the progress of groups that this host leads, until they are
    /// reported to the catalog.
    progress: BTreeMap<u32, (u64, Progress)>,
    /// The group ids and slot numbers of replicas that have stopped because their groups removed
    /// them.
    removed: Vec<(u32, u32)>,
    /// Whether replicas are opened and removed as the catalog says. That pauses while the catalog
    /// lists another directory for this host.
    follows_catalog: bool,
    /// The reply of the request that the host itself has in flight. See `own_command`.
    own_request: Option<Reply>,
    /// The slot numbers of the replicas to wake, each with the host whose process has ended, if
    /// that is the cause.
    waking: VecDeque<(u32, Option<NodeId>)>,
    timers: Timers,
    /// The hosts or their addresses may have changed since the last `poll_hosts`.
    has_new_hosts: bool,
    /// The real time at which a graceful shutdown ends at the latest.
    shutdown_deadline: Option<Instant>,
    /// The mail that `collect` has taken, until `serve` handles it.
    mail: Mail,
    /// A reused buffer for the mail of the replica whose turn it is.
    replica_mail: Vec<mailbox::Mail>,
}

/// Times on the clock of the groups.
#[derive(Default)]
struct Timers {
    /// When the next heartbeats are sent, and the other periodic work is done.
    heartbeat: Instant,
    /// When the next batch of replicas may be woken.
    waking: Instant,
    /// No further `Message::Pull` is sent before this.
    pull: Instant,
    /// `shed_logs` does nothing before this.
    shedding: Instant,
    /// When the last write of the journal began.
    journal: Instant,
    /// When to retry the fetches that a link's backlog holds back.
    fetches: Option<Instant>,
}

impl Core {
    /// Reads the directory, and queues the tasks that open the replicas. `seed` must differ at
    /// every start. The host's clock begins at zero.
    pub(crate) fn open(setup: Arc<Setup>, storage: Storage, seed: u64) -> io::Result<Self> {
        let settings = &setup.settings;
        let mut random = clocks::Jitter::new(seed);
        let files = HostDirectory::open(storage.clone())?;
        let mut journal = Box::new(Journal::open(storage, setup.log_bytes_max)?);
        let mut core = Core {
            channels: Channels::new(Shared::new(setup.id, settings.queue_bytes_max)),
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
            fetches: SortedMap::new(),
            feed: Feed::default(),
            // The start id is never zero, which in a heartbeat's echo means "not heard yet".
            peers: Peers::new(
                setup.id,
                random.next_u64() | 1,
                settings.election_timeout_min.into(),
            ),
            requests: Requests::default(),
            checks: Checks::default(),
            inquiries: Inquiries::default(),
            summary: health::Summary::default(),
            reach: health::Reach::default(),
            additions: additions::Additions::default(),
            alarms: alarms::Alarms::default(),
            progress: BTreeMap::new(),
            removed: Vec::new(),
            follows_catalog: false,
            own_request: None,
            waking: VecDeque::new(),
            timers: Timers::default(),
            has_new_hosts: true,
            shutdown_deadline: None,
            mail: Mail::default(),
            replica_mail: Vec::new(),
            random,
            setup,
        };

        core.check_owner()?;
        core.follow_catalog(Vec::new());
        Ok(core)
    }

    /// The longest frame of a replica. It leaves room for the header of the packet.
    fn frame_bytes(setup: &Setup) -> usize {
        setup.settings.frame_bytes() - HEADER_BYTES
    }

    pub(crate) const fn channels(&self) -> &Arc<Channels> {
        &self.channels
    }

    /// The cluster, once a durable record names it.
    pub(crate) fn cluster(&self) -> Option<GroupId> {
        self.view.cluster().map(GroupId::new)
    }

    /// Returns the hosts and their addresses, if they may have changed since the last call.
    pub(crate) fn poll_hosts(&mut self) -> Option<SortedMap<NodeId, String>> {
        let catalog = self.view.catalog.as_ref()?;
        let hosts = mem::take(&mut self.has_new_hosts).then_some(&catalog.hosts)?;
        let hosts = hosts
            .iter()
            .map(|(id, host)| (NodeId::new(*id), host.address.clone()));
        Some(hosts.collect())
    }

    /// Tells the host that the wall clock shows `wall` at the real time `now`.
    pub(crate) fn set_wall_clock(&mut self, now: Instant, wall: SystemTime) {
        let since_start = now.saturating_since(Instant::ZERO).into();
        self.table.wall = wall.checked_sub(since_start).unwrap_or(wall);
    }

    pub(crate) fn poll_task(&mut self) -> Option<Task> {
        self.tasks.pop_front()
    }

    /// Returns the lane (thread pool) for a task. The catalog has a lane of its own, so that it can
    /// still destroy or move groups whose tasks hang.
    pub(crate) fn lane_of(&self, task: &Task) -> Lane {
        match task.slot() {
            Some(slot) if self.table.slots.get(&CATALOG) == Some(&slot) => Lane::Catalog,
            Some(_) | None => task.lane(),
        }
    }

    /// Whether a task is the work of one group, and is expected to be quick.
    pub(super) fn is_quick(&self, task: &Task) -> bool {
        match task {
            Task::Journal(journal, _) => journal.is_quick(),
            Task::Job(slot, job) => {
                let entry = self.table.entries.get(slot);
                !job.is_long() && entry.is_some_and(|entry| entry.probation.is_over())
            }
            Task::Open(..) | Task::Opened(..) | Task::Close(..) | Task::Closed(_) => false,
        }
    }

    /// Returns the real time at which `serve` is next due.
    pub(crate) fn poll_timeout(&self) -> Instant {
        let waking = (!self.waking.is_empty()).then_some(self.timers.waking);
        let timers = [waking, self.timers.fetches];
        let first = self.table.poll_timeout().min(self.timers.heartbeat);
        let first = timers.into_iter().flatten().fold(first, Instant::min);
        let first = self.table.slowdown.real_at(first);
        first.min(self.shutdown_deadline.unwrap_or(Instant::MAX))
    }

    /// Handles a packet from another host, which has arrived at the real time `now`.
    pub(crate) fn handle_packet(
        &mut self,
        now: Instant,
        from: NodeId,
        bytes: &[u8],
        link: &mut dyn Link,
    ) {
        let now = self.set_time(now);
        let Some((cluster, packet)) = Packet::read(bytes) else {
            return;
        };
        // Drop the packets of another cluster. A host that has no cluster yet may talk to any.
        let own = self.view.cluster();
        if own.zip(cluster).is_some_and(|(own, other)| own != other) {
            return;
        }

        self.peers.note_heard(now, from);
        match packet {
            Packet::Message(message) => self.handle_message(from, cluster, message, link),
            // A frame for an unknown group is dropped. Only the catalog creates replicas: one that
            // a delayed frame created would have forgotten its vote.
            Packet::Frame(group, frame) => {
                if let Some(&slot) = self.table.slots.get(&group) {
                    let handle = |replica: &mut Hosted, turn: Turn<'_>| {
                        replica.handle_frame(turn, from, frame)
                    };
                    self.table.call(slot, (now, link), handle);
                    self.table.schedule(slot);
                }
            }
        }
    }

    /// Records that a long transfer to or from `host` has advanced.
    ///
    /// The transfer's group is unknown, so this must not count as a heartbeat within any group.
    /// Instead the link is marked as slow, and the heartbeats of the groups that wait for it
    /// overtake the transfer.
    pub(crate) fn handle_contact(&mut self, now: Instant, host: NodeId, contact: Contact) {
        let now = self.set_time(now);
        self.peers.note_heard(now, host);
        if contact == Contact::Receiving {
            self.table.links.slow.insert(host, now);
        }
    }

    /// Advances the clock of the groups to the time `real`, and returns its reading.
    fn set_time(&mut self, real: Instant) -> Instant {
        self.now = self.table.slowdown.read(real);
        self.now
    }

    /// Takes the mail. Call it before [`serve`](Self::serve), and read the clock in between: a
    /// command must not get a timestamp from before its call.
    pub(crate) fn collect(&mut self) {
        self.channels.collect(&mut self.mail);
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

        // Give the ready replicas a turn each. One that becomes ready meanwhile waits for the next
        // call.
        self.set_time(clock());
        let interval = Duration::from(self.setup.settings.heartbeat_interval);
        let began = self.table.slowdown.real();
        let until = began.saturating_add(interval.saturating_div(4));
        for _ in 0..self.table.ready_len().min(TURNS_MAX) {
            if let Some(slot) = self.table.poll_ready() {
                self.serve_replica(slot, clock, link);
            }
            if self.table.slowdown.real() >= until {
                break;
            }
        }

        while let Some(slot) = self.table.budget.comparisons.poll_turn(self.now) {
            self.table.schedule(slot);
        }
        self.answer_requests(link);
        while let Some(slot) = self.table.stopped.pop() {
            self.handle_stopped(slot)?;
        }
        self.start_fetches(link);
        // After all turns, so that their records share one sync.
        self.start_journal();
        self.review_health();
        self.advance_shutdown()
    }

    fn handle_mail(&mut self, link: &mut dyn Link) -> Result<(), Stop> {
        for slot in self.mail.woken.drain(..) {
            if let Some(entry) = self.table.schedule(slot) {
                entry.has_mail = true;
            }
        }
        self.register_calls();
        for (host_call, reply, timeout) in mem::take(&mut self.mail.calls) {
            match host_call {
                HostCall::Change(Command::AddHost(host, address)) => {
                    self.begin_addition((host, address), reply, timeout.into(), link)
                }
                HostCall::Change(command) => self.request(command, reply, timeout.into()),
                HostCall::Check(host, purpose) => {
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

    /// Takes the journal back from its task, and returns the written jobs to their replicas. A
    /// failed write stops the whole host.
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

        for (slot, log) in journal.commit.logs.drain(..) {
            self.give_back(slot, Work::Journal(log).into(), link);
        }
        self.usage = journal.usage;
        self.journal = Some(journal);

        // The host acts on a change of the catalog only now that it is durable.
        if let Some(changed) = self.view.handle_written().map_err(Stop::storage)? {
            self.follow_catalog(changed);
        }
        Ok(())
    }

    /// Gives a replica one turn: passes it its mail, *steers* its members and leader towards the
    /// placement in the catalog, lets it do its work, and collects its jobs.
    fn serve_replica(&mut self, slot: u32, clock: &dyn Fn() -> Instant, link: &mut dyn Link) {
        let entry = self.table.entries.get_mut(&slot);
        let Some(entry) = entry.filter(|entry| entry.replica.is_some()) else {
            return;
        };
        let id = entry.group;
        let writes_before = self.commit.logs.len();

        let has_mail = mem::take(&mut entry.has_mail);
        let mut has_more_mail = false;
        if has_mail {
            entry.shared.collect(&mut self.replica_mail);
            // Mail that arrives between these two calls triggers no wake-up.
            has_more_mail = !entry.shared.fall_asleep();
            // A command must not get a timestamp from before its call, since leases count from it.
            self.now = self.table.slowdown.read(clock());
        }
        let now = self.now;

        // Steer at most four times in a heartbeat interval. A quiescent replica is always steered,
        // because a leader that has become quiescent may get no further turn.
        let raft = entry.raft();
        let steers = now >= entry.next_steering || raft.is_some_and(|raft| raft.is_quiet());
        if steers && raft.is_some() {
            let interval = Duration::from(self.setup.settings.heartbeat_interval);
            entry.next_steering = now.saturating_add(interval.saturating_div(4));
        }
        let group = self
            .view
            .group(id)
            .filter(|_| steers && self.shutdown_deadline.is_none());

        let mut jobs = Vec::new();
        let peers = &self.peers;
        let mail = &mut self.replica_mail;
        let progress = &mut self.progress;
        let logs = &mut self.commit.logs;
        let served = self.table.call(slot, (now, link), |replica, turn| {
            replica.register_calls(now, mail);
            mail.drain(..)
                .try_for_each(|mail| replica.handle_mail(now, mail))?;

            let is_down = |host| peers.is_down(host);
            if let Some(group) = group
                && let Some(new_progress) = replica.steer(now, turn.link, group, &is_down)?
            {
                progress.insert(id, (group.epoch, new_progress));
            }

            let due = replica.serve(turn)?;
            while let Some(job) = replica.poll_job() {
                match job.work {
                    Work::Journal(log) => logs.push((slot, log)),
                    _ => jobs.push(job),
                }
            }
            Ok(due)
        });

        if let Some((due, was_busy)) = served {
            // No event says when a busy link has room again, so poll it.
            let retry = was_busy.then(|| now.saturating_add(BUSY_PAUSE));
            let due = retry.map_or(due, |retry| retry.min(due));
            self.table.set_timer(slot, due);
        }
        if has_more_mail && let Some(entry) = self.table.schedule(slot) {
            entry.has_mail = true;
        }

        // Measure the turn, so that the host can slow its clock when it is overloaded.
        let ended = clock();
        let is_idle = !has_mail && jobs.is_empty() && self.commit.logs.len() == writes_before;
        let weight = if is_idle { IDLE_TURN_WEIGHT } else { 1 };
        self.table.slowdown.note_turn(ended, weight);
        self.set_time(ended);

        for job in jobs {
            self.table
                .entries
                .entry(slot)
                .and_modify(|entry| entry.tasks_in_flight += 1);
            match fetched_for(&job) {
                // Reads for a member that catches up are limited by `start_fetches`.
                Some(to) => {
                    let fetches = self.fetches.entry(to).or_default();
                    fetches.waiting.push_back((slot, job));
                }
                None => self.tasks.push_back(Task::Job(slot, job)),
            }
        }
    }

    /// Starts a write of the journal, if there is work for one and none is in flight.
    fn start_journal(&mut self) {
        let Some(journal) = &mut self.journal else {
            return;
        };
        self.view.write(&mut self.commit);
        if !self.commit.is_empty() || journal.can_shrink() {
            mem::swap(&mut journal.commit, &mut self.commit);
            self.timers.journal = self.now;
            let journal = self.journal.take();
            self.tasks
                .extend(journal.map(|journal| Task::Journal(journal, Ok(()))));
        }
    }
}
