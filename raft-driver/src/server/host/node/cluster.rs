//! A host's dealings with the other hosts: the bootstrap, heartbeats, the catalog and its changes,
//! and waking the groups whose members have failed or returned.

use std::collections::BTreeSet;
use std::mem;

use clocks::Duration;
use quorum::NodeId;
use raft_core::GroupId;

use super::Node;
use crate::network::{Link, lock};
use crate::server::Stop;
use crate::server::call::{Reply, Slot};
use crate::server::host::catalog::{CATALOG, Catalog, Command, Duty, Genesis};
use crate::server::host::links::Message;
use crate::server::host::view::Update;
use crate::server::host::{Peer, Status};
use crate::server::prelude::*;
use crate::server::replica::hosted::Progress;

/// This many replicas are woken in each sixteenth of a heartbeat interval. Their elections share
/// syncs, and do not crowd out the groups that have leaders.
const WAKINGS_MAX: usize = 128;
const REPORTS_MAX: usize = 4096;
/// The most that the progress of one group takes in a command.
const REPORT_BYTES_MAX: usize = 32;

impl Node {
    fn election_max(&self) -> Duration {
        self.setup.settings.election_timeout_max.into()
    }

    /// The real time after which a request is repeated.
    pub(super) fn request_pause(&self) -> Duration {
        (self.election_max()).saturating_mul(self.table.pace.slowdown.into())
    }

    fn is_unfit(&self) -> bool {
        let waited = self.now.saturating_since(self.timers.journal);
        let is_stalled =
            self.journal.is_none() && waited > self.setup.settings.election_timeout_min.into();
        is_stalled || self.closing.is_some()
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
                let seats = (heartbeat.stopped.iter()).filter_map(|it| self.table.seats.get(it));
                self.waking.extend(seats.map(|seat| (*seat, None)));
                let known = self.view.received.map_or(0, |(_, version)| version);
                if heartbeat.version > known && self.now >= self.timers.pull {
                    self.timers.pull = self.now.saturating_add(self.election_max());
                    self.send(link, from, &Message::Pull(known));
                }
            }
            // The last answer may still be on its way.
            Message::Pull(_) if link.is_busy(from) => {}
            Message::Pull(version) => {
                if let Some(update) = self.view.since(version) {
                    self.send(link, from, &Message::Update(update));
                }
            }
            Message::Update(update) => {
                if self
                    .view
                    .received
                    .is_none_or(|(own, _)| Some(own) == cluster)
                {
                    self.view.receive(update);
                    self.timers.pull = self.now;
                }
            }
            Message::Slowdown(slowdown) => {
                let until = self.now.saturating_add(self.election_max());
                self.table.pace.handle_slowdown(from, slowdown, until);
            }
            Message::Request(..) | Message::Question(_) if cluster.is_none() => {}
            Message::Question(question) if self.view.catalog.is_some() => {
                self.probes.push(self.table.pace.real(), from, &question)
            }
            Message::Findings((start, number), findings) if start == self.peers.start => {
                self.checks
                    .handle_findings(self.table.pace.real(), number, findings);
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

    /// There is evidence that a host's process has ended. Call it after that host's last packets.
    pub(crate) fn handle_peer_down(&mut self, now: clocks::Instant, host: NodeId) {
        let now = self.set_time(now);
        if !self.peers.note_down(now, host) {
            return;
        }
        for (seat, entry) in &self.table.entries {
            let raft = entry.replica.as_ref().and_then(|it| it.raft());
            if raft.is_some_and(|raft| raft.leader().is_none_or(|it| it == host)) {
                self.waking.push_back((*seat, Some(host)));
            }
        }
    }

    pub(super) fn serve_cluster(&mut self, link: &mut dyn Link) {
        if self.now >= self.timers.heartbeat {
            let interval = self.setup.settings.heartbeat_interval.into();
            self.peers.handle_timeout(self.now);
            let (counts, pace) = (&self.table.counts, &mut self.table.pace);
            let is_heard = |host| self.peers.heard().any(|it| it == host);
            pace.review(counts.running - counts.asleep, interval, is_heard);
            let (real, slowdown) = (pace.real(), u64::from(pace.slowdown));
            self.timers.heartbeat = self.now.saturating_add(interval.saturating_div(slowdown));
            self.bootstrap();
            self.send_heartbeats(link);
            for (number, command) in self.requests.handle_timeout(real, self.request_pause()) {
                self.send_request(number, command, link);
            }
            self.review_checks(link);
            self.review_probes(link);
            let recent = self
                .now
                .saturating_sub(self.setup.settings.election_timeout_min.into());
            self.table.links.slow.retain(|_, at| *at >= recent);
            self.table.expire_early_calls();
            self.shed_logs(link);
            self.publish();
            self.log_summary();
        }
        if self.checks.has_news {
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

    /// The lowest initial host creates the cluster once all others have said, since its own start,
    /// that they have none. It first listens for hosts that have joined later.
    fn bootstrap(&mut self) {
        let (setup, peers) = (&self.setup, &self.peers);
        if self.view.received.is_some()
            || peers.has_heard_cluster
            || setup.listed.keys().next() != Some(&setup.id)
            || self.now < clocks::Instant::ZERO.saturating_add(setup.listening_time.into())
        {
            return;
        }
        let host = |(id, address): (&NodeId, &String)| {
            let own = Some(self.view.disk).filter(|_| *id == setup.id);
            Some((
                id.value(),
                (address.clone(), own.or(peers.blank_disk(*id))?),
            ))
        };
        if let Some(genesis) = setup.listed.iter().map(host).collect::<Option<Genesis>>() {
            let catalog = Catalog::new(self.random.next_u64() | 1, genesis);
            self.view.receive(Update::Whole(Box::new(catalog)));
        }
    }

    /// A host that the catalog does not list gets them while it is heard, so that it learns of that.
    fn send_heartbeats(&mut self, link: &mut dyn Link) {
        let mut hosts: BTreeSet<NodeId> = self.peers.heard().collect();
        let known = self.view.catalog.iter().flat_map(|it| it.hosts.keys());
        hosts.extend(known.copied().map(NodeId::new));
        if self.view.own(self.setup.id.value()).is_none() {
            hosts.extend(self.setup.listed.keys());
        }
        hosts.remove(&self.setup.id);
        for to in hosts {
            let mut heartbeat = (self.peers).heartbeat(to, self.view.disk, self.view.version());
            heartbeat.is_unfit = self.is_unfit();
            self.send(link, to, &Message::Heartbeat(heartbeat));
            if let Some(slowdown) = self.table.pace.announcement() {
                self.send(link, to, &Message::Slowdown(slowdown));
            }
        }
    }

    /// A quiet follower has to notice that its leader is lost, and a quiet leader that it has lost
    /// its majority, or has a member to catch up.
    fn wake_groups_of(&mut self, hosts: &[NodeId]) {
        for (seat, entry) in &self.table.entries {
            let Some(raft) = entry.replica.as_ref().and_then(|it| it.raft()) else {
                continue;
            };
            let is_concerned = match raft.is_leader() {
                true => raft.members().any(|it| hosts.contains(&it.identity.node)),
                false => raft.leader().is_some_and(|it| hosts.contains(&it)),
            };
            if is_concerned && raft.is_quiet() {
                self.waking.push_back((*seat, None));
            }
        }
    }

    fn wake_next(&mut self, link: &mut dyn Link) {
        let (now, interval) = (
            self.now,
            Duration::from(self.setup.settings.heartbeat_interval),
        );
        self.timers.waking = now.saturating_add(interval.saturating_div(16));
        for _ in 0..WAKINGS_MAX {
            let Some((seat, down)) = self.waking.pop_front() else {
                return;
            };
            self.table.call(seat, (now, link), |replica, _| {
                replica.wake(now)?;
                (down.into_iter()).for_each(|host| replica.handle_peer_down(now, host));
                Ok::<(), Stop>(())
            });
            self.table.schedule(seat);
        }
    }

    pub(super) fn request(&mut self, mut command: Command, reply: Reply, timeout: Duration) {
        if let Command::Create { down, .. }
        | Command::Move { down, .. }
        | Command::Drain { down, .. } = &mut command
            && let Some(catalog) = &self.view.catalog
        {
            let is_down = |it: &NodeId| *it != self.setup.id && !self.peers.is_up(*it);
            let hosts = catalog.hosts.keys().copied().map(NodeId::new);
            *down = hosts.filter(is_down).map(NodeId::value).collect();
        }
        (self.requests).push(
            command,
            reply,
            self.table.pace.real().saturating_add(timeout),
        );
    }

    /// What the host itself has to tell the catalog: its directory, or the progress of its groups.
    fn own_command(&mut self) -> Option<Command> {
        let (host, disk) = (self.setup.id.value(), self.view.disk);
        let catalog = self.view.catalog.as_ref()?;
        let previous = catalog.hosts.get(&host)?.disk;
        if previous != Some(disk) {
            return Some(Command::Register {
                host,
                disk,
                previous,
            });
        }
        // A seat that is leaving may yet stay.
        (self.removed).retain(|(id, seat)| self.table.seats.get(id) == Some(seat));
        let rejoins = |(id, seat): &&(u32, u32)| catalog.may_rejoin(*id, *seat).is_some();
        if let Some(&(id, seat)) = self.removed.iter().find(rejoins) {
            return Some(Command::Rejoin(id, seat));
        }
        let is_news = |(id, (epoch, progress)): &(u32, (u64, Progress))| {
            (catalog.groups.get(id)).is_some_and(|it| it.is_news(*epoch, *progress))
        };
        let most =
            REPORTS_MAX.min(self.setup.catalog_settings().command_bytes_max / REPORT_BYTES_MAX);
        let news = mem::take(&mut self.progress).into_iter().filter(is_news);
        let news: Vec<_> = (news.take(most).map(|(id, it)| (id, it.0, it.1))).collect();
        (!news.is_empty()).then_some(Command::Report(news))
    }

    /// Passes on what the catalog's replica has applied, and sends the requests that wait.
    pub(super) fn answer_requests(&mut self, link: &mut dyn Link) {
        for update in mem::take(&mut *lock(&self.feed)) {
            self.view.receive(update);
        }
        while let Some(((to, start, number), answer)) = self.requests.poll_answer() {
            self.deliver(link, to, Message::Answer(start, number, answer));
        }
        if self.own_request.as_ref().is_none_or(|it| it.is_done())
            && let Some(command) = self.own_command()
        {
            let reply = self.own_request.insert(Slot::<()>::new(None)).clone();
            self.request(command, reply, self.request_pause().saturating_mul(8));
        }
        while let Some((number, command)) = self.poll_request() {
            self.send_request(number, command, link);
        }
    }

    fn poll_request(&mut self) -> Option<(u64, Command)> {
        let again = self.table.pace.real().saturating_add(self.request_pause());
        let reads_plans = |host| {
            let host = NodeId::new(host);
            host == self.setup.id || self.peers.reads_plans(host)
        };
        let catalog = self.view.catalog.as_ref()?;
        self.requests.poll_unsent(catalog, reads_plans, again)
    }

    /// To this host's replica of the catalog if that has a leader, and else to any other member.
    fn send_request(&mut self, number: u64, command: Command, link: &mut dyn Link) {
        let (me, start) = (self.setup.id, self.peers.start);
        let own = (self.table.of_group(CATALOG)).and_then(|it| it.1.replica.as_ref()?.raft());
        let catalog = self.view.catalog.as_ref();
        let group = catalog.and_then(|it| it.groups.get(&CATALOG));
        let members = group.into_iter().flat_map(|it| it.hosts());
        let others: Vec<NodeId> = members.filter(|it| self.peers.is_up(*it)).collect();
        let draw = self.random.next_u64().checked_rem(others.len() as u64);
        match draw.and_then(|at| others.get(usize::try_from(at).ok()?)) {
            Some(to) if !own.is_some_and(|raft| raft.is_seated() && raft.leader().is_some()) => {
                self.send(link, *to, &Message::Request(start, number, command));
            }
            Some(_) | None => self.requests.propose(me, start, number, &command),
        }
    }

    pub(super) fn publish(&self) {
        let (me, catalog) = (self.setup.id, self.view.catalog.as_ref());
        let members = catalog.and_then(|it| it.groups.get(&CATALOG));
        let hosts = catalog.into_iter().flat_map(|it| &it.hosts);
        let hosts = hosts.map(|(&id, host)| {
            let has_catalog = members.is_some_and(|it| it.seat(id).is_some());
            Peer {
                id,
                address: host.address.clone(),
                incarnation: host.disk,
                is_up: match id == me.value() {
                    true => !self.is_unfit(),
                    false => self.peers.is_up(NodeId::new(id)),
                },
                is_drained: host.duty != Duty::Serving,
                has_catalog,
                replicas: (host.seats as usize).saturating_sub(has_catalog.into()),
            }
        });
        let counts = &self.table.counts;
        // A host that is out of step with the catalog may lack members.
        let is_informed = self.view.own(me.value()).is_some() && self.board.life.stop().is_none();
        let health = is_informed.then(|| counts.health(self.table.seats.len()));
        let replica = self.table.of_group(CATALOG);
        *lock(&self.board.status) = Status {
            id: me.value(),
            cluster: self.view.cluster().map(GroupId::new),
            has_joined: self.view.own(me.value()).is_some(),
            is_formed: members.is_some_and(|it| it.is_formed()),
            is_settled: members.is_some_and(|it| it.is_settled),
            version: self.view.version(),
            catalog: replica.map(|(_, entry)| entry.shared.status()),
            stop: self.board.life.stop(),
            hosts: hosts.collect(),
            groups: catalog.map_or(0, |it| it.groups.len().saturating_sub(1)),
            unsettled: catalog.map_or(0, |it| it.unsettled as usize),
            health: health.unwrap_or_default(),
            replicas: self.table.replicas(),
            running: counts.running,
            with_leader: counts.with_leader,
            ready: counts.ready,
            alarmed: counts.alarmed,
            leading: counts.leading,
            asleep: counts.asleep,
            slowdown: self.table.pace.slowdown.into(),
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
