//! A snapshot whose entries arrive while it is still in flight or being stored.

use quorum::NodeId;
use raft_core::{Committed, Receipt};

use crate::support::past::{Past, commands};
use crate::support::solo::{Msg, Solo, ack, append, chunk};

/// A snapshot up to entry 5, in one chunk.
fn piece(round: u64) -> Msg {
    chunk((5, 1), b"five", round)
}

/// Delivers the chunk. The driver starts to store it.
fn offer(solo: &mut Solo, from: u64, term: u32) -> Option<Receipt> {
    let now = solo.now;
    piece(1).with(from, term, 0, |message| {
        let taken = solo.raft.handle_message(now, NodeId::new(from), message);
        taken.unwrap().map(|piece| piece.into_receipt())
    })
}

/// Node 3 is storing leader 1's snapshot. Meanwhile it has acknowledged eight entries from leader
/// 2, of which `commit` are committed.
fn overtaken(commit: u64) -> (Solo, Receipt) {
    let mut solo = Past::new(3).start();
    let receipt = offer(&mut solo, 1, 1).expect("there is no log yet");
    let entries = commands(1, &[1; 8]);
    let outcome = solo.say(2, 2, append((0, 0), commit, 1, &entries));
    assert_eq!(outcome.to(2), [ack(8, 1)]);
    assert_eq!((solo.durable(), solo.commit()), (8, commit));
    (solo, receipt)
}

#[test]
fn snapshot_stored_late_keeps_acknowledged_entries() {
    let (mut solo, receipt) = overtaken(0);
    solo.raft.handle_stored(solo.now, receipt).unwrap();
    assert_eq!((solo.last(), solo.durable()), ((8, 1), 8));
    assert_ne!(
        solo.raft.snapshot().last.index.value(),
        5,
        "it is not adopted"
    );
    // The snapshot still advances the commit index.
    let outcome = solo.drain();
    assert_eq!(
        (outcome.applied, outcome.snapshots),
        (vec![1, 2, 3, 4, 5], vec![])
    );
    solo.crash();
    assert_eq!(solo.last(), (8, 1), "nothing that was acknowledged is gone");
}

#[test]
fn snapshot_stored_late_does_not_lower_the_commit_index() {
    let (mut solo, receipt) = overtaken(7);
    solo.raft.handle_stored(solo.now, receipt).unwrap();
    assert_eq!((solo.commit(), solo.last()), (7, (8, 1)));
    let outcome = solo.drain();
    assert_eq!((outcome.applied, outcome.snapshots), (vec![], vec![]));
}

#[test]
fn snapshot_offered_late_does_not_lower_the_commit_index() {
    let mut solo = Past::new(3).start();
    let entries = commands(1, &[1; 8]);
    solo.say(1, 1, append((0, 0), 7, 1, &entries));
    assert_eq!(offer(&mut solo, 1, 1), None, "nothing of it is needed");
    assert_eq!((solo.commit(), solo.last()), (7, (8, 1)));
    assert_eq!(solo.drain().to(1), [ack(8, 1)], "which the leader learns");
}

#[test]
fn snapshot_offered_late_keeps_acknowledged_entries() {
    let mut solo = Past::new(3).start();
    let entries = commands(1, &[1; 8]);
    solo.say(1, 1, append((0, 0), 0, 1, &entries));
    assert_eq!(offer(&mut solo, 1, 1), None, "nothing of it is needed");
    assert_eq!((solo.commit(), solo.last()), (5, (8, 1)));
    let outcome = solo.drain();
    assert_eq!(
        (outcome.applied, outcome.snapshots),
        (vec![1, 2, 3, 4, 5], vec![])
    );
}

/// How a driver learns whether the snapshot that it has stored was installed.
#[test]
fn node_names_the_snapshot_that_it_adopted() {
    let (mut late, receipt) = overtaken(0);
    late.raft.handle_stored(late.now, receipt).unwrap();
    assert_eq!(late.raft.snapshot().size, 0, "it kept its log");

    let mut solo = Past::new(3).start();
    let receipt = offer(&mut solo, 1, 1).expect("there is no log yet");
    solo.raft.handle_stored(solo.now, receipt).unwrap();
    let name = solo.raft.snapshot();
    assert_eq!((name.last.index.value(), name.size), (5, 4));
    let write = solo.raft.poll_persist().expect("it is to be stored");
    assert_eq!(write.snapshot(), Some(name));
    let ticket = write.into_ticket();
    solo.raft.handle_persisted(solo.now, ticket).unwrap();
    assert_eq!(solo.raft.poll_committed(), Some(Committed::Snapshot(name)));
}
