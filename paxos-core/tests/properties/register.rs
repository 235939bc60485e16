//! Simulates a register with lost, duplicated and reordered messages, and crashes at every step.
//!
//! Its value lists all changes that led to it, which exposes duplicated, lost and late changes.

use clocks::{Duration, Instant, Jitter};
use paxos_core::register::{Outcome, Register, State};
use paxos_core::synod::{Memory, Message, Transmit, Witness};
use paxos_core::{Config, Epoch};
use quorum::systems::{ReadWrite, Threshold, read_write};
use quorum::{Member, MemberSet};

type List = Vec<u32>;
type Node = Register<List, Threshold, Threshold>;

/// A client request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wish {
    Change(u32),
    Read,
}

struct Host {
    node: Node,
    medium: Memory<State<List>>,
    /// The pending request, and the length of `known` when it started.
    wish: Option<(Wish, usize)>,
}

struct World {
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

fn member(index: usize) -> Member {
    Member::new(index).expect("few members")
}

impl World {
    fn with_witness(count: usize, promise: usize, seed: u64) -> Self {
        let mut world = Self::new(count, promise, seed);
        world.hosts.pop();
        let config = world.config(count - 1);
        world.witness = Some(Witness::restore(config, Memory::BLANK, seed));
        for index in 0..count - 1 {
            world.hosts[index].node = world.started(index, Memory::BLANK);
        }
        world
    }

    fn new(count: usize, promise: usize, seed: u64) -> Self {
        let rule = read_write(MemberSet::first(count), promise, count + 1 - promise);
        let mut world = Self {
            hosts: Vec::new(),
            witness: None,
            rule: rule.expect("they meet"),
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
            let node = world.started(index, Memory::BLANK);
            world.hosts.push(Host {
                node,
                medium: Memory::BLANK,
                wish: None,
            });
        }
        world
    }

    fn config(&self, index: usize) -> Config<Threshold, Threshold> {
        Config {
            me: member(index),
            epoch: Epoch::FIRST,
            rule: self.rule,
            learners: MemberSet::EMPTY,
            patience: Duration::from_millis(10),
        }
    }

    fn started(&mut self, index: usize, medium: Memory<State<List>>) -> Node {
        let node = Node::restore(self.config(index), medium, self.random.next_u64());
        let witness = self.witness.is_some().then(|| member(self.hosts.len()));
        let node = node.with_witnesses(witness.into_iter().collect());
        node.expect("others keep values")
    }

    /// The witness stores and replies at once, or crashes before doing so.
    fn tell_witness(&mut self, from: Member, message: &Message<State<List>>) {
        let (me, crashes) = (member(self.hosts.len()), self.random.below(8) == 0);
        let Some(witness) = &mut self.witness else {
            return;
        };
        let before = witness.clone();
        let heard = witness.handle_message(from, message);
        heard.expect("everybody is honest");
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

    /// Checks that a returned list contains everything that was known when the request started.
    fn learn(&mut self, list: &List, before: usize) {
        assert!(
            list.len() >= before,
            "{list:?} is older than what was known"
        );
        let both = list.len().min(self.known.len());
        assert_eq!(list[..both], self.known[..both], "there are two histories");
        if list.len() > self.known.len() {
            self.known.clone_from(list);
        }
    }

    fn decide(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let Some((wish, _)) = host.wish else { return };
        if let Some(turn) = host.node.poll_turn(self.now) {
            let list = turn.current().map(|state| state.value().clone());
            match wish {
                Wish::Change(change) => {
                    let mut list = list.unwrap_or_default();
                    assert!(!list.contains(&change), "it would happen twice");
                    list.push(change);
                    turn.write(list);
                }
                Wish::Read => turn.keep(),
            }
        }
    }

    fn fetch(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let Some((wish, before)) = host.wish else {
            return;
        };
        let Some(outcome) = host.node.poll_outcome() else {
            return;
        };
        host.wish = None;
        match (outcome, wish) {
            (Outcome::Applied(state), Wish::Change(change)) => {
                let list = state.value().clone();
                assert_eq!(list.last(), Some(&change));
                #[expect(deprecated, reason = "it counts well for a long time")]
                let version = state.version();
                assert_eq!(list.len(), version as usize);
                self.learn(&list, before);
                self.applied.push(change);
            }
            (Outcome::Kept(state), Wish::Read) => {
                let list = state.map(|state| state.value().clone()).unwrap_or_default();
                self.learn(&list, before);
            }
            (Outcome::Unknown(_), Wish::Change(change)) => self.unknown.push(change),
            (outcome, _) => panic!("nobody asked for {outcome:?}"),
        }
    }

    fn wish(&mut self, index: usize) {
        let is_change = self.random.below(3) > 0;
        let known = self.known.len();
        let host = &mut self.hosts[index];
        if host.wish.is_none() && host.node.request(self.now).is_ok() {
            let wish = if is_change {
                self.changes += 1;
                Wish::Change(self.changes)
            } else {
                Wish::Read
            };
            self.fast += u32::from(host.node.poll_turn(self.now).is_some());
            host.wish = Some((wish, known));
        }
    }

    fn step(&mut self, is_calm: bool) {
        let index = self.random.below(self.hosts.len() as u64) as usize;
        match self.random.below(if is_calm { 18 } else { 19 }) {
            0..=2 => {
                let host = &mut self.hosts[index];
                if let Some(write) = host.node.poll_persist() {
                    host.medium = write.fact().clone();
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
                let place = self.random.below(self.network.len() as u64) as usize;
                let (from, transmit) = match self.random.below(8) {
                    0 => self.network[place].clone(),
                    _ => self.network.swap_remove(place),
                };
                if transmit.to.index() == self.hosts.len() {
                    self.tell_witness(from, &transmit.message);
                } else if is_calm || self.random.below(8) > 0 {
                    let host = &mut self.hosts[transmit.to.index()];
                    let heard = host.node.handle_message(self.now, from, transmit.message);
                    heard.expect("everybody is honest");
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
                if !is_calm {
                    self.wish(index);
                }
            }
            _ if self.random.below(8) > 0 => {}
            _ => {
                let medium = self.hosts[index].medium.clone();
                if let Some((Wish::Change(change), _)) = self.hosts[index].wish.take() {
                    self.unknown.push(change);
                }
                self.hosts[index].node = self.started(index, medium);
            }
        }
    }
}

#[test]
fn every_change_happens_once_and_in_one_order() {
    play(World::new, 1);
}

#[test]
fn every_change_happens_once_among_members_and_a_witness() {
    play(World::with_witness, 2);
}

/// Runs many simulations, with phase 2 quorums of at least `accept_min`.
fn play(new: fn(usize, usize, u64) -> World, accept_min: usize) {
    let (mut fast, mut unknown, mut applied) = (0, 0, 0);
    for seed in harness::soak::seeds(0..3_000) {
        let count = accept_min + seed as usize % (6 - accept_min);
        let promise = 1 + seed as usize / 5 % (count + 1 - accept_min);
        let mut world = new(count, promise, seed);
        for _ in 0..1_500 {
            world.step(false);
        }
        let mut steps = 0;
        while world.hosts.iter().any(|host| host.wish.is_some()) {
            world.step(true);
            steps += 1;
            if steps > 200_000 {
                let nodes = world.hosts.iter().map(|host| &host.node);
                panic!(
                    "seed {seed}: nothing comes of it: {:#?}",
                    nodes.collect::<Vec<_>>()
                );
            }
        }
        let known = world.known.len();
        let reader = &mut world.hosts[0];
        reader.node.request(world.now).expect("it is idle");
        reader.wish = Some((Wish::Read, known));
        while world.hosts[0].wish.is_some() {
            world.step(true);
        }
        for change in &world.applied {
            let times = world.known.iter().filter(|other| *other == change).count();
            assert_eq!(times, 1, "seed {seed}: {change} in {:?}", world.known);
        }
        for change in &world.known {
            let is_known = world.applied.contains(change) || world.unknown.contains(change);
            assert!(is_known, "seed {seed}: nobody wanted {change}");
        }
        (fast, unknown) = (fast + world.fast, unknown + world.unknown.len());
        applied += world.applied.len();
    }
    println!("{applied} applied, {unknown} unknown, {fast} turns at once");
    assert!(fast > 1_000 && unknown > 100 && applied > 10_000);
}
