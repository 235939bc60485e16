//! A network for the nodes of an election. Times are microseconds, and storage is instant.

use clocks::{Duration, Instant};
use coordination_core::election::{Bully, BullyMessage, Leader, Ring, RingMessage};
use coordination_core::fence::{Fence, Mark, Refused};
use quorum::{Member, MemberSet};
use simulator::world::random::{Random, Stream};

use super::Arguments;
use crate::agenda::Agenda;

/// The number of timeouts after which an election counts as failed.
pub(super) const LIMIT: u64 = 20;

/// A node of either algorithm.
pub(super) trait Elector {
    type Message;

    fn start(now: Instant, me: Member, members: MemberSet, timeout: Duration) -> Self;
    fn receive(&mut self, now: Instant, from: Member, message: Self::Message);
    /// Handles timeouts and writes, and returns the next message.
    fn poll(&mut self, now: Instant) -> Option<(Member, Self::Message)>;
    fn deadline(&self) -> Option<Instant>;
    fn elected(&self) -> Option<Leader>;
    /// The failure detector reports which nodes can be reached.
    fn detect(&mut self, _reachable: MemberSet) {}
}

impl Elector for Bully {
    type Message = BullyMessage;

    fn start(now: Instant, me: Member, members: MemberSet, timeout: Duration) -> Self {
        Self::restore(now, me, members, None, timeout)
    }

    fn receive(&mut self, now: Instant, from: Member, message: BullyMessage) {
        self.handle_message(now, from, message);
    }

    fn poll(&mut self, now: Instant) -> Option<(Member, BullyMessage)> {
        self.handle_timeout(now);
        if let Some(bid) = self.poll_persist() {
            self.handle_persisted(now, bid);
        }
        self.poll_transmit()
    }

    fn deadline(&self) -> Option<Instant> {
        self.poll_timeout()
    }

    fn elected(&self) -> Option<Leader> {
        self.leader()
    }
}

impl Elector for Ring {
    type Message = RingMessage;

    fn start(now: Instant, me: Member, members: MemberSet, timeout: Duration) -> Self {
        Self::restore(now, me, members, None, timeout)
    }

    fn receive(&mut self, now: Instant, _: Member, message: RingMessage) {
        self.handle_message(now, message);
    }

    fn poll(&mut self, now: Instant) -> Option<(Member, RingMessage)> {
        self.handle_timeout(now);
        if let Some(bid) = self.poll_persist() {
            self.handle_persisted(bid);
        }
        self.poll_transmit()
    }

    fn deadline(&self) -> Option<Instant> {
        self.poll_timeout()
    }

    fn elected(&self) -> Option<Leader> {
        self.leader()
    }

    fn detect(&mut self, reachable: MemberSet) {
        self.set_members(reachable);
    }
}

/// From a leader's crash until all nodes agree on another.
pub(super) struct Failover {
    pub(super) time: u64,
    pub(super) messages: u64,
}

/// The leaders during a partition, those that a fence admits, and the leaders after it.
pub(super) struct Split {
    pub(super) leaders: usize,
    pub(super) admitted: usize,
    pub(super) after: usize,
}

#[derive(Debug)]
enum Event<M> {
    Message(Member, M),
    Wake,
    Detect,
}

pub(super) struct Cluster<E: Elector> {
    nodes: Vec<E>,
    alarms: Vec<Option<Instant>>,
    up: MemberSet,
    /// One side of the partition.
    apart: MemberSet,
    agenda: Agenda<(Member, Event<E::Message>)>,
    random: Random,
    latency: u64,
    timeout: u64,
    sent: u64,
}

impl<E: Elector> Cluster<E> {
    /// A cluster that has had time to elect its first leader.
    pub(super) fn new(arguments: &Arguments, nodes: u64, seed: u64) -> Self {
        let up: MemberSet = (0..nodes as usize).filter_map(Member::new).collect();
        let start = |me| E::start(Instant::ZERO, me, up, arguments.timeout);
        let mut cluster = Self {
            nodes: up.iter().map(start).collect(),
            alarms: vec![None; nodes as usize],
            up,
            apart: MemberSet::EMPTY,
            agenda: Agenda::new(),
            random: Random::new(seed, Stream::Network),
            latency: arguments.latency.as_micros(),
            timeout: arguments.timeout.as_micros(),
            sent: 0,
        };
        up.iter().for_each(|me| cluster.handle(me, Event::Wake));
        let end = LIMIT * cluster.timeout + cluster.random.below(cluster.timeout);
        while cluster.step(end).is_some() {}
        cluster
    }

    /// `None` if the nodes do not agree, before the crash or after it.
    pub(super) fn crash_leader(mut self) -> Option<Failover> {
        self.up.remove(self.agreed()?);
        self.notify();
        let (began, sent) = (self.agenda.now(), self.sent);
        while self.agreed().is_none() {
            self.step(began + LIMIT * self.timeout)?;
        }
        Some(Failover {
            time: self.agenda.now() - began,
            messages: self.sent - sent,
        })
    }

    pub(super) fn partition(mut self) -> Split {
        let leaders = self.leaders_with(self.up.iter().take(self.nodes.len() / 2).collect());
        // Each leader writes once. After that the fence knows the greatest token.
        let mut fence = Fence::restore(Mark::BLANK);
        for leader in &leaders {
            if let Err(Refused::Unstored(mark)) = fence.admit(leader.token) {
                fence.handle_persisted(mark);
            }
        }
        Split {
            leaders: leaders.len(),
            admitted: leaders
                .iter()
                .filter(|it| fence.admit(it.token).is_ok())
                .count(),
            after: self.leaders_with(MemberSet::EMPTY).len(),
        }
    }

    /// The nodes that take themselves for the leader, some time after the network has changed.
    fn leaders_with(&mut self, apart: MemberSet) -> Vec<Leader> {
        self.apart = apart;
        self.notify();
        let end = self.agenda.now() + LIMIT * self.timeout;
        while self.step(end).is_some() {}
        let own = |me: Member| {
            self.nodes[me.index()]
                .elected()
                .filter(|it| it.member == me)
        };
        self.up.iter().filter_map(own).collect()
    }

    fn agreed(&self) -> Option<Member> {
        let mut views = self.up.iter().map(|me| self.nodes[me.index()].elected());
        let first = views.next()??;
        (self.up.contains(first.member) && views.all(|it| it == Some(first)))
            .then_some(first.member)
    }

    fn notify(&mut self) {
        for me in self.up {
            self.agenda.add(2 * self.timeout, (me, Event::Detect));
        }
    }

    fn step(&mut self, end: u64) -> Option<()> {
        let (me, event) = self.agenda.next_before(end)?;
        if self.up.contains(me) {
            self.handle(me, event);
        }
        Some(())
    }

    fn handle(&mut self, me: Member, event: Event<E::Message>) {
        let reachable = match self.apart.contains(me) {
            true => self.apart,
            false => self.up.difference(self.apart),
        };
        let (now, node) = (self.agenda.instant(), &mut self.nodes[me.index()]);
        match event {
            Event::Message(from, message) => node.receive(now, from, message),
            Event::Detect => node.detect(reachable),
            Event::Wake => {}
        }
        while let Some((to, message)) = node.poll(now) {
            self.sent += 1;
            if reachable.contains(to) {
                let delay = self.random.between(self.latency / 2, self.latency * 3 / 2);
                self.agenda.add(delay, (to, Event::Message(me, message)));
            }
        }
        self.agenda.set_alarm(
            &mut self.alarms[me.index()],
            node.deadline(),
            (me, Event::Wake),
        );
    }
}
