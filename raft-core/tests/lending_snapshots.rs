//! A driver that keeps a long log and an old snapshot, and compacts the window without a snapshot.

use std::assert_matches;

use quorum::NodeId;
use raft_core::{Fetch, LogIndex, Ready, Snapshot, wire};

use crate::support::FRAME;
use crate::support::msg::entry_id;
use crate::support::past::{Past, commands, encode_entries, encode_members, voters};
use crate::support::solo::{Msg, Solo, ack, reject};

const MEMBER: NodeId = NodeId::new(2);
const DATA: &[u8] = b"the state at entry 6";

fn snapshot(index: u64) -> Snapshot {
    Snapshot {
        last: entry_id((index, 1)),
        size: DATA.len() as u64,
        checksum: 0,
    }
}

/// The configuration from before node 2 was added.
fn configuration() -> Vec<u8> {
    encode_members(&voters(&[1, 3]), 100_000)
}

/// Leads in term 2, with the window compacted up to entry 10. Node 2 has nothing and said so.
fn leader() -> Solo {
    let past = Past::new(1).log(&[1; 10]).commit(10).applied(10);
    let mut leader = past.set(|builder| builder.lending()).lead();
    leader.say(3, 2, ack(11, 1));
    leader.raft.compact(LogIndex::new(10), u64::MAX, 0).unwrap();
    leader.drain();
    leader.say(2, 2, reject(0, 1, 10, (0, 0)));
    leader
}

fn blank() -> Solo {
    Past::new(2).members(Vec::new()).start()
}

fn chunk(leader: &mut Solo, of: Snapshot, offset: usize, len: usize) -> Option<Msg> {
    let (members, data, buffer) = (configuration(), &DATA[offset..][..len], &mut [0; FRAME]);
    let frame = (leader.raft).lend_chunk(MEMBER, of, &members, offset as u64, data, buffer)?;
    leader.check();
    Some(Msg::of(&wire::decode(frame).unwrap()))
}

fn lend(leader: &mut Solo, fetch: &Fetch, count: usize) -> Msg {
    let after = fetch.after().value();
    let entries = encode_entries(&commands(after + 1, &vec![1; count]));
    let lent = (leader.raft).lend(leader.now, fetch, entry_id((after, 1)), &entries);
    Msg::of(&lent.unwrap().message)
}

/// Delivers messages to the follower, and all that follows from them. The leader sends no chunk.
fn exchange(leader: &mut Solo, follower: &mut Solo, mut messages: Vec<Msg>) {
    while !messages.is_empty() {
        messages.iter().for_each(|msg| follower.hear(1, 2, msg));
        let answers = follower.drain().to(1).into_iter();
        messages = answers
            .flat_map(|answer| leader.say(2, 2, answer).to(2))
            .collect();
        let is_append = |msg: &Msg| matches!(msg, Msg::Append { .. });
        assert!(messages.iter().all(is_append), "{messages:?}");
    }
}

fn heartbeat(leader: &mut Solo, follower: &mut Solo) {
    leader.tick(20);
    follower.tick(20);
    let sent = leader.drain().to(2);
    assert_matches!(sent[..], [Msg::Append { .. }]);
    exchange(leader, follower, sent);
}

#[test]
fn member_gets_an_old_snapshot_then_stored_entries_then_the_window() {
    let (mut leader, mut follower) = (leader(), blank());
    assert_eq!(leader.raft.poll_fetch().unwrap().after().value(), 0);
    // All chunks leave before any answer, and are taken back to back.
    let chunks = [0, 5, 10, 15].map(|offset| chunk(&mut leader, snapshot(6), offset, 5).unwrap());
    exchange(&mut leader, &mut follower, chunks.to_vec());
    assert_eq!(follower.raft.snapshot(), snapshot(6));
    // No time passes: each acknowledgement leads to the next fetch.
    for (after, count, commit) in [(6, 1, 6), (7, 2, 7), (9, 1, 11)] {
        let fetch = leader.raft.poll_fetch().unwrap();
        assert_eq!((fetch.after().value(), fetch.last().value()), (after, 10));
        let batch = lend(&mut leader, &fetch, count);
        exchange(&mut leader, &mut follower, vec![batch]);
        assert_eq!(follower.commit(), commit);
    }
    assert_eq!(follower.last(), leader.last());
    assert_eq!(leader.raft.poll_fetch(), None);
    assert_eq!(chunk(&mut leader, snapshot(6), 0, 5), None);
}

#[test]
fn heartbeats_contact_and_commit_go_on_during_a_long_transfer() {
    let (mut leader, mut follower) = (leader(), blank());
    // Node 3 is silent for twice the election timeout, so only node 2 satisfies check-quorum.
    for offset in 0..DATA.len() - 1 {
        let _unanswered = leader.raft.poll_fetch();
        let msg = chunk(&mut leader, snapshot(6), offset, 1).unwrap();
        exchange(&mut leader, &mut follower, vec![msg]);
        heartbeat(&mut leader, &mut follower);
        assert_eq!(leader.raft.progress(MEMBER).unwrap().contact, leader.now);
        assert_eq!(follower.raft.leader(), Some(NodeId::new(1)));
    }
    // The window moves on, which does not restart the transfer.
    let index = leader.raft.propose(b"x").unwrap().index;
    leader.drain();
    leader.say(3, 2, ack(index.value(), 1));
    assert_eq!(leader.raft.commit(), index);
    leader.raft.compact(index, u64::MAX, 0).unwrap();
    let msg = chunk(&mut leader, snapshot(6), DATA.len() - 1, 1).unwrap();
    exchange(&mut leader, &mut follower, vec![msg]);
    let fetch = leader.raft.poll_fetch().unwrap();
    assert_eq!((fetch.after().value(), fetch.last()), (6, index));
}

#[test]
fn chunk_that_is_lost_does_not_take_the_heartbeat_with_it() {
    let mut leader = leader();
    leader.tick(20);
    chunk(&mut leader, snapshot(6), 0, 5).unwrap();
    assert_matches!(leader.drain().to(2)[..], [Msg::Append { .. }]);
}

#[test]
fn chunk_after_a_gap_is_answered_with_what_is_stored() {
    let (mut leader, mut follower) = (leader(), blank());
    for (offset, len, stored) in [(0, 5, 5), (10, 10, 5), (5, 5, 10), (10, 10, 20)] {
        let msg = chunk(&mut leader, snapshot(6), offset, len).unwrap();
        let answers = follower.say(1, 2, msg).to(1);
        let is_told =
            |msg: &Msg| matches!(msg, Msg::Ack { chunk, .. } if *chunk == Some((6, stored)));
        assert!(answers.iter().any(is_told), "{answers:?}");
    }
    assert_eq!(follower.raft.snapshot(), snapshot(6));
}

/// So a follower of any release takes it like any other snapshot.
#[test]
fn lent_chunk_is_the_frame_that_the_leader_would_send_itself() {
    let past = Past::new(1).base(6, 1, DATA);
    let mut leader = past.set(|builder| builder.lending()).lead();
    leader.say(2, 2, reject(0, 1, 6, (0, 0)));
    let (name, members) = (leader.raft.snapshot(), leader.past.record());
    let members = raft_core::Record::decode(&members).unwrap().configuration();
    let [one, other] = &mut [[0; FRAME]; 2];
    let lent = leader.raft.lend_chunk(MEMBER, name, members, 0, DATA, one);
    let fetch = leader.raft.poll_fetch().unwrap();
    leader.raft.decline(&fetch);
    let own = leader.raft.poll_draft(leader.now, Ready::All, other);
    let own = own.unwrap().unwrap();
    assert!(own.wanted().is_some());
    assert_eq!(lent, Some(&*own.fill(0, DATA).unwrap().bytes));
}

#[test]
fn member_that_rejects_a_batch_is_served_again_after_a_chunk() {
    let mut leader = leader();
    leader.say(2, 2, ack(5, 1));
    let fetch = leader.raft.poll_fetch().unwrap();
    lend(&mut leader, &fetch, 1);
    // The leader offers the window's snapshot, which this driver does not have.
    let sent = leader.say(2, 2, reject(5, 1, 5, (4, 1))).to(2);
    assert_matches!(sent[..], [Msg::Chunk { size: u64::MAX, .. }]);
    assert_eq!(chunk(&mut leader, snapshot(4), 0, 20), None);
    let msg = chunk(&mut leader, snapshot(6), 0, 20).unwrap();
    exchange(&mut leader, &mut blank(), vec![msg]);
    assert_eq!(leader.raft.poll_fetch().unwrap().after().value(), 6);
}

/// A heartbeat's `prev` is the base, and a batch ends there. If the follower answers both at once,
/// it rejects and acknowledges the same index.
#[test]
fn rejected_heartbeat_is_not_taken_for_a_rejected_batch() {
    let mut leader = leader();
    let mut follower = Past::new(2).log(&[1; 8]).commit(8).start();
    leader.say(2, 2, ack(8, 1));
    leader.tick(20);
    let mut messages = leader.drain().to(2);
    let fetch = leader.raft.poll_fetch().unwrap();
    messages.push(lend(&mut leader, &fetch, 2));
    leader.raft.compact(LogIndex::new(11), u64::MAX, 0).unwrap();
    messages.iter().for_each(|msg| follower.hear(1, 2, msg));
    follower.store();
    let answer = reject(10, 2, 10, (8, 1));
    assert_eq!(follower.drain().to(1), std::slice::from_ref(&answer));
    assert_eq!(leader.say(2, 2, answer).to(2), []);
    assert_eq!(leader.raft.poll_fetch().unwrap().after().value(), 10);
}

#[test]
fn chunk_that_cannot_be_sent_changes_nothing() {
    let mut leader = leader();
    let (before, good, members) = (leader.raft.clone(), snapshot(6), configuration());
    let cases = [
        (3, good, &members[..], 0, FRAME),
        (9, good, &members, 0, FRAME),
        (1, good, &members, 0, FRAME),
        (2, snapshot(0), &members, 0, FRAME),
        (2, snapshot(12), &members, 0, FRAME),
        (2, good, &members[1..], 0, FRAME),
        (2, good, &members, 1, FRAME),
        (2, good, &members, u64::MAX, FRAME),
        (2, good, &members, 0, 60),
    ];
    for (case, (to, of, members, offset, len)) in cases.into_iter().enumerate() {
        let (to, buffer) = (NodeId::new(to), &mut vec![0; len]);
        let frame = (leader.raft).lend_chunk(to, of, members, offset, DATA, buffer);
        assert_eq!(frame, None, "case {case}");
        assert!(leader.raft == before, "case {case}");
    }
    assert!(chunk(&mut leader.clone(), good, 0, 5).is_some());
    leader.say(3, 3, Msg::VoteReply(false));
    assert_eq!(chunk(&mut leader, good, 0, 5), None, "it has stepped down");

    let mut plain = Past::new(1).base(6, 1, DATA).lead();
    plain.say(2, 2, reject(0, 1, 6, (0, 0)));
    assert_eq!(chunk(&mut plain, good, 0, 5), None, "it does not lend");
}
