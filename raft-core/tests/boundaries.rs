//! Boundary cases. Each test kills a generated mutant that the other tests miss.

use clocks::Instant;
use quorum::NodeId;
use raft_core::error::{ChangeError, ReconfigureError, RestoreError};
use raft_core::message::{Append, Body, Round};
use raft_core::{
    Change, DropReason, Entries, Event, GroupId, Incarnation, LogIndex, Message,
    RECORD_HEADER_BYTES_MAX, Raft, Recovered, Role, Standing, Term, wire,
};

use crate::support;
use crate::support::msg::entry_id;
use crate::support::past::{GROUP, Item, Past, commands, encode_entries, seats};
use crate::support::solo::{Msg, Solo, ack, append, chunk_at, reject};

/// The voters {1, 2, 3} and these learners.
fn three_and(learners: &[u64]) -> Vec<raft_core::Seat> {
    let voters = (1..=3).map(|id| (id, Standing::Voter));
    let learners = learners.iter().map(|id| (*id, Standing::Learner));
    seats(&voters.chain(learners).collect::<Vec<_>>())
}

/// Entries in flight count against the free space that a follower reported.
#[test]
fn entries_in_flight_take_up_a_followers_room() {
    let mut solo = Past::new(1).establish();
    let entry = encode_entries(&[(1, Item::Command(vec![7; 60]))]).len() as u32;
    solo.room = 2 * entry;
    let last = solo.last().0;
    solo.say(2, 1, ack(last, 1));
    let sent = |outcome: support::solo::Outcome| {
        let entries = outcome.to(2).into_iter().filter_map(|msg| match msg {
            Msg::Append { entries, .. } => Some(entries.len()),
            _ => None,
        });
        entries.sum::<usize>()
    };
    for (number, expected) in [(1, 1), (2, 1), (3, 0)] {
        solo.raft.propose(&[7; 60]).unwrap();
        let outcome = solo.drain();
        assert_eq!(sent(outcome), expected, "entry {number}");
    }
    // The first entry is acknowledged, with the space left after it. The second is in flight.
    let round = 1;
    solo.room = entry;
    let outcome = solo.say(2, 1, ack(last + 1, round));
    assert_eq!(sent(outcome), 0);
    solo.room = 2 * entry;
    let outcome = solo.say(2, 1, ack(last + 1, round));
    assert_eq!(sent(outcome), 1);
}

/// A write's decoded and encoded entries agree, and its `Debug` output is informative.
#[test]
fn a_write_says_the_same_in_every_form() {
    let mut solo = Past::new(2).term(1).start();
    let entries = commands(1, &[1, 1, 1]);
    solo.hear(1, 1, &append((0, 0), 0, 1, &entries));
    let write = solo.raft.poll_persist().expect("there is something");
    assert_eq!(
        write.encoded_entries().slices().concat(),
        encode_entries(&entries)
    );
    assert_eq!(write.entries().count(), 3);
    let mut scratch = [0; RECORD_HEADER_BYTES_MAX];
    assert!(
        write
            .record(&mut scratch)
            .concat()
            .ends_with(&encode_entries(&entries))
    );
    let text = format!("{write:?}");
    assert!(text.contains("after") && text.contains("last"), "{text}");
}

/// A grant carries the voter's own term, which the candidate must not adopt.
#[test]
fn granted_pre_vote_of_a_later_term_is_not_entered() {
    let mut solo = Past::new(2).term(1).start();
    let msg = |granted| Msg::pre_vote_reply(1, granted);
    solo.say(3, 5, msg(true));
    assert_eq!(solo.term(), 1);
    solo.say(3, 5, msg(false));
    assert_eq!(solo.term(), 5, "a refusal teaches the term");
}

/// A restarted learner does not campaign just because the previous configuration had other voters.
#[test]
fn learner_campaigns_only_if_it_voted_in_the_previous_configuration() {
    let past = Past::new(4).members(three_and(&[4]));
    let mut solo = past.items(&[(1, Item::Seats(three_and(&[4, 5])))]).start();
    solo.raft.campaign(solo.now).unwrap();
    assert_eq!(solo.raft.role(), Role::Follower);
    assert!(solo.drain().sent.is_empty());
    // A voter of the previous configuration does campaign.
    let gone = seats(&[(1, Standing::Voter), (2, Standing::Voter)]);
    let mut solo = Past::new(3).items(&[(1, Item::Seats(gone))]).start();
    solo.start_pre_vote();
}

/// A configuration entry with an empty payload.
#[test]
fn configuration_of_no_bytes_is_malformed() {
    let mut solo = Past::new(2).term(1).start();
    let mut bytes = 1_u32.to_le_bytes().to_vec();
    bytes.extend_from_slice(&(2_u32 << 28).to_le_bytes());
    let message = Message {
        group: GroupId::new(GROUP),
        incarnation: Incarnation::new(1),
        term: Term::new(1),
        body: Body::Append(Append {
            prev: entry_id((0, 0)),
            commit: LogIndex::ZERO,
            round: Round::new(1),
            entries: Entries::from_bytes(&bytes),
        }),
    };
    solo.take(solo.now, 1, message);
    assert_eq!(solo.drain().dropped(), Some(DropReason::Malformed));
    assert_eq!(solo.last(), (0, 0));
    assert_eq!(solo.raft.members().count(), 3);
}

/// Truncating just after a configuration keeps it active, and emits no event.
#[test]
fn truncation_after_a_configuration_keeps_it() {
    let log = [
        vec![(1, Item::Seats(three_and(&[4])))],
        commands(2, &[1, 1]),
    ];
    let mut solo = Past::new(2).items(&log.concat()).start();
    let outcome = solo.say(3, 2, append((1, 1), 0, 1, &commands(2, &[2])));
    assert_eq!(solo.last(), (2, 2));
    assert!(
        outcome
            .events
            .iter()
            .any(|e| matches!(e, Event::Lost { .. }))
    );
    let changed = |e: &Event| matches!(e, Event::ConfigurationChanged { .. });
    assert!(!outcome.events.iter().any(changed), "{outcome:?}");
    assert_eq!(solo.raft.members().count(), 4);
}

/// `replay_prefix` accepts a record that turns out to be complete.
#[test]
fn whole_record_that_may_be_torn_counts_as_whole() {
    let record = Past::new(1).log(&[1, 1]).record();
    for cut in 0..=record.len() {
        let mut recovered = Recovered::<_, 3>::new(vec![0; 4096]).expect("window");
        let is_whole = cut == record.len();
        assert_eq!(recovered.replay_prefix(&record[..cut]).is_ok(), is_whole);
        assert_eq!(recovered.replay(&record[..cut]).is_ok(), is_whole);
    }
}

/// `N` must be 1 to 64.
#[test]
fn member_limits_out_of_range_are_refused() {
    fn new<const N: usize>() -> Result<(), RestoreError> {
        Recovered::<_, N>::new(vec![0; 64 * 1024]).map(drop)
    }
    assert_eq!(new::<0>(), Err(RestoreError::MembersOutOfRange));
    assert_eq!(new::<1>(), Ok(()));
    assert_eq!(new::<64>(), Ok(()));
    assert_eq!(new::<65>(), Err(RestoreError::MembersOutOfRange));
    assert_eq!(new::<66>(), Err(RestoreError::MembersOutOfRange));
}

/// A learner has no vote, so removing it needs no joint configuration.
#[test]
fn learner_is_removed_in_one_step() {
    let mut solo = Past::new(1).members(three_and(&[4])).establish();
    let before = solo.last().0;
    solo.raft
        .force_change(&[Change::Remove(NodeId::new(4))])
        .unwrap();
    assert_eq!(solo.raft.members().count(), 3);
    solo.catch_up_all();
    assert_eq!(solo.last().0, before + 1);
}

/// The longest configuration that a frame carries beside the headers, and one byte more.
#[test]
fn configuration_that_just_fits_a_frame() {
    let learner = |id| raft_core::Seat {
        identity: raft_core::Identity::new(NodeId::new(u64::MAX - id), Incarnation::new(u32::MAX)),
        standing: Standing::Learner,
    };
    // Sorted by id, as they are encoded.
    let learners: Vec<_> = (0..30).rev().map(learner).collect();
    let changes: Vec<_> = learners
        .iter()
        .map(|seat| Change::AddLearner(seat.identity))
        .collect();
    let change = |frame| leader_alone(frame).force_change(&changes);
    let Err(ChangeError::Refused(ReconfigureError::FrameTooSmall { needed })) = change(300) else {
        panic!("thirty long names in 300 bytes");
    };
    let me = raft_core::Seat {
        identity: leader_alone(300).identity(),
        standing: Standing::Voter,
    };
    let seats = [vec![me], learners].concat();
    let entry = encode_entries(&[(1, Item::Seats(seats))]).len();
    assert_eq!(needed, entry + wire::APPEND_HEADER_BYTES);
    let error = ReconfigureError::FrameTooSmall { needed };
    assert_eq!(change(needed - 1), Err(error.into()));

    // Once the entry fits, a snapshot chunk with this configuration must fit too.
    let Err(ChangeError::SnapshotFrameTooSmall { needed }) = change(needed) else {
        panic!("a chunk has a longer header than an append");
    };
    let error = ChangeError::SnapshotFrameTooSmall { needed };
    assert_eq!(change(needed - 1), Err(error));
    assert!(change(needed).is_ok());
}

/// A group of one, with capacity for 64 members.
fn leader_alone(frame_bytes_max: usize) -> Raft<Vec<u8>, 64> {
    let config = Past::new(1).frame(frame_bytes_max).config();
    let now = Instant::ZERO;
    let mut raft = Raft::found(config, vec![0; 64 * 1024], 1, now).expect("bootstrapped");
    raft.handle_timeout(now).expect("alive");
    while let Some(write) = raft.poll_persist() {
        let ticket = write.into_ticket();
        raft.handle_persisted(now, ticket).expect("its own ticket");
    }
    assert!(raft.is_leader());
    raft
}

/// `WindowFull` is emitted only if the window is full and has applied entries to compact.
#[test]
fn full_window_is_reported_when_compaction_would_help() {
    let full = |e: &Event| matches!(e, Event::WindowFull);
    let mut solo = Past::new(2).log(&[1, 1, 1, 1]).start();
    let outcome = solo.say(1, 1, append((4, 1), 4, 1, &[]));
    assert_eq!(outcome.applied.len(), 4);
    let outcome = solo.say(1, 1, append((4, 1), 4, 2, &[]));
    assert!(
        !outcome.events.iter().any(full),
        "there is room: {outcome:?}"
    );

    let mut solo = Past::new(2).window(2048).term(1).start();
    let (mut prev, mut round) = ((0, 0), 1);
    loop {
        solo.say(1, 1, append(prev, 0, round, &[(1, Item::NoOp)]));
        round += 1;
        if solo.last() == prev {
            break;
        }
        prev = solo.last();
    }
    let outcome = solo.say(1, 1, append(prev, 0, round, &[]));
    assert!(
        !outcome.events.iter().any(full),
        "nothing was applied: {outcome:?}"
    );
    solo.say(1, 1, append(prev, 1, round + 1, &[]));
    let outcome = solo.say(1, 1, append(prev, 1, round + 2, &[]));
    assert!(
        outcome.events.iter().any(full),
        "one entry could go: {outcome:?}"
    );
}

/// A membership change fits wherever a command as long as the largest configuration does.
#[test]
fn change_of_members_needs_the_room_of_its_configuration() {
    let mut solo = Past::new(1).window(2048).establish();
    let change = [Change::AddLearner(support::past::identity(4))];
    let mut checked = 0;
    while solo.clone().raft.propose(&[7; 200]).is_ok() {
        // Room for 200 bytes, hardly for many more.
        if solo.clone().raft.propose(&[7; 400]).is_err() {
            assert!(solo.clone().raft.force_change(&change).is_ok());
            checked += 1;
        }
        solo.raft.propose(&[7; 10]).unwrap();
    }
    assert!(checked > 0);
}

/// The last index at which a snapshot may end, and the one after it.
#[test]
fn last_index_of_a_snapshot() {
    for (index, expected) in [
        (u64::MAX / 2, None),
        (u64::MAX / 2 + 1, Some(DropReason::BeyondLog)),
    ] {
        let mut solo = Past::new(2).term(1).start();
        let outcome = solo.say(1, 1, support::solo::chunk((index, 1), b"x", 1));
        assert_eq!(outcome.dropped(), expected, "{index}");
    }
}

/// While a chunk is being stored, the same snapshot from another leader waits. A repeat of the
/// chunk does not.
#[test]
fn snapshot_of_another_leader_waits_for_the_chunk_being_stored() {
    let mut solo = Past::new(3).start();
    let piece = |offset, data: &[u8]| chunk_at((9, 1), data, offset, 8);
    let now = solo.now;
    let offer = |solo: &mut Solo, from, term, msg: Msg| {
        msg.with(from, term, 0, |message| {
            let piece = solo.raft.handle_message(now, NodeId::new(from), message);
            piece.unwrap().map(|piece| piece.into_receipt())
        })
    };
    assert!(offer(&mut solo, 1, 1, piece(0, b"half")).is_some());
    // The driver may have failed to store it, so the chunk is offered again.
    assert!(offer(&mut solo, 1, 1, piece(0, b"half")).is_some());
    assert!(offer(&mut solo, 2, 2, piece(0, b"half")).is_none());
}

/// A snapshot with an empty configuration.
#[test]
fn snapshot_with_a_configuration_of_no_bytes_is_malformed() {
    let mut solo = Past::new(2).term(1).start();
    let msg = Msg::Chunk {
        last: (9, 1),
        size: 1,
        offset: 0,
        round: 1,
        data: b"x".to_vec(),
        configuration: Vec::new(),
    };
    assert_eq!(solo.say(1, 1, msg).dropped(), Some(DropReason::Malformed));
    assert_eq!(solo.raft.base().index, LogIndex::ZERO);
}

/// Answering a pre-vote leaves the state unchanged, for members and non-members.
#[test]
fn answered_pre_vote_leaves_nothing_behind() {
    for from in [1, 9] {
        let mut solo = Past::new(2).log(&[3]).start();
        // Both have now seen the same time.
        solo.tick(0);
        solo.drain();
        let before = solo.raft.clone();
        let msg = Msg::pre_vote((0, 0), 1);
        assert_eq!(solo.say(from, 3, msg).sent.len(), 1);
        assert_eq!(solo.raft, before, "asked by {from}");
    }
}

/// Only a learner can be promoted.
#[test]
fn voter_is_not_promoted() {
    let mut solo = Past::new(1).establish();
    let last = solo.last();
    let node = NodeId::new(2);
    assert_eq!(
        solo.raft.force_change(&[Change::Promote(node)]),
        Err(ReconfigureError::AlreadyVoter(node).into())
    );
    assert_eq!(solo.last(), last);
}

/// Members are sorted by id, whenever they were added.
#[test]
fn members_are_sorted_by_id() {
    let mut solo = Past::new(3).voters(&[3, 5]).establish();
    for id in [4, 1] {
        let learner = support::past::identity(id);
        solo.raft
            .force_change(&[Change::AddLearner(learner)])
            .unwrap();
        solo.catch_up_all();
    }
    let members = solo.raft.members().map(|seat| seat.identity.node.value());
    assert_eq!(members.collect::<Vec<_>>(), [1, 3, 4, 5]);
}

/// The replayed state tells the driver which snapshot to load.
#[test]
fn recovered_state_names_its_snapshot() {
    let past = Past::new(1).base(7, 2, b"seven").log(&[2]);
    let mut recovered = Recovered::<_, 5>::new(vec![0; 4096]).expect("window");
    recovered.replay(&past.record()).expect("sound");
    let snapshot = recovered.snapshot();
    assert_eq!((snapshot.last, snapshot.size), (entry_id((7, 2)), 5));
}

/// Heartbeats extend the election timeout without changing `poll_timeout`, so a driver need not
/// reset its alarm.
#[test]
fn heartbeats_do_not_move_the_alarm() {
    let mut solo = Past::new(2).term(1).start();
    solo.say(1, 1, append((0, 0), 0, 1, &[]));
    let alarm = solo.raft.poll_timeout();
    for round in 2..9 {
        solo.pass(5);
        solo.say(1, 1, append((0, 0), 0, round, &[]));
        assert_eq!(solo.raft.poll_timeout(), alarm);
    }
    solo.wake();
    assert_eq!(solo.raft.role(), Role::Follower);
    assert!(solo.raft.poll_timeout() > alarm, "it was heard since");
}

/// The window's reported sizes are consistent.
#[test]
fn bytes_of_the_log_stay_below_their_limit() {
    let mut solo = Past::new(1).window(4096).establish();
    let max = solo.raft.log_bytes_max();
    assert!(max < 4096 && max >= solo.raft.payload_bytes_max());
    while solo.raft.propose(&[7; 40]).is_ok() {}
    assert!(solo.raft.log_bytes() <= max && solo.raft.log_bytes() > max / 2);
}

/// The error message explains the mistake.
#[test]
fn foreign_ticket_says_what_it_is() {
    let text = raft_core::error::HandleError::ForeignTicket.to_string();
    assert!(
        text.contains("ticket") && text.contains("another node"),
        "{text}"
    );
}

#[test]
fn membership_change_waits_for_room_in_the_window() {
    let mut solo = Past::new(1).window(2048).establish();
    while solo.raft.propose(b"x").is_ok() {}
    let change = [Change::Remove(NodeId::new(3))];
    let refused = solo.raft.force_change(&change);
    assert_eq!(refused, Err(ReconfigureError::Full.into()));
    solo.drain();
    solo.catch_up_all();
    solo.raft.compact(solo.raft.delivered(), 0, 0).unwrap();
    assert!(solo.raft.force_change(&change).is_ok());
}

#[test]
fn snapshot_is_sent_only_if_a_frame_has_room_for_one_byte_of_it() {
    // The header of a chunk takes 60 bytes, and the configuration 14.
    for (frame, fits) in [(74, false), (75, true)] {
        let mut solo = Past::new(1).base(4, 1, b"state").frame(frame).lead();
        let outcome = solo.say(2, 2, reject(0, 1, 4, (0, 0)));
        assert_eq!(
            outcome.events.contains(&Event::SnapshotFrameTooSmall),
            !fits
        );
        assert_eq!(outcome.to(2).contains(&chunk_at((4, 1), &[0], 0, 5)), fits);
    }
}
