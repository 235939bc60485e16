//! The protocol between hosts: bootstrapping the cluster, heartbeats, spreading and changing the
//! catalog, and waking the groups whose members have failed or returned.
//!
//! The [catalog](crate::server::host::catalog) is the replicated table of hosts and groups. An idle
//! group is *quiet* (quiescent): it sends no heartbeats, so its host has to wake it when another
//! host fails. `self.now` is on the groups' clock, which may run slower than real time.

use std::mem;

use clocks::Duration;
use node_io::sorted::SortedSet;
use quorum::NodeId;
use raft_core::GroupId;

use super::Core;
use crate::server::Stop;
use crate::server::calls::call::{Reply, Slot};
use crate::server::host::catalog::{CATALOG, Catalog, Command, Genesis, HostState};
use crate::server::host::links::Message;
use crate::server::host::view::Update;
use crate::server::host::{Peer, Status};
use crate::server::link::Link;
use crate::server::replica::hosted::Progress;
use crate::server::sync::lock;

/// At most this many replicas are woken in each sixteenth of a heartbeat interval. Their elections
/// then share syncs, and do not crowd out the groups that have leaders.
const WAKINGS_MAX: usize = 128;
/// The most groups in one `Command::Report`.
const REPORTS_MAX: usize = 4096;
/// The most bytes that one group takes in a `Command::Report`.
const REPORT_BYTES_MAX: usize = 32;

impl Core {
    fn election_max(&self) -> Duration {
        self.setup.settings.election_timeout_max.into()
    }

    /// The real time after which a request is repeated.
    pub(super) fn request_pause(&self) -> Duration {
        self.election_max()
            .saturating_mul(self.table.slowdown.factor.into())
    }

    /// Whether this host should lead no groups: a write of its journal has stalled, its directory
    /// was deleted, or it is shutting down.
    fn is_unfit(&self) -> bool {
        let waited = self.now.saturating_since(self.timers.journal);
        let is_stalled =
            self.journal.is_none() && waited > self.setup.settings.election_timeout_min.into();
        is_stalled || self.table.is_directory_deleted || self.shutdown_deadline.is_some()
    }

    fn send(&mut self, link: &mut dyn Link, to: NodeId, message: &Message) {
        self.table.links.send(link, to, message);
    }

    /// Sends a message to any host, which may be this one.
    pub(super) fn deliver(&mut self, link: &mut dyn Link, to: NodeId, message: Message) {
        if to == self.setup.id {
            self.handle_message(to, self.view.cluster(), message, link);
        } else {
            self.send(link, to, &message);
        }
    }

    /// Handles a message from a host. `cluster` is the sender's cluster, if it has one.
    pub(super) fn handle_message(
        &mut self,
        from: NodeId,
        cluster: Option<u64>,
        message: Message,
        link: &mut dyn Link,
    ) {
        match message {
            Message::Heartbeat(heartbeat) => {
                self.peers.handle_heartbeat(from, cluster, &heartbeat);
                // Wake the groups whose replica at the sender has stopped. It may have been their
                // leader.
                let slots = heartbeat
                    .stopped
                    .iter()
                    .filter_map(|id| self.table.slots.get(id));
                self.waking.extend(slots.map(|slot| (*slot, None)));

                // If the sender has a later catalog, ask for it, unless a request is in flight.
                let known = self.view.received.map_or(0, |(_, version)| version);
                if heartbeat.version > known && self.now >= self.timers.pull {
                    self.timers.pull = self.now.saturating_add(self.election_max());
                    self.send(link, from, &Message::Pull(known));
                }
            }
            // The answer to the previous pull may still be in the link's queue.
            Message::Pull(_) if link.is_busy(from) => {}
            Message::Pull(version) => {
                if let Some(update) = self.view.since(version) {
                    self.send(link, from, &Message::Update(update));
                }
            }
            Message::Update(update) => {
                // A host without a catalog adopts the first cluster that sends it one.
                let received = self.view.received;
                if received.is_none_or(|(own, _)| Some(own) == cluster) {
                    self.view.receive(update);
                    self.timers.pull = self.now;
                }
            }
            Message::Slowdown(slowdown) => {
                let until = self.now.saturating_add(self.election_max());
                self.table.slowdown.handle_slowdown(from, slowdown, until);
            }
            // A sender that belongs to no cluster may neither change nor question this one.
            Message::Request(..) | Message::Question(_) if cluster.is_none() => {}
            Message::Question(question) if self.view.catalog.is_some() => {
                self.inquiries
                    .push(self.table.slowdown.real(), from, &question)
            }
            // Checks and requests are numbered from 1 after each restart, so replies that carry the
            // id of an earlier start of this host are dropped.
            Message::Findings((start, number), findings) if start == self.peers.start => {
                self.checks
                    .handle_findings(self.table.slowdown.real(), number, findings);
            }
            Message::Question(_) | Message::Findings(..) => {}
            Message::Request(start, number, command) => {
                self.requests.propose(from, start, number, &command);
            }
            Message::Answer(start, number, answer) => {
                if let Some(catalog) = &self.view.catalog
                    && start == self.peers.start
                {
                    self.requests.handle_answer(number, answer, catalog);
                }
            }
        }
    }

    /// Handles evidence that a host's process has ended. Call it after that host's last packets.
    pub(crate) fn handle_peer_down(&mut self, now: clocks::Instant, host: NodeId) {
        let now = self.set_time(now);
        if !self.peers.note_down(now, host) {
            return;
        }

        // Tell the replicas whose leader was on that host, and those that know no leader.
        for (slot, entry) in &self.table.entries {
            if entry
                .raft()
                .is_some_and(|raft| raft.leader().is_none_or(|leader| leader == host))
            {
                self.waking.push_back((*slot, Some(host)));
            }
        }
    }

    /// Does the host's periodic work if it is due, and reacts to changes of the other hosts.
    pub(super) fn serve_cluster(&mut self, link: &mut dyn Link) {
        if self.now >= self.timers.heartbeat {
            let interval = self.setup.settings.heartbeat_interval.into();
            self.peers.handle_timeout(self.now);

            // Adjust the speed of the groups' clock to the number of replicas that are awake.
            let counts = &self.table.counts;
            let slowed = &mut self.table.slowdown;
            let is_heard = |host| self.peers.reachable().any(|peer| peer == host);
            slowed.review(counts.running - counts.asleep, interval, is_heard);
            let real = slowed.real();
            let slowdown = u64::from(slowed.factor);
            // The timer is on the slowed clock, but the hosts' heartbeats keep their real interval.
            self.timers.heartbeat = self.now.saturating_add(interval.saturating_div(slowdown));

            self.bootstrap();
            self.send_heartbeats(link);
            let (pause, waiting) = (self.request_pause(), self.no_leader());
            for (number, command) in self.requests.handle_timeout(real, pause, &waiting) {
                self.send_request(number, command, link);
            }
            self.review_additions(link);
            self.review_checks(link);
            self.review_inquiries(link);

            // A link stops counting as slow once its transfer has made no progress for a while.
            let recent = self
                .now
                .saturating_sub(self.setup.settings.election_timeout_min.into());
            self.table.links.slow.retain(|_, at| *at >= recent);

            self.table.expire_early_calls();
            self.shed_logs(link);
            self.review_reach();
            self.review_alarms();
            self.publish();
            self.renew();
            self.log_summary();
        }

        if self.checks.has_new_findings {
            self.review_checks(link);
        }
        let changed = self.peers.poll_changed();
        if !changed.is_empty() {
            self.wake_groups_of(&changed);
            self.checks.forget_findings();
        }
        if !self.waking.is_empty() && self.now >= self.timers.waking {
            self.wake_next(link);
        }
    }

    /// Records that a running cluster has this host as a member, so that the host creates none. The
    /// heartbeats show that too, but those of an outdated host never arrive.
    pub(crate) const fn note_known(&mut self) {
        self.peers.has_heard_cluster = true;
    }

    /// Records that a running cluster dials this host's address for another id. The host then
    /// creates no cluster, unless it is to restore one.
    pub(crate) fn note_dialled(&mut self) {
        self.peers.has_heard_cluster |= !self.setup.is_for_restore;
    }

    /// Creates the cluster, if this is the initial host with the lowest id and all others have
    /// said, since it started, that they have no cluster.
    ///
    /// It first waits for `listening_time`, in case a cluster exists on hosts that joined later.
    fn bootstrap(&mut self) {
        let setup = &self.setup;
        let peers = &self.peers;
        if self.view.received.is_some()
            || peers.has_heard_cluster
            || setup.listed.keys().next() != Some(&setup.id)
            || self.now < clocks::Instant::ZERO.saturating_add(setup.listening_time.into())
        {
            return;
        }

        let describe_host = |(id, address): (&NodeId, &String)| {
            let own_disk = (*id == setup.id).then_some(self.view.disk);
            let disk = own_disk.or(peers.empty_disk(*id))?;
            Some((id.value(), (address.clone(), disk)))
        };

        // This is `None` until every initial host has reported a directory without a cluster.
        let genesis: Option<Genesis> = setup.listed.iter().map(describe_host).collect();
        if let Some(genesis) = genesis {
            // The cluster id is never zero, which in a packet means "no cluster".
            let catalog = Catalog::new(self.random.next_u64() | 1, genesis);
            self.view.receive(Update::Whole(Box::new(catalog)));
        }
    }

    /// Sends a heartbeat to every host that this one knows of.
    fn send_heartbeats(&mut self, link: &mut dyn Link) {
        // A host that the catalog does not list gets heartbeats too while it is reachable, so that
        // it learns that it is not listed.
        let mut hosts: SortedSet<NodeId> = self.peers.reachable().collect();
        let known = self
            .view
            .catalog
            .iter()
            .flat_map(|catalog| catalog.hosts.keys());
        hosts.extend(known.copied().map(NodeId::new));
        // Until this host has joined, it also needs the hosts that it was started with.
        if !self.view.is_listed(self.setup.id.value()) {
            hosts.extend(self.setup.listed.keys().copied());
        }
        hosts.remove(&self.setup.id);

        for to in hosts {
            let version = self.view.version();
            let mut heartbeat = self.peers.heartbeat(to, self.view.disk, version);
            heartbeat.is_unfit = self.is_unfit();
            self.send(link, to, &Message::Heartbeat(heartbeat));
            if let Some(slowdown) = self.table.slowdown.announcement() {
                self.send(link, to, &Message::Slowdown(slowdown));
            }
        }
    }

    /// Wakes the quiet replicas that depend on `hosts`, which have failed, restarted or returned.
    ///
    /// A quiet follower has to notice that its leader is lost. A quiet leader has to notice that it
    /// has lost its majority, or has a member to catch up. The other followers only have to correct
    /// their status, so they come last.
    fn wake_groups_of(&mut self, hosts: &[NodeId]) {
        let mut last = Vec::new();
        for (slot, entry) in &mut self.table.entries {
            let Some(replica) = &mut entry.replica else {
                continue;
            };
            for host in hosts {
                replica.set_suspected(*host, self.peers.is_down(*host));
            }

            let has_changed = |host| hosts.contains(&host);
            if let Some(raft) = replica.raft()
                && raft.is_quiet()
                && raft.others().chain(raft.leader()).any(has_changed)
            {
                if raft.is_leader() || raft.leader().is_some_and(has_changed) {
                    self.waking.push_back((*slot, None));
                } else {
                    last.push((*slot, None));
                }
            }
        }
        self.waking.extend(last);
    }

    /// Wakes the next batch of the replicas in `waking`.
    fn wake_next(&mut self, link: &mut dyn Link) {
        let now = self.now;
        let interval = Duration::from(self.setup.settings.heartbeat_interval);
        self.timers.waking = now.saturating_add(interval.saturating_div(16));

        for _ in 0..WAKINGS_MAX {
            let Some((slot, down)) = self.waking.pop_front() else {
                return;
            };
            self.table.call(slot, (now, link), |replica, _| {
                replica.wake(now)?;
                if let Some(host) = down {
                    replica.handle_peer_down(now, host);
                }
                Ok::<(), Stop>(())
            });
            self.table.schedule(slot);
        }
    }

    /// Queues a command for the catalog, after filling in the hosts that are down.
    pub(super) fn request(&mut self, mut command: Command, reply: Reply, timeout: Duration) {
        if let Command::Create { down, .. }
        | Command::Move { down, .. }
        | Command::Drain { down, .. } = &mut command
            && let Some(catalog) = &self.view.catalog
        {
            let is_down = |host: &NodeId| self.peers.is_down(*host);
            let hosts = catalog.hosts.keys().copied().map(NodeId::new);
            *down = hosts.filter(is_down).map(NodeId::value).collect();
        }

        let deadline = self.table.slowdown.real().saturating_add(timeout);
        self.requests.push(command, reply, deadline);
    }

    /// Returns the next command that the host itself has for the catalog. In order of priority, it
    /// registers the host's directory, lets a removed replica rejoin, or reports the progress of
    /// groups.
    fn own_command(&mut self) -> Option<Command> {
        let host = self.setup.id.value();
        let disk = self.view.disk;
        let catalog = self.view.catalog.as_ref()?;
        let previous = catalog.hosts.get(&host)?.disk;
        if previous != Some(disk) {
            let findings = &mut *lock(&self.channels.restore);
            findings.knows_origin = true;
            findings.has_replaced_directory |= previous.is_some();
            return Some(Command::Register {
                host,
                disk,
                previous,
            });
        }

        // Remember a removed replica as long as it has its slot. A slot that is leaving cannot
        // rejoin now, but its move may yet be undone.
        self.removed
            .retain(|(id, slot)| self.table.slots.get(id) == Some(slot));
        let rejoins = |(id, slot): &&(u32, u32)| catalog.may_rejoin(*id, *slot).is_some();
        if let Some(&(id, slot)) = self.removed.iter().find(rejoins) {
            return Some(Command::Rejoin(id, slot));
        }

        // Progress that does not fit into this report is dropped. Its group produces it again until
        // it has settled.
        let changes_catalog = |(id, (epoch, progress)): &(u32, (u64, Progress))| {
            catalog
                .groups
                .get(id)
                .is_some_and(|group| group.is_changed_by(*epoch, *progress))
        };
        let bytes_max = self.setup.catalog_settings().command_bytes_max;
        let groups_max = REPORTS_MAX.min(bytes_max / REPORT_BYTES_MAX);
        let reports = mem::take(&mut self.progress)
            .into_iter()
            .filter(changes_catalog);
        let reports: Vec<_> = reports
            .take(groups_max)
            .map(|(id, (epoch, progress))| (id, epoch, progress))
            .collect();
        (!reports.is_empty()).then_some(Command::Report(reports))
    }

    /// Passes the updates of the catalog's replica to this host's copy, and its answers to the
    /// requesting hosts. Then sends the waiting requests.
    pub(super) fn answer_requests(&mut self, link: &mut dyn Link) {
        for update in mem::take(&mut *lock(&self.feed)) {
            self.view.receive(update);
        }
        while let Some(((to, start, number), answer)) = self.requests.poll_answer() {
            self.deliver(link, to, Message::Answer(start, number, answer));
        }

        // The host has at most one request of its own in flight.
        if self
            .own_request
            .as_ref()
            .is_none_or(|reply| reply.is_done())
            && let Some(command) = self.own_command()
        {
            let reply = self.own_request.insert(Slot::<()>::new(None)).clone();
            self.request(command, reply, self.request_pause().saturating_mul(8));
        }
        while let Some((number, command)) = self.poll_request() {
            self.send_request(number, command, link);
        }
    }

    /// Returns the next request that has not been sent yet, with its number.
    fn poll_request(&mut self) -> Option<(u64, Command)> {
        let resend_at = self
            .table
            .slowdown
            .real()
            .saturating_add(self.request_pause());
        let catalog = self.view.catalog.as_ref()?;
        self.requests.poll_unsent(catalog, resend_at)
    }

    /// Proposes a request at this host's replica of the catalog, if that replica is a member
    /// (`is_seated`) and knows a leader. Otherwise sends it to a random other member that is up, if
    /// there is one.
    fn send_request(&mut self, number: u64, command: Command, link: &mut dyn Link) {
        let me = self.setup.id;
        let start = self.peers.start;
        let local = self.table.of_group(CATALOG);
        let local = local.and_then(|entry| entry.raft());

        let group = self.view.group(CATALOG);
        let members = group.into_iter().flat_map(|group| group.hosts());
        let others: Vec<NodeId> = members.filter(|host| self.peers.is_up(*host)).collect();
        let random_index = self.random.next_u64().checked_rem(others.len() as u64);
        match random_index.and_then(|index| others.get(usize::try_from(index).ok()?)) {
            Some(to) if !local.is_some_and(|raft| raft.is_seated() && raft.leader().is_some()) => {
                self.send(link, *to, &Message::Request(start, number, command));
            }
            Some(_) | None => self.requests.propose(me, start, number, &command),
        }
    }

    /// Updates the status that `Host::status` returns.
    pub(super) fn publish(&self) {
        let me = self.setup.id;
        let catalog = self.view.catalog.as_ref();
        let catalog_group = self.view.group(CATALOG);
        let hosts = catalog.into_iter().flat_map(|catalog| &catalog.hosts);
        let hosts = hosts.map(|(&id, host)| {
            let has_catalog = catalog_group.is_some_and(|group| group.slot_on(id).is_some());
            Peer {
                id,
                address: host.address.clone(),
                incarnation: host.disk,
                is_up: if id == me.value() {
                    !self.is_unfit()
                } else {
                    self.peers.is_up(NodeId::new(id))
                },
                is_drained: host.duty != HostState::Serving,
                has_catalog,
                replicas: (host.slots as usize).saturating_sub(has_catalog.into()),
            }
        });

        let founder = catalog.and_then(|catalog| catalog.genesis.get(&me.value()));
        if founder.is_some_and(|(_, disk)| *disk == self.view.disk) {
            lock(&self.channels.restore).knows_origin = true;
        }

        let counts = &self.table.counts;
        let replica = self.table.of_group(CATALOG);
        *lock(&self.channels.status) = Status {
            // The handle adds these three, and the network's alarms.
            succession: None,
            restore: None,
            missing_groups: None,
            id: me.value(),
            cluster: self.view.cluster().map(GroupId::new),
            has_joined: self.view.is_listed(me.value()),
            is_formed: catalog_group.is_some_and(|group| group.is_formed()),
            is_settled: catalog_group.is_some_and(|group| group.is_settled),
            version: self.view.version(),
            catalog: replica.map(|entry| entry.shared.status()),
            stop: self.channels.lifecycle.stop(),
            is_expired: false,
            alarms: [self.table.alarms(), self.alarms.raised.clone()].concat(),
            is_cut_off: self.reach.is_cut_off,
            hosts: hosts.collect(),
            groups: catalog.map_or(0, |catalog| catalog.groups.len().saturating_sub(1)),
            unsettled: catalog.map_or(0, |catalog| catalog.unsettled as usize),
            health: self.health(),
            replicas: self.table.replicas(),
            running: counts.running,
            with_leader: counts.with_leader,
            ready: counts.ready,
            alarmed: counts.alarmed,
            leading: counts.leading,
            asleep: counts.asleep,
            backlog: std::time::Duration::from_millis(counts.backlog_millis),
            slowdown: self.table.slowdown.factor.into(),
            window_bytes: self.table.budget.used_bytes as u64,
            queued_bytes: self.table.budget.queued_bytes as u64,
            log_bytes: self.usage.needed_bytes,
            journal_bytes: self.usage.bytes,
            journal_writes: self.usage.writes,
            journal_written_bytes: self.usage.written_bytes,
            journal_copied_bytes: self.usage.copied_bytes,
        };
    }
}
