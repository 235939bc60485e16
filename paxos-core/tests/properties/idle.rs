//! An idle register can be dropped, and restored from its stored state.

use std::assert_matches;

use clocks::Instant;
use paxos_core::register::{Outcome, Register, State};
use paxos_core::synod::{Memory, Message};
use paxos_core::{Ballot, Epoch};
use quorum::Majority;
use quorum::systems::Threshold;

use crate::cluster::{config, member};

type Node = Register<u8, Threshold, Threshold>;

const NOW: Instant = Instant::ZERO;

/// The figures in the rustdoc of `register`.
#[test]
#[cfg(target_pointer_width = "64")]
fn an_idle_register_of_16_bytes_takes_48() {
    assert_eq!(size_of::<Register<[u8; 16], Majority, Majority>>(), 288);
    assert_eq!(size_of::<Memory<State<[u8; 16]>>>(), 48);
}

fn store(node: &mut Node) {
    let write = node.poll_persist().expect("something to store");
    let ticket = write.into_ticket();
    node.handle_persisted(NOW, &ticket).expect("its own ticket");
}

#[test]
fn a_register_with_pending_work_is_not_idle() {
    let mut node = Node::restore(config(0, 3, Epoch::FIRST), Memory::BLANK, 1);
    assert_eq!(node.resting(), Some(&Memory::BLANK));
    let mut other = Node::restore(config(1, 3, Epoch::FIRST), Memory::BLANK, 2);
    node.request(NOW).expect("it is idle");
    assert!(node.resting().is_none(), "a request");
    store(&mut node);
    while let Some(sent) = node.poll_transmit().filter(|sent| sent.to == member(1)) {
        let handled = other.handle_message(NOW, member(0), sent.message);
        handled.expect("its own ballot");
    }
    assert!(other.resting().is_none(), "a promise that is not stored");
    store(&mut other);
    assert!(other.resting().is_none(), "a promise that was not sent");
    let promise = other.poll_transmit().expect("a promise").message;
    assert!(other.resting().is_some());
    node.handle_message(NOW, member(1), promise)
        .expect("it was asked");
    node.poll_turn(NOW).expect("two have promised").write(7);
    store(&mut node);
    let Some(Message::Accept(vote)) = node.poll_transmit().map(|sent| sent.message) else {
        panic!("no accept request was sent");
    };
    let accepted = Message::Accepted {
        ballot: vote.ballot,
    };
    node.handle_message(NOW, member(1), accepted)
        .expect("it was asked");
    assert!(node.resting().is_none(), "an outcome");
    assert_matches!(node.poll_outcome(), Some(Outcome::Applied(_)));

    // After a restore it runs phase 1 with a new ballot, although the next one was promised to it.
    let memory = *node.resting().expect("nothing is left to do");
    let mut node = Node::restore(config(0, 3, Epoch::FIRST), memory, 3);
    node.request(NOW).expect("it is idle");
    store(&mut node);
    let request = node.poll_transmit().expect("a request").message;
    let Message::Prepare { ballot } = request else {
        panic!("{request:?}");
    };
    assert!(Some(ballot) > memory.promised());
}

#[test]
fn a_register_with_no_reply_for_an_earlier_epoch_stays_idle() {
    let next = Epoch::FIRST.next().expect("a second one");
    let mut node = Node::restore(config(0, 3, next), Memory::BLANK, 1);
    let ballot = Ballot::first(Epoch::FIRST, member(1));
    let handled = node.handle_message(NOW, member(1), Message::Prepare { ballot });
    handled.expect("a late message");
    assert_eq!(node.poll_transmit(), None);
    assert!(node.resting().is_some());
}
