//! The node under proof-kit, with the invariants of raft-driver's node.

use paxos_driver::{Inline, Paxos};
use proof_kit::storm::{Options, run};
use simulator::contract::Applied;
use simulator::drivers::{Driven, Laws};

type Member = Driven<Applied, Paxos<Vec<u8>, Inline<256>, 5, 8>>;

fn check(seeds: impl Iterator<Item = u64>) {
    let breach = |seed| Some((seed, run::<Member, Laws>(seed, Options::default()).breach?));
    assert_eq!(Vec::from_iter(seeds.filter_map(breach).take(5)), []);
}

#[test]
fn the_node_keeps_its_invariants_under_faults() {
    check(harness::soak::seeds(1..51));
}

#[long]
#[test]
fn the_node_keeps_its_invariants_for_thousands_of_seeds() {
    check(51..=3000);
}

#[test]
fn the_node_responds_to_each_hazard_as_declared() {
    harness::fault_table::verify::<Member, Laws>("`paxos-driver`: `Node`", 30);
}
