//! `poll_draft`: a chunk cannot be sent without its data, and buffers may be shorter than a frame.

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::message::{Body, ChunkData};
use raft_core::wire::EncodeError;
use raft_core::{Ready, wire};

use crate::support::past::Past;
use crate::support::solo::{Solo, ack, reject};
use crate::support::{FRAME, Frame, MEMBERS, Machine, World};

const SNAPSHOT: &[u8] = b"everything up to entry 5";
/// The shortest buffer for a snapshot chunk: 61 + C in `docs/sizing.md`.
const SHORTEST: usize = 61 + 13 + 16 * MEMBERS;

/// A leader of which node 2 needs the snapshot, and node 3 an entry.
fn leader() -> Solo {
    let mut solo = Past::new(1).base(5, 1, SNAPSHOT).log(&[1]).lead();
    let (now, term) = (solo.now, solo.term());
    solo.say(3, term, ack(solo.last().0, 1));
    reject(0, 1, 6, (0, 0)).with(2, term, u32::MAX, |message| {
        assert_eq!(
            solo.raft.handle_message(now, NodeId::new(2), message),
            Ok(None)
        );
    });
    solo.raft.propose(b"command").unwrap();
    solo
}

/// Drains and fills all drafts. Returns each receiver, and the chunk data if any.
fn sent(
    raft: &mut Machine,
    now: Instant,
    start: u64,
    snapshot: &[u8],
) -> Vec<(u64, Option<Vec<u8>>)> {
    let (mut buffer, mut sent) = ([b'#'; FRAME], Vec::new());
    while let Some(draft) = raft.poll_draft(now, Ready::All, &mut buffer).unwrap() {
        let (to, wanted) = (draft.to(), draft.wanted());
        let Some(frame) = draft.fill(start, snapshot) else {
            assert!(wanted.is_some(), "only chunk data can be missing");
            continue;
        };
        assert_eq!(frame.to, to);
        if frame.bytes[0] >> 4 != wire::VERSION {
            // Skip capability handshakes.
            continue;
        }
        let piece = match wire::decode(frame.bytes).unwrap().body {
            Body::Chunk(chunk) => match chunk.data {
                ChunkData::Received(data) => Some(data.to_vec()),
                ChunkData::Wanted(_) | ChunkData::Hollow => None,
            },
            _ => None,
        };
        assert_eq!(
            piece.as_ref().map(Vec::len),
            wanted.map(|wanted| wanted.len as usize)
        );
        sent.push((to.value(), piece));
    }
    sent
}

#[test]
fn chunk_is_never_sent_with_stale_buffer_contents() {
    let solo = leader();
    let with = |start, snapshot| sent(&mut solo.raft.clone(), solo.now, start, snapshot);
    let all = with(0, SNAPSHOT);
    assert!(all.contains(&(2, Some(SNAPSHOT.to_vec()))), "{all:?}");
    let others: Vec<_> = all.into_iter().filter(|(to, _)| *to != 2).collect();
    assert!(!others.is_empty());
    // If the supplied bytes do not cover the chunk, it is not sent.
    assert_eq!(with(0, &SNAPSHOT[..SNAPSHOT.len() - 1]), others);
    assert_eq!(with(1, SNAPSHOT), others);
    assert_eq!(with(u64::MAX, &[]), others);
}

#[test]
fn unfilled_chunk_is_requested_again() {
    let mut solo = leader();
    let now = solo.now;
    sent(&mut solo.raft, now, 0, &[]);
    assert_eq!(sent(&mut solo.raft, now, 0, SNAPSHOT), []);
    let later = now.saturating_add(Duration::from_millis(20));
    solo.raft.handle_timeout(later).unwrap();
    assert!(
        sent(&mut solo.raft, later, 0, SNAPSHOT)
            .iter()
            .all(|(_, piece)| piece.is_none())
    );
    // It answers that heartbeat, which shows that the chunk was lost.
    ack(0, 2).with(2, solo.term(), u32::MAX, |message| {
        solo.raft
            .handle_message(later, NodeId::new(2), message)
            .unwrap();
    });
    let all = sent(&mut solo.raft, later, 0, SNAPSHOT);
    assert!(all.contains(&(2, Some(SNAPSHOT.to_vec()))), "{all:?}");
}

/// Drains the leader through a buffer of this length. Returns the number of frames.
fn speak_through(world: &mut World, buffer_bytes: usize) -> usize {
    let (now, mut buffer) = (world.now, vec![0; buffer_bytes]);
    let snapshot = world.host(1).snapshot.clone();
    for frames in 0.. {
        let draft = world.raft(1).poll_draft(now, Ready::All, &mut buffer);
        let Some(draft) = draft.expect("room for what is due") else {
            return frames;
        };
        let frame = draft.fill(0, &snapshot).expect("the latest snapshot");
        if frame.bytes[0] >> 4 != wire::VERSION {
            continue;
        }
        let (to, bytes) = (frame.to.value(), frame.bytes.to_vec());
        world.deliver(&Frame { from: 1, to, bytes });
        world.drain(to);
        while let Some(answer) = world.wire.pop_front() {
            world.deliver(&answer);
        }
        world.persist(1);
    }
    unreachable!("it falls silent")
}

/// The size that the leader asks for when given this buffer. Checks that the error changes nothing.
fn needed(world: &mut World, ready: Ready<'_>, buffer_bytes: usize) -> Option<usize> {
    let (now, before) = (world.now, world.raft(1).clone());
    let mut raft = before.clone();
    let refused = raft
        .poll_draft(now, ready, &mut vec![0; buffer_bytes])
        .err();
    let EncodeError::BufferTooSmall { needed } = refused? else {
        panic!("{refused:?}");
    };
    assert!(raft == before, "no change on error");
    Some(needed)
}

#[test]
fn short_buffer_carries_fewer_entries() {
    let mut world = World::group(3);
    for number in 0..6 {
        world.propose(&[number; 42]);
    }
    // Two entries at a time to each of two members; then at most the commit.
    let frames = speak_through(&mut world, wire::APPEND_HEADER_BYTES + 2 * 50);
    assert!((6..=8).contains(&frames), "{frames}");
    assert_eq!([2, 3].map(|id| world.host(id).applied.len()), [6, 6]);
}

#[test]
fn entry_that_is_longer_than_the_buffer_is_named_and_stays_due() {
    let mut world = World::group(3);
    world.propose(&[7; 500]);
    assert_eq!(needed(&mut world, Ready::All, 547), Some(548));
    assert_eq!(needed(&mut world, Ready::Only(&[]), 547), None);
    assert_eq!(needed(&mut world, Ready::Only(&[]), 0), Some(72));
    speak_through(&mut world, 548);
    assert_eq!([2, 3].map(|id| world.host(id).applied.len()), [1, 1]);
}

#[test]
fn short_buffer_carries_smaller_snapshot_chunks() {
    let mut world = World::group(3);
    world.isolate(3);
    for number in 0..10 {
        world.propose(&[number; 50]);
        world.settle();
    }
    world.compact(1);
    world.heal();
    let now = world.now.saturating_add(Duration::from_millis(20));
    world.now = now;
    world.raft(1).handle_timeout(now).unwrap();
    let frames = speak_through(&mut world, SHORTEST);
    assert!(frames > 10, "{frames}");
    assert_eq!(world.host(3).applied.len(), 10);
}

#[test]
fn buffer_without_room_for_a_chunk_is_refused() {
    let mut solo = leader();
    let refused = solo
        .raft
        .poll_draft(solo.now, Ready::Only(&[NodeId::new(2)]), &mut [0; 72])
        .err();
    assert_eq!(
        refused,
        Some(EncodeError::BufferTooSmall { needed: SHORTEST })
    );
}

#[test]
#[cfg(feature = "witnesses")]
fn short_buffer_carries_fewer_configurations_to_a_witness() {
    use raft_core::{Change, Identity, Incarnation};

    let mut world = crate::support::witnesses::group();
    world.isolate(3);
    let learner = Identity::new(NodeId::new(4), Incarnation::new(1));
    for change in [Change::AddLearner(learner), Change::Remove(learner.node)].repeat(3) {
        world.raft(1).force_change(&[change]).unwrap();
        world.settle();
    }
    world.heal();
    let now = world.now.saturating_add(Duration::from_millis(20));
    world.now = now;
    world.raft(1).handle_timeout(now).unwrap();
    let witness = Ready::Only(&[NodeId::new(3)]);
    assert_eq!(needed(&mut world, witness, 72), Some(SHORTEST));
    speak_through(&mut world, SHORTEST);
    assert_eq!(world.raft(3).last(), world.raft(1).last());
}
