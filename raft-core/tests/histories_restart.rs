//! Snapshot and restart bugs of other Raft implementations, each as a minimal scenario. The ids
//! refer to the catalogue in `raft-core/docs/histories.md`.
//!
//! | not here | why it cannot occur, or where it is |
//! |---|---|
//! | E-64, E-68, E-71 | not in the catalogue |
//! | E-75 | no storage is queried for a range: entries are borrowed from the window, which has its own model test |
//! | E-77 (first read) | in `reads`; the election of a lone voter is `restarted_lone_voter_is_established_only_after_its_first_commit` |

use std::assert_matches;

use clocks::Duration;
use raft_core::error::RestoreError;
use raft_core::{DropReason, EntryId, HardState, LogIndex, Recovered, Role, Snapshot, Term};

use crate::support::past::{Item, Past, command, commands, identity, record_header};
use crate::support::solo::{Msg, ack, append, chunk, chunk_at, reject};
use crate::support::{self, Machine, World};

/// E-65: an append was sent where the follower needed exactly the snapshot's last entry.
#[test]
fn follower_that_lacks_the_last_compacted_entry_gets_the_snapshot() {
    let leader = || Past::new(1).base(5, 1, b"snapshot").log(&[1]).lead();
    // What the follower lacks is the last entry of the snapshot.
    let outcome = leader().say(2, 2, reject(0, 1, 6, (4, 1)));
    assert_matches!(outcome.to(2)[..], [Msg::Chunk { last: (5, 1), .. }]);
    // It has exactly the snapshot: the rest of the log follows.
    let outcome = leader().say(2, 2, reject(0, 1, 6, (5, 1)));
    let rest = [commands(6, &[1]), vec![(2, Item::NoOp)]].concat();
    assert_eq!(outcome.to(2), [append((5, 1), 5, 1, &rest)]);
}

/// E-66: installing a snapshot set the term back to that of its last entry.
#[test]
fn snapshot_does_not_lower_the_term() {
    let mut solo = Past::new(2).term(7).start();
    let outcome = solo.say(1, 7, chunk((9, 3), b"nine", 1));
    assert_eq!((solo.term(), solo.last(), solo.commit()), (7, (9, 3), 9));
    assert_eq!(outcome.snapshots, [9]);
    solo.crash();
    assert_eq!((solo.term(), solo.last()), (7, (9, 3)));
}

/// E-67: a conflicting log stayed under a new snapshot, and came back in a crash.
#[test]
fn snapshot_replaces_a_conflicting_log() {
    let mut solo = Past::new(2).log(&[1; 12]).start();
    solo.hear(1, 3, &chunk((9, 2), b"nine", 1));
    assert_eq!((solo.last(), solo.terms()), ((9, 2), vec![]));
    // Before the write, the old log is as it was.
    let mut early = solo.clone();
    early.crash();
    assert_eq!((early.terms(), early.commit()), (vec![1; 12], 0));
    solo.drain();
    solo.crash();
    assert_eq!((solo.last(), solo.terms()), ((9, 2), vec![]));
}

/// E-67: the same while a write of the old log is in flight.
#[test]
fn snapshot_replaces_a_log_whose_write_is_in_flight() {
    let mut solo = Past::new(2).log(&[1]).start();
    solo.hear(1, 1, &append((1, 1), 0, 1, &commands(2, &[1, 1, 1])));
    let write = solo.take_write().unwrap();
    solo.hear(1, 1, &chunk((3, 9), b"three", 2));
    solo.hear(3, 2, &chunk((9, 2), b"nine", 2));
    solo.finish_write(write);
    assert!(solo.durable() <= 4);
    assert_eq!(solo.raft.poll_committed(), None);
    let outcome = solo.drain();
    assert_eq!(outcome.snapshots, [9]);
    assert_eq!((solo.durable(), solo.last()), (9, (9, 2)));
}

/// E-69: an old commit was read back, and what was compacted counted as a conflict.
#[test]
fn compacted_entry_is_not_taken_for_a_conflict() {
    let mut solo = Past::new(2).base(5, 1, b"five").log(&[1, 1]).start();
    assert_eq!(solo.commit(), 5);
    let all = commands(3, &[1, 1, 1, 1, 1]);
    let outcome = solo.say(1, 2, append((2, 1), 7, 1, &all));
    assert_eq!(outcome.sent, [(1, 2, ack(7, 1))]);
    assert_eq!((solo.terms(), outcome.applied), (vec![1, 1], vec![6, 7]));
}

/// E-69: the restored commit index was below the applied index, so committed entries were
/// overwritten.
#[test]
fn restored_commit_index_is_at_least_the_applied_index() {
    let mut solo = Past::new(2).log(&[1, 1, 1]).applied(3).start();
    assert_eq!(solo.commit(), 3);
    let outcome = solo.say(1, 2, append((2, 1), 0, 1, &[(2, command(3, 2))]));
    assert_eq!(outcome.dropped(), Some(DropReason::ConflictBelowCommit));
    assert_eq!((solo.terms(), outcome.applied), (vec![1, 1, 1], vec![]));
}

/// E-70: a crash between the writes of hard state and snapshot left a node that could not start.
#[test]
fn node_restarts_after_a_crash_during_a_compaction() {
    let mut solo = Past::new(1).voters(&[1]).log(&[1; 20]).establish();
    for index in [5, 12, 20] {
        solo.raft
            .compact(LogIndex::new(index), 1, index as u32)
            .unwrap();
        let mut lost = solo.clone();
        lost.crash();
        assert!(lost.raft.base().index < LogIndex::new(index));
        assert_eq!(lost.last(), solo.last(), "nothing is lost with the write");
        solo.drain();
        let mut kept = solo.clone();
        kept.crash();
        assert_eq!(kept.raft.base().index, LogIndex::new(index));
        assert_eq!((kept.last(), kept.commit()), (solo.last(), solo.commit()));
    }
}

/// E-70: the commit index was beyond the log that a torn write had left.
#[test]
fn restored_commit_index_stays_within_a_torn_log() {
    let past = Past::new(2).log(&[1, 1]);
    let mut recovered: Recovered<Vec<u8>, 5> = Recovered::new(vec![0; past.window]).unwrap();
    recovered.replay(&past.record()).unwrap();
    let entries = support::past::encode_entries(&commands(3, &[1, 1]));
    let hard = HardState {
        term: Term::new(1),
        vote: None,
    };
    let header = record_header(identity(2), hard, 4, None, 2, entries.len());
    let torn = [&header[..], &entries[..13]].concat();
    assert_eq!(
        recovered.clone().replay(&torn),
        Err(RestoreError::DamagedRecord)
    );
    recovered.replay_prefix(&torn).unwrap();
    let now = clocks::Instant::ZERO;
    let raft = Machine::restore(past.config(), recovered, LogIndex::ZERO, 1, now).unwrap();
    assert_eq!((raft.last().index.value(), raft.commit().value()), (3, 3));
    raft.check_invariants().unwrap();
}

/// E-72: the applied index ran ahead of the data.
#[test]
fn restart_delivers_everything_after_the_applied_index() {
    // Entries after the applied index are delivered again.
    let mut solo = Past::new(2).log(&[1; 4]).commit(4).applied(2).restart();
    let outcome = solo.drain();
    assert_eq!((outcome.applied, outcome.snapshots), (vec![3, 4], vec![]));
    // An application that starts empty is given the snapshot first.
    let mut past = Past::new(2).base(5, 1, b"five").log(&[1, 1]).commit(7);
    past.applied = 3;
    let outcome = past.restart().drain();
    assert_eq!((outcome.snapshots, outcome.applied), (vec![5], vec![6, 7]));
    // One that claims more than was stored is refused.
    let past = Past::new(2).log(&[1; 4]);
    let mut recovered: Recovered<Vec<u8>, 5> = Recovered::new(vec![0; past.window]).unwrap();
    recovered.replay(&past.record()).unwrap();
    let (now, last) = (clocks::Instant::ZERO, LogIndex::new(4));
    let raft = Machine::restore(past.config(), recovered, LogIndex::new(5), 1, now);
    assert_eq!(raft.unwrap_err(), RestoreError::AppliedBeyondLog { last });
}

/// E-73: the follower crashed in the middle of a snapshot, and the leader waited for ever.
#[test]
fn follower_catches_up_after_a_crash_during_a_snapshot() {
    let mut world = World::of(&[1, 2, 3].map(Past::new));
    world.elect(1);
    world.isolate(3);
    for number in 0..30_u8 {
        world.propose(&[number; 400]);
        world.settle();
    }
    world.compact(1);
    world.compact(2);
    world.heal();
    // The snapshot takes several frames; the follower crashes when it has the first.
    while world.host(3).incoming.is_empty() {
        world.now = world.now.saturating_add(Duration::from_millis(1));
        for id in 1..=3 {
            let now = world.now;
            world.raft(id).handle_timeout(now).unwrap();
            world.drain(id);
        }
        if let Some(frame) = world.wire.pop_front() {
            world.deliver(&frame);
        }
    }
    world.crash(3);
    world.run(Duration::from_millis(50));
    world.restart(3);
    world.run(Duration::from_millis(500));
    let expected = world.host(1).applied.clone();
    assert_eq!(world.host(3).applied, expected);
}

/// E-73: a lost chunk is resent when the next heartbeat is answered, and no sooner.
#[test]
fn lost_chunk_is_sent_again() {
    let mut solo = Past::new(1).base(5, 1, b"snapshot").lead();
    let first = solo.say(2, 2, reject(0, 1, 5, (0, 0))).to(2);
    assert_matches!(first[..], [Msg::Chunk { offset: 0, .. }]);
    assert_eq!(solo.drain().sent, []);
    solo.tick(20);
    let contact = append((5, 1), 5, 2, &[]);
    assert_eq!(solo.drain().to(2), [contact]);
    let again = solo.say(2, 2, reject(0, 2, 5, (0, 0))).to(2);
    assert_matches!(again[..], [Msg::Chunk { offset: 0, .. }]);
}

/// E-74: stale responses kept moving the snapshot offset, so the transfer never finished.
#[test]
fn stale_answers_do_not_move_the_snapshot_offset() {
    let snapshot = vec![7; 10_000];
    let mut solo = Past::new(1).base(5, 1, &snapshot).lead();
    let mut sent = solo.say(2, 2, reject(0, 1, 5, (0, 0))).to(2);
    let (mut stored, mut pieces) = (0_u64, 0);
    while stored < 10_000 {
        let Some(Msg::Chunk { offset, data, .. }) = sent.pop() else {
            panic!("the next chunk: {sent:?}");
        };
        pieces += 1;
        assert!(pieces < 20, "it comes to an end");
        if offset == stored {
            stored += data.len() as u64;
        }
        let progress = |stored| Msg::chunk_ack(5, stored, 1);
        // Responses for another snapshot, late rejections and duplicates change nothing.
        let outcome = solo.say(2, 2, reject(0, 1, 5, (0, 0)));
        assert_eq!(outcome.to(2), []);
        let other = Msg::chunk_ack(4, 77, 1);
        assert_eq!(solo.say(2, 2, other).to(2), []);
        sent = solo.say(2, 2, progress(stored)).to(2);
        assert_eq!(solo.say(2, 2, progress(stored)).to(2), []);
    }
    assert_eq!(pieces, 3);
}

/// E-74: duplicate, late and reordered chunks are stored once, in order.
#[test]
fn chunks_are_stored_once_and_in_order() {
    let mut solo = Past::new(2).term(1).start();
    let stored = |stored| Msg::chunk_ack(9, stored, 1);
    let outcome = solo.say(1, 1, chunk_at((9, 1), b"cd", 2, 6));
    assert_eq!(outcome.to(1), [stored(0)], "it starts at the beginning");
    let outcome = solo.say(1, 1, chunk_at((9, 1), b"ab", 0, 6));
    assert_eq!(outcome.to(1), [stored(2)]);
    let outcome = solo.say(1, 1, chunk_at((9, 1), b"ef", 4, 6));
    assert_eq!(outcome.to(1), [stored(2)]);
    let outcome = solo.say(1, 1, chunk_at((9, 1), b"cd", 2, 6));
    assert_eq!(outcome.to(1), [stored(4)]);
    let outcome = solo.say(1, 1, chunk_at((9, 1), b"cd", 2, 6));
    assert_eq!(outcome.to(1), [stored(4)]);
    let outcome = solo.say(1, 1, chunk_at((9, 1), b"ef", 4, 6));
    assert_eq!(outcome.snapshots, [9]);
    assert_eq!(solo.last(), (9, 1));
}

/// E-74: chunks of a later snapshot, or another leader's, were appended to an earlier one.
#[test]
fn chunks_of_different_snapshots_are_not_mixed() {
    let stored = |index, stored| Msg::chunk_ack(index, stored, 1);
    let with_last = |last| {
        let Msg::Chunk {
            round,
            configuration,
            ..
        } = chunk_at((9, 1), b"", 0, 6)
        else {
            unreachable!()
        };
        let (size, offset, data) = (6, 2, b"cd".to_vec());
        Msg::Chunk {
            last,
            size,
            offset,
            round,
            data,
            configuration,
        }
    };
    let mut solo = Past::new(2).term(1).start();
    assert_eq!(
        solo.say(1, 1, chunk_at((9, 1), b"ab", 0, 6)).to(1),
        [stored(9, 2)]
    );
    let mut other = solo.clone();
    assert_eq!(solo.say(1, 1, with_last((12, 1))).to(1), [stored(12, 0)]);
    let outcome = other.say(3, 2, chunk_at((9, 1), b"cd", 2, 6));
    assert_eq!(outcome.to(3), [stored(9, 0)], "it starts over");
}

/// E-76: a follower lost acknowledged entries with its identity kept, and a heartbeat with a
/// commit beyond its log stopped the process.
#[test]
fn heartbeat_with_a_commit_beyond_the_log_is_harmless() {
    let mut solo = Past::new(2).term(1).start();
    let outcome = solo.say(1, 1, append((0, 0), 50, 1, &[]));
    assert_eq!((solo.commit(), outcome.sent), (0, vec![(1, 1, ack(0, 1))]));
    let outcome = solo.say(1, 1, append((40, 1), 50, 2, &[]));
    assert_eq!(outcome.sent, [(1, 1, reject(0, 2, 40, (0, 0)))]);
    assert_eq!((solo.commit(), solo.raft.fault()), (0, None));
}

/// E-77: a lone voter restarted with an old commit index, and served requests before it had caught
/// up.
#[test]
fn restarted_lone_voter_is_established_only_after_its_first_commit() {
    let past = Past::new(1).voters(&[1]).log(&[1; 10]).commit(5).applied(5);
    let mut solo = past.restart();
    assert_eq!((solo.raft.role(), solo.commit()), (Role::Follower, 5));
    assert!(!solo.raft.is_established());
    solo.drain();
    solo.wake();
    let write = solo.take_write().unwrap();
    solo.finish_write(write);
    assert!(solo.raft.is_leader());
    assert!(
        !solo.raft.is_established(),
        "its first entry is not durable"
    );
    assert_eq!(solo.commit(), 5);
    let outcome = solo.drain();
    assert!(solo.raft.is_established());
    assert_eq!(outcome.applied, [6, 7, 8, 9, 10]);
}

/// A restarted node does not vote until the stickiness period has passed.
#[test]
fn restarted_node_does_not_vote_at_once() {
    let mut solo = Past::new(2).term(3).restart();
    solo.drain();
    let outcome = solo.say(3, 4, Msg::Vote { last: (9, 3) });
    assert!(outcome.is_silent());
    assert_eq!(solo.term(), 3);
    solo.pass(100);
    let outcome = solo.say(3, 4, Msg::Vote { last: (9, 3) });
    assert_eq!(outcome.sent, [(3, 4, Msg::VoteReply(true))]);
}

/// A snapshot at index zero is invalid.
#[test]
fn snapshot_at_index_zero_is_refused() {
    let mut solo = Past::new(2).log(&[1, 1]).start();
    let outcome = solo.say(1, 1, chunk((0, 0), b"", 1));
    assert_eq!(outcome.dropped(), Some(DropReason::Malformed));
    assert_eq!(solo.terms(), [1, 1]);
    assert_eq!(solo.raft.snapshot(), Snapshot::default());
    assert_eq!(solo.raft.base(), EntryId::ZERO);
}
