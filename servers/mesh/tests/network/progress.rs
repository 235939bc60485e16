//! The repair and the sweep reach their end under load, and beside a peer that keeps failing.

use hashring::Key;
use mesh::store::Store;
use mesh::value::Operation::Delete;
use replication_core::Duration;

use super::cases::keys;
use super::{Network, set};
use crate::node::id;

#[test]
fn full_batches_of_writes_do_not_starve_the_repair() {
    let (mut network, long) = (Network::of(2), "x".repeat(1 << 20));
    network.sever(1, 2);
    network.ask(1, "missed", set("value"));
    network.dial(1, 2);
    // The link opens, so copies begin to flow.
    network.advance(2);
    network.deliver(2, 1, 1);
    for _ in 0..20 {
        network.elapsed = network.elapsed.saturating_add(Duration::from_millis(10));
        network.node(1).perform(b"busy", set(&long));
        for (from, to) in [(1, 2), (2, 1)] {
            network.sync(from);
            network.deliver(from, to, usize::MAX);
        }
        if network.node(2).store.live() == 2 {
            return;
        }
    }
    panic!("the missed key has not arrived");
}

#[test]
fn a_flapping_peer_does_not_restart_the_sweep() {
    let mut network = Network::of(2);
    // More than one step examines.
    keys(8300).for_each(|key| _ = network.node(1).perform(key.as_bytes(), set("")));
    network.calm();
    let last = keys(8300).max_by_key(|it| Key::of(it.as_bytes()).hash());
    network.ask(1, &last.unwrap(), Delete);
    assert!(network.total(Store::tombstones) > 0);
    for _ in 0..100 {
        // The sweep takes a step every 100 ms here, and only every second one finds the peer ready.
        network.sever(1, 2);
        network.run(Duration::from_millis(200));
        if network.total(Store::tombstones) == 0 {
            return;
        }
    }
    panic!("the tombstone is still there");
}

#[test]
fn nodes_get_in_sync_under_steady_writes() {
    let mut network = Network::of(2);
    network.sever(1, 2);
    network.ask(1, "missed", set("value"));
    network.dial(1, 2);
    assert!(!network.node(1).is_in_sync_with(id(2)));
    // Each node always has a write that has not left it, so no comparison finds them equal.
    for round in 0..400 {
        network.elapsed = network.elapsed.saturating_add(Duration::from_millis(20));
        for (from, to) in [(1, 2), (2, 1)] {
            let key = format!("busy{from}");
            let value = round.to_string();
            network.node(from).perform(key.as_bytes(), set(&value));
            network.sync(from);
            network.deliver(from, to, usize::MAX);
        }
    }
    for (name, peer) in [(1, id(2)), (2, id(1))] {
        assert!(!network.node(name).links[&peer].repair.is_in_sync);
        assert!(network.node(name).is_in_sync_with(peer));
    }
}
