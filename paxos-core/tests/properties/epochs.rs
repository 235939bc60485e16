//! Simulates a register whose membership changes while it is in use.
//!
//! Its value lists all changes that led to it, and the members of the next epoch. That exposes a
//! change that was duplicated, lost, or applied in an epoch that had ended.

use clocks::{Duration, Instant, Jitter};
use paxos_core::register::{Outcome, Register, State};
use paxos_core::synod::{Dropped, Memory, Transmit};
use paxos_core::{Config, Epoch};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet};

use crate::cluster::member;
use crate::register::learn;

/// The changes, and the members of the epoch after this one.
type Value = (Vec<u32>, MemberSet);
type Node = Register<Value, Threshold, Threshold>;

const HOSTS: usize = 5;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Request {
    Change(u32),
    /// A change that stops the epoch.
    Stop(u32),
    Read,
}

struct Host {
    epoch: Epoch,
    /// The latest epoch that it has heard of.
    latest: Epoch,
    /// `None` until the host is a member.
    node: Option<Node>,
    storage: Memory<State<Value>>,
    /// The last state of the epoch before.
    began: Option<State<Value>>,
    request: Option<(Request, usize)>,
}

struct Simulation {
    hosts: Vec<Host>,
    network: Vec<(Member, Epoch, Transmit<State<Value>>)>,
    random: Jitter,
    now: Instant,
    changes: u32,
    /// The longest list that any client has seen.
    known: Vec<u32>,
    applied: Vec<u32>,
    /// Changes that were reported as not applied. `unknown` has those with an unknown outcome.
    undone: Vec<u32>,
    unknown: Vec<u32>,
    /// How often a member learned of a later epoch from another's message.
    redirects: u32,
}

fn config(me: usize, epoch: Epoch, members: MemberSet) -> Config<Threshold, Threshold> {
    let majority = members.len() / 2 + 1;
    Config {
        me: member(me),
        epoch,
        rule: read_write(members, majority, majority).expect("majorities intersect"),
        learners: MemberSet::EMPTY,
        patience: Duration::from_millis(10),
    }
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let (mut random, first) = (Jitter::new(seed), MemberSet::first(3));
        let mut started = |index| {
            let config = config(index, Epoch::FIRST, first);
            let is_member = first.contains(config.me);
            Host {
                epoch: Epoch::FIRST,
                latest: Epoch::FIRST,
                node: is_member.then(|| Node::restore(config, Memory::BLANK, random.next_u64())),
                storage: Memory::BLANK,
                began: None,
                request: None,
            }
        };
        Self {
            hosts: (0..HOSTS).map(&mut started).collect(),
            network: Vec::new(),
            random,
            now: Instant::ZERO,
            changes: 0,
            known: Vec::new(),
            applied: Vec::new(),
            undone: Vec::new(),
            unknown: Vec::new(),
            redirects: 0,
        }
    }

    /// Restarts a host from its storage, in its current epoch. Its pending request is lost.
    fn restart(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        if let Some((Request::Change(change) | Request::Stop(change), _)) = host.request.take() {
            self.unknown.push(change);
        }
        let members = host.began.as_ref().map(|last| last.value().1);
        let config = config(index, host.epoch, members.unwrap_or(MemberSet::first(3)));
        if config.rule.read().members().contains(config.me) {
            let (memory, seed) = (host.storage.clone(), self.random.next_u64());
            host.node = Some(Node::restore(config, memory, seed));
        }
    }

    /// Handles the final state of an epoch. A member of the next epoch enters it. Any other stays
    /// in the old one, to answer members that missed the stop.
    fn begin(&mut self, index: usize, last: &State<Value>) {
        let host = &mut self.hosts[index];
        let memory = Memory::BLANK.enter(last);
        let memory = memory.expect("the last state of its epoch");
        let epoch = memory.promised().expect("all begin with one").epoch();
        let is_member = last.value().1.contains(member(index));
        host.latest = host.latest.max(epoch);
        if epoch > host.epoch && is_member {
            (host.epoch, host.storage, host.began) = (epoch, memory, Some(last.clone()));
            self.restart(index);
        } else if host.request.is_some() {
            self.restart(index);
        }
    }

    fn decide(&mut self, index: usize) {
        let now = self.now;
        let host = &mut self.hosts[index];
        let turn = host.node.as_mut().and_then(|node| node.poll_turn(now));
        let (Some(turn), Some((request, _))) = (turn, host.request) else {
            return;
        };
        let value = turn.current().map(|state| state.value().clone());
        let (mut list, _) = value.unwrap_or_default();
        match request {
            Request::Change(change) | Request::Stop(change) => {
                assert!(!list.contains(&change), "the change would be applied twice");
                list.push(change);
            }
            Request::Read => {}
        }
        match request {
            Request::Change(_) => turn.write((list, MemberSet::EMPTY)),
            Request::Stop(_) => {
                let bits = 1 + self.random.below((1 << HOSTS) - 1);
                turn.stop((list, MemberSet::from_bits(bits)));
            }
            Request::Read => turn.keep(),
        }
    }

    fn fetch(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let outcome = host.node.as_mut().and_then(Node::poll_outcome);
        let (Some(outcome), Some((request, before))) = (outcome, host.request) else {
            return;
        };
        host.request = None;
        // The final state of an epoch may be older than what is known from the next one.
        let mut is_recent = true;
        let (state, last) = match (outcome, request) {
            (Outcome::Applied(state), Request::Change(change)) => {
                assert_eq!(state.value().0.last(), Some(&change));
                self.applied.push(change);
                (Some(state.clone()), None)
            }
            (Outcome::Kept(state), Request::Read) => (state.cloned(), None),
            (Outcome::Unknown(state), Request::Change(change) | Request::Stop(change)) => {
                self.unknown.push(change);
                is_recent = false;
                (state.cloned(), None)
            }
            (Outcome::Stopped(state), _) => {
                is_recent = false;
                match request {
                    Request::Stop(change) if state.value().0.last() == Some(&change) => {
                        self.applied.push(change);
                    }
                    Request::Stop(change) | Request::Change(change) => self.undone.push(change),
                    Request::Read => {}
                }
                (Some(state.clone()), Some(state.clone()))
            }
            (outcome, _) => panic!("unexpected {outcome:?}"),
        };
        let list = state.map(|state| state.value().0.clone());
        learn(
            &mut self.known,
            &list.unwrap_or_default(),
            if is_recent { before } else { 0 },
        );
        if let Some(last) = last {
            self.begin(index, &last);
            // Send the state to the new members. Some get it only when they hear of the next epoch.
            let members = last.value().1;
            for to in members.iter() {
                if !members.contains(member(index)) || self.random.below(2) == 0 {
                    self.begin(to.index(), &last);
                }
            }
        }
    }

    fn request(&mut self, index: usize) {
        self.changes += 1;
        let request = match self.random.below(8) {
            0 => Request::Stop(self.changes),
            1..=4 => Request::Change(self.changes),
            _ => Request::Read,
        };
        let (now, known, host) = (self.now, self.known.len(), &mut self.hosts[index]);
        if let Some(node) = &mut host.node
            && host.request.is_none()
            && host.epoch == host.latest
            && node.request(now).is_ok()
        {
            host.request = Some((request, known));
        }
    }

    fn deliver(&mut self, from: Member, epoch: Epoch, transmit: Transmit<State<Value>>) {
        let host = &mut self.hosts[transmit.to.index()];
        let handled = match &mut host.node {
            Some(node) => node.handle_message(self.now, from, transmit.message),
            // Without a node, the driver compares the epochs itself.
            None if epoch > host.epoch => Err(Dropped::LaterEpoch),
            None => Ok(()),
        };
        match handled {
            Ok(()) | Err(Dropped::Stranger) => {}
            Err(Dropped::LaterEpoch) => {
                self.redirects += 1;
                let last = self.hosts[from.index()].began.clone();
                self.begin(transmit.to.index(), &last.expect("it began with one"));
            }
            Err(error) => panic!("a valid message was dropped: {error:?}"),
        }
    }

    fn step(&mut self, is_fault_free: bool) {
        let index = self.random.below(HOSTS as u64) as usize;
        let (now, host) = (self.now, &mut self.hosts[index]);
        match (
            self.random.below(if is_fault_free { 17 } else { 19 }),
            &mut host.node,
        ) {
            (0..=2, Some(node)) => {
                if let Some(write) = node.poll_persist() {
                    host.storage = write.fact().clone();
                    let ticket = write.into_ticket();
                    let done = node.handle_persisted(now, &ticket);
                    done.expect("its own ticket");
                }
            }
            (3..=5, Some(node)) => {
                if let Some(transmit) = node.poll_transmit() {
                    self.network.push((member(index), host.epoch, transmit));
                }
            }
            (6..=11, _) if !self.network.is_empty() => {
                let position = self.random.below(self.network.len() as u64) as usize;
                let (from, epoch, transmit) = match self.random.below(8) {
                    0 => self.network[position].clone(),
                    _ => self.network.swap_remove(position),
                };
                if is_fault_free || self.random.below(8) > 0 {
                    self.deliver(from, epoch, transmit);
                }
            }
            (6..=12, _) => {
                self.now = now.saturating_add(Duration::from_millis(1));
                let nodes = self.hosts.iter_mut().filter_map(|host| host.node.as_mut());
                nodes.for_each(|node| node.handle_timeout(now));
            }
            (13..=14, _) => self.decide(index),
            (15..=16, _) => self.fetch(index),
            (17, _) => self.request(index),
            (18, _) if self.random.below(8) == 0 => self.restart(index),
            _ => {}
        }
    }
}

#[slow]
#[test]
fn every_change_is_applied_once_across_reconfigurations() {
    let (mut epochs, mut redirects, mut undone, mut applied) = (0, 0, 0, 0);
    for seed in harness::soak::seeds(0..500) {
        let mut sim = Simulation::new(seed);
        (0..12_000).for_each(|_| sim.step(false));
        let mut steps = 0;
        while sim.hosts.iter().any(|host| host.request.is_some()) {
            sim.step(true);
            steps += 1;
            assert!(steps < 200_000, "seed {seed}: no progress");
        }
        for change in &sim.applied {
            let times = sim.known.iter().filter(|other| *other == change).count();
            assert_eq!(times, 1, "seed {seed}: {change} in {:?}", sim.known);
        }
        let mut all = sim.known.iter();
        let is_undone = all.any(|change| sim.undone.contains(change));
        assert!(!is_undone, "seed {seed}: {:?}", sim.undone);
        let latest = sim.hosts.iter().map(|host| host.epoch.number()).max();
        epochs += latest.unwrap_or(0);
        (redirects, undone) = (redirects + sim.redirects, undone + sim.undone.len());
        applied += sim.applied.len();
    }
    println!("{epochs} epochs, {redirects} redirects, {undone} too late, {applied} applied");
    assert!(epochs > 1_000 && redirects > 1_000 && undone > 100 && applied > 3_000);
}
