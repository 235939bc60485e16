//! Known pitfalls of version vectors, each demonstrated together with its remedy.

use clocks::Causality;
use clocks::version::{
    EventError, Full, Incarnation, Knowledge, RetireError, Siblings, SyncError, VersionVector,
};

use super::dot;

type Vector = VersionVector<u8, 4>;
type Set = Siblings<u8, u32, 4, 16>;

/// A key with a single version vector of server ids. A write keeps the old values unless it has
/// seen all of them.
#[derive(Default)]
struct Plain {
    vector: Vector,
    values: Vec<u32>,
}

impl Plain {
    fn write(&mut self, context: &Vector, value: u32) -> Vector {
        if context.causality(&self.vector) != Causality::Before {
            self.values.clear();
        }
        self.values.push(value);
        self.vector.merge(context).unwrap();
        self.vector.increment(0).unwrap();
        self.vector.clone()
    }
}

/// Two clients write in turn, each with the context from its own last write. So each has seen all
/// of the other's writes but the last.
#[test]
fn server_ids_with_plain_vectors_explode_into_siblings() {
    let (mut plain, mut set) = (Plain::default(), Set::new());
    let mut plain_contexts = [Vector::new(), Vector::new()];
    let mut contexts = plain_contexts.clone();
    for value in 0..100 {
        let client = usize::from(value % 2 == 1);
        plain_contexts[client] = plain.write(&plain_contexts[client], value);
        set.event(&contexts[client], 0, value).unwrap();
        contexts[client] = set.context().clone();
        assert!(set.values().len() <= 2);
    }
    assert_eq!(plain.values.len(), 100);
    assert!(set.values().eq(&[98, 99]));
}

/// Pruning the oldest entry makes a version look concurrent with its own ancestor.
#[test]
fn pruned_vectors_make_ancestors_look_concurrent() {
    let mut ancestor = VersionVector::<u8, 2>::new();
    ancestor.increment(0).unwrap();
    ancestor.increment(1).unwrap();
    let mut pruned = VersionVector::new();
    pruned.advance(dot(1, 2)).unwrap();
    assert_eq!(ancestor.causality(&pruned), Causality::Concurrent);

    // This crate rejects a third replica instead, which preserves the relation.
    let mut descendant = ancestor.clone();
    descendant.increment(1).unwrap();
    assert_eq!(descendant.advance(dot(2, 1)), Err(Full));
    assert_eq!(ancestor.causality(&descendant), Causality::Before);
}

/// A replica loses its state and counts from 1 again, so its writes look like ones already seen.
#[test]
fn id_reused_without_an_epoch_loses_writes() {
    let write = |id: Incarnation<u8>, value: u32| {
        let mut set = Siblings::<Incarnation<u8>, u32, 2, 2>::new();
        set.event(&VersionVector::new(), id, value).unwrap();
        set
    };
    let [first, second] = [0, 1].map(|epoch| Incarnation { id: 7, epoch });
    let mut peer = write(first, 1);
    peer.sync(&write(first, 2)).unwrap();
    assert!(peer.values().eq(&[1]), "2 is lost");
    peer.sync(&write(second, 3)).unwrap();
    assert!(peer.values().eq(&[1, 3]));
}

/// Replica 2 has left, and replica 0 has replaced its last value. Replica 1 has not seen that yet.
fn group_after_a_leave() -> (Set, Set) {
    let mut left = Set::new();
    left.event(&Vector::new(), 2, 5).unwrap();
    let right = left.clone();
    let read = left.context().clone();
    left.event(&read, 0, 6).unwrap();
    (left, right)
}

#[test]
fn replica_retired_too_early_brings_replaced_values_back() {
    let (mut left, mut right) = group_after_a_leave();
    assert_eq!(right.retire(dot(2, 1)), Err(RetireError::Current));
    left.retire(dot(2, 1)).unwrap(); // without confirming with the other replica
    left.sync(&right).unwrap();
    assert!(left.values().eq(&[6, 5]), "5 was replaced");

    right.sync(&left).unwrap();
    assert_eq!(left, right);
}

/// The documented procedure: confirm with all replicas, retire, and retire in incoming state too.
#[test]
fn replica_retired_by_agreement_stays_away() {
    let (mut left, mut right) = group_after_a_leave();
    let last = dot(2, 1);
    let mut stale = right.clone();
    right.sync(&left).unwrap();
    let mut late = right.clone();

    left.retire(last).unwrap();
    assert_eq!(left.retire(last), Err(RetireError::Missing));
    assert_eq!(late.retire(last), Ok(()));
    left.sync(&late).unwrap();
    assert_eq!(left.context().get(2), 0);
    assert_eq!(
        stale.retire(last),
        Err(RetireError::Current),
        "it predates the agreement"
    );

    right.retire(last).unwrap();
    assert_eq!(left, right);
    assert!(left.values().eq(&[6]));
}

/// After retirement, a late duplicate cannot be told from a new update.
#[test]
fn late_change_of_a_retired_replica_looks_new() {
    let last = dot(2, 1);
    let mut known = Knowledge::<u8, 4>::new();
    assert_eq!(known.insert(last), Ok(true));
    assert_eq!(known.insert(last), Ok(false));
    known.retire(last).unwrap();
    assert_eq!(known.insert(last), Ok(true), "the caller must drop it");
}

/// Contexts are trusted, so forged ids can fill the slots that real replicas need.
#[test]
fn forged_context_fills_all_slots() {
    let mut set = Set::new();
    let mut forged = Vector::new();
    for id in 100..104 {
        forged.advance(dot(id, 1)).unwrap();
    }
    set.discard(&forged).unwrap();
    let refused = set.event(&Vector::new(), 0, 1);
    assert_eq!(refused, Err(EventError::NoPlace(1)));
}

/// Replica 1 as restored from a backup, and a peer that has seen one more write.
fn backup_and_peer() -> (Set, Set) {
    let mut backup = Set::new();
    backup.event(&Vector::new(), 1, 10).unwrap();
    let mut peer = backup.clone();
    peer.event(backup.context(), 1, 20).unwrap();
    (backup, peer)
}

#[test]
fn dot_that_a_restored_replica_uses_again_is_reported_on_both_sides() {
    let (mut restored, mut peer) = backup_and_peer();
    restored.event(&restored.context().clone(), 1, 30).unwrap();
    let before = (restored.clone(), peer.clone());
    let reused = Err(SyncError::DotReused(dot(1, 2)));
    assert_eq!(restored.sync_checked(1, &peer), reused);
    assert_eq!(peer.sync_checked(2, &restored), reused);
    assert_eq!((restored, peer), before);
}

#[test]
fn restored_replica_learns_that_it_has_lost_changes() {
    let (backup, mut peer) = backup_and_peer();
    let mut restored = backup.clone();
    assert_eq!(restored.sync_checked(1, &peer), Err(SyncError::RolledBack));
    assert_eq!(restored, backup);
    // To the peer it only appears to lag, and under a new id it catches up.
    assert_eq!(peer.sync_checked(2, &restored), Ok(()));
    assert_eq!(restored.sync_checked(3, &peer), Ok(()));
    assert_eq!(restored, peer);
}
