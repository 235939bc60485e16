//! When a snapshot is due, and when compaction waits for members.

use std::assert_matches;

use quorum::NodeId;
use raft_core::error::{ChangeError, ReconfigureError};
use raft_core::{Change, LogIndex, Standing};

use crate::support::msg::Msg;
use crate::support::past::{Past, seats};
use crate::support::solo::{Solo, ack, append, reject};

/// It takes less than one percent of the window, so a test finds each level exactly.
const COMMAND: [u8; 40] = [7; 40];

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

/// Lets 120 ms pass in which only node 3 responds, so that node 2 counts as silent.
fn silence(solo: &mut Solo) {
    for _ in 0..6 {
        solo.tick(20);
        if let [Msg::Append { round, .. }] = solo.drain().to(3)[..] {
            solo.say(3, solo.term(), ack(solo.last().0, round));
        }
    }
}

#[test]
fn snapshot_is_due_at_the_last_delivered_entry_if_that_frees_anything() {
    let mut solo = leader();
    let base = solo.raft.delivered();
    solo.raft.compact(base, 300, 0).unwrap();
    while !solo.raft.is_log_filled(50) {
        solo.raft.propose(&COMMAND).unwrap();
    }
    solo.drain();
    solo.hear(3, solo.term(), &ack(solo.last().0, 0));
    assert_eq!(solo.commit(), solo.last().0);
    assert_eq!(solo.raft.snapshot_due(usize::MAX), None);
    assert!(solo.raft.poll_committed().is_some());
    let first = LogIndex::new(base.value() + 1);
    assert_eq!(solo.raft.snapshot_due(COMMAND.len()), Some(first));
}

#[test]
fn compaction_waits_for_a_learner() {
    let members = seats(&[
        (1, Standing::Voter),
        (2, Standing::Learner),
        (3, Standing::Voter),
    ]);
    let mut solo = Past::new(1).members(members).establish();
    commit(&mut solo);
    let index = solo.raft.delivered();
    assert!(!solo.raft.can_compact(index, COMMAND.len()));
    solo.say(2, solo.term(), ack(index.value(), 0));
    assert!(solo.raft.can_compact(index, COMMAND.len()));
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
    assert!(!solo.raft.can_compact(index, COMMAND.len()));
    solo.say(3, solo.term() + 1, append(solo.last(), 0, 1, &[]));
    assert!(solo.raft.can_compact(index, COMMAND.len()));
}

#[test]
fn snapshot_waits_for_a_member_that_needs_the_current_one() {
    for (missing, percent) in [(1, 75), (0, 50)] {
        let mut solo = leader();
        let index = snapshot_at(&mut solo, 50);
        solo.say(2, solo.term(), ack(index.value() - missing, 0));
        solo.raft.compact(index, 300, 0).unwrap();
        snapshot_at(&mut solo, percent);
    }
}

#[test]
fn dead_member_delays_only_the_first_compaction() {
    let mut solo = leader();
    solo.raft.compact(solo.raft.delivered(), 300, 0).unwrap();
    silence(&mut solo);
    // Node 2 has all entries up to the base, and after this compaction it lacks one.
    commit(&mut solo);
    let first = solo.raft.delivered();
    assert!(!solo.raft.can_compact(first, COMMAND.len()));
    solo.raft.compact(first, 300, 0).unwrap();
    let second = snapshot_at(&mut solo, 50);
    assert!(solo.raft.can_compact(second, COMMAND.len()));
    // Once it responds, it counts again.
    solo.say(2, solo.term(), ack(first.value() - 1, 2));
    assert!(!solo.raft.can_compact(second, COMMAND.len()));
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
    let (mut solo, sending) = leader_with_a_transfer();
    for _ in 0..10 {
        overtake(&mut solo);
        assert_eq!(solo.raft.stranded_member(), None);
    }
    // It has lost one transfer, so two more strand it.
    solo.say(2, solo.term(), Msg::chunk_ack(sending.value(), 100, 0));
    (0..2).for_each(|_| restart_transfer(&mut solo));
    assert_eq!(solo.raft.stranded_member(), Some(NodeId::new(2)));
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

/// Compacts during a transfer to node 2, whose late response then starts the next transfer.
fn restart_transfer(solo: &mut Solo) {
    let sending = solo.raft.base().index;
    overtake(solo);
    solo.say(2, solo.term(), Msg::chunk_ack(sending.value(), 100, 0));
}

/// Checks that exactly three more overtaken transfers strand node 2.
#[track_caller]
fn strand(solo: &mut Solo) {
    for _ in 0..3 {
        assert_eq!(solo.raft.stranded_member(), None);
        restart_transfer(solo);
    }
    assert_eq!(solo.raft.stranded_member(), Some(NodeId::new(2)));
}

fn leader_with_a_stranded_member() -> Solo {
    let (mut solo, _) = leader_with_a_transfer();
    strand(&mut solo);
    solo
}

#[test]
fn member_is_stranded_until_it_has_the_snapshot_and_then_counts_from_zero() {
    let mut solo = leader_with_a_stranded_member();
    restart_transfer(&mut solo);
    assert_eq!(solo.raft.stranded_member(), Some(NodeId::new(2)));
    solo.say(2, solo.term(), ack(solo.last().0, 0));
    assert_eq!(solo.raft.stranded_member(), None);
    let index = overtake(&mut solo);
    solo.say(2, solo.term(), ack(index.value(), 0));
    solo.report_unreachable(2);
    overtake(&mut solo);
    strand(&mut solo);
}

#[test]
fn silent_member_is_not_stranded_and_a_compaction_then_resets_its_count() {
    for compacts in [false, true] {
        let mut solo = leader_with_a_stranded_member();
        let sending = solo.raft.base().index.value();
        silence(&mut solo);
        assert_eq!(solo.raft.stranded_member(), None);
        if compacts {
            overtake(&mut solo);
        }
        solo.say(2, solo.term(), Msg::chunk_ack(sending, 100, 7));
        assert_eq!(solo.raft.stranded_member().is_none(), compacts);
    }
}

#[test]
fn count_of_overtaken_transfers_ends_with_the_leadership() {
    let mut solo = leader_with_a_stranded_member();
    solo.say(3, solo.term() + 1, append(solo.last(), 0, 1, &[]));
    assert_eq!(solo.raft.stranded_member(), None);
    let prev = solo.last().0;
    solo.win();
    let sent = solo.say(2, solo.term(), reject(0, 1, prev, (0, 0))).to(2);
    assert_matches!(sent[..], [Msg::Chunk { .. }]);
    strand(&mut solo);
}

#[test]
fn both_waits_end_exactly_when_the_longest_command_would_be_refused() {
    let mut solo = leader();
    overtake(&mut solo);
    (0..40).for_each(|_| commit(&mut solo));
    assert!(!solo.raft.is_log_filled(50));
    let commands = Vec::from_iter((0..4_096).map(|len| vec![7; len]));
    let refused = commands.partition_point(|it| solo.raft.clone().propose(it).is_ok());
    let index = solo.raft.delivered();
    assert_eq!(solo.raft.snapshot_due(refused - 1), None);
    assert!(!solo.raft.can_compact(index, refused - 1));
    assert_eq!(solo.raft.snapshot_due(refused), Some(index));
    assert!(solo.raft.can_compact(index, refused));
    solo.raft.compact(index, 300, 0).unwrap();
    solo.raft.propose(&commands[refused]).unwrap();
}

#[test]
fn command_that_no_frame_carries_needs_no_room() {
    let mut solo = Past::new(1).frame(200).window(8 * 1024).establish();
    while !solo.raft.is_log_filled(50) {
        assert_eq!(solo.raft.snapshot_due(usize::MAX), None);
        commit(&mut solo);
    }
    assert!(solo.raft.snapshot_due(usize::MAX).is_some());
}

#[test]
fn compaction_does_not_wait_for_a_member_whose_removal_has_no_room() {
    let mut refusals = 0;
    // With some of these lengths, the last bytes have room for a command but not for the removal.
    for command in 4..40 {
        let mut solo = Past::new(1).window(1_000).log(&[1]).establish();
        while solo.raft.propose(&vec![7; command]).is_ok() {
            solo.drain();
            solo.say(3, solo.term(), ack(solo.last().0, 0));
            let removal = solo
                .raft
                .clone()
                .force_change(&[Change::Remove(NodeId::new(2))]);
            if removal == Err(ChangeError::Refused(ReconfigureError::Full)) {
                refusals += 1;
                let index = solo.raft.delivered();
                assert_eq!(solo.raft.snapshot_due(command), Some(index), "{command}");
                assert!(solo.raft.can_compact(index, command), "{command}");
            }
        }
    }
    assert!(refusals > 0);
}
