//! Migrations of keys with several replicas.

use std::assert_matches;

use hashring::migration::{Migration, Progress, Route};
use hashring::plan::{Chosen, Move, Plan, Positions};
use hashring::{Key, Placement};

use super::cluster::Fault;
use super::{assert_caught, no_acknowledged_write_is_lost, pace, seconds};
use crate::plan::explicit::Explicit;

/// 150 positions go from the nodes 1, 2 and 3 to 4, 2 and 5. All others stay with 1, 2 and 3.
fn plan() -> Plan<Explicit, Explicit, 3> {
    let stays = || vec![1, 2, 3];
    let pieces = vec![(999, stays()), (1149, vec![4, 2, 5]), (u32::MAX, stays())];
    let old = Explicit {
        pieces: vec![(u32::MAX, stays())],
    };
    Plan::new(old, Explicit { pieces }).copies()
}

fn copy(first: u32, last: u32, from: u8, to: u8) -> Move<u8> {
    let positions = Positions { first, last };
    Move {
        positions,
        from,
        to,
    }
}

fn nodes<const K: usize>(
    migration: &Migration<Explicit, Explicit, 2, K>,
    position: u32,
) -> Vec<Vec<u8>> {
    let route = migration.holders(Key::at(position));
    route.nodes().map(|set| set.nodes().to_vec()).collect()
}

#[test]
fn every_replica_that_moves_is_a_chunk() {
    let mut migration = Migration::<_, _, 2, 3>::new(plan(), pace());
    let mut pieces = Vec::new();
    while migration.poll_timeout().is_some() {
        let piece = migration.poll_piece(seconds(0)).expect("it is time");
        pieces.push(piece);
        migration.handle_moved(seconds(0), piece, 0);
    }
    let expected = [
        copy(1000, 1099, 1, 4),
        copy(1000, 1099, 3, 5),
        copy(1100, 1149, 1, 4),
        copy(1100, 1149, 3, 5),
    ];
    assert_eq!(pieces, expected);
    assert!(migration.progress().is_done());
}

#[test]
fn positions_have_moved_when_all_their_copies_have() {
    let mut migration = Migration::<_, _, 2, 3>::new(plan(), pace());
    let (old, new) = (vec![1, 2, 3], vec![4, 2, 5]);
    assert_eq!(nodes(&migration, 1000), std::slice::from_ref(&old));
    let first = migration.poll_piece(seconds(0)).expect("a copy");
    // The second replica is not in flight yet, but the same rules already apply to it.
    let both = [old.clone(), new.clone()];
    assert_eq!(nodes(&migration, 1099), both);
    let second = migration.poll_piece(seconds(0)).expect("another copy");
    assert_eq!(migration.poll_piece(seconds(0)), None);

    migration.handle_moved(seconds(0), second, 0);
    assert_eq!(nodes(&migration, 1000), both);
    assert_eq!(migration.progress().moved, 1000);
    migration.handle_moved(seconds(0), first, 0);
    assert_eq!(nodes(&migration, 1000), [new]);
    assert_eq!(nodes(&migration, 1100), [old]);
    assert_eq!(migration.progress().moved, 1100);
}

#[test]
fn one_chunk_at_a_time_is_enough_for_several_copies() {
    let mut migration = Migration::<_, _, 1, 3>::new(plan(), pace());
    for _ in 0..4 {
        let piece = migration.poll_piece(seconds(0)).expect("a copy");
        assert_eq!(migration.poll_piece(seconds(0)), None);
        migration.handle_moved(seconds(0), piece, 0);
    }
    assert!(migration.progress().is_done());
}

/// After a restart it is unknown which replicas of an unfinished range were copied.
#[test]
fn a_restart_begins_with_the_first_copy() {
    let mut migration = Migration::<_, _, 2, 3>::new(plan(), pace());
    let first = migration.poll_piece(seconds(0)).expect("a copy");
    let second = migration.poll_piece(seconds(0)).expect("another copy");
    migration.handle_moved(seconds(0), first, 0);
    let saved = migration.progress();

    let mut migration = Migration::<_, _, 2, 3>::restore(plan(), pace(), saved);
    assert_eq!(migration.progress(), saved);
    assert_eq!(migration.poll_piece(seconds(0)), Some(first));
    assert_eq!(migration.poll_piece(seconds(0)), Some(second));
}

/// Such a range needs no copy, and the ranges after it must still be copied.
#[test]
fn positions_that_only_lose_a_copy_do_not_end_the_migration() {
    let pieces = |first, second| {
        let pieces = vec![(99, first), (199, second), (u32::MAX, vec![1, 2])];
        super::placements::replicated::<3>(Explicit { pieces })
    };
    let old = pieces(vec![1, 2, 3], vec![1, 2]);
    let new = pieces(vec![1, 2], vec![1, 3]);
    let mut migration = Migration::<_, _, 2, 3>::new(Plan::new(old, new).copies(), pace());
    let piece = migration.poll_piece(seconds(0));
    assert_eq!(piece, Some(copy(100, 199, 2, 3)));
    let lost = migration.holders(Key::at(0));
    assert_matches!(lost, Route::One(set) if set.nodes() == [1, 2]);
}

#[test]
fn stopped_migration_of_replicas_has_the_right_holders() {
    let mut migration = Migration::<_, _, 2, 3>::new(plan(), pace());
    for _ in 0..2 {
        let piece = migration.poll_piece(seconds(0)).expect("a copy");
        migration.handle_moved(seconds(0), piece, 0);
    }
    let progress = Progress {
        moved: 1100,
        opened: 1100,
    };
    assert_eq!(migration.progress(), progress);
    let midway = migration.stop();
    let at = |position| midway.holders::<3>(Key::at(position)).nodes().to_vec();
    assert_eq!([1099, 1100].map(at), [vec![4, 2, 5], vec![1, 2, 3]]);
}

/// Otherwise the next plan would assume that a new node already has the data.
#[test]
fn new_node_of_a_small_cluster_is_no_holder_before_its_copy() {
    let all = |nodes| Explicit {
        pieces: vec![(u32::MAX, nodes)],
    };
    let plan = Plan::new(all(vec![1, 2]), all(vec![1, 2, 3])).copies::<3>();
    let midway = Migration::<_, _, 1, 3>::new(plan.clone(), pace()).stop();
    let (_, new) = midway.clone().into_parts();
    let moves = Plan::new(midway, new).copies::<3>();
    assert!(moves.moves().eq(plan.moves()));
    assert_eq!(moves.moves().count(), 1);
}

/// Otherwise data would be copied from a node that never had it.
#[test]
fn where_a_rule_finds_no_other_zone_there_are_fewer_copies() {
    // A node's zone is its tens digit.
    let old = Explicit::ring(&[11, 12], 16);
    let new = Explicit::ring(&[11, 12, 21], 16);
    let apart = |ring: &&Explicit, key: Key, slots: &mut [u8; 2]| {
        let [owner, second] = slots;
        let mut offers = ring.offers(key);
        *second = offers
            .find(|node| node / 10 != *owner / 10)
            .unwrap_or(*owner);
    };
    let plan = Plan::new(Chosen::new(&old, apart), Chosen::new(&new, apart)).copies::<2>();
    assert!(plan.moves().count() > 0);
    for moving in plan.moves() {
        let owner = old.owner(Key::at(moving.positions.first));
        assert_eq!(moving.from, owner);
    }
}

#[slow]
#[test]
fn no_acknowledged_write_is_lost_while_copies_move() {
    no_acknowledged_write_is_lost::<3>();
    no_acknowledged_write_is_lost::<2>();
}

#[test]
fn every_rule_for_copies_is_needed() {
    for fault in [
        Fault::WriteOldOnly,
        Fault::ReadOldOnly,
        Fault::CopyOverNewer,
        Fault::CopyBeforeAllKnow,
        Fault::CopyFromAnother,
        Fault::ForgetBeforeDropping,
    ] {
        assert_caught::<3>(fault);
    }
}
