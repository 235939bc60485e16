//! Malformed parts of frames and records are refused, and leave the log as it was.

use quorum::{MemberSet, NodeId};
use raft_core::error::FrameError;
use raft_core::message::{Body, Broadcast, ChunkData};
use raft_core::{DropReason, GroupId, Ready, Record, wire};

use crate::support::FRAME;
use crate::support::msg::{append, chunk};
use crate::support::past::{GROUP, Past, commands, encode_members, voters};

#[test]
fn chunk_needs_data_and_a_well_formed_configuration() {
    let members = |ids| encode_members(&voters(ids), 1);
    let sound = members(&[1, 2]);
    let overflow = [&[1][..], &[0xff; 9], &[2], &sound[2..]].concat();
    let data = ChunkData::Received(b"x");
    for (configuration, data, is_sound) in [
        (&sound[..], data, true),
        (&sound, ChunkData::Wanted(1), false),
        (&sound[..2], data, false),
        (&members(&[2, 1]), data, false),
        (&members(&[2, 2]), data, false),
        (&overflow, data, false),
    ] {
        let mut solo = Past::new(2).start();
        chunk((5, 1), b"x", 1).with(1, 1, 0, |message| {
            let Body::Chunk(chunk) = message.body else {
                unreachable!()
            };
            let body = Body::Chunk(raft_core::message::Chunk {
                configuration,
                data,
                ..chunk
            });
            solo.take(solo.now, 1, raft_core::Message { body, ..message });
        });
        assert_eq!(
            solo.drain().dropped(),
            (!is_sound).then_some(DropReason::Malformed)
        );
        assert_eq!(solo.last() == (5, 1), is_sound);
    }
}

#[test]
fn broadcast_of_another_group_is_dropped() {
    for (group, last) in [(GROUP, (1, 1)), (GROUP + 1, (0, 0))] {
        let mut solo = Past::new(2).start();
        append((0, 0), 0, 1, &commands(1, &[1])).with(1, 1, 0, |mut message| {
            message.group = GroupId::new(group);
            let broadcast = Broadcast {
                members: MemberSet::first(3),
                message,
            };
            solo.raft
                .handle_broadcast(solo.now, NodeId::new(1), broadcast)
                .unwrap();
        });
        assert_eq!(solo.drain().dropped().is_some(), group != GROUP);
        assert_eq!(solo.last(), last);
    }
}

#[test]
fn capabilities_are_learned_only_from_a_whole_handshake() {
    let mut leader = Past::new(1).start();
    let mut buffer = [0; FRAME];
    // Only a driver that polls for drafts is given handshakes.
    while leader
        .raft
        .poll_draft(leader.now, Ready::All, &mut buffer)
        .unwrap()
        .is_some()
    {}
    leader.win();
    leader.catch_up_all();
    leader.tick(20);
    let handshake = loop {
        let draft = leader.raft.poll_draft(leader.now, Ready::All, &mut buffer);
        let frame = draft.unwrap().unwrap().fill(0, &[]).unwrap();
        if wire::version(frame.bytes) == Some(2) {
            break frame.bytes.to_vec();
        }
    };

    let (mut raft, from) = (Past::new(2).start().raft, NodeId::new(1));
    let cut = raft.handle_frame(leader.now, from, &handshake[..handshake.len() - 1]);
    assert_eq!(
        cut,
        Err(FrameError::Malformed(wire::DecodeError::Truncated))
    );
    assert_eq!(raft.capacity(from), None);
    raft.handle_frame(leader.now, from, &handshake).unwrap();
    assert_eq!(raft.capacity(from).unwrap().members_max, 5);
    assert_eq!(raft.capacity(from), leader.raft.capacity(from));
}

#[test]
fn flag_in_a_record_is_zero_or_one() {
    let mut record = Past::new(1).vote(2).record();
    // The flag of the vote follows the version, the group, the identity and the term.
    assert_eq!(record[5], 1);
    assert!(Record::decode(&record).is_some());
    record[5] = 2;
    assert_eq!(Record::decode(&record), None);
}
