//! The cost of adding and removing one node among a thousand.

use core::hint::black_box;

use pingora_ketama::Continuum;

use super::{POINTS, ours, peers};
use crate::once::{head, row};

const NODES: u32 = 1_000;

/// Prints the table.
pub(super) fn print() {
    head("One node more among 1,000, and one less again");
    let mut ring = ours::ring(NODES, POINTS);
    row("hashring, Ring", || {
        ring.insert(NODES).is_ok() && ring.remove(NODES).is_ok()
    });
    let (few, more) = (ours::small(NODES), ours::small(NODES + 1));
    row("hashring, Maglev, built twice", || {
        black_box(ours::maglev(&more, None));
        black_box(ours::maglev(&few, None));
        true
    });
    let mut peer = peers::hashring(NODES);
    row("hashring 0.3", || {
        let points = || (0..POINTS).map(|point| (NODES, point));
        peer.batch_add(points().collect());
        points().all(|point| peer.remove(&point).is_some())
    });
    let mut peer = peers::consistent(NODES);
    row("consistent_hash_ring 0.8", || {
        peer.insert(NODES);
        peer.remove(&NODES)
    });
    let (few, more) = (peers::buckets(NODES), peers::buckets(NODES + 1));
    row("pingora-ketama 0.10, built twice", || {
        black_box(Continuum::new(&more));
        black_box(Continuum::new(&few));
        true
    });
    println!();
}
