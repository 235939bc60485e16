//! Without faults, the leader does not change.
//!
//! On a fast network all heartbeat replies arrive at the start of a round, so they say nothing
//! about a leader that appears later in that round.

use clocks::{Duration, Instant};
use paxos_core::multi::{Multi, Recovered, Role, Slot};
use quorum::systems::ReadWrite;
use quorum::{Majority, Member, MemberSet};

use crate::cluster::{first_config, member};

type Node = Multi<u8, Majority, Majority, 5, 8>;

/// A message takes one step, a round of the election a hundred or more.
const STEP: Duration = Duration::from_millis(1);
const ROUND_STEPS: usize = 100;

fn started(index: usize, count: usize, seed: u64) -> Node {
    let majority = Majority::new(MemberSet::first(count));
    let config = first_config(
        member(index),
        ReadWrite::new(majority, majority).expect("majorities intersect"),
        STEP.saturating_mul(ROUND_STEPS as u64),
    );
    let (blank, seed) = (Recovered::blank(), seed << 8 | index as u64);
    Node::restore(config, blank, Slot::ZERO, 0, seed, Instant::ZERO).expect("valid settings")
}

/// The leaders after each round.
fn leaders(count: usize, seed: u64, rounds: usize) -> Vec<Vec<usize>> {
    let mut nodes: Vec<_> = (0..count)
        .map(|index| started(index, count, seed))
        .collect();
    let mut now = Instant::ZERO;
    let mut network: Vec<(Member, Member, Vec<u8>)> = Vec::new();
    let mut leaders = Vec::new();
    for step in 1..=rounds * ROUND_STEPS {
        now = now.saturating_add(STEP);
        for (from, to, frame) in core::mem::take(&mut network) {
            let handled = nodes[to.index()].handle_frame(now, from, &frame);
            handled.expect("a valid message");
        }
        for (index, node) in nodes.iter_mut().enumerate() {
            node.handle_timeout(now);
            while let Some(write) = node.poll_persist() {
                let ticket = write.into_ticket();
                let persisted = node.handle_persisted(now, &ticket);
                persisted.expect("its own ticket");
            }
            let mut buffer = [0; 128];
            while let Some(frame) = node.poll_frame(&mut buffer).expect("room for a frame") {
                network.push((member(index), frame.to, frame.bytes.to_vec()));
            }
        }
        if step % ROUND_STEPS == 0 {
            let leads = |index: &usize| nodes[*index].role() == Role::Leader;
            leaders.push((0..count).filter(leads).collect());
        }
    }
    leaders
}

#[slow]
#[test]
fn the_leader_is_stable_on_a_fast_network_after_a_simultaneous_start() {
    for count in [2, 3, 5] {
        for seed in 0..40 {
            let leaders = leaders(count, seed, 40);
            let (settling, settled) = leaders.split_at(8);
            let last = settling.last().expect("eight rounds");
            assert_eq!(last.len(), 1, "{count} {seed}: {leaders:?}");
            let is_same = settled.iter().all(|leaders| leaders == last);
            assert!(is_same, "{count} {seed}: {leaders:?}");
        }
    }
}
