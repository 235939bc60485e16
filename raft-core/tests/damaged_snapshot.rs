//! A snapshot with a chunk that the driver drops, or that is corrupted before the last one arrives.

use quorum::NodeId;
use raft_core::Receipt;

use crate::support::past::Past;
use crate::support::solo::{Msg, Solo, chunk_at, reject};

const SNAPSHOT: &[u8] = b"snapshot";

/// Delivers a chunk from the leader. There is no receipt if the follower ignores it.
fn deliver(solo: &mut Solo, chunk: &Msg) -> Option<Receipt> {
    chunk.with(1, 1, 0, |message| {
        let piece = solo.raft.handle_message(solo.now, NodeId::new(1), message);
        piece.unwrap().map(|piece| piece.into_receipt())
    })
}

/// Delivers the half of the snapshot at `offset`. The driver has not reported it yet.
fn half(solo: &mut Solo, offset: usize) -> Receipt {
    let half = chunk_at(
        (5, 1),
        &SNAPSHOT[offset..][..4],
        offset as u64,
        SNAPSHOT.len() as u64,
    );
    deliver(solo, &half).expect("to be stored")
}

/// The number of stored bytes that the follower reports.
fn told(solo: &mut Solo) -> Option<u64> {
    solo.drain().to(1).iter().find_map(|msg| match msg {
        Msg::Ack {
            chunk: Some((5, stored)),
            ..
        } => Some(*stored),
        _ => None,
    })
}

/// The driver refused the last chunk, as documented, and was then sent that chunk forever.
#[test]
fn damaged_chunk_restarts_the_transfer() {
    let mut solo = Past::new(2).start();
    let now = solo.now;
    let first = half(&mut solo, 0);
    solo.raft.handle_stored(now, first).unwrap();
    assert_eq!(told(&mut solo), Some(4));
    let last = half(&mut solo, 4);
    solo.raft.handle_store_failed(now, last.clone()).unwrap();
    assert_eq!(told(&mut solo), Some(0), "from the beginning");
    // Late reports about the first attempt change nothing.
    solo.raft.handle_store_failed(now, last.clone()).unwrap();
    solo.raft.handle_stored(now, last).unwrap();
    assert_eq!(told(&mut solo), None);
    for offset in [0, 4] {
        let receipt = half(&mut solo, offset);
        solo.raft.handle_stored(now, receipt).unwrap();
    }
    assert_eq!(solo.raft.snapshot().last.index.value(), 5);
}

/// Acknowledging zero bytes restarts the transfer, even on a leader of the first version.
#[test]
fn leader_restarts_the_transfer_when_nothing_is_stored() {
    let mut solo = Past::new(1).base(8, 1, &[7; 9000]).lead();
    let term = solo.term();
    solo.say(3, term, reject(0, 1, 8, (0, 0)));
    for (stored, offset) in [(4000, 4000), (8000, 8000), (0, 0), (4000, 4000)] {
        let answer = Msg::chunk_ack(8, stored, 1);
        let sent = solo.say(3, term, answer).to(3);
        let is_next = |msg: &Msg| matches!(msg, Msg::Chunk { offset: it, .. } if *it == offset);
        assert!(sent.len() == 1 && sent.iter().all(is_next), "{sent:?}");
    }
}

/// Delivers the first four bytes of a snapshot of `size` bytes, which ends at the index `last`.
fn offer(solo: &mut Solo, last: u64, size: u64) -> Option<Receipt> {
    deliver(solo, &chunk_at((last, 1), b"four", 0, size))
}

/// The leader had a newer snapshot by then, and the follower ignored that for ten seconds.
#[test]
fn dropped_chunk_blocks_later_snapshots_only_briefly() {
    for (size, is_busy, is_awaited) in [(8, false, false), (4, true, false), (4, false, true)] {
        let mut solo = Past::new(2).term(1).start();
        let (now, first) = (solo.now, offer(&mut solo, 5, 4).unwrap());
        solo.raft.handle_stored(now, first).unwrap();
        if !is_busy {
            solo.drain();
        }
        assert!(offer(&mut solo, 9, size).is_some());
        assert!(offer(&mut solo, 12, size).is_none());
        solo.now = now.saturating_add(solo.raft.stickiness());
        // A repeat does not renew the wait.
        assert!(offer(&mut solo, 9, size).is_some());
        let is_ignored = offer(&mut solo, 12, size).is_none();
        assert_eq!(is_ignored, is_awaited, "{size} bytes, busy: {is_busy}");
    }
}
