//! Heartbeats that overtake entries, and signs of life that the transport reports.

use std::assert_matches;

use quorum::NodeId;
use raft_core::message::Body;
use raft_core::{Role, wire};

use crate::support::msg::{Msg, ack, reject};
use crate::support::past::Past;
use crate::support::solo::{Solo, append};

const SECOND: NodeId = NodeId::new(2);

/// Lets a heartbeat fall due, and passes its overtaking form to node 2. Returns the answer.
fn overtake(leader: &mut Solo, follower: &mut Solo) -> Vec<u8> {
    let mut buffer = [0; 4096];
    leader.tick(20);
    let heartbeat = leader.raft.poll_overtaking_heartbeat(SECOND, &mut buffer);
    let (now, from) = (follower.now, NodeId::new(1));
    (follower.raft.handle_frame(now, from, heartbeat.unwrap())).unwrap();
    let again = leader.raft.poll_overtaking_heartbeat(SECOND, &mut buffer);
    assert_eq!(again, None, "one for each round");
    let draft = (follower.raft).poll_draft(now, raft_core::Ready::All, &mut buffer);
    let answer = draft.unwrap().unwrap().fill(0, &[]).unwrap();
    answer.bytes.to_vec()
}

#[test]
fn a_heartbeat_that_overtakes_entries_is_not_refused_and_repeats_nothing() {
    let mut leader = Past::new(1).establish();
    let mut follower = Past::new(2).term(leader.term()).start();
    leader.raft.propose(b"on its way").unwrap();
    leader.drain();
    let next = leader.raft.progress(SECOND).unwrap().next;
    for _ in 0..30 {
        let answer = overtake(&mut leader, &mut follower);
        let body = wire::decode(&answer).unwrap().body;
        assert_matches!(body, Body::Ack(ack) if ack.reject.is_none());
        assert!(wire::may_overtake(&answer));
        (leader.raft.handle_frame(leader.now, SECOND, &answer)).unwrap();
        assert_eq!(leader.drain().to(2), []);
    }
    assert_eq!(leader.raft.progress(SECOND).unwrap().next, next);
    assert!(leader.raft.is_leader());
}

#[test]
fn a_long_probe_is_not_repeated_when_a_heartbeat_is_answered_first() {
    let mut leader = Past::new(1).frame(200_000).window(1 << 20).start();
    leader.room = 1 << 20;
    leader.become_candidate();
    leader.win();
    leader.catch_up_all();
    let (term, stored) = (leader.term(), leader.last());
    leader.raft.propose(&vec![0; 100_000]).unwrap();
    leader.drain();
    // The entry is lost, and the follower rejects the next heartbeat.
    leader.tick(20);
    leader.drain();
    let answers = [reject(0, 2, stored.0 + 1, stored), ack(stored.0, 2)];
    let sent = answers.map(|answer| leader.say(2, term, answer).to(2));
    let has_entry = |it: &&Msg| matches!(it, Msg::Append { entries, .. } if !entries.is_empty());
    assert_eq!(sent.iter().flatten().filter(has_entry).count(), 1);
}

#[cfg(feature = "reads")]
#[test]
fn contact_keeps_a_leader_but_gives_no_lease_and_confirms_no_read() {
    let mut leader = Past::new(1).lease(0).establish();
    let pass = |leader: &mut Solo| {
        for _ in 0..50 {
            leader.tick(20);
            leader.raft.handle_contacts(&[(SECOND, leader.now)]);
            leader.drain();
        }
    };
    pass(&mut leader);
    let _ticket = leader.raft.read(leader.now).unwrap();
    assert!(leader.raft.poll_read().is_none());
    leader.raft.handle_contacts(&[(SECOND, leader.now)]);
    assert!(leader.raft.poll_read().is_none());
    pass(&mut leader);
    assert!(leader.raft.is_leader());
    (0..50).for_each(|_| leader.tick(20));
    assert!(!leader.raft.is_leader());
}

#[test]
fn only_a_partial_frame_of_the_leader_puts_off_an_election() {
    for (from, role) in [(1, Role::Follower), (3, Role::PreCandidate)] {
        let mut follower = Past::new(2).term(1).start();
        follower.say(1, 1, append((0, 0), 0, 1, &[]));
        for _ in 0..50 {
            follower.tick(20);
            (follower.raft).handle_partial_frame(follower.now, NodeId::new(from));
        }
        assert_eq!(follower.raft.role(), role);
    }
}

#[test]
fn answer_to_an_overtaking_heartbeat_repeats_no_snapshot_chunk() {
    let mut leader = Past::new(1).base(4, 1, b"state").lead();
    let mut follower = Past::new(2).term(2).start();
    let sent = leader.say(2, 2, reject(0, 1, 4, (0, 0))).to(2);
    assert_matches!(sent[..], [Msg::Chunk { .. }]);
    for _ in 0..3 {
        let answer = overtake(&mut leader, &mut follower);
        (leader.raft.handle_frame(leader.now, SECOND, &answer)).unwrap();
        assert_eq!(leader.drain().to(2), []);
    }
}

#[test]
fn follower_ignores_the_calls_for_a_leader() {
    let mut solo = Past::new(1).start();
    let before = solo.raft.clone();
    solo.raft.handle_contacts(&[(SECOND, solo.now)]);
    assert_eq!(
        solo.raft.poll_overtaking_heartbeat(SECOND, &mut [0; 40]),
        None
    );
    assert_eq!(solo.raft, before);
    let mut leader = Past::new(1).establish();
    leader.tick(20);
    let before = leader.raft.clone();
    leader.raft.handle_contacts(&[(SECOND, leader.now)]);
    assert_ne!(leader.raft, before);
    assert!(
        leader
            .raft
            .poll_overtaking_heartbeat(SECOND, &mut [0; 40])
            .is_some()
    );
}
