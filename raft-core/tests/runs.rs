//! Proposing and delivering a run of encoded commands at once.

use quorum::NodeId;
use raft_core::LogIndex;

use crate::support::msg::{ack, entry_id};
use crate::support::past::{Past, commands, encode_entries};

/// Commands of 11 bytes each.
fn run(terms: &[u32]) -> Vec<u8> {
    encode_entries(&commands(1, terms))
}

#[test]
fn refused_run_changes_nothing() {
    let past = || Past::new(1).log(&[1]);
    let mut transferring = past().establish();
    transferring
        .raft
        .transfer(transferring.now, NodeId::new(2))
        .unwrap();
    let limited = past().set(|builder| builder.uncommitted_bytes_max(21));
    for (mut solo, terms) in [
        (past().start(), &[1][..]),
        (transferring, &[2]),
        (past().establish(), &[]),
        (past().establish(), &[1]),
        (past().establish(), &[2, 3]),
        (past().frame(128).establish(), &[2; 9]),
        (limited.establish(), &[2, 2]),
    ] {
        let before = solo.raft.clone();
        assert_eq!(solo.raft.propose_run(&run(terms)), None, "{terms:?}");
        assert_eq!(solo.raft, before);
    }
    assert!(past().establish().raft.propose_run(&run(&[2, 2])).is_some());
}

#[test]
fn run_is_delivered_only_as_far_as_it_is_committed() {
    let mut solo = Past::new(1)
        .set(|builder| builder.uncommitted_bytes_max(33))
        .establish();
    let run = run(&[1; 3]);
    assert_eq!(solo.raft.propose_run(&run), Some(entry_id((2, 1))));
    solo.drain();
    assert!(solo.raft.committed_run().is_empty());
    solo.hear(2, 1, &ack(3, 1));
    for (skipped, rest) in [(0, 0..22), (2, 11..22), (9, 0..0)] {
        solo.raft.skip_committed(LogIndex::new(skipped));
        assert_eq!(solo.raft.committed_run(), &run[rest]);
    }
    assert_eq!(solo.raft.delivered(), LogIndex::new(3));
}

#[test]
fn snapshot_cannot_be_skipped() {
    let past = Past::new(2).base(4, 1, b"state").log(&[1]).commit(5);
    let mut solo = past.applied(0).restart();
    assert!(solo.raft.committed_run().is_empty());
    solo.raft.skip_committed(LogIndex::new(5));
    let outcome = solo.drain();
    assert_eq!((outcome.snapshots, outcome.applied), (vec![4], vec![5]));
}

#[cfg(feature = "quiet")]
#[test]
fn run_wakes_a_quiescent_group() {
    let mut world = crate::support::World::of(&[1, 2, 3].map(|id| Past::new(id).quiet(200)));
    world.elect(1);
    world.run(clocks::Duration::from_millis(300));
    assert!(world.raft(1).is_quiet());
    world.raft(1).propose_run(&run(&[1, 1])).unwrap();
    world.settle();
    assert_eq!(world.host(3).applied.len(), 2);
}
