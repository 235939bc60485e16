//! Single calls of Multi-Paxos: their limits, their errors, and the frames that they cause.

use std::assert_matches;

use clocks::{BufferTooSmall, DecodeError, Duration, Instant};
use paxos_core::multi::{
    Entry, FrameError, Recovered, Refused, RestoreError, Role, Slot, SlotVote,
};
use paxos_core::{Ballot, Epoch, ForeignTicket};
use quorum::MemberSet;

use crate::cluster::{Cluster, Node, TIMEOUT, WINDOW, config, member};
use crate::host::bytes_of;
use crate::roles::ballot;

const PREPARE: u8 = 1;
const ACCEPT: u8 = 3;
const ACCEPTED: u8 = 4;
const REFUSED: u8 = 5;
const ACCEPT_WANTS_REPLY: u8 = 6;
const ANSWER: u8 = 0x42;

fn words(numbers: &[u64]) -> Vec<u8> {
    numbers.iter().flat_map(bytes_of).collect()
}

fn frame(tag: u8, ballot: Ballot, numbers: &[u64], rest: &[u8]) -> Vec<u8> {
    [&[tag][..], &bytes_of(&ballot), &words(numbers), rest].concat()
}

/// An acknowledgement for member 0, the first leader.
fn accepted(end: u64, bitmap: u64) -> Vec<u8> {
    frame(ACCEPTED, ballot(1, 0), &[end, bitmap], &[0; 4])
}

/// A leader that has stored and sent this many commands, all of which were lost.
fn unacknowledged(commands: u32) -> Cluster {
    let mut cluster = Cluster::led_by(3, 0);
    for command in 0..commands {
        cluster.nodes[0].propose(command).unwrap();
    }
    cluster.persist(0);
    cluster.outbox(0);
    cluster
}

#[test]
fn buffers_must_hold_a_promise_with_one_vote() {
    let (node, all) = (&mut Cluster::new(3).nodes[0], MemberSet::first(3));
    assert_eq!(node.poll_frame(&mut [0; 45]), Err(BufferTooSmall));
    assert_eq!(
        node.poll_short_frame_to(all, &mut [0; 41]),
        Err(BufferTooSmall)
    );
    assert_matches!(node.poll_frame(&mut [0; 46]), Ok(Some(_)));
    assert_matches!(node.poll_short_frame_to(all, &mut [0; 42]), Ok(Some(_)));
}

#[test]
fn members_take_turns_when_the_entries_need_several_frames() {
    let node = &mut Cluster::led_by(3, 0).nodes[0];
    for command in 0..4 {
        node.propose(command).unwrap();
    }
    let mut sent = Vec::new();
    while let Some(frame) = node.poll_frame(&mut [0; 46]).unwrap() {
        sent.push((frame.to.index(), (frame.bytes.len() - 29) / 5));
    }
    assert_eq!(sent, [(1, 3), (2, 3), (1, 1), (2, 1)]);
}

#[test]
fn second_heartbeat_retransmits_unless_the_transport_has_a_backlog() {
    let mut cluster = unacknowledged(2);
    for expected in [[0, 0], [2, 0]] {
        cluster.now = cluster.now.saturating_add(TIMEOUT);
        cluster.nodes[0].handle_backlog(member(2));
        cluster.nodes[0].handle_timeout(cluster.now);
        let mut sent = cluster.outbox(0);
        sent.retain(|(_, _, bytes)| bytes[0] == ACCEPT_WANTS_REPLY);
        let entries = sent.iter().map(|(_, _, bytes)| (bytes.len() - 29) / 5);
        assert_eq!(Vec::from_iter(entries), expected);
    }
}

#[test]
fn follower_acknowledges_durable_votes_beyond_a_hole() {
    let mut cluster = Cluster::led_by(3, 0);
    let round_and_noop = [0; 5];
    // The last but one proposal is a duplicate, and the last is beyond the window.
    for (slot, is_new, end, bitmap) in [
        (2, true, 0, 0b10),
        (4, true, 0, 0b1010),
        (0, true, 1, 0b101),
        (2, false, 1, 0b101),
        (8, false, 1, 0b101),
    ] {
        let proposal = frame(ACCEPT, ballot(1, 0), &[slot, 0], &round_and_noop);
        cluster.deliver(vec![(member(0), member(1), proposal)]);
        if is_new {
            assert_eq!(cluster.outbox(1), []);
            cluster.persist(1);
        }
        assert_eq!(
            cluster.outbox(1),
            [(member(1), member(0), accepted(end, bitmap))]
        );
    }
}

#[test]
fn followers_with_different_holes_form_a_quorum_for_each_slot() {
    let acks = [(1, accepted(1, 0b1)), (2, accepted(0, 0b1))];
    let acks = acks.map(|(from, bytes)| (member(from), member(0), bytes));
    let mut cluster = unacknowledged(4);
    cluster.deliver(acks.to_vec());
    assert_eq!(cluster.nodes[0].chosen(), Slot::new(3));
    let held = [0, 1, 2, 3].map(|index| cluster.nodes[0].held(member(index)));
    assert_eq!(held, [None, Some(Slot::new(1)), Some(Slot::ZERO), None]);

    cluster.deliver(vec![(member(1), member(0), accepted(5, 0))]);
    assert_eq!(cluster.nodes[0].chosen(), Slot::new(3), "beyond the log");
    cluster.nodes[0].resign();
    assert_eq!(cluster.nodes[0].held(member(1)), None);
}

#[test]
fn leader_steps_down_only_for_a_higher_ballot_or_a_later_snapshot() {
    for (step, role) in [(0, Role::Leader), (1, Role::Follower)] {
        let mut cluster = Cluster::led_by(3, 0);
        let mut installing = cluster.nodes[0].clone();
        installing.install(Slot::new(step));
        assert_eq!(installing.role(), role);
        let nack = frame(REFUSED, ballot(1, step), &[], &[]);
        cluster.deliver(vec![(member(1), member(0), nack)]);
        assert_eq!(cluster.nodes[0].role(), role);
    }
}

#[test]
fn refused_frame_names_the_sender_the_ballot_or_the_epoch() {
    let epoch = |number| Epoch::new(number).unwrap();
    let (config, now) = (config(0, 3, epoch(1)), Instant::ZERO);
    let mut node = Node::restore(config, Recovered::blank(), Slot::ZERO, 0, 1, now).unwrap();
    for (from, owner, number, reason) in [
        (4, 4, 0, Refused::Stranger),
        (4, 4, 1, Refused::Stranger),
        (4, 4, 2, Refused::LaterEpoch),
        (1, 1, 0, Refused::ForeignBallot),
        (1, 2, 1, Refused::ForeignBallot),
        (1, 1, 2, Refused::LaterEpoch),
    ] {
        let prepare = frame(
            PREPARE,
            Ballot::first(epoch(number), member(owner)),
            &[0],
            &[],
        );
        let handled = node.handle_frame(now, member(from), &prepare);
        assert_eq!(handled, Err(FrameError::Refused(reason)));
    }
    assert_eq!(node.ballot(), None);
}

#[test]
fn contact_between_leader_and_follower_stands_in_for_a_reply() {
    for (me, peer, has_working_leader) in [(0, 1, true), (1, 0, true), (1, 2, false), (0, 4, false)]
    {
        let mut cluster = Cluster::led_by(3, 0);
        for _ in 0..2 {
            cluster.now = cluster.now.saturating_add(TIMEOUT.saturating_mul(2));
            cluster.nodes[me].handle_contact(member(peer));
            cluster.nodes[me].handle_timeout(cluster.now);
        }
        let ask = bytes_of(&paxos_core::elect::Message::Ask { round: 0 });
        cluster.deliver(vec![(member(2), member(me), ask)]);
        let (_, _, reply) = &cluster.outbox(me)[0];
        assert_eq!(reply[..6], [ANSWER, 0, 0, 0, 0, has_working_leader.into()]);
    }
}

#[test]
fn lease_of_the_leader_is_shorter_by_twice_the_drift() {
    let unleased = Cluster::led_by(3, 0);
    assert!(!unleased.nodes[0].is_fresh(unleased.now));
    let mut cluster = Cluster::new(3).with_leases(Duration::from_secs(1));
    cluster.lead(0);
    let at = Instant::from_micros;
    // The drift is 100 ppm, and one more microsecond covers rounding.
    assert!(cluster.nodes[0].is_fresh(at(999_798)));
    assert!(!cluster.nodes[0].is_fresh(at(999_799)));
    assert!(!cluster.nodes[1].campaign(at(999_999)));
    assert!(cluster.nodes[1].campaign(at(1_000_000)));
}

#[test]
fn only_a_leader_with_a_lease_announces_its_resignation() {
    for (seconds, frames) in [(0, 0), (1, 2)] {
        let mut cluster = Cluster::new(3).with_leases(Duration::from_secs(seconds));
        cluster.lead(0);
        cluster.nodes[0].resign();
        assert_eq!(cluster.outbox(0).len(), frames);
    }
}

#[test]
fn tickets_of_other_nodes_and_earlier_writes_confirm_nothing() {
    let mut cluster = Cluster::led_by(1, 0);
    cluster.nodes[0].propose(1).unwrap();
    let (now, node) = (cluster.now, &mut cluster.nodes[0]);
    let failed = node.poll_persist().unwrap().into_ticket();
    node.handle_persist_failed(&failed).unwrap();
    let ticket = node.poll_persist().unwrap().into_ticket();
    node.handle_persisted(now, &failed).unwrap();
    assert_eq!(node.chosen(), Slot::ZERO);
    assert!(node.persist_everything().is_none());
    node.handle_persisted(now, &ticket).unwrap();
    assert_eq!(node.chosen(), Slot::new(1));

    let other = &mut Cluster::new(3).nodes[1];
    assert_eq!(other.handle_persisted(now, &ticket), Err(ForeignTicket));
    assert_eq!(other.handle_persist_failed(&ticket), Err(ForeignTicket));
}

#[test]
fn write_has_only_the_changed_slots_and_a_full_one_fills_its_buffer() {
    let node = &mut unacknowledged(6).nodes[0];
    node.propose(6).unwrap();
    node.propose(7).unwrap();
    let _lost = node.poll_persist().unwrap().into_ticket();
    node.handle_persist_abandoned();
    let write = node.poll_persist().unwrap();
    assert!(write.slots().map(|(slot, ..)| slot.number()).eq([6, 7]));
    let len = write.everything().record(&mut [0; 512]).unwrap().len();
    assert_eq!(len, Recovered::<u32, WINDOW>::RECORD_BYTES_MAX);
}

#[test]
fn inconsistent_record_is_refused_whole() {
    // The promise is 0x200, and the window holds the slots 4 to 11.
    for (chosen, slot, voted, is_sound) in [
        (4, 4, 0x200, true),
        (4, 11, 0x100, true),
        (3, 4, 0x200, false),
        (4, 3, 0x200, false),
        (4, 12, 0x200, false),
        (4, 4, 0x201, false),
    ] {
        let record = [
            words(&[0x200, 4, chosen, slot, voted]),
            bytes_of(&Entry::<u32>::Noop),
        ];
        let mut recovered = Recovered::<u32, WINDOW>::blank();
        let error = recovered.replay(&record.concat()).err();
        assert_eq!(error, (!is_sound).then_some(DecodeError::NotCanonical));
        let is_blank = recovered.into_memory() == [SlotVote::EMPTY; WINDOW];
        assert_eq!(is_blank, !is_sound);
    }
}

#[test]
fn start_needs_room_for_all_members_and_a_state_that_covers_the_stop() {
    let start = |members, applied| {
        let config = config(0, members, Epoch::FIRST);
        let recovered = Recovered::blank()
            .enter(Epoch::FIRST, Slot::new(3))
            .unwrap();
        Node::restore(config, recovered, Slot::new(applied), 0, 1, Instant::ZERO)
            .map(|node| node.window())
    };
    let base = Slot::new(4);
    assert_eq!(start(5, 4), Ok(base..base));
    assert_eq!(start(6, 4), Err(RestoreError::MembersOutOfRange));
    assert_eq!(start(5, 3), Err(RestoreError::StateTooOld { base }));
}
