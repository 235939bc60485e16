//! Regression tests for registers, with scripted message delivery.

use std::assert_matches;

use clocks::{Duration, Instant};
use paxos_core::register::{Outcome, Register, State};
use paxos_core::synod::{Memory, Message, Preparation, Proposer, Transmit, Vote};
use paxos_core::{Config, Epoch};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet};

use crate::cluster::first_config;

type Node = Register<u8, Threshold, Threshold>;

/// At `Instant::MAX` every timer is due.
const NOW: Instant = Instant::MAX;

fn config(index: usize) -> Config<Threshold, Threshold> {
    first_config(
        Member::new(index).expect("few members"),
        read_write(MemberSet::first(3), 2, 2).expect("the quorums intersect"),
        Duration::ZERO,
    )
}

fn node(index: usize) -> Node {
    Node::restore(config(index), Memory::BLANK, index as u64)
}

/// Three members, and their undelivered messages.
struct Simulation {
    nodes: [Node; 3],
    envelopes: Vec<(usize, Transmit<State<u8>>)>,
}

impl Simulation {
    fn new() -> Self {
        let (nodes, envelopes) = ([0, 1, 2].map(node), Vec::new());
        Self { nodes, envelopes }
    }

    /// Completes a member's writes and collects its messages.
    fn run(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        loop {
            let ticket = node.poll_persist().map(|write| write.into_ticket());
            if let Some(ticket) = &ticket {
                let stored = node.handle_persisted(NOW, ticket);
                stored.expect("its own ticket");
            }
            let before = self.envelopes.len();
            let sent = std::iter::from_fn(|| node.poll_transmit());
            self.envelopes
                .extend(sent.map(|transmit| (index, transmit)));
            if ticket.is_none() && self.envelopes.len() == before {
                return;
            }
        }
    }

    /// Delivers all messages from one member to another.
    fn pass(&mut self, from: usize, to: usize) {
        self.run(from);
        let is_it = |(sender, envelope): &mut (usize, Transmit<State<u8>>)| {
            *sender == from && envelope.to.index() == to
        };
        let sender = Member::new(from).expect("few members");
        for (_, envelope) in self.envelopes.extract_if(.., is_it) {
            let handled = self.nodes[to].handle_message(NOW, sender, envelope.message);
            handled.expect("a valid message");
        }
        self.run(to);
    }

    fn write(&mut self, index: usize, value: u8) {
        let turn = self.nodes[index].poll_turn(NOW);
        turn.expect("two have promised").write(value);
        self.run(index);
    }
}

#[test]
fn two_values_in_one_ballot_are_a_contradiction() {
    let [one, two] = [1, 2].map(|index| Member::new(index).expect("few members"));
    let mut earlier = Proposer::new(Epoch::FIRST, one, None);
    let lied: Preparation<u8> = earlier.prepare().expect("a first ballot");
    let mut proposer = Proposer::new(Epoch::FIRST, two, Some(lied.ballot()));
    let mut preparation = proposer.prepare().expect("a second ballot");
    let ballot = preparation.ballot();
    let vote = |value| {
        let ballot = lied.ballot();
        Some(Vote { ballot, value })
    };
    assert_eq!(preparation.handle_promise(one, ballot, vote(1)), Ok(()));
    let handled = preparation.handle_promise(two, ballot, vote(2));
    assert!(handled.is_err_and(|handled| handled.ballot == lied.ballot()));
    assert!(!preparation.promised().contains(two), "nothing changed");
}

#[test]
fn an_unknown_outcome_reports_only_a_chosen_value() {
    let mut sim = Simulation::new();
    // Member 0 writes 1. Before member 1 hears of that, it starts its own attempt and writes 2.
    sim.nodes[0].request(NOW).expect("it is idle");
    sim.pass(0, 1);
    sim.pass(1, 0);
    sim.write(0, 1);
    sim.nodes[1].request(NOW).expect("it is idle");
    sim.pass(1, 0);
    sim.pass(0, 1);
    sim.write(1, 2);
    // The accept requests are lost, so only member 1 has accepted 2.
    let is_kept = |envelope: &Transmit<_>| !matches!(envelope.message, Message::Accept(_));
    sim.envelopes.retain(|(_, envelope)| is_kept(envelope));
    sim.pass(1, 0);
    // Member 0 retries with a ballot that is too low, then with a higher one, and finds 2.
    for _ in 0..2 {
        sim.nodes[0].handle_timeout(Instant::MAX);
        sim.pass(0, 1);
        sim.pass(1, 0);
    }
    assert_eq!(sim.nodes[0].poll_outcome(), None, "it may never be chosen");
    sim.pass(0, 2);
    sim.pass(2, 0);
    match sim.nodes[0].poll_outcome() {
        Some(Outcome::Unknown(Some(state))) => assert_eq!(*state.value(), 2),
        other => panic!("{other:?}"),
    }
}

/// Members that had replied were not asked again, and the third member was down.
#[test]
fn a_proposer_does_not_wait_forever_for_its_own_replaced_vote() {
    let mut sim = Simulation::new();
    sim.nodes[0].request(NOW).expect("it is idle");
    sim.pass(0, 1);
    sim.pass(1, 0);
    let turn = sim.nodes[0].poll_turn(NOW);
    turn.expect("two have promised").write(1);
    // Member 0's storage is slow. Member 1 accepts the change and makes its own, which arrives
    // before the write ends.
    let write = sim.nodes[0].poll_persist().expect("a vote");
    let ticket = write.into_ticket();
    sim.pass(0, 1);
    sim.pass(1, 0);
    sim.nodes[1].request(NOW).expect("it is idle");
    sim.pass(1, 2);
    sim.pass(2, 1);
    sim.write(1, 2);
    sim.pass(1, 0);
    let stored = sim.nodes[0].handle_persisted(NOW, &ticket);
    stored.expect("its own ticket");
    // Member 2 is down from here on.
    for _ in 0..9 {
        sim.nodes[0].handle_timeout(NOW);
        sim.pass(0, 1);
        sim.pass(1, 0);
    }
    let outcome = sim.nodes[0].poll_outcome();
    assert_matches!(outcome, Some(Outcome::Unknown(Some(_))));
}

/// Another member completed the deletion, and all but its initiator forgot the register.
#[test]
fn a_deletion_that_others_completed_and_forgot_is_not_repeated() {
    let mut sim = Simulation::new();
    sim.nodes[0].request(NOW).expect("it is idle");
    sim.pass(0, 1);
    sim.pass(1, 0);
    let turn = sim.nodes[0].poll_turn(NOW);
    turn.expect("two have promised").delete();
    sim.pass(0, 1);
    sim.envelopes.clear();
    // Member 1 finds the deletion, and all members accept it.
    sim.nodes[1].request(NOW).expect("it is idle");
    sim.pass(1, 2);
    sim.pass(2, 1);
    let turn = sim.nodes[1].poll_turn(NOW);
    turn.expect("two have promised").keep();
    for other in [2, 0, 2, 0] {
        sim.pass(1, other);
        sim.pass(other, 1);
    }
    assert_eq!(sim.nodes[1].poll_outcome(), Some(Outcome::Kept(None)));
    for index in [1, 2] {
        let floor = sim.nodes[index].resting().and_then(Memory::forget);
        let memory = Memory::above_in(Epoch::FIRST, floor.expect("it is gone"));
        let memory = memory.expect("there is one epoch");
        sim.nodes[index] = Node::restore(config(index), memory, 9);
    }
    sim.nodes[1].request(NOW).expect("it is idle");
    sim.pass(1, 2);
    sim.pass(2, 1);
    sim.write(1, 5);
    sim.pass(1, 2);
    sim.pass(2, 1);
    sim.envelopes.clear();
    for _ in 0..9 {
        sim.nodes[0].handle_timeout(NOW);
        sim.pass(0, 2);
        sim.pass(2, 0);
    }
    assert!(sim.nodes[0].poll_turn(NOW).is_none(), "it has happened");
    let outcome = sim.nodes[0].poll_outcome();
    assert_matches!(outcome, Some(Outcome::Unknown(Some(_))));
}
