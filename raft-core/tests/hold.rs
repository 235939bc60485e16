//! Compaction waits, for a bounded time, for members that are being sent the snapshot.

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::error::{CompactError, ConfigError};
use raft_core::{Change, Config, ConfigBuilder, LogIndex};

use crate::support;
use crate::support::past::Past;
use crate::support::solo::{Msg, Solo, ack, append, reject};

/// Holds for up to a second, while half of the window is free.
fn holding(builder: ConfigBuilder) -> ConfigBuilder {
    builder.hold_compaction(Duration::from_millis(1000), 50)
}

const SIZE: u64 = 300;

fn compact(solo: &mut Solo, index: u64) -> Result<(), CompactError> {
    let index = LogIndex::new(index);
    let held = solo.raft.held(index);
    let before = solo.raft.clone();
    let done = solo.raft.compact(index, SIZE, 0);
    let msg = match done {
        Err(CompactError::Held { member, until }) => Some((member, until)),
        Ok(()) | Err(_) => None,
    };
    assert_eq!(msg, held, "the question has the same answer");
    if done.is_err() {
        assert_eq!(solo.raft, before);
    }
    solo.check();
    done
}

/// Node 3 acknowledges the whole log.
fn follow(solo: &mut Solo) {
    let (last, term) = (solo.last().0, solo.term());
    solo.say(3, term, ack(last, 0));
    assert_eq!(solo.commit(), last);
}

/// A leader of term 2 with a three-chunk snapshot at index 11. Node 2 is sent the first chunk.
fn sending(settings: fn(ConfigBuilder) -> ConfigBuilder) -> Solo {
    let past = Past::new(1).set(settings).frame(256).window(8 * 1024);
    let mut solo = past.log(&[1; 10]).commit(10).applied(10).lead();
    follow(&mut solo);
    compact(&mut solo, 11).unwrap();
    let outcome = solo.say(2, 2, reject(0, 1, 10, (0, 0)));
    assert_eq!(piece(&outcome.to(2)), Some((11, 0)));
    for _ in 0..5 {
        solo.raft.propose(b"x").unwrap();
    }
    solo.drain();
    follow(&mut solo);
    assert_eq!(solo.raft.delivered().value(), 16);
    solo
}

/// The snapshot index and offset of the first chunk in these messages.
fn piece(msg: &[Msg]) -> Option<(u64, u64)> {
    msg.iter().find_map(|msg| match msg {
        Msg::Chunk { last, offset, .. } => Some((last.0, *offset)),
        _ => None,
    })
}

fn stored(index: u64, stored: u64) -> Msg {
    Msg::chunk_ack(index, stored, 0)
}

/// Advances time, while node 3 acknowledges heartbeats.
fn spend(solo: &mut Solo, millis: u64) {
    solo.tick(millis);
    let sent = solo.drain().to(3);
    let round = sent.iter().find_map(|msg| match msg {
        Msg::Append { round, .. } => Some(*round),
        _ => None,
    });
    let (last, term) = (solo.last().0, solo.term());
    solo.say(3, term, ack(last, round.expect("a heartbeat")));
}

/// When the hold of `sending` ends.
fn end(solo: &Solo) -> Instant {
    solo.raft.held(LogIndex::new(16)).expect("held").1
}

/// E-73: each compaction on the leader restarted a slow follower's snapshot transfer.
#[test]
fn hold_keeps_compaction_from_restarting_a_snapshot_transfer() {
    let progress = |settings: fn(ConfigBuilder) -> ConfigBuilder| {
        let mut solo = sending(settings);
        let mut pieces = vec![(11, 0)];
        for number in 1..=2 {
            let _ = compact(&mut solo, 11 + number);
            let (index, offset) = pieces[pieces.len() - 1];
            let sent = solo.say(2, 2, stored(index, offset + 100)).to(2);
            pieces.extend(piece(&sent));
            solo.tick(20);
            pieces.extend(piece(&solo.drain().to(2)));
        }
        pieces
    };
    // With a hold the transfer advances. Without one it restarts each time.
    assert_eq!(progress(holding), [(11, 0), (11, 100), (11, 200)]);
    let beginnings = progress(|builder| builder);
    assert_eq!(beginnings, [(11, 0), (12, 0), (13, 0)]);
}

#[test]
fn compaction_is_held_while_the_snapshot_is_sent() {
    let mut solo = sending(holding);
    let member = NodeId::new(2);
    let until = end(&solo);
    for index in 12..=16 {
        assert_eq!(
            compact(&mut solo, index),
            Err(CompactError::Held { member, until })
        );
    }
}

/// A member that has the snapshot lacks what came after it.
#[test]
fn compaction_is_held_until_the_member_has_caught_up() {
    let mut solo = sending(holding);
    solo.say(2, 2, ack(11, 1));
    assert!(compact(&mut solo, 12).is_err());
    solo.say(2, 2, ack(13, 1));
    assert!(compact(&mut solo, 14).is_err());
    assert_eq!(compact(&mut solo, 13), Ok(()));
    // From now on it is a member like others.
    assert_eq!(compact(&mut solo, 16), Ok(()));
}

#[test]
fn hold_ends_with_its_time() {
    let mut solo = sending(holding);
    let until = end(&solo);
    while solo.now < until {
        assert!(compact(&mut solo, 16).is_err());
        // Its answers do not prolong it.
        solo.say(2, 2, stored(11, 1));
        spend(&mut solo, 50);
    }
    assert_eq!(compact(&mut solo, 16), Ok(()));
}

/// Each snapshot gets the full hold time.
#[test]
fn next_snapshot_is_held_as_long() {
    let mut solo = sending(holding);
    let first = end(&solo);
    while solo.now < first {
        spend(&mut solo, 50);
    }
    assert_eq!(compact(&mut solo, 14), Ok(()));
    assert_eq!(
        solo.raft.held(LogIndex::new(16)),
        None,
        "nothing was sent of it"
    );
    solo.tick(20);
    let Some(Msg::Append { round, .. }) = solo.drain().to(2).pop() else {
        panic!("a heartbeat");
    };
    let sent = solo.say(2, 2, reject(0, round, 14, (0, 0))).to(2);
    assert_eq!(piece(&sent), Some((14, 0)));
    let second = end(&solo);
    assert!(second.saturating_since(first) >= Duration::from_millis(1000));
    assert!(compact(&mut solo, 16).is_err());
}

/// A second receiver does not extend the hold.
#[test]
fn second_receiver_does_not_prolong_the_hold() {
    let mut solo = sending(holding);
    let until = end(&solo);
    solo.tick(20);
    solo.drain();
    solo.raft
        .force_change(&[Change::AddLearner(support::past::identity(4))])
        .unwrap();
    solo.drain();
    follow(&mut solo);
    let outcome = solo.say(4, 2, reject(0, 0, 16, (0, 0)));
    assert_eq!(piece(&outcome.to(4)), Some((11, 0)));
    assert_eq!(end(&solo), until);
}

#[test]
fn hold_ends_when_the_window_fills() {
    let mut solo = sending(holding);
    let half = solo.raft.log_bytes_max() / 2;
    while solo.raft.log_bytes() < half {
        assert!(compact(&mut solo, 16).is_err());
        solo.raft.propose(&[7; 100]).unwrap();
    }
    assert_eq!(compact(&mut solo, 16), Ok(()));
}

/// Short entries exhaust the offsets before the bytes.
#[test]
fn hold_ends_when_the_offsets_run_out() {
    let mut solo = sending(holding);
    while compact(&mut solo, 16).is_err() {
        solo.raft.propose(&[]).expect("there is room yet");
    }
    assert!(solo.raft.log_bytes() < solo.raft.log_bytes_max() / 2);
}

/// However much is allowed, a hold never makes the leader refuse proposals.
#[test]
fn hold_ends_before_proposals_are_refused() {
    let mut solo = sending(|builder| builder.hold_compaction(Duration::from_millis(1000), 100));
    while solo.raft.propose(&[7; 100]).is_ok() {}
    assert_eq!(compact(&mut solo, 16), Ok(()));
}

#[test]
fn hold_ends_when_the_member_is_removed() {
    let mut solo = sending(holding);
    let remove = [Change::Remove(NodeId::new(2))];
    solo.raft.force_change(&remove).unwrap();
    solo.drain();
    follow(&mut solo);
    follow(&mut solo);
    assert_eq!(compact(&mut solo, 16), Ok(()));
}

/// A member that only lags behind, and one that was never heard of, hold nothing.
#[test]
fn members_that_get_no_snapshot_hold_nothing() {
    let past = Past::new(1).set(holding).frame(256);
    let mut solo = past.log(&[1; 10]).commit(10).applied(10).lead();
    follow(&mut solo);
    compact(&mut solo, 8).unwrap();
    solo.say(2, 2, reject(0, 1, 10, (9, 1)));
    assert_eq!(compact(&mut solo, 11), Ok(()));
}

/// A hold does not outlast the leader's term.
#[test]
fn hold_ends_with_the_leadership() {
    let mut solo = sending(holding);
    solo.say(3, 3, append((16, 2), 16, 1, &[]));
    assert_eq!(compact(&mut solo, 14), Ok(()));
    solo.pass(400);
    solo.win();
    assert_eq!(compact(&mut solo, 16), Ok(()));
}

#[test]
fn nothing_is_held_without_the_setting() {
    let mut solo = sending(|builder| builder);
    assert_eq!(compact(&mut solo, 16), Ok(()));
}

#[test]
fn more_than_the_whole_window_is_refused() {
    let build = |percent| {
        let builder = Config::builder(NodeId::new(1));
        let longest = Duration::from_millis(1);
        builder
            .hold_compaction(longest, percent)
            .build()
            .map(|_| ())
    };
    assert_eq!(build(100), Ok(()));
    assert_eq!(build(101), Err(ConfigError::HoldPercentTooLarge));
}
