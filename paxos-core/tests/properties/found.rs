//! Regression tests for registers, with scripted message delivery. Each is named after its cause.

use clocks::{Duration, Instant};
use paxos_core::register::{Outcome, Register, State};
use paxos_core::synod::{Memory, Message, Preparation, Proposer, Transmit, Vote};
use paxos_core::{Config, Epoch};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet};

type Node = Register<u8, Threshold, Threshold>;

/// At `Instant::MAX` every timer is due.
const NOW: Instant = Instant::MAX;

fn config(index: usize) -> Config<Threshold, Threshold> {
    Config {
        me: Member::new(index).expect("few members"),
        epoch: Epoch::FIRST,
        rule: read_write(MemberSet::first(3), 2, 2).expect("they meet"),
        learners: MemberSet::EMPTY,
        patience: Duration::ZERO,
    }
}

fn node(index: usize) -> Node {
    Node::restore(config(index), Memory::BLANK, index as u64)
}

/// Three members, and their undelivered messages.
struct World {
    nodes: [Node; 3],
    mails: Vec<(usize, Transmit<State<u8>>)>,
}

impl World {
    /// Completes a member's writes and collects its messages.
    fn run(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        loop {
            let ticket = node.poll_persist().map(|write| write.into_ticket());
            if let Some(ticket) = &ticket {
                let stored = node.handle_persisted(NOW, ticket);
                stored.expect("its own ticket");
            }
            let before = self.mails.len();
            let sent = std::iter::from_fn(|| node.poll_transmit());
            self.mails.extend(sent.map(|transmit| (index, transmit)));
            if ticket.is_none() && self.mails.len() == before {
                return;
            }
        }
    }

    /// Delivers all messages from one member to another.
    fn pass(&mut self, from: usize, to: usize) {
        self.run(from);
        let is_it = |(sender, mail): &mut (usize, Transmit<State<u8>>)| {
            *sender == from && mail.to.index() == to
        };
        let sender = Member::new(from).expect("few members");
        for (_, mail) in self.mails.extract_if(.., is_it) {
            let heard = self.nodes[to].handle_message(NOW, sender, mail.message);
            heard.expect("everybody is honest");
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
fn two_values_of_one_ballot_are_a_contradiction_and_no_tie() {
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
    let told = preparation.handle_promise(two, ballot, vote(2));
    assert!(told.is_err_and(|told| told.ballot == lied.ballot()));
    assert!(!preparation.promised().contains(two), "nothing changed");
}

#[test]
fn an_unknown_outcome_tells_only_what_is_chosen() {
    let nodes = [0, 1, 2].map(node);
    let mails = Vec::new();
    let mut world = World { nodes, mails };
    // Member 0 writes 1. Before member 1 hears of that, it starts its own attempt and writes 2.
    world.nodes[0].request(NOW).expect("it is idle");
    world.pass(0, 1);
    world.pass(1, 0);
    world.write(0, 1);
    world.nodes[1].request(NOW).expect("it is idle");
    world.pass(1, 0);
    world.pass(0, 1);
    world.write(1, 2);
    // The accept requests are lost, so only member 1 has accepted 2.
    let is_kept = |mail: &Transmit<_>| !matches!(mail.message, Message::Accept(_));
    world.mails.retain(|(_, mail)| is_kept(mail));
    world.pass(1, 0);
    // Member 0 retries with a ballot that is too low, then with a higher one, and finds 2.
    for _ in 0..2 {
        world.nodes[0].handle_timeout(Instant::MAX);
        world.pass(0, 1);
        world.pass(1, 0);
    }
    assert_eq!(
        world.nodes[0].poll_outcome(),
        None,
        "it may never be chosen"
    );
    world.pass(0, 2);
    world.pass(2, 0);
    match world.nodes[0].poll_outcome() {
        Some(Outcome::Unknown(Some(state))) => assert_eq!(*state.value(), 2),
        other => panic!("{other:?}"),
    }
}

/// Members that had replied were not asked again, and the third member was down.
#[test]
fn a_vote_that_gave_way_before_it_was_stored_was_waited_for_without_end() {
    let nodes = [0, 1, 2].map(node);
    let mails = Vec::new();
    let mut world = World { nodes, mails };
    world.nodes[0].request(NOW).expect("it is idle");
    world.pass(0, 1);
    world.pass(1, 0);
    let turn = world.nodes[0].poll_turn(NOW);
    turn.expect("two have promised").write(1);
    // Member 0's storage is slow. Member 1 accepts the change and makes its own, which arrives
    // before the write ends.
    let write = world.nodes[0].poll_persist().expect("a vote");
    let ticket = write.into_ticket();
    world.pass(0, 1);
    world.pass(1, 0);
    world.nodes[1].request(NOW).expect("it is idle");
    world.pass(1, 2);
    world.pass(2, 1);
    world.write(1, 2);
    world.pass(1, 0);
    let stored = world.nodes[0].handle_persisted(NOW, &ticket);
    stored.expect("its own ticket");
    // Member 2 is down from here on.
    for _ in 0..9 {
        world.nodes[0].handle_timeout(NOW);
        world.pass(0, 1);
        world.pass(1, 0);
    }
    let outcome = world.nodes[0].poll_outcome();
    assert!(matches!(outcome, Some(Outcome::Unknown(Some(_)))));
}

/// Another member completed the deletion, and all but its initiator forgot the register.
#[test]
fn a_deletion_that_others_completed_and_forgot_was_done_again() {
    let nodes = [0, 1, 2].map(node);
    let mails = Vec::new();
    let mut world = World { nodes, mails };
    world.nodes[0].request(NOW).expect("it is idle");
    world.pass(0, 1);
    world.pass(1, 0);
    let turn = world.nodes[0].poll_turn(NOW);
    turn.expect("two have promised").delete();
    world.pass(0, 1);
    world.mails.clear();
    // Member 1 finds the deletion, and all members accept it.
    world.nodes[1].request(NOW).expect("it is idle");
    world.pass(1, 2);
    world.pass(2, 1);
    let turn = world.nodes[1].poll_turn(NOW);
    turn.expect("two have promised").keep();
    for other in [2, 0, 2, 0] {
        world.pass(1, other);
        world.pass(other, 1);
    }
    assert_eq!(world.nodes[1].poll_outcome(), Some(Outcome::Kept(None)));
    for index in [1, 2] {
        let floor = world.nodes[index].resting().and_then(Memory::forget);
        let memory = Memory::above_in(Epoch::FIRST, floor.expect("it is gone"));
        let memory = memory.expect("there is one epoch");
        world.nodes[index] = Node::restore(config(index), memory, 9);
    }
    world.nodes[1].request(NOW).expect("it is idle");
    world.pass(1, 2);
    world.pass(2, 1);
    world.write(1, 5);
    world.pass(1, 2);
    world.pass(2, 1);
    world.mails.clear();
    for _ in 0..9 {
        world.nodes[0].handle_timeout(NOW);
        world.pass(0, 2);
        world.pass(2, 0);
    }
    assert!(world.nodes[0].poll_turn(NOW).is_none(), "it has happened");
    let outcome = world.nodes[0].poll_outcome();
    assert!(matches!(outcome, Some(Outcome::Unknown(Some(_)))));
}
