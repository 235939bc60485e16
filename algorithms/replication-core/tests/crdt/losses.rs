//! Replicas that lose changes, read a wrong clock, or are gone for good.

use clocks::hybrid::{Clock, Limits};
use clocks::{Duration, WallTime};
use replication_core::reconcile::digest;

use super::*;

/// The store has given 30 of 100 to the kiosk, was restored from a backup, and has spent all 100.
fn restored_store_and_kiosk() -> (Escrow<2>, Escrow<2>) {
    let mut store = Escrow::new();
    store.increment(A, 100).unwrap();
    let mut kiosk = store.clone();
    kiosk.transfer(A, B, 30).unwrap();
    store.decrement(A, 100).unwrap();
    (store, kiosk)
}

#[test]
fn overdrawn_escrow_shows_no_stock_and_names_the_overdraft() {
    let (mut store, mut kiosk) = restored_store_and_kiosk();
    kiosk.decrement(B, 30).unwrap();
    assert!(store.has_lost_changes(A, &kiosk) && !kiosk.has_lost_changes(B, &store));
    store.join(&kiosk);
    assert_eq!(
        (store.value(), [A, B, C].map(|it| store.overdraft(it))),
        (0, [30, 0, 0])
    );
    assert!(store.has_lost_changes(A, &kiosk));
    store.increment(A, 31).unwrap();
    assert_eq!((store.value(), store.overdraft(A)), (1, 0));
}

#[test]
fn rights_that_an_overdraft_has_used_up_are_not_spent() {
    let (store, mut kiosk) = restored_store_and_kiosk();
    kiosk.join(&store);
    assert_eq!(kiosk.decrement(B, 1), Err(SpendError::Lacks { rights: 0 }));
    kiosk.transfer(B, A, 30).unwrap();
    assert_eq!(kiosk.overdraft(A), 0);
}

#[test]
fn known_overdraft_does_not_refuse_later_deltas() {
    let (mut store, mut kiosk) = restored_store_and_kiosk();
    assert_eq!(store.apply(&kiosk.since(&store)), Err(Gap));
    store.join(&kiosk);
    kiosk.join(&store);
    let acknowledged = kiosk.clone();
    kiosk.increment(B, 500).unwrap();
    assert_eq!(store.apply(&kiosk.since(&acknowledged)), Ok(true));
}

#[test]
fn delta_that_spends_unknown_rights_is_refused_at_every_place() {
    for (giver, spender) in [(C, A), (A, B), (A, C)] {
        let mut stock = Escrow::<3>::new();
        stock.increment(giver, 5).unwrap();
        stock.transfer(giver, spender, 5).unwrap();
        let before = stock.clone();
        stock.decrement(spender, 5).unwrap();
        assert_eq!(Escrow::new().apply(&stock.since(&before)), Err(Gap));
    }
}

#[test]
fn rights_of_a_retired_replica_go_to_its_heir_once() {
    let mut here = Escrow::<3>::new();
    here.increment(C, 40).unwrap();
    here.increment(B, 5).unwrap();
    let mut there = here.clone();
    there.transfer(B, C, 5).unwrap();
    assert_eq!([here.retire(C, A), there.retire(C, A)], [Ok(40), Ok(45)]);
    here.join(&there);
    assert_eq!((here.retire(C, A), here.overdraft(C)), (Ok(0), 0));
    assert_eq!((here.decrement(A, 45), here.value()), (Ok(()), 0));
}

#[test]
fn reused_number_is_noticed_although_the_contexts_are_equal() {
    let (mut board, mut peer) = (Map::<u8, u32, 2, 4>::new(), Map::new());
    peer.write(A, &1, &10).unwrap();
    board.write(A, &2, &20).unwrap();
    assert_eq!(board.context(), peer.context());
    assert!(board.has_lost_changes(A, &peer) && !peer.has_lost_changes(B, &board));
    assert_ne!(digest(&write(&board)), digest(&write(&peer)));
    board.join(&peer);
    peer.join(&board);
    assert_eq!(board, peer);
}

#[test]
fn every_type_with_slots_notices_a_rollback_and_nothing_else() {
    fn check<T: DetectLoss + Default + Clone>(change: fn(&mut T, u8) -> Result<(), ChangeError>) {
        let mut older = T::default();
        change(&mut older, 1).unwrap();
        let mut newer = older.clone();
        change(&mut newer, 2).unwrap();
        assert!(older.has_lost_changes(A, &newer));
        assert!(!newer.has_lost_changes(A, &older) && !newer.has_lost_changes(A, &newer));
        assert!(!older.has_lost_changes(B, &newer) && !older.has_lost_changes(C, &newer));
    }
    check::<Counter<2>>(|it, _| it.add(A, 1));
    check::<Counter<2>>(|it, _| it.add(A, -1));
    check::<Escrow<2>>(|it, _| it.increment(A, 1));
    check::<ManyValues<u8, 2>>(|it, value| it.write(A, &value));
    check::<DisableWins<2>>(|it, _| it.disable(A));
    check::<AddWins<u8, 2, 2>>(|it, value| it.insert(A, &value));
}

#[test]
fn last_writer_is_overwritten_after_a_stamp_that_the_clock_rejects() {
    let minute = Duration::from_secs(60);
    let limits = Limits {
        accept_ahead: minute,
        mint_ahead: minute,
    };
    let year = |it: u64| WallTime::from_micros((it - 1970) * 31_557_600_000_000);
    let stamp = |it, id| Stamp {
        time: Clock::new(limits).tick(year(it)).unwrap(),
        id,
    };
    let (mut here, mut there) = (LastWriter::new(), LastWriter::new());
    there.overwrite(stamp(2099, 2), &"on").unwrap();
    assert_eq!(there.stamp(), Some(&stamp(2099, 2)));
    here.join(&there);
    assert_eq!(here.write(stamp(2026, 1), &"off"), Err(Stale));
    here.overwrite(stamp(2026, 1), &"off").unwrap();
    there.join(&here);
    assert_eq!(there.value(), Some(&"off"));

    let last = Stamp {
        time: Time::from_bits(u64::MAX),
        id: 1,
    };
    here.overwrite(last, &"last").unwrap();
    assert_eq!(
        (here.overwrite(last, &"x"), here.value()),
        (Err(Stale), Some(&"last"))
    );
}

#[test]
fn permission_is_revoked_although_a_dead_replica_keeps_the_quota_full() {
    let mut desk = RemoveWins::<u32, 3, 2>::new();
    let (mut door, dead) = (desk.clone(), desk.context());
    door.insert(B, &99).unwrap();
    for badge in 0..5 {
        door.insert(B, &badge).unwrap();
        desk.join(&door);
        let reach = if badge < 2 {
            Revoked::Marked
        } else {
            Revoked::Unmarked
        };
        assert_eq!(desk.revoke(A, &badge), Ok(reach));
        door.join(&desk);
        assert!(desk.iter().eq(&[99]) && door.iter().eq(&[99]));
        assert_eq!(
            desk.forget(A, &[desk.context(), door.context(), dead.clone()]),
            Ok(0)
        );
    }
    assert_eq!(
        [desk.retire(A, C), desk.retire(A, C)],
        [Ok(true), Ok(false)]
    );
    assert_eq!(
        desk.forget(A, &[desk.context(), door.context(), dead]),
        Ok(2)
    );
}

#[test]
fn revocation_without_room_keeps_the_marks_of_other_replicas() {
    let (mut here, mut there) = (RemoveWins::<u8, 3, 1>::new(), RemoveWins::new());
    here.remove(A, &1).unwrap();
    here.remove(B, &2).unwrap();
    there.insert(C, &2).unwrap();
    assert_eq!(here.revoke(A, &2), Ok(Revoked::Unmarked));
    here.join(&there);
    assert!(!here.contains(&2));
}

#[test]
fn late_addition_of_a_retired_replica_brings_no_forgotten_element_back() {
    let mut dead = RemoveWins::<u8, 3, 2>::new();
    dead.insert(C, &1).unwrap();
    let (mut here, mut there) = (dead.clone(), dead.clone());
    dead.insert(C, &2).unwrap();
    here.remove(A, &2).unwrap();
    let before = here.clone();
    here.retire(A, C).unwrap();
    assert_eq!(here.forget(A, &[here.context(), there.context()]), Ok(0));
    there.join(&before);
    assert_eq!(here.forget(A, &[here.context(), there.context()]), Ok(1));

    there.join(&dead);
    there.apply(&here.since(&before)).unwrap();
    here.join(&dead);
    assert!(here.iter().eq(&[1]) && here == there);
    assert!(dead.has_lost_changes(C, &here));
    dead.join(&here);
    assert_eq!(dead.insert(C, &3), Err(ChangeError::Overflow));
}

#[test]
fn retirement_is_a_change_of_the_replica_that_makes_it() {
    let mut set = RemoveWins::<u8, 2, 1>::new();
    assert_eq!(
        [set.retire(A, C), set.retire(C, A)],
        [Err(ChangeError::NoPlace); 2]
    );
    set.retire(A, B).unwrap();
    assert_eq!(set.context().counters(), &[1, u64::MAX]);
    assert_eq!(set.retire(B, A), Err(ChangeError::Overflow));
}
