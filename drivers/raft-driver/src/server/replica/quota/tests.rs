//! The sizes at which a state counts as full.

use super::*;

const MIB: u64 = 1024 * 1024;

fn limited(bytes: u64) -> Quota {
    Quota {
        bytes_max: Some(bytes),
        ..Quota::default()
    }
}

#[test]
fn an_unmeasured_state_may_exceed_its_limit_by_half_or_by_1_mib() {
    for (limit, slack) in [(1000, MIB), (10 * MIB, 5 * MIB)] {
        let mut quota = limited(limit);
        quota.note_snapshot(limit, Instant::ZERO);
        assert!(!quota.is_exceeded() && !quota.may_be_full(|| slack));
        assert!(quota.may_be_full(|| slack + 1));
        quota.note_snapshot(limit + 1, Instant::ZERO);
        assert!(quota.is_exceeded() && quota.may_be_full(|| 0));
    }
    assert!(!Quota::default().may_be_full(|| u64::MAX));
}

#[test]
fn a_reported_size_overrides_the_snapshot_and_the_log() {
    let mut quota = limited(1000);
    quota.note_snapshot(5000, Instant::ZERO);
    for (bytes, is_full) in [(1000, false), (1001, true)] {
        quota.reported = Some(bytes);
        assert_eq!(
            (quota.state_bytes(), quota.may_be_full(|| u64::MAX)),
            (bytes, is_full)
        );
    }
}

#[test]
fn a_held_command_whose_call_has_ended_frees_its_room() {
    let mut quota = limited(1000);
    for len in [10, 20] {
        let reply = crate::server::calls::call::Slot::<()>::new(None);
        let bytes = vec![0; len];
        quota.held.push((Proposal { bytes, reply }, Duration::ZERO));
        quota.held_bytes += len + 256;
    }
    for left in [20 + 256, 0] {
        assert!(quota.is_holding());
        quota.held[0].0.reply.fail(Error::Busy);
        quota.purge();
        assert_eq!(quota.held_bytes, left);
    }
    assert!(!quota.is_holding());
}
