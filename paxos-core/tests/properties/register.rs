//! Simulates a register with lost, duplicated and reordered messages, and crashes at every step.
//!
//! Its value lists all changes that led to it, which exposes duplicated, lost and late changes.

use clocks::{Duration, Instant, Jitter};
use paxos_core::Config;
use paxos_core::register::{Outcome, Register, State};
use paxos_core::synod::{Memory, Message, Transmit, Witness};
use quorum::systems::{ReadWrite, Threshold, read_write};
use quorum::{Member, MemberSet};

use crate::cluster::{first_config, member};

type List = Vec<u32>;
type Node = Register<List, Threshold, Threshold>;

/// Checks that a returned list contains everything that was known when the request started.
pub(crate) fn learn(known: &mut List, list: &[u32], before: usize) {
    assert!(
        list.len() >= before,
        "{list:?} is older than what was known"
    );
    let both = list.len().min(known.len());
    assert_eq!(list[..both], known[..both], "there are two histories");
    if list.len() > known.len() {
        *known = list.to_vec();
    }
}

/// A client request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Request {
    Change(u32),
    Read,
}

struct Host {
    node: Node,
    storage: Memory<State<List>>,
    /// The pending request, and the length of `known` when it started.
    request: Option<(Request, usize)>,
}

struct Simulation {
    hosts: Vec<Host>,
    /// The last member, if it is a witness.
    witness: Option<Witness<Threshold, Threshold>>,
    rule: ReadWrite<Threshold, Threshold>,
    network: Vec<(Member, Transmit<State<List>>)>,
    random: Jitter,
    now: Instant,
    changes: u32,
    /// The longest list that any client has seen.
    known: List,
    /// Changes that took effect. `unknown` has those with an unknown outcome.
    applied: Vec<u32>,
    unknown: Vec<u32>,
    fast: u32,
}

impl Simulation {
    fn with_witness(count: usize, promise: usize, seed: u64) -> Self {
        let mut sim = Self::new(count, promise, seed);
        sim.hosts.pop();
        let config = sim.config(count - 1);
        sim.witness = Some(Witness::restore(config, Memory::BLANK, seed));
        for index in 0..count - 1 {
            sim.hosts[index].node = sim.started(index, Memory::BLANK);
        }
        sim
    }

    fn new(count: usize, promise: usize, seed: u64) -> Self {
        let rule = read_write(MemberSet::first(count), promise, count + 1 - promise);
        let mut sim = Self {
            hosts: Vec::new(),
            witness: None,
            rule: rule.expect("the quorums intersect"),
            network: Vec::new(),
            random: Jitter::new(seed),
            now: Instant::ZERO,
            changes: 0,
            known: List::new(),
            applied: Vec::new(),
            unknown: Vec::new(),
            fast: 0,
        };
        for index in 0..count {
            let node = sim.started(index, Memory::BLANK);
            sim.hosts.push(Host {
                node,
                storage: Memory::BLANK,
                request: None,
            });
        }
        sim
    }

    fn config(&self, index: usize) -> Config<Threshold, Threshold> {
        first_config(member(index), self.rule, Duration::from_millis(10))
    }

    fn started(&mut self, index: usize, storage: Memory<State<List>>) -> Node {
        let node = Node::restore(self.config(index), storage, self.random.next_u64());
        let witness = self.witness.is_some().then(|| member(self.hosts.len()));
        let node = node.with_witnesses(witness.into_iter().collect());
        node.expect("the others are full members")
    }

    /// The witness stores and replies at once, or crashes before doing so.
    fn tell_witness(&mut self, from: Member, message: &Message<State<List>>) {
        let (me, crashes) = (member(self.hosts.len()), self.random.below(8) == 0);
        let Some(witness) = &mut self.witness else {
            return;
        };
        let before = witness.clone();
        let handled = witness.handle_message(from, message);
        handled.expect("a valid message");
        if crashes {
            *witness = before;
            return;
        }
        if let Some(write) = witness.poll_persist() {
            let ticket = write.into_ticket();
            witness.handle_persisted(&ticket).expect("its own ticket");
        }
        while let Some(transmit) = witness.poll_transmit() {
            self.network.push((me, transmit));
        }
    }

    fn decide(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let Some((request, _)) = host.request else {
            return;
        };
        if let Some(turn) = host.node.poll_turn(self.now) {
            let list = turn.current().map(|state| state.value().clone());
            match request {
                Request::Change(change) => {
                    let mut list = list.unwrap_or_default();
                    assert!(!list.contains(&change), "the change would be applied twice");
                    list.push(change);
                    turn.write(list);
                }
                Request::Read => turn.keep(),
            }
        }
    }

    fn fetch(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let Some((request, before)) = host.request else {
            return;
        };
        let Some(outcome) = host.node.poll_outcome() else {
            return;
        };
        host.request = None;
        match (outcome, request) {
            (Outcome::Applied(state), Request::Change(change)) => {
                let list = state.value().clone();
                assert_eq!(list.last(), Some(&change));
                // The version counts the changes. Only `Debug` shows it for a list.
                let version = format!("version: {},", list.len());
                assert!(format!("{state:?}").contains(&version), "{state:?}");
                learn(&mut self.known, &list, before);
                self.applied.push(change);
            }
            (Outcome::Kept(state), Request::Read) => {
                let list = state.map(|state| state.value().clone()).unwrap_or_default();
                learn(&mut self.known, &list, before);
            }
            (Outcome::Unknown(_), Request::Change(change)) => self.unknown.push(change),
            (outcome, _) => panic!("unexpected {outcome:?}"),
        }
    }

    fn request(&mut self, index: usize) {
        let is_change = self.random.below(3) > 0;
        let known = self.known.len();
        let host = &mut self.hosts[index];
        if host.request.is_none() && host.node.request(self.now).is_ok() {
            let request = if is_change {
                self.changes += 1;
                Request::Change(self.changes)
            } else {
                Request::Read
            };
            self.fast += u32::from(host.node.poll_turn(self.now).is_some());
            host.request = Some((request, known));
        }
    }

    fn step(&mut self, is_fault_free: bool) {
        let index = self.random.below(self.hosts.len() as u64) as usize;
        match self.random.below(if is_fault_free { 18 } else { 19 }) {
            0..=2 => {
                let host = &mut self.hosts[index];
                if let Some(write) = host.node.poll_persist() {
                    host.storage = write.fact().clone();
                    let ticket = write.into_ticket();
                    let done = host.node.handle_persisted(self.now, &ticket);
                    done.expect("its own ticket");
                }
            }
            3..=5 => {
                if let Some(transmit) = self.hosts[index].node.poll_transmit() {
                    self.network.push((member(index), transmit));
                }
            }
            6..=11 if !self.network.is_empty() => {
                let position = self.random.below(self.network.len() as u64) as usize;
                let (from, transmit) = match self.random.below(8) {
                    0 => self.network[position].clone(),
                    _ => self.network.swap_remove(position),
                };
                if transmit.to.index() == self.hosts.len() {
                    self.tell_witness(from, &transmit.message);
                } else if is_fault_free || self.random.below(8) > 0 {
                    let host = &mut self.hosts[transmit.to.index()];
                    let handled = host.node.handle_message(self.now, from, transmit.message);
                    handled.expect("a valid message");
                }
            }
            6..=12 => {
                self.now = self.now.saturating_add(Duration::from_millis(1));
                for host in &mut self.hosts {
                    host.node.handle_timeout(self.now);
                }
            }
            13..=14 => self.decide(index),
            15..=16 => self.fetch(index),
            17 => {
                if !is_fault_free {
                    self.request(index);
                }
            }
            _ if self.random.below(8) > 0 => {}
            _ => {
                let storage = self.hosts[index].storage.clone();
                if let Some((Request::Change(change), _)) = self.hosts[index].request.take() {
                    self.unknown.push(change);
                }
                self.hosts[index].node = self.started(index, storage);
            }
        }
    }
}

#[slow]
#[test]
fn every_change_happens_once_and_in_one_order() {
    play(Simulation::new, 1);
}

#[slow]
#[test]
fn every_change_happens_once_with_a_witness() {
    play(Simulation::with_witness, 2);
}

/// Runs many simulations, with phase 2 quorums of at least `accept_min`.
fn play(new: fn(usize, usize, u64) -> Simulation, accept_min: usize) {
    let (mut fast, mut unknown, mut applied) = (0, 0, 0);
    for seed in harness::soak::seeds(0..3_000) {
        let count = accept_min + seed as usize % (6 - accept_min);
        let promise = 1 + seed as usize / 5 % (count + 1 - accept_min);
        let mut sim = new(count, promise, seed);
        for _ in 0..1_500 {
            sim.step(false);
        }
        let mut steps = 0;
        while sim.hosts.iter().any(|host| host.request.is_some()) {
            sim.step(true);
            steps += 1;
            if steps > 200_000 {
                let nodes = sim.hosts.iter().map(|host| &host.node);
                panic!("seed {seed}: no progress: {:#?}", nodes.collect::<Vec<_>>());
            }
        }
        let known = sim.known.len();
        let reader = &mut sim.hosts[0];
        reader.node.request(sim.now).expect("it is idle");
        reader.request = Some((Request::Read, known));
        while sim.hosts[0].request.is_some() {
            sim.step(true);
        }
        for change in &sim.applied {
            let times = sim.known.iter().filter(|other| *other == change).count();
            assert_eq!(times, 1, "seed {seed}: {change} in {:?}", sim.known);
        }
        for change in &sim.known {
            let is_known = sim.applied.contains(change) || sim.unknown.contains(change);
            assert!(is_known, "seed {seed}: no client requested {change}");
        }
        (fast, unknown) = (fast + sim.fast, unknown + sim.unknown.len());
        applied += sim.applied.len();
    }
    println!("{applied} applied, {unknown} unknown, {fast} turns at once");
    assert!(fast > 1_000 && unknown > 100 && applied > 10_000);
}
