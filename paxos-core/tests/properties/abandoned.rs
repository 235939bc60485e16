//! The driver drops a ticket, as a cancelled future does.

use clocks::Instant;
use paxos_core::multi::Entry;
use paxos_core::register::Register;
use paxos_core::synod::{Memory, Message, Synod, Witness};
use paxos_core::{Ballot, Epoch};

use crate::cluster::{Cluster, config, member};

const NOW: Instant = Instant::ZERO;

#[test]
fn a_log_offers_an_abandoned_write_again_and_ignores_its_ticket() {
    let mut cluster = Cluster::led_by(1, 0);
    let node = &mut cluster.nodes[0];
    node.handle_persist_abandoned();
    assert!(node.poll_persist().is_none(), "no write was outstanding");
    node.propose(1).expect("it leads");
    let dropped = node.poll_persist().expect("a vote").into_ticket();
    node.propose(2).expect("it leads");
    assert!(node.poll_persist().is_none());
    node.handle_persist_abandoned();
    node.handle_persisted(NOW, &dropped).expect("its own");
    assert_eq!(node.poll_chosen(), None);
    assert_eq!(node.poll_persist().expect("both votes").slots().count(), 2);
    cluster.settle();
    assert_eq!(cluster.applied[0], [1, 2].map(Entry::Command));
}

/// Expects a node that has just promised a ballot to member 1. Omit `$now` if `handle_persisted`
/// takes no time.
macro_rules! promises_after_an_abandoned_write {
    ($node:ident, $poll:expr $(, $now:ident)?) => {
        let dropped = $node.poll_persist().expect("a promise").into_ticket();
        assert!($node.poll_persist().is_none());
        $node.handle_persist_abandoned();
        $node.handle_persisted($($now,)? &dropped).expect("its own");
        assert!($poll.is_none(), "nothing is stored");
        let ticket = $node.poll_persist().expect("the same again").into_ticket();
        $node.handle_persisted($($now,)? &ticket).expect("its own");
        $node.handle_persist_abandoned();
        assert!($node.poll_persist().is_none(), "no write was outstanding");
        std::assert_matches!($poll.expect("an answer").message, Message::Promise { .. });
    };
}

#[test]
fn every_acceptor_offers_an_abandoned_write_again_and_ignores_its_ticket() {
    let (config, from) = (config(0, 3, Epoch::FIRST), member(1));
    let ballot = Ballot::first(Epoch::FIRST, from);

    let mut synod = Synod::<u8, _, _>::restore(config, Memory::BLANK, 1, NOW);
    let handled = synod.handle_message(NOW, from, Message::Prepare { ballot });
    handled.expect("a member");
    promises_after_an_abandoned_write!(synod, synod.poll_transmit(), NOW);

    let mut register = Register::<u8, _, _>::restore(config, Memory::BLANK, 1);
    let handled = register.handle_message(NOW, from, Message::Prepare { ballot });
    handled.expect("a member");
    promises_after_an_abandoned_write!(register, register.poll_transmit(), NOW);

    let mut witness = Witness::restore(config, Memory::BLANK, 1);
    let handled = witness.handle_message(from, &Message::<u8>::Prepare { ballot });
    handled.expect("a member");
    promises_after_an_abandoned_write!(witness, witness.poll_transmit::<u8>());
}
