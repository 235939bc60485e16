//! `Raft::found_after`: a new group that continues from a snapshot.

use clocks::{Duration, Instant};
use raft_core::error::RestoreError;
use raft_core::{Change, Snapshot};

use crate::support::msg::entry_id;
use crate::support::{Machine, WINDOW, World, config, encode_snapshot};

fn found_after(last: (u64, u32), size: u64) -> Result<Machine, RestoreError> {
    let snapshot = Snapshot {
        last: entry_id(last),
        size,
        checksum: 0,
    };
    Machine::found_after(config(1), vec![0; WINDOW], snapshot, 5, Instant::ZERO)
}

#[test]
fn group_continues_from_a_backup_and_gives_it_to_new_members() {
    for restarts in [false, true] {
        let mut state = vec![(40, b"saved".to_vec())];
        let bytes = encode_snapshot(&state);
        let raft = found_after((41, 7), bytes.len() as u64).unwrap();
        assert_eq!((raft.commit().value(), raft.delivered().value()), (41, 41));
        assert_eq!(raft.check_invariants(), Ok(()));
        let mut world = World::founded();
        let host = world.host(1);
        (host.raft, host.snapshot, host.applied) = (Some(raft), bytes, state.clone());
        if restarts {
            world.persist(1);
            world.restart(1);
        }
        world.run(Duration::from_millis(if restarts { 400 } else { 1 }));
        assert_eq!(world.propose(b"new"), entry_id((43, 8)));
        state.push((43, b"new".to_vec()));

        world.join(2, config(2), WINDOW);
        world.settle();
        let (learner, now) = (Change::AddLearner(world.identity(2)), world.now);
        world.raft(1).change(now, &[learner]).unwrap();
        world.run(Duration::from_millis(50));
        assert_eq!(world.host(1).applied, state);
        assert_eq!(world.host(2).applied, state);
        assert_eq!(world.raft(2).snapshot().last, entry_id((41, 7)));
    }
}

#[test]
fn empty_backup_is_an_ordinary_bootstrap() {
    let founded = Machine::found(config(1), vec![0; WINDOW], 5, Instant::ZERO);
    assert!(found_after((0, 0), 0) == founded);
}

#[test]
fn backup_that_no_group_can_continue_is_refused() {
    let indexes = [(0, 0), (0, 1), (u64::MAX / 2 + 1, 1)];
    for last in indexes
        .into_iter()
        .chain([(1, u32::MAX - 1), (1, u32::MAX)])
    {
        let error = found_after(last, 1).err();
        assert_eq!(error, Some(RestoreError::DamagedRecord), "{last:?}");
    }
    assert!(found_after((u64::MAX / 2, u32::MAX - 2), 1).is_ok());
}
