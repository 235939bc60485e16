//! The election finds a leader that can decide whenever the topology allows one, and keeps it.

use clocks::{Duration, Instant, Jitter};
use paxos_core::Ballot;
use paxos_core::elect::{Election, Transmit};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet};

use crate::cluster::{first_config, member};

type Node = Election<Threshold, Threshold, 5>;

const ROUND: Duration = Duration::from_millis(10);

struct Simulation {
    nodes: Vec<Node>,
    /// For each member, the members that it can send to.
    links: Vec<MemberSet>,
    network: Vec<(Instant, Member, Transmit)>,
    random: Jitter,
    now: Instant,
    has_repeats: bool,
}

impl Simulation {
    fn new(count: usize, seed: u64, has_repeats: bool) -> Self {
        let majority = count / 2 + 1;
        let rule = read_write(MemberSet::first(count), majority, majority);
        let started = |index| {
            let config = first_config(member(index), rule.expect("majorities intersect"), ROUND);
            let node = Node::restore(config, None, 0, seed + index as u64, Instant::ZERO);
            node.expect("room for all")
        };
        Self {
            nodes: (0..count).map(started).collect(),
            links: vec![MemberSet::first(count); count],
            network: Vec::new(),
            random: Jitter::new(seed),
            now: Instant::ZERO,
            has_repeats,
        }
    }

    fn run(&mut self, duration: Duration) {
        let end = self.now.saturating_add(duration);
        while self.now < end {
            self.now = self.now.saturating_add(Duration::from_millis(1));
            for index in 0..self.nodes.len() {
                self.nodes[index].handle_timeout(self.now);
                while let Some(transmit) = self.nodes[index].poll_transmit() {
                    if self.links[index].contains(transmit.to) {
                        let copies = if self.has_repeats { 2 } else { 1 };
                        for _ in 0..copies {
                            let delay = Duration::from_millis(self.random.below(3));
                            let arrival = self.now.saturating_add(delay);
                            self.network.push((arrival, member(index), transmit));
                        }
                    }
                }
            }
            let now = self.now;
            for (_, from, transmit) in self.network.extract_if(.., |(at, ..)| *at <= now) {
                let handled =
                    self.nodes[transmit.to.index()].handle_message(from, transmit.message);
                handled.expect("a valid message");
            }
        }
    }

    /// A member and those that it has a two-way link with.
    fn around(&self, index: usize) -> MemberSet {
        let both = self.links[index].iter().filter(|other| {
            other.index() == index || self.links[other.index()].contains(member(index))
        });
        both.collect::<MemberSet>()
            .union(MemberSet::single(member(index)))
    }

    /// The highest leader, if a majority is connected to it and follows it.
    fn leader(&self) -> Option<Ballot> {
        let latest = self.nodes.iter().filter_map(Node::leader).max()?;
        let leader = latest.member().index();
        let followers = self
            .around(leader)
            .iter()
            .filter(|other| self.nodes[other.index()].leader() == Some(latest));
        (followers.count() > self.nodes.len() / 2).then_some(latest)
    }

    fn can_have_a_leader(&self) -> bool {
        (0..self.nodes.len()).any(|index| self.around(index).len() > self.nodes.len() / 2)
    }
}

/// Cuts links while there is a leader. Each digit of `graph` makes a pair connected, cut or
/// one-way.
fn check(count: usize, graph: u64, states: u64, seed: u64) {
    let mut sim = Simulation::new(count, seed, seed.is_multiple_of(2));
    sim.run(ROUND.saturating_mul(8));
    assert!(sim.leader().is_some(), "a whole network has a leader");
    let mut graph = graph;
    for one in 0..count {
        for other in 0..one {
            let state = graph % states;
            graph /= states;
            if matches!(state, 0 | 2) {
                sim.links[one].remove(member(other));
            }
            if matches!(state, 0 | 3) {
                sim.links[other].remove(member(one));
            }
        }
    }
    sim.run(ROUND.saturating_mul(12));
    if sim.can_have_a_leader() {
        let leader = sim.leader();
        assert!(leader.is_some(), "{count} {graph} {seed}: {:?}", sim.links);
        sim.run(ROUND.saturating_mul(12));
        assert_eq!(
            sim.leader(),
            leader,
            "it is replaced without need: {:?}",
            sim.links
        );
    }
}

#[slow]
#[test]
fn every_topology_that_can_have_a_leader_gets_one_and_keeps_it() {
    for count in 2..=5 {
        let pairs = count * (count - 1) / 2;
        for graph in 0..1 << pairs {
            for seed in 0..4 {
                check(count, graph, 2, seed * 10);
            }
        }
    }
}

#[slow]
#[test]
fn one_way_links_count_as_cut() {
    let mut random = Jitter::new(7);
    for seed in harness::soak::seeds(0..4_000) {
        check(5, random.next_u64(), 4, seed);
    }
}
