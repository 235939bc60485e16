//! Limits that change while a node runs.

use raft_core::LogIndex;

use crate::support::WINDOW;
use crate::support::msg::chunk_at;
use crate::support::past::{Item, Past, voters};

#[test]
fn resized_window_keeps_the_log_and_announces_its_largest_size() {
    let past = Past::new(1).base(4, 1, b"state").log(&[1, 2]);
    let before = past.clone().establish().raft;
    let mut raft = before.clone();
    assert!(raft.resize_window(vec![0; 2048], WINDOW));
    assert_eq!(raft, before);
    // The rest holds 64 offsets, and two configurations of five members.
    assert_eq!(raft.log_bytes_max(), 2048 - 64 * 4 - 2 * (13 + 5 * 16));

    assert!(raft.resize_window(vec![0; 2048], 2048));
    let small = past.window(2048).establish().raft;
    assert_eq!(raft.payload_bytes_max(), small.payload_bytes_max());
    assert!(raft.payload_bytes_max() < before.payload_bytes_max());
}

#[test]
fn window_shrinks_only_if_the_log_and_the_reserve_fit() {
    let past = Past::new(2).items(&[(1, Item::Command(vec![7; 1500]))]);
    let before = past.clone().start().raft;
    for bytes in [0, 1500, 2048] {
        let mut raft = before.clone();
        assert!(!raft.resize_window(vec![0; bytes], WINDOW), "{bytes}");
        assert_eq!(raft, before);
        assert_eq!(raft.log_bytes_max(), before.log_bytes_max());
    }
    let mut full = past.window(2048).start().raft;
    assert!(full.resize_window(vec![0; 2048], WINDOW));
}

#[test]
fn snapshot_transfer_continues_in_a_resized_window() {
    let mut solo = Past::new(2).voters(&[1, 2]).start();
    solo.say(1, 1, chunk_at((5, 1), b"ab", 0, 4));
    let (now, leader) = (solo.now, quorum::NodeId::new(1));
    let receipt = chunk_at((5, 1), b"cd", 2, 4).with(1, 1, 0, |message| {
        let piece = solo.raft.handle_message(now, leader, message);
        piece.unwrap().unwrap().into_receipt()
    });
    assert!(solo.raft.resize_window(vec![0; 2048], WINDOW));
    solo.raft.handle_stored(now, receipt).unwrap();
    assert_eq!(solo.raft.base().index, LogIndex::new(5));
    assert!(solo.raft.members().eq(voters(&[1, 2, 3])));
}

#[cfg(feature = "quiet")]
#[test]
fn idle_time_changes_only_if_quiescence_is_enabled() {
    let thirty = std::num::NonZeroU8::new(30).unwrap();
    for (past, expected) in [
        (Past::new(1).quiet(200), Past::new(1).quiet(600)),
        (Past::new(1), Past::new(1)),
    ] {
        let mut raft = past.start().raft;
        raft.set_idle_heartbeats(thirty);
        assert_eq!(raft, expected.start().raft);
    }
}
