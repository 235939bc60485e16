//! When a snapshot is due, and when compaction waits for members.

use quorum::NodeId;
use raft_core::LogIndex;

use crate::support::msg::Msg;
use crate::support::past::Past;
use crate::support::solo::{Solo, ack, append};

const COMMAND: [u8; 100] = [7; 100];

fn leader() -> Solo {
    let past = Past::new(1).frame(8 * 1024).window(8 * 1024);
    past.log(&[1]).establish()
}

/// Commits a command with node 3. Node 2 does not acknowledge it.
fn commit(solo: &mut Solo) {
    solo.raft.propose(&COMMAND).unwrap();
    solo.drain();
    solo.say(3, solo.term(), ack(solo.last().0, 0));
}

/// Commits commands until a snapshot is due, which must be at this level.
fn snapshot_at(solo: &mut Solo, percent: u8) -> LogIndex {
    while !solo.raft.is_log_filled(percent) {
        assert_eq!(solo.raft.snapshot_due(COMMAND.len()), None);
        commit(solo);
    }
    let index = solo.raft.delivered();
    assert_eq!(solo.raft.snapshot_due(COMMAND.len()), Some(index));
    index
}

#[test]
fn compaction_waits_until_every_member_has_the_entries() {
    let mut solo = leader();
    let index = snapshot_at(&mut solo, 50);
    commit(&mut solo);
    solo.say(2, solo.term(), ack(index.value() - 1, 0));
    assert!(!solo.raft.can_compact(index, COMMAND.len()));
    solo.say(2, solo.term(), ack(index.value(), 0));
    assert!(solo.raft.can_compact(index, COMMAND.len()));
}

#[test]
fn wait_ends_at_three_quarters_of_the_window() {
    let mut solo = leader();
    let index = snapshot_at(&mut solo, 50);
    while !solo.raft.is_log_filled(75) {
        assert!(!solo.raft.can_compact(index, COMMAND.len()));
        commit(&mut solo);
    }
    assert!(solo.raft.can_compact(index, COMMAND.len()));
}

#[test]
fn wait_ends_with_the_leadership() {
    let mut solo = leader();
    let index = snapshot_at(&mut solo, 50);
    solo.say(3, solo.term() + 1, append(solo.last(), 0, 1, &[]));
    assert!(solo.raft.can_compact(index, COMMAND.len()));
}

#[test]
fn snapshot_waits_for_a_member_that_needs_the_current_one() {
    let mut solo = leader();
    let index = snapshot_at(&mut solo, 50);
    solo.raft.compact(index, 300, 0).unwrap();
    snapshot_at(&mut solo, 75);
}

#[test]
fn dead_member_delays_only_the_first_compaction() {
    let mut solo = leader();
    for round in 1..=20 {
        solo.tick(50);
        solo.drain();
        solo.say(3, solo.term(), ack(solo.last().0, round));
    }
    let first = snapshot_at(&mut solo, 50);
    assert!(!solo.raft.can_compact(first, COMMAND.len()));
    solo.raft.compact(first, 300, 0).unwrap();
    let second = snapshot_at(&mut solo, 50);
    assert!(solo.raft.can_compact(second, COMMAND.len()));
}

/// Commits a command and compacts it away. No time passes, so node 2 does not count as silent.
fn overtake(solo: &mut Solo) -> LogIndex {
    commit(solo);
    let index = solo.raft.delivered();
    solo.raft.compact(index, 30_000, 0).unwrap();
    solo.drain();
    index
}

/// A leader that has sent node 2 the first chunk of the snapshot at the returned index.
fn leader_with_a_transfer() -> (Solo, LogIndex) {
    let mut solo = leader();
    solo.report_unreachable(2);
    let index = overtake(&mut solo);
    (solo, index)
}

#[test]
fn member_that_dies_during_rapid_compactions_is_never_reported_as_stranded() {
    let (mut solo, _) = leader_with_a_transfer();
    for _ in 0..10 {
        overtake(&mut solo);
        assert_eq!(solo.raft.stranded_member(), None);
    }
}

#[test]
fn responding_member_is_stranded_once_three_transfers_were_overtaken() {
    for compactions_per_response in [1, 4] {
        let (mut solo, mut sending) = leader_with_a_transfer();
        for _ in 0..3 {
            assert_eq!(solo.raft.stranded_member(), None);
            for _ in 0..compactions_per_response {
                overtake(&mut solo);
            }
            solo.say(2, solo.term(), Msg::chunk_ack(sending.value(), 100, 0));
            sending = solo.raft.base().index;
        }
        assert_eq!(solo.raft.stranded_member(), Some(NodeId::new(2)));
    }
}

#[test]
fn longest_command_gets_room_below_half_of_the_window() {
    let long = [7; 2_500];
    let mut solo = leader();
    while solo.raft.clone().propose(&long).is_ok() {
        assert_eq!(solo.raft.snapshot_due(long.len()), None);
        commit(&mut solo);
    }
    assert!(!solo.raft.is_log_filled(50));
    let index = solo.raft.snapshot_due(long.len()).unwrap();
    assert!(solo.raft.can_compact(index, long.len()));
    solo.raft.compact(index, 300, 0).unwrap();
    solo.raft.propose(&long).unwrap();
}

#[test]
fn no_snapshot_is_due_that_would_free_nothing() {
    let mut solo = leader();
    solo.raft.compact(solo.raft.delivered(), 300, 0).unwrap();
    while solo.raft.propose(&COMMAND).is_ok() {}
    assert_eq!(solo.raft.snapshot_due(usize::MAX), None);
}
