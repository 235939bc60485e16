//! What a node waits for, and whom it refuses, when a connection returns.

use mesh::frame::Message;
use mesh::node::EXPULSION_DELAY;
use mesh::store::Store;
use mesh::value::Operation::{Delete, Exists, Get};
use replication_core::Duration;

use super::cases::{failure, keys, without};
use super::{Network, set};
use crate::node::id;

/// Node 4 has joined at node 3 behind a cut, and has a key that the others have deleted. They have
/// expelled node 3 and collected the tombstone.
fn with_a_node_that_joined_behind_a_cut() -> Network {
    let mut network = Network::of(3);
    keys(20).for_each(|key| _ = network.ask(1, &key, set("old")));
    network.calm();
    network.cut(&[3, 4]);
    network.join(4, 4, 3);
    network.calm();
    assert!(network.node(4).store.live() > 0);
    network.node(1).remove(id(3)).unwrap();
    network.calm();
    keys(20).for_each(|key| assert_eq!(network.ask(1, &key, Delete), "1"));
    network.sweep();
    for _ in 0..EXPULSION_DELAY.as_micros() / 1_000_000 {
        network.elapsed = network.elapsed.saturating_add(Duration::from_secs(1));
        while network.exchange() {}
    }
    network.sweep();
    assert_eq!(network.total(Store::tombstones), 0);
    network.cut(&[]);
    network
}

fn assert_nothing_is_revived(network: &mut Network) {
    network.calm();
    keys(20).for_each(|key| assert_eq!(network.ask(1, &key, Exists), "0"));
    assert!(!network.node(1).view().known.contains(id(4).member()));
}

#[test]
fn a_node_that_joined_at_an_expelled_node_revives_no_collected_key() {
    let mut network = with_a_node_that_joined_behind_a_cut();
    assert_nothing_is_revived(&mut network);
    assert!(failure(&mut network, 3).contains("was removed"));
    let why = network.greet(4, 1).unwrap_err().why;
    assert!(why.contains("node 4 has joined") && why.contains("new --id"));
}

#[test]
fn a_node_that_joined_at_an_expelled_node_serves_no_key_and_keeps_running() {
    for (dialer, other) in [(4, 1), (1, 4)] {
        let mut network = with_a_node_that_joined_behind_a_cut();
        network.greet(dialer, other).unwrap_err();
        // At first it is still connected to the expelled node.
        for _ in 0..2 {
            for operation in [Get, set("stranded")] {
                let answer = network.ask(4, "k0", operation);
                assert!(answer.starts_with("TRYAGAIN the mesh refuses"), "{answer}");
            }
            network.calm();
        }
        assert_eq!(failure(&mut network, 4), "");
    }
}

#[test]
fn a_node_that_joined_at_an_expelled_node_is_refused_when_dialled() {
    let mut network = with_a_node_that_joined_behind_a_cut();
    // As when node 1 is started with the address of node 4 as its `--join`.
    let greeted = network.greet(1, 4);
    assert_nothing_is_revived(&mut network);
    assert!(greeted.unwrap_err().why.contains("node 4 has joined"));
}

#[test]
fn a_node_that_joins_at_a_member_that_has_not_heard_of_an_expulsion_is_admitted() {
    let mut network = Network::of(3);
    network.stop(3);
    network.cut(&[1]);
    let entry = network.node(1).meta.roster.0.get_mut(&id(3));
    entry.unwrap().expel();
    network.node(1).remove(id(3)).unwrap();
    network.join(4, 4, 2);
    assert!(!network.greet(4, 1).unwrap_err().is_final);
    assert!(network.ask(4, "key", set("early")).starts_with("TRYAGAIN"));
    network.cut(&[]);
    network.calm();
    assert!(network.node(4).is_caught_up());
    assert_eq!(network.ask(4, "key", set("late")), "OK");
    assert_eq!(network.node(1).links.len(), 2);
}

#[test]
fn a_barrier_does_not_overtake_the_first_repair_of_a_link() {
    for is_killed in [false, true] {
        let mut network = Network::of(3);
        if !is_killed {
            network.sever(1, 2);
        }
        assert_eq!(network.ask(2, "key", set("value")), "OK");
        if is_killed {
            network.stop(2);
            network.start(2);
            network.dial(3, 2);
        }
        network.dial(1, 2);
        let before = network.elapsed;
        assert_eq!(network.ask(1, "key", Delete), "1");
        assert_eq!(network.elapsed, before, "it waits for no timeout");
        network.calm();
        (1..=3).for_each(|name| assert_eq!(network.ask(name, "key", Exists), "0"));
    }
}

#[test]
fn a_long_first_repair_delays_requests_once_and_its_peer_still_takes_forwarded_ones() {
    let mut network = Network::of(2);
    network.sever(1, 2);
    network.ask(2, "key", set("value"));
    network.dial(1, 2);
    let mut waits = Vec::new();
    for _ in 0..2 {
        let (before, barrier) = (network.elapsed, network.node(1).barrier.request());
        while !network.node(1).barrier.has_passed(barrier) {
            network.elapsed = network.elapsed.saturating_add(Duration::from_millis(10));
            for (from, to) in [(1, 2), (2, 1)] {
                network.sync(from);
                // The repair of node 2 gets no answer.
                let wire = network.wires.get_mut(&(from, to)).unwrap();
                *wire = without(wire, |it| from == 1 && matches!(it, Message::Differing(_)));
                network.deliver(from, to, usize::MAX);
            }
        }
        waits.push((network.elapsed.as_micros() - before.as_micros()) / 1000);
    }
    assert!(
        (1000..=1020).contains(&waits[0]) && waits[1] <= 20,
        "{waits:?}"
    );
    assert!(!network.node(1).is_caught_up());
    assert_eq!(network.ask(1, "key", Get), "value");
}

/// The node was cut off once it said `level`, and still forwarded a write, which was then lost.
#[test]
fn a_new_node_reports_being_in_sync_only_once_it_has_caught_up() {
    let mut network = Network::default();
    network.add(1, 1);
    network.join(2, 2, 1);
    network.dial(2, 1);
    let mut has_compared_first = false;
    for _ in 0..100 {
        if network.node(2).is_in_sync_with(id(1)) {
            break;
        }
        has_compared_first |= network.node(2).links[&id(1)].repair.is_in_sync;
        network.sync(1);
        network.sync(2);
        network.deliver(2, 1, 1);
        network.deliver(1, 2, 1);
    }
    assert!(network.node(2).is_in_sync_with(id(1)));
    // The cut tells neither end.
    network.frozen.insert(1);
    assert_eq!(network.ask(2, "key", set("kept")), "OK");
    assert!(has_compared_first);
}
