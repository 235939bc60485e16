//! The frames of one voter, of 64, and of a large window, on a test's default stack.

use std::collections::VecDeque;

use clocks::{Duration, Instant};
use raft_core::Role;

use crate::support::FRAME;
use crate::support::mixed::{Driven, Peer};
use crate::support::past::Past;

type Node = Driven<64>;

const NOW: Instant = Instant::from_micros(1_100_000);

fn voters(count: u64, window: usize) -> Vec<Node> {
    let ids: Vec<_> = (1..=count).collect();
    let pasts = ids
        .iter()
        .map(|id| Past::new(*id).voters(&ids).window(window));
    pasts.map(|past| Node::new(&past, past.config())).collect()
}

/// Delivers frames until none is left. There must be at most `frames_max`.
#[track_caller]
fn settle(nodes: &mut [Node], now: Instant, frames_max: usize) {
    let mut frames = 0;
    let mut turns: VecDeque<_> = (1..=nodes.len() as u64).collect();
    while let Some(from) = turns.pop_front() {
        for (to, frame) in nodes[from as usize - 1].turn(now) {
            frames += 1;
            assert!(frames <= frames_max, "more than {frames_max} frames");
            nodes[to as usize - 1].hear(now, from, &frame);
            turns.push_back(to);
        }
    }
}

/// Elects node 1. In the first election, every pair of members also exchanges its capabilities.
fn elect(nodes: &mut [Node]) {
    let followers = nodes.len() - 1;
    nodes[0].campaign(NOW);
    settle(nodes, NOW, nodes.len() * followers + 10 * followers);
    assert_eq!(nodes[0].status().role, Role::Leader);
}

#[test]
fn commit_and_later_elections_take_a_few_frames_per_follower() {
    for followers in [0, 63] {
        let mut nodes = voters(followers as u64 + 1, 64 * 1024);
        elect(&mut nodes);
        nodes[0].propose(b"command").unwrap();
        settle(&mut nodes, NOW, 3 * followers);
        assert!(nodes.iter().all(|node| node.applied().len() == 1));

        let later = NOW.saturating_add(Duration::from_secs(1));
        nodes[followers].tick(later);
        settle(&mut nodes, later, 10 * followers);
        assert_eq!(nodes[followers].status().role, Role::Leader);
    }
}

#[test]
fn backlog_in_a_window_larger_than_the_stack_is_sent_in_full_frames() {
    const COMMANDS: usize = 10_000;
    let mut nodes = voters(2, 10 << 20);
    elect(&mut nodes);
    for _ in 0..COMMANDS {
        nodes[0].propose(&[7; 24]).unwrap();
    }
    // An entry has a header of 8 bytes, and a frame at most one reply.
    let full_frames = COMMANDS * (8 + 24) / FRAME;
    settle(&mut nodes, NOW, 2 * full_frames + 10);
    assert!(nodes.iter().all(|node| node.applied().len() == COMMANDS));
}
