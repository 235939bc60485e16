//! Simulates single-decree Paxos with lost, duplicated and reordered messages, and crashes at every
//! step.

use clocks::{Duration, Instant, Jitter};
use paxos_core::synod::{Memory, Synod, Transmit};
use quorum::systems::{ReadWrite, Threshold, read_write};
use quorum::{Member, MemberSet};

use crate::cluster::{first_config, member};

type Node = Synod<u8, Threshold, Threshold>;

const TIMEOUT: Duration = Duration::from_millis(10);

struct Simulation {
    nodes: Vec<Node>,
    /// The stored state of each node.
    disks: Vec<Memory<u8>>,
    rule: ReadWrite<Threshold, Threshold>,
    network: Vec<(Member, Transmit<u8>)>,
    random: Jitter,
    now: Instant,
}

impl Simulation {
    fn new(count: usize, promise: usize, seed: u64) -> Self {
        let rule = read_write(MemberSet::first(count), promise, count + 1 - promise);
        let mut sim = Self {
            nodes: Vec::new(),
            disks: vec![Memory::BLANK; count],
            rule: rule.expect("the quorums intersect"),
            network: Vec::new(),
            random: Jitter::new(seed),
            now: Instant::ZERO,
        };
        sim.nodes = (0..count).map(|index| sim.started(index)).collect();
        sim
    }

    fn started(&mut self, index: usize) -> Node {
        let config = first_config(member(index), self.rule, TIMEOUT);
        let seed = self.random.next_u64();
        Node::restore(config, self.disks[index], seed, self.now)
    }

    fn step(&mut self, is_fault_free: bool) {
        let index = self.random.below(self.nodes.len() as u64) as usize;
        match self.random.below(if is_fault_free { 14 } else { 16 }) {
            0..=2 => {
                if let Some(write) = self.nodes[index].poll_persist() {
                    let fact = *write.fact();
                    let ticket = write.into_ticket();
                    self.disks[index] = fact;
                    let done = self.nodes[index].handle_persisted(self.now, &ticket);
                    done.expect("its own ticket");
                }
            }
            3..=5 => {
                if let Some(transmit) = self.nodes[index].poll_transmit() {
                    self.network.push((member(index), transmit));
                }
            }
            6..=11 if !self.network.is_empty() => {
                let position = self.random.below(self.network.len() as u64) as usize;
                let (from, transmit) = match self.random.below(8) {
                    0 => self.network[position],
                    _ => self.network.swap_remove(position),
                };
                if is_fault_free || self.random.below(6) > 0 {
                    let to = &mut self.nodes[transmit.to.index()];
                    let handled = to.handle_message(self.now, from, transmit.message);
                    handled.expect("a valid message");
                }
            }
            6..=12 => {
                self.now = self.now.saturating_add(Duration::from_millis(1));
                for node in &mut self.nodes {
                    node.handle_timeout(self.now);
                }
            }
            13 => {
                let _ = self.nodes[index].propose(self.now, index as u8);
            }
            _ => self.nodes[index] = self.started(index),
        }
    }

    /// The value that any node has learned. Checks that all nodes agree on it.
    fn chosen(&self) -> Option<u8> {
        let mut known = self.nodes.iter().filter_map(Node::chosen);
        let first = known.next().copied();
        assert!(known.all(|value| Some(*value) == first), "two were chosen");
        first
    }
}

#[slow]
#[test]
fn one_value_is_chosen_and_never_changes_under_faults() {
    for seed in harness::soak::seeds(0..3_000) {
        let count = 1 + seed as usize % 5;
        let promise = 1 + seed as usize / 5 % count;
        let mut sim = Simulation::new(count, promise, seed);
        let mut chosen = None;
        for _ in 0..400 {
            sim.step(false);
            let now = sim.chosen();
            assert!(
                chosen.is_none() || now.is_none() || chosen == now,
                "seed {seed}"
            );
            chosen = chosen.or(now);
        }
        let _ = sim.nodes[0].propose(sim.now, 0);
        let mut steps = 0;
        while !sim.nodes.iter().all(|node| node.chosen().is_some()) {
            sim.step(true);
            let now = sim.chosen();
            assert!(
                chosen.is_none() || now.is_none() || chosen == now,
                "seed {seed}"
            );
            chosen = chosen.or(now);
            steps += 1;
            assert!(steps < 100_000, "seed {seed}: no progress");
        }
    }
}
