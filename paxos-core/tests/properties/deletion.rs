//! Simulates a register that is deleted and recreated, on members that forget it whenever they may.
//!
//! Its value lists all changes since its creation, which exposes both resurrected and lost values.

use clocks::{Canonical, Duration, Instant, Jitter};
use paxos_core::register::{Floor, Outcome, Register, State};
use paxos_core::synod::{Memory, Transmit};
use paxos_core::{Config, Epoch};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet};

use crate::cluster::member;

type List = Vec<u32>;
type Node = Register<List, Threshold, Threshold>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Request {
    Change(u32),
    /// A change that is abandoned if it is preempted.
    Once(u32),
    Read,
    Delete,
}

/// The lengths of `gone` and `applied` when a request started.
type Known = (usize, usize);

#[derive(Default)]
struct Host {
    /// `None` while the register is idle.
    node: Option<Node>,
    storage: Option<Memory<State<List>>>,
    floor: Floor,
    request: Option<(Request, Known)>,
    /// Whether the current request has had a turn.
    has_tried: bool,
    /// The changes that its deletion removes, whichever attempt takes effect.
    deleting: Option<List>,
}

struct Simulation {
    hosts: Vec<Host>,
    promise: usize,
    /// Whether the last member is a learner.
    has_learner: bool,
    network: Vec<(Member, Transmit<State<List>>)>,
    random: Jitter,
    now: Instant,
    changes: u32,
    /// A member that currently receives nothing.
    down: Option<usize>,
    /// Changes that a completed deletion removed, and changes that were abandoned.
    gone: List,
    /// Changes that took effect. `doomed` has those that any deletion tried to remove.
    applied: List,
    doomed: List,
    /// How often a member forgot the register.
    forgotten: u32,
    /// A planted bug: members forget a deletion that some member may have missed.
    forgets_early: bool,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let count = 1 + seed as usize % 4;
        Self {
            hosts: (0..count).map(|_| Host::default()).collect(),
            promise: 1 + seed as usize / 4 % count,
            has_learner: count > 2 && seed.is_multiple_of(3),
            network: Vec::new(),
            random: Jitter::new(seed),
            now: Instant::ZERO,
            changes: 0,
            down: None,
            gone: List::new(),
            applied: List::new(),
            doomed: List::new(),
            forgotten: 0,
            forgets_early: false,
        }
    }

    /// The state machine of a member, restored from storage if necessary.
    fn node(&mut self, index: usize) -> &mut Node {
        let learners = usize::from(self.has_learner);
        let voters = self.hosts.len() - learners;
        let (all_members, deciding) =
            (MemberSet::first(self.hosts.len()), MemberSet::first(voters));
        let promise = self.promise.min(voters);
        let config = Config {
            me: member(index),
            epoch: Epoch::FIRST,
            rule: read_write(deciding, promise, voters + 1 - promise)
                .expect("the quorums intersect"),
            learners: all_members.difference(deciding),
            patience: Duration::from_millis(10),
        };
        let seed = self.random.next_u64();
        let host = &mut self.hosts[index];
        host.node.get_or_insert_with(|| {
            let memory = host.storage.clone();
            let above = Memory::above_in(Epoch::FIRST, host.floor);
            let memory = memory.or(above).expect("there is one epoch");
            Register::restore(config, memory, seed)
        })
    }

    /// Drops an idle state machine, and also its stored state if that may be forgotten.
    fn tidy(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let resting = host.node.as_ref().and_then(Node::resting).cloned();
        let Some(memory) = resting.filter(|_| host.request.is_none()) else {
            return;
        };
        host.node = None;
        let is_deleted = memory.vote().is_some_and(|vote| vote.value.is_deleted());
        let floor = match (memory.forget(), memory.promised()) {
            (None, Some(promised)) if self.forgets_early && is_deleted => {
                let mut bytes = [0; Floor::LEN_MAX];
                Floor::from_bytes(promised.to_bytes(&mut bytes).expect("room")).ok()
            }
            (floor, _) => floor,
        };
        let Some(floor) = floor else { return };
        host.floor = host.floor.max(floor);
        // Simulate a crash between storing the floor and removing the state.
        if self.random.below(4) > 0 {
            self.forgotten += u32::from(host.storage.take().is_some());
        }
    }

    fn decide(&mut self, index: usize) {
        let now = self.now;
        let host = &mut self.hosts[index];
        let Some((request, _)) = host.request else {
            return;
        };
        let Some(turn) = host.node.as_mut().and_then(|node| node.poll_turn(now)) else {
            return;
        };
        let list = turn.current().map(|state| state.value().clone());
        let mut list = list.unwrap_or_default();
        match request {
            Request::Once(_) if host.has_tried => turn.keep(),
            Request::Change(change) | Request::Once(change) => {
                host.has_tried = true;
                assert!(!list.contains(&change), "the change would be applied twice");
                list.push(change);
                turn.write(list);
            }
            Request::Read => turn.keep(),
            Request::Delete => {
                turn.delete();
                self.doomed.extend(&list);
                let deleting = host.deleting.get_or_insert_with(|| list.clone());
                deleting.retain(|change| list.contains(change));
            }
        }
    }

    fn fetch(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let outcome = host.node.as_mut().and_then(Node::poll_outcome);
        let (Some(outcome), Some((request, (gone, applied)))) = (outcome, host.request) else {
            return;
        };
        let list = match (outcome, request) {
            (Outcome::Applied(state), Request::Change(change) | Request::Once(change)) => {
                assert_eq!(state.value().last(), Some(&change));
                self.applied.push(change);
                Some(state.value().clone())
            }
            (Outcome::Applied(state), Request::Delete) => {
                assert!(state.is_deleted() && state.value().is_empty());
                self.gone.extend(host.deleting.take().into_iter().flatten());
                None
            }
            (Outcome::Kept(state), Request::Read) => {
                Some(state.map_or(List::new(), |state| state.value().clone()))
            }
            (Outcome::Kept(_), Request::Once(change)) => {
                self.gone.push(change);
                None
            }
            (Outcome::Unknown(_), Request::Change(_) | Request::Once(_) | Request::Delete) => None,
            (outcome, _) => panic!("unexpected {outcome:?}"),
        };
        host.request = None;
        let Some(list) = list else { return };
        let is_back = |change| self.gone[..gone].contains(change);
        assert!(!list.iter().any(is_back), "{list:?} was resurrected");
        let is_there = |change| list.contains(change) || self.doomed.contains(change);
        assert!(
            self.applied[..applied].iter().all(is_there),
            "lost: {list:?}"
        );
    }

    fn request(&mut self, index: usize, request: Request) {
        let now = self.now;
        if self.hosts[index].request.is_none() && self.node(index).request(now).is_ok() {
            let known = (self.gone.len(), self.applied.len());
            let host = &mut self.hosts[index];
            (host.request, host.deleting, host.has_tried) = (Some((request, known)), None, false);
        }
    }

    fn write(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let Some(node) = &mut host.node else { return };
        if let Some(write) = node.poll_persist() {
            host.storage = Some(write.fact().clone());
            let ticket = write.into_ticket();
            let done = node.handle_persisted(self.now, &ticket);
            done.expect("its own ticket");
        }
    }

    fn step(&mut self, is_fault_free: bool) {
        let now = self.now;
        let index = self.random.below(self.hosts.len() as u64) as usize;
        match self.random.below(if is_fault_free { 19 } else { 21 }) {
            0..=2 => self.write(index),
            3..=5 => {
                let node = self.hosts[index].node.as_mut();
                if let Some(transmit) = node.and_then(Node::poll_transmit) {
                    self.network.push((member(index), transmit));
                }
            }
            6..=11 if !self.network.is_empty() => {
                let position = self.random.below(self.network.len() as u64) as usize;
                let (from, transmit) = match self.random.below(8) {
                    0 if !is_fault_free => self.network[position].clone(),
                    _ => self.network.swap_remove(position),
                };
                let is_down = self.down == Some(transmit.to.index());
                if is_fault_free || (!is_down && self.random.below(8) > 0) {
                    let node = self.node(transmit.to.index());
                    let handled = node.handle_message(now, from, transmit.message);
                    handled.expect("a valid message");
                }
            }
            6..=12 => {
                self.now = now.saturating_add(Duration::from_millis(1));
                let nodes = self.hosts.iter_mut().filter_map(|host| host.node.as_mut());
                nodes.for_each(|node| node.handle_timeout(now));
            }
            13..=14 => self.decide(index),
            15..=16 => self.fetch(index),
            17..=18 => self.tidy(index),
            19 => {
                self.changes += 1;
                let request = match self.random.below(5) {
                    0 => Request::Change(self.changes),
                    1 => Request::Once(self.changes),
                    2 | 3 => Request::Read,
                    _ => Request::Delete,
                };
                self.request(index, request);
            }
            _ => match self.random.below(8) {
                0..=2 => (self.hosts[index].node, self.hosts[index].request) = (None, None),
                3 => self.down = Some(index),
                4 => self.down = None,
                _ => {}
            },
        }
    }

    /// Runs without faults and deletes the register. Returns whether all members forget it.
    fn clear(&mut self) -> bool {
        (0..100).any(|round| {
            (0..4_000).for_each(|_| self.step(true));
            let mut hosts = self.hosts.iter();
            if hosts.all(|host| host.storage.is_none() && host.node.is_none()) {
                return true;
            }
            // Delete it again, because the previous deletion may have been interrupted.
            self.request(round % self.hosts.len(), Request::Delete);
            false
        })
    }
}

#[slow]
#[test]
fn a_deleted_value_leaves_no_tombstone_and_is_never_resurrected() {
    let mut forgotten = 0;
    for seed in harness::soak::seeds(0..1_500) {
        let mut sim = Simulation::new(seed);
        (0..3_000).for_each(|_| sim.step(false));
        forgotten += sim.forgotten;
        assert!(sim.clear(), "seed {seed}: a member still stores it");
    }
    println!("{forgotten} times forgotten");
    assert!(forgotten > 3_000);
}

#[slow]
#[test]
fn the_checker_detects_resurrected_values() {
    let play = |seed| {
        let mut sim = Simulation::new(seed);
        sim.forgets_early = true;
        (0..3_000).for_each(|_| sim.step(false));
    };
    assert!((0..2_000).any(|seed| std::panic::catch_unwind(|| play(seed)).is_err()));
}
