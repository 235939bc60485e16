//! Corrupt, forged, delayed and duplicated driver messages, mixed with commands, crashes and
//! timeouts. This is a short run of the fuzz target `driver_messages`, on random input.

use harness::driver_messages::{driver_messages, receivers};

use crate::common::variable;
use crate::world::World;

/// A deterministic pseudo-random input.
fn input(seed: u64) -> Vec<u8> {
    let mut chance = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let next = || {
        chance ^= chance << 13;
        chance ^= chance >> 7;
        chance ^= chance << 17;
        (chance >> 32) as u8
    };
    std::iter::repeat_with(next).take(600).collect()
}

#[slow]
#[test]
fn no_message_stops_a_node_and_each_client_has_one_outcome() {
    let seeds = variable("SEEDS").unwrap_or(150);
    for seed in harness::soak::seeds(1..seeds + 1) {
        println!("seed {seed}");
        driver_messages(&input(seed));
    }
}

#[test]
fn the_simulated_network_survives_a_frame_to_node_zero() {
    let unformed = [0];
    // Node 1 seems to tell node 4 that group 1 exists, and that node 0 leads it.
    let forged = [7, 0, 3, 1, 5, 1, 0, 0, 5, 0, 0];
    let time_passes = [19, 63];
    // Node 4 joins that group at the first message, and believes the leader at the second.
    let input = [&unformed[..], &forged, &time_passes, &forged, &time_passes].concat();
    assert!(receivers(&input).contains(&0));
}

/// The two nodes answered each other at once, in a loop limited only by the network.
#[test]
fn newcomer_asks_a_member_without_a_leader_no_faster_than_others() {
    let mut world = World::new(4, 3, 1);
    world.cut = vec![3];
    world.settle();
    (world.nodes[1], world.nodes[2]) = (None, None);
    world.run(2000);
    world.cut.clear();
    let before = world.sent.len();
    world.run(3000);
    let is_of_both = |bytes: &[u8]| matches!(bytes.first(), Some(1 | 2));
    let sent = world.sent[before..].iter();
    let count = sent.filter(|frame| is_of_both(&frame.bytes)).count();
    assert!((1..60).contains(&count), "{count} messages");
}
