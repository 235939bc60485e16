//! Transactions under two-phase locking. Times are microseconds, and lock requests take none.

use std::collections::BTreeMap;

use clocks::Instant;
use coordination_core::deadlock::{Detector, Probe, WaitDie, WoundWait, wait_die, wound_wait};
use simulator::world::random::{Random, Stream};

use super::Arguments;
use crate::agenda::Agenda;
use crate::nodes::member;

pub(super) const CLIENTS_MAX: usize = 32;
pub(super) const LOCKS_EACH: usize = 3;
pub(super) const END: u64 = 10_000_000;
const PROBE_LATENCY: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Policy {
    Wait,
    Timeout,
    Detect,
    WaitDie,
    WoundWait,
    Ordered,
}

#[derive(Debug, Default)]
pub(super) struct Tally {
    /// The time of each commit.
    pub(super) commits: Vec<u64>,
    /// When each cycle formed, and its clients.
    pub(super) cycles: Vec<(u64, Vec<usize>)>,
    pub(super) aborts: usize,
    /// Victims that were in no cycle, and were not about to close one.
    pub(super) needless: usize,
    pub(super) probes: usize,
    /// Clients that wait at the end.
    pub(super) blocked: usize,
}

struct Client {
    /// The transaction's first start, which an abort does not change, and the client.
    age: (u64, usize),
    locks: Vec<u64>,
    held: usize,
    /// When it first asks for its next lock.
    asks_at: u64,
    /// The client that this one waits for, and the detector's number of that wait.
    wait: Option<(usize, u32)>,
    /// Grows with each lock and each restart, which makes earlier events obsolete.
    epoch: u64,
    detector: Detector<CLIENTS_MAX>,
    alarm: Option<Instant>,
}

#[derive(Debug)]
enum Event {
    Proceed { epoch: u64 },
    Expire { epoch: u64 },
    Probe(Box<Probe<CLIENTS_MAX>>),
    Wake,
}

struct Database<'a> {
    arguments: &'a Arguments,
    policy: Policy,
    clients: Vec<Client>,
    holders: BTreeMap<u64, usize>,
    agenda: Agenda<(usize, Event)>,
    random: Random,
    tally: Tally,
}

pub(super) fn run(arguments: &Arguments, policy: Policy) -> Tally {
    let client = |me| Client {
        age: (0, me),
        locks: Vec::new(),
        held: 0,
        asks_at: 0,
        wait: None,
        epoch: 0,
        detector: Detector::new(member(me), 0, arguments.timeout),
        alarm: None,
    };
    let mut database = Database {
        arguments,
        policy,
        clients: (0..arguments.clients as usize).map(client).collect(),
        holders: BTreeMap::new(),
        agenda: Agenda::new(),
        random: Random::new(arguments.seed, Stream::Workload),
        tally: Tally::default(),
    };
    (0..database.clients.len()).for_each(|me| database.begin(me));
    while let Some((me, event)) = database.agenda.next_before(END) {
        database.handle(me, event);
    }
    database.tally.blocked = database.clients.iter().filter_map(|it| it.wait).count();
    database.tally
}

impl Database<'_> {
    fn handle(&mut self, me: usize, event: Event) {
        let client = &mut self.clients[me];
        match event {
            Event::Proceed { epoch } | Event::Expire { epoch } if epoch != client.epoch => {}
            Event::Proceed { .. } if client.held == LOCKS_EACH => {
                self.tally.commits.push(self.agenda.now());
                self.begin(me);
            }
            Event::Proceed { .. } => self.request(me),
            Event::Expire { .. } => self.abort(me),
            Event::Probe(probe) => client.detector.handle_probe(*probe),
            Event::Wake => client.detector.handle_timeout(self.agenda.instant()),
        }
        if self.policy != Policy::Detect {
            return;
        }
        let Client {
            detector, alarm, ..
        } = &mut self.clients[me];
        while let Some((to, probe)) = detector.poll_probe() {
            self.tally.probes += 1;
            self.agenda
                .add(PROBE_LATENCY, (to.index(), Event::Probe(probe.into())));
        }
        self.agenda
            .set_alarm(alarm, detector.poll_timeout(), (me, Event::Wake));
        if detector.poll_deadlock().is_some() {
            self.abort(me);
        }
    }

    fn begin(&mut self, me: usize) {
        let mut locks = Vec::new();
        while locks.len() < LOCKS_EACH {
            let lock = self.random.below(self.arguments.locks);
            if !locks.contains(&lock) {
                locks.push(lock);
            }
        }
        if self.policy == Policy::Ordered {
            locks.sort_unstable();
        }
        self.clients[me].locks = locks;
        self.clients[me].age = (self.agenda.now(), me);
        self.release(me);
    }

    fn request(&mut self, me: usize) {
        let client = &mut self.clients[me];
        let holder = *self.holders.entry(client.locks[client.held]).or_insert(me);
        if holder == me {
            client.held += 1;
            return self.work(me);
        }
        let number = client.detector.wait(self.agenda.instant(), member(holder));
        client.wait = Some((holder, number));
        let (age, epoch) = (client.age, client.epoch);
        let other = &mut self.clients[holder];
        other.detector.handle_request(member(me), number);
        match self.policy {
            Policy::WaitDie if wait_die(&age, &other.age) == WaitDie::Die => self.abort(me),
            Policy::WoundWait if wound_wait(&age, &other.age) == WoundWait::Wound => {
                self.abort(holder)
            }
            Policy::Timeout => {
                let timeout = self.arguments.timeout.as_micros();
                self.agenda.add(timeout, (me, Event::Expire { epoch }));
            }
            Policy::Wait
            | Policy::Detect
            | Policy::WaitDie
            | Policy::WoundWait
            | Policy::Ordered => {}
        }
        if let Some(cycle) = self.cycle(me) {
            self.tally.cycles.push((self.agenda.now(), cycle));
        }
    }

    /// The cycle of the wait-for graph through this client.
    fn cycle(&self, me: usize) -> Option<Vec<usize>> {
        let mut path = vec![me];
        loop {
            let (next, _) = self.clients[*path.last()?].wait?;
            if path.contains(&next) {
                return (next == me).then_some(path);
            }
            path.push(next);
        }
    }

    fn abort(&mut self, me: usize) {
        self.tally.aborts += 1;
        self.tally.needless += usize::from(self.cycle(me).is_none());
        self.stop_waiting(me);
        self.release(me);
    }

    /// Frees a client's locks. The clients that wait for them ask again, in their order of
    /// arrival. By age, two old victims could hand a lock to each other for ever.
    fn release(&mut self, me: usize) {
        self.holders.retain(|_, holder| *holder != me);
        self.clients[me].held = 0;
        let waiting = self
            .clients
            .iter()
            .filter(|it| it.wait.is_some_and(|wait| wait.0 == me));
        let mut waiting: Vec<_> = waiting.map(|it| (it.asks_at, it.age, it.epoch)).collect();
        waiting.sort_unstable();
        for (_, (_, other), epoch) in waiting {
            self.stop_waiting(other);
            self.agenda.add(0, (other, Event::Proceed { epoch }));
        }
        self.work(me);
    }

    fn stop_waiting(&mut self, me: usize) {
        if let Some((holder, number)) = self.clients[me].wait.take() {
            self.clients[me].detector.stop(member(holder));
            self.clients[holder].detector.answer(member(me), number);
        }
    }

    fn work(&mut self, me: usize) {
        self.clients[me].epoch += 1;
        let (epoch, time) = (self.clients[me].epoch, self.random.between(1_000, 9_000));
        self.clients[me].asks_at = self.agenda.now() + time;
        self.agenda.add(time, (me, Event::Proceed { epoch }));
    }
}
