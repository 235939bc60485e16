//! A node that has less memory than its peers.

use mesh::store::Store;
use mesh::value::Operation::{Delete, Get};

use super::{Network, set};

const LIMIT: usize = 10_000;
const KEYS: usize = 200;

/// Node 1 has written about twice as much as node 2 can hold. The values are so short that a
/// tombstone takes nearly as much memory as its key did.
fn overfilled() -> Network {
    let mut network = Network::of(2);
    network.node(2).memory_max = Some(LIMIT);
    for key in 0..KEYS {
        assert_eq!(network.ask(1, &key.to_string(), set("v")), "OK");
    }
    network.calm();
    network
}

#[test]
fn a_smaller_node_stays_near_its_limit_and_calls_no_key_absent() {
    let mut network = overfilled();
    // A restart does not make the node forget that it lacks keys.
    for _ in 0..2 {
        let node = network.node(2);
        assert!(node.store.memory() < LIMIT + LIMIT / 8);
        assert!(node.is_memory_full() && !node.is_caught_up());
        assert_eq!(network.ask(2, &(KEYS - 1).to_string(), Get), "v");

        network.stop(2);
        network.start(2);
        network.node(2).memory_max = Some(LIMIT);
        network.calm();
    }
}

#[test]
fn a_smaller_node_catches_up_after_deletions() {
    let mut network = overfilled();
    for key in 10..KEYS - 10 {
        assert_eq!(network.ask(2, &key.to_string(), Delete), "1");
    }
    network.sweep();
    network.sweep();
    assert!(network.node(2).is_caught_up());
    assert_eq!(network.total(Store::live), 2 * 20);
    assert_eq!(network.total(Store::tombstones), 0);
}

#[test]
fn a_node_keeps_the_writes_that_a_full_owner_has_discarded() {
    let mut network = Network::of(4);
    network.node(4).memory_max = Some(1);
    // Node 1 takes the writes for keys that it does not own, and hands them over later.
    network.cut(&[1]);
    network.calm();
    for key in 0..40 {
        assert_eq!(network.ask(1, &key.to_string(), set("v")), "OK");
    }
    network.cut(&[]);
    network.sweep();
    assert!(network.node(1).store.strays() > 0);

    network.node(4).memory_max = None;
    network.sweep();
    assert_eq!(network.total(Store::strays), 0);
    assert_eq!(network.total(Store::live), 40 * mesh::roster::COPIES);
}

#[test]
fn nodes_with_the_same_limit_stay_current() {
    let mut network = Network::of(2);
    for name in [1, 2] {
        network.node(name).memory_max = Some(LIMIT);
    }
    let write = |key: usize| network.ask(1 + key as u8 % 2, &key.to_string(), set("v"));
    assert!((0..KEYS).map(write).any(|said| said.starts_with("OOM")));
    network.sweep();
    assert!(network.nodes.values().all(|node| node.is_caught_up()));
}
