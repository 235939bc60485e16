//! A simulated group of hosts, on a network that loses, duplicates and reorders messages.

use std::collections::BTreeMap;

use clocks::{Duration, Instant, Jitter};
use paxos_core::Ballot;
use quorum::expression::{Builder, Expression};
use quorum::systems::{ReadWrite, grid, weighted_majority};
use quorum::{Member, MemberSet};

use crate::cluster::first_config;
use crate::host::{Config, Host, TIMEOUT};

pub(crate) type Rule = ReadWrite<Expression<9>, Expression<9>>;

/// A rule in which any `count` members are a phase 1 quorum, with the dual for phase 2.
pub(crate) fn counting(count: u32, members: MemberSet) -> Rule {
    let read = Builder::new().choose(count, members).build();
    ReadWrite::with_dual(read.expect("a rule"))
}

fn set(indexes: &[usize]) -> MemberSet {
    indexes.iter().copied().filter_map(Member::new).collect()
}

/// Majorities, flexible quorums, weights and a grid, mostly over sparse member indexes.
pub(crate) fn rules() -> [Rule; 5] {
    let weighted = [(3, 2), (17, 1), (40, 1), (62, 1)]
        .map(|(index, votes)| (Member::new(index).expect("an index"), votes));
    [
        counting(2, set(&[6, 7, 8])),
        counting(3, set(&[0, 9, 33, 63])),
        counting(2, set(&[1, 2, 4, 8, 16])),
        ReadWrite::with_dual(weighted_majority(&weighted).expect("a rule")),
        grid(&[set(&[5, 50]), set(&[20, 10])]).expect("a rule"),
    ]
}

#[derive(Clone, Debug)]
pub(crate) struct Envelope {
    arrival: Instant,
    pub(crate) from: Member,
    pub(crate) to: Member,
    pub(crate) bytes: Vec<u8>,
}

#[derive(Clone, Debug)]
pub(crate) struct Group<H> {
    pub(crate) hosts: Vec<(Member, H)>,
    pub(crate) network: Vec<Envelope>,
    pub(crate) random: Jitter,
    pub(crate) now: Instant,
    /// The percentage of messages that are lost.
    pub(crate) loss: u64,
    /// A member is Byzantine, so safety is not checked.
    pub(crate) has_byzantine_member: bool,
    /// A planted bug: a member that crashes loses its storage and restarts empty.
    pub(crate) is_forgetful: bool,
    configs: Vec<Config>,
    /// What was proposed in each ballot and slot.
    proposed: BTreeMap<(Ballot, u64), Vec<u8>>,
    /// The longest sequence of decisions on any member, for hosts that must agree on it.
    history: Vec<u32>,
}

impl<H: Host> Group<H> {
    pub(crate) fn new(rule: Rule, seed: u64) -> Self {
        Self::with_timeout(rule, seed, TIMEOUT)
    }

    pub(crate) fn with_timeout(rule: Rule, seed: u64, patience: Duration) -> Self {
        let mut random = Jitter::new(seed);
        let members = rule.read().members().union(rule.write().members());
        let configured = |me| first_config(me, rule, patience);
        let configs: Vec<Config> = members.iter().map(configured).collect();
        let mut started = |config: &Config| {
            (
                config.me,
                H::start(*config, random.next_u64(), Instant::ZERO),
            )
        };
        Self {
            hosts: configs.iter().map(&mut started).collect(),
            configs,
            is_forgetful: false,
            network: Vec::new(),
            random,
            now: Instant::ZERO,
            loss: 0,
            has_byzantine_member: false,
            proposed: BTreeMap::new(),
            history: Vec::new(),
        }
    }

    pub(crate) fn any(&mut self) -> usize {
        self.random.below(self.hosts.len() as u64) as usize
    }

    pub(crate) fn host(&mut self, member: Member) -> Option<&mut H> {
        let mut hosts = self.hosts.iter_mut();
        hosts.find(|(me, _)| *me == member).map(|(_, host)| host)
    }

    /// Sends a member's messages, and checks that the promise behind each is durable.
    pub(crate) fn send(&mut self, index: usize) -> usize {
        let mut count = 0;
        while let Some((to, bytes)) = self.hosts[index].1.transmit() {
            let (from, host) = &self.hosts[index];
            assert!(
                H::required_promise(&bytes) <= host.promised(),
                "the promise is not durable"
            );
            assert_ne!(*from, to, "a message to its own sender");
            for (ballot, slot, value) in H::proposals(&bytes) {
                let known = self.proposed.entry((ballot, slot));
                let known = known.or_insert_with(|| value.clone());
                assert_eq!(*known, value, "{ballot:?} has two values");
            }
            count += 1;
            while self.random.below(100) >= self.loss {
                let delay = Duration::from_micros(self.random.below(4_000));
                self.network.push(Envelope {
                    arrival: self.now.saturating_add(delay),
                    from: *from,
                    to,
                    bytes: bytes.clone(),
                });
                if self.loss == 0 || self.random.below(4) > 0 {
                    break;
                }
            }
        }
        count
    }

    /// Whether one of these proposals has a ballot that its owner has used for another value.
    pub(crate) fn contradicts(&self, proposals: &[(Ballot, u64, Vec<u8>)]) -> bool {
        proposals.iter().any(|(ballot, slot, value)| {
            let known = self.proposed.get(&(*ballot, *slot));
            known.is_some_and(|known| known != value)
        })
    }

    /// Writes and sends until there is nothing left to do now.
    pub(crate) fn drain(&mut self, index: usize) {
        loop {
            let host = &mut self.hosts[index].1;
            host.run_app(self.now);
            let has_written = host.write();
            host.end_write(self.now, true);
            if self.send(index) == 0 && !has_written {
                break;
            }
        }
    }

    pub(crate) fn arrive(&mut self) {
        let now = self.now;
        let arrived: Vec<Envelope> = self
            .network
            .extract_if(.., |envelope| envelope.arrival <= now)
            .collect();
        for envelope in arrived {
            if let Some(host) = self.host(envelope.to) {
                let is_taken = host.receive(now, envelope.from, &envelope.bytes);
                assert!(is_taken || self.has_byzantine_member, "a valid message");
            }
        }
    }

    /// Copies a snapshot to the member that needs one.
    fn transfer(&mut self, index: usize) {
        if let Some((from, to)) = self.hosts[index].1.transfer()
            && let Some(state) = self.host(from).cloned()
            && let Some(host) = self.host(to)
        {
            host.install(&state);
        }
    }

    /// Runs all members for one millisecond, without crashes.
    pub(crate) fn pass(&mut self) {
        self.now = self.now.saturating_add(Duration::from_millis(1));
        self.arrive();
        for index in 0..self.hosts.len() {
            self.hosts[index].1.handle_timeout(self.now);
            self.drain(index);
            self.transfer(index);
        }
        self.check();
    }

    /// One random step of one driver, or a fault.
    pub(crate) fn step(&mut self) {
        let index = self.any();
        let now = self.now;
        match self.random.below(100) {
            0 => {
                let (seed, is_stored) = (self.random.next_u64(), self.random.below(2) == 0);
                if self.is_forgetful {
                    self.hosts[index].1 = H::start(self.configs[index], seed, now);
                } else {
                    self.hosts[index].1.restart(seed, now, is_stored);
                }
            }
            1..=15 => _ = self.hosts[index].1.write(),
            16..=30 => {
                let is_stored = self.random.below(10) > 0;
                self.hosts[index].1.end_write(now, is_stored);
            }
            31..=45 => _ = self.send(index),
            46..=50 => self.hosts[index].1.submit(now),
            51..=59 => self.hosts[index].1.run_app(now),
            60 => self.transfer(index),
            61..=80 => self.arrive(),
            _ => {
                self.now = now.saturating_add(Duration::from_micros(500));
                self.hosts[index].1.handle_timeout(self.now);
            }
        }
        self.check();
    }

    /// Checks agreement.
    fn check(&mut self) {
        if H::IS_FINAL && !self.has_byzantine_member {
            for (_, host) in &self.hosts {
                let known = host.decided();
                let both = known.len().min(self.history.len());
                assert_eq!(known[..both], self.history[..both], "two histories");
                self.history.extend(&known[both..]);
            }
        }
    }

    /// Whether something is decided, all members know it, and no request is pending.
    pub(crate) fn is_done(&self) -> bool {
        let mut known = self.hosts.iter().map(|(_, host)| host.decided());
        let most = known.clone().max_by_key(|known| known.len());
        let is_same = !H::IS_SHARED || known.all(|known| Some(known) == most);
        let is_idle = self.hosts.iter().all(|(_, host)| host.is_idle());
        is_same && is_idle && most.is_some_and(|most| !most.is_empty())
    }

    /// Runs without faults until the group is done. Returns `false` if that never happens.
    pub(crate) fn run_without_faults(&mut self) -> bool {
        self.loss = 0;
        (0..20_000).any(|_| {
            self.pass();
            self.is_done()
        })
    }

    /// Submits requests until something is decided, and then runs until the group is done.
    pub(crate) fn work(&mut self) -> bool {
        self.makes_progress() && self.run_without_faults()
    }

    /// Whether repeated requests at all members lead to a new decision, or the only decision is
    /// made.
    pub(crate) fn makes_progress(&mut self) -> bool {
        self.loss = 0;
        // Skip the first member, which is the Byzantine one if there is any.
        let known = |group: &Self| {
            let hosts = group.hosts.iter().skip(1);
            hosts.map(|(_, host)| host.decided().len()).sum::<usize>()
        };
        let before = known(self);
        (0..100).any(|_| {
            for index in 0..self.hosts.len() {
                self.hosts[index].1.submit(self.now);
            }
            (0..100).for_each(|_| self.pass());
            known(self) > before || (H::DECIDES_ONCE && known(self) + 1 >= self.hosts.len())
        })
    }

    pub(crate) fn summary(&self) -> String {
        let hosts = self.hosts.iter();
        let hosts = hosts.map(|(me, host)| (me.index(), host.decided(), host.is_idle()));
        format!("{:?}", hosts.collect::<Vec<_>>())
    }
}
