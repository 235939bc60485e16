//! The papers' examples, with the exact messages that each step must produce.

use std::assert_matches;

use clocks::Instant;
use paxos_core::register::{Outcome, Register, State};
use paxos_core::synod::{Memory, Message, Synod, Transmit, Vote};
use paxos_core::{Ballot, Epoch, Write};
use quorum::Member;
use quorum::systems::Threshold;

use crate::cluster::{Cluster, config, member};

const NOW: Instant = Instant::ZERO;

type One = Synod<u8, Threshold, Threshold>;
type Shared = Register<u8, Threshold, Threshold>;

fn trio() -> [One; 3] {
    [0, 1, 2].map(|me| One::restore(config(me, 3, Epoch::FIRST), Memory::BLANK, me as u64, NOW))
}

fn store<F>(write: Option<Write<'_, F>>) -> paxos_core::Ticket {
    write.expect("something to store").into_ticket()
}

fn persist(node: &mut One) {
    let ticket = store(node.poll_persist());
    node.handle_persisted(NOW, &ticket).expect("its own ticket");
    assert!(node.poll_persist().is_none());
}

/// Drains a node's outgoing messages.
fn sent(node: &mut One) -> Vec<(usize, Message<u8>)> {
    let transmits = std::iter::from_fn(|| node.poll_transmit());
    transmits
        .map(|Transmit { to, message }| (to.index(), message))
        .collect()
}

fn receive(node: &mut One, from: usize, message: Message<u8>) {
    let handled = node.handle_message(NOW, member(from), message);
    handled.expect("a valid message");
}

/// `[Lamport01 §2.2]`, the two phases.
#[test]
fn a_value_is_chosen_in_two_phases() {
    let [mut proposer, mut acceptor, _] = trio();
    let ballot = Ballot::first(Epoch::FIRST, member(0));
    let vote = Vote { ballot, value: 7 };

    proposer.propose(NOW, 7).expect("the first proposal");
    assert_eq!(sent(&mut proposer), [], "nothing is stored yet");
    persist(&mut proposer);
    let prepare = Message::Prepare { ballot };
    assert_eq!(sent(&mut proposer), [(1, prepare), (2, prepare)]);

    receive(&mut acceptor, 0, prepare);
    assert_eq!(sent(&mut acceptor), [], "nothing is stored yet");
    persist(&mut acceptor);
    let promise = Message::Promise { ballot, vote: None };
    assert_eq!(sent(&mut acceptor), [(0, promise)]);

    receive(&mut proposer, 1, promise);
    assert_eq!(
        sent(&mut proposer),
        [(1, Message::Accept(vote)), (2, Message::Accept(vote))]
    );
    persist(&mut proposer);

    receive(&mut acceptor, 0, Message::Accept(vote));
    persist(&mut acceptor);
    let accepted = Message::Accepted { ballot };
    assert_eq!(sent(&mut acceptor), [(0, accepted)]);

    receive(&mut proposer, 1, accepted);
    let chosen = Message::Chosen { value: 7 };
    assert_eq!(sent(&mut proposer), [(1, chosen), (2, chosen)]);
    assert_eq!(proposer.chosen(), Some(&7));
    assert!(proposer.poll_persist().is_none() && proposer.poll_timeout().is_none());
}

/// `[Lamport01 §2.2]`, P2c: a later proposer proposes what may have been chosen.
#[test]
fn a_later_proposer_proposes_the_value_that_it_finds() {
    let [_, mut later, mut acceptor] = trio();
    let ballot = Ballot::first(Epoch::FIRST, member(0));
    let vote = Vote { ballot, value: 7 };
    receive(&mut acceptor, 0, Message::Accept(vote));
    persist(&mut acceptor);
    assert_eq!(sent(&mut acceptor), [(0, Message::Accepted { ballot })]);

    later.propose(NOW, 9).expect("the first proposal");
    persist(&mut later);
    let ballot = Ballot::first(Epoch::FIRST, member(1));
    let prepare = Message::Prepare { ballot };
    assert_eq!(sent(&mut later), [(0, prepare), (2, prepare)]);
    receive(&mut acceptor, 1, prepare);
    persist(&mut acceptor);
    let promise = Message::Promise {
        ballot,
        vote: Some(vote),
    };
    assert_eq!(sent(&mut acceptor), [(1, promise)]);
    receive(&mut later, 2, promise);
    let vote = Vote { ballot, value: 7 };
    assert_eq!(
        sent(&mut later),
        [(0, Message::Accept(vote)), (2, Message::Accept(vote))]
    );
}

/// `[Rystsov18]`, the one-round-trip optimisation.
#[test]
fn the_second_change_in_a_row_needs_one_round_trip() {
    let mut nodes =
        [0, 1, 2].map(|me| Shared::restore(config(me, 3, Epoch::FIRST), Memory::BLANK, me as u64));
    let mut change = |value: u8| {
        nodes[0].request(NOW).expect("it is idle");
        let mut requests: Vec<Message<State<u8>>> = Vec::new();
        loop {
            if let Some(turn) = nodes[0].poll_turn(NOW) {
                turn.write(value);
            }
            if let Some(outcome) = nodes[0].poll_outcome() {
                assert_matches!(outcome, Outcome::Applied(state) if *state.value() == value);
            }
            let mut envelopes: Vec<(Member, Transmit<State<u8>>)> = Vec::new();
            for (index, node) in nodes.iter_mut().enumerate() {
                if let Some(write) = node.poll_persist() {
                    let ticket = write.into_ticket();
                    node.handle_persisted(NOW, &ticket).expect("its own ticket");
                }
                envelopes.extend(
                    std::iter::from_fn(|| node.poll_transmit()).map(|it| (member(index), it)),
                );
            }
            if envelopes.is_empty() {
                return requests;
            }
            for (from, Transmit { to, message }) in envelopes {
                if from == member(0) {
                    requests.push(message);
                }
                let handled = nodes[to.index()].handle_message(NOW, from, message);
                handled.expect("a valid message");
            }
        }
    };
    let is_accept = |message: &Message<_>| matches!(message, Message::Accept(_));
    let first = change(1);
    assert_eq!(
        (first.len(), first.iter().filter(|it| is_accept(it)).count()),
        (4, 2)
    );
    let second = change(2);
    assert!(second.len() == 2 && second.iter().all(is_accept));
}

/// `[Lamport98 §3.1]`: phase 1 once, then one round trip per decree.
#[test]
fn a_leader_needs_one_round_trip_for_a_command() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.nodes[0].propose(7).expect("it leads");
    let requests = cluster.outbox(0);
    assert_eq!(
        requests.len(),
        2,
        "they need not wait for the leader's own disk"
    );
    cluster.deliver(requests);
    for index in 1..3 {
        cluster.persist(index);
        let answers = cluster.outbox(index);
        assert_eq!(answers.len(), 1);
        cluster.deliver(answers);
    }
    cluster.persist(0);
    cluster.apply(0);
    assert_eq!(cluster.applied[0].len(), 1);
}
