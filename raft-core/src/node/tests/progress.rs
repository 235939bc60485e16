//! The exact rules by which a leader counts a member as silent or as overtaken.

use super::*;
use crate::flight::{Growth, Inflights};
use crate::slot::{AckAge, Flow};

/// A leader whose learner has not answered for a whole second.
fn unanswered() -> TestNode {
    edited(&leader(), |node| {
        let progress = peer(node);
        (progress.heard_at, progress.round_sent) = (at(99_000), Round::new(1));
    })
}

#[test]
fn member_is_silent_only_before_the_cutoff_and_with_an_unanswered_round() {
    let mut progress = *peer(&mut unanswered().node);
    assert!(!progress.is_silent(at(99_000)));
    assert!(progress.is_silent(at(99_001)));
    progress.round_acked = progress.round_sent;
    assert!(!progress.is_silent(at(99_001)));
}

#[test]
fn late_response_counts_until_the_second_heartbeat() {
    let node: &mut Node = &mut unanswered().node;
    (peer(node).last_ack, peer(node).room) = (AckAge::Current, 50);
    for (is_silent, room) in [(false, 50), (true, 0)] {
        assert!(!peer(node).is_silent(NOW));
        node.on_heartbeat_timeout();
        assert_eq!(
            (peer(node).is_silent(NOW), peer(node).room),
            (is_silent, room)
        );
    }
}

#[test]
fn heartbeat_counts_towards_a_handshake_only_after_a_response() {
    let node: &mut Node = &mut unanswered().node;
    node.sending.has_handshakes = true;
    peer(node).last_ack = AckAge::Current;
    for is_due in [true, false] {
        node.slots[1].replies.notice = None;
        node.on_heartbeat_timeout();
        assert_eq!(node.slots[1].replies.notice.is_some(), is_due);
        assert_eq!(peer(node).acked_heartbeats, 1);
    }
}

/// Heartbeats are 100 ms apart, and the shortest election timeout is 500 ms.
#[test]
fn default_limit_adapts_to_the_age_of_the_last_answered_heartbeat() {
    for (age_millis, growth) in [(199, 16), (200, 9), (250, 9), (251, 0)] {
        let node: &mut Node = &mut leader().node;
        let mut flight = Inflights::NONE;
        (1..=96).for_each(|last| flight.on_sent(LogIndex::new(last), 1));
        peer(node).flow = Flow::Replicate(flight);
        peer(node).heard_at = at(100_000 - age_millis);
        node.slots[1].growth = Growth(8);
        node.on_heartbeat_timeout();
        assert_eq!(node.slots[1].growth, Growth(growth), "{age_millis} ms");
    }
}

#[test]
fn default_limit_starts_again_with_each_leadership() {
    let mut raft = edited(&follower(), |node| node.slots[1].growth = Growth(8));
    raft.handle_timeout(at(102_000)).unwrap();
    persist(&mut raft);
    assert!(raft.is_leader());
    assert_eq!(raft.node.slots[1].growth, Growth::default());
}

#[test]
fn compaction_overtakes_a_transfer_only_if_it_drops_the_next_entry_of_the_member() {
    for (next, overtaken) in [(1, 1), (2, 0)] {
        let mut raft = edited(&leader(), |node| {
            peer(node).next = LogIndex::new(next);
            peer(node).flow = Flow::Snapshot {
                index: node.snapshot.last.index,
                offset: 0,
                sent: true,
                overdue: None,
            };
        });
        while raft.poll_committed().is_some() {}
        assert_eq!(raft.delivered(), LogIndex::new(2));
        raft.compact(LogIndex::new(1), 9, 0).unwrap();
        assert_eq!(raft.node.slots[1].overtaken.0, overtaken);
    }
}
