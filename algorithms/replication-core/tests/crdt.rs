//! Scenario tests of the CRDTs. The submodules check their algebraic properties.

mod decoded;
mod histories;
mod losses;
mod simulation;
mod subjects;

use clocks::hybrid::{Stamp, Time};
use clocks::vector::Dense;
use proof_kit::{read, write};
use replication_core::Member;
use replication_core::crdt::*;

const A: Member = Member::FIRST;
const B: Member = Member::new(1).unwrap();
const C: Member = Member::new(2).unwrap();

#[test]
fn quota_refuses_the_own_addition_and_any_removal_frees_it() {
    let mut set = AddWins::<u8, 2, 2>::new();
    set.insert(A, &1).unwrap();
    set.insert(A, &2).unwrap();
    let full = set.clone();
    assert_eq!(set.insert(A, &3), Err(ChangeError::Quota));
    assert_eq!((&set, set.room(A), set.room(B)), (&full, 0, 2));
    assert_eq!(set.insert(A, &2), Ok(()));
    assert_eq!(set.remove(B, &1), Ok(true));
    assert_eq!(set.insert(A, &3), Ok(()));
    assert!(set.iter().eq(&[2, 3]));
}

#[test]
fn full_sets_that_have_removed_different_elements_join() {
    let (mut here, mut there) = (AddWins::<u32, 2, 4>::new(), AddWins::new());
    for element in 0..1_000_u32 {
        for (set, me, element) in [(&mut here, A, element), (&mut there, B, element + 5_000)] {
            set.remove(me, &element.wrapping_sub(4)).unwrap();
            set.insert(me, &element).unwrap();
        }
        if element % 7 == 0 {
            here.join(&there);
        }
    }
    here.join(&there);
    assert!(here.iter().copied().eq((996..1_000).chain(5_996..6_000)));
    assert!(write(&here).len() < 50, "removals leave nothing behind");
}

#[test]
fn member_without_a_slot_is_refused_by_every_type() {
    let refused = Err(ChangeError::NoPlace);
    assert_eq!(Counter::<2>::new().add(C, -1), refused);
    assert_eq!(Escrow::<2>::new().increment(C, 1), refused);
    assert_eq!(ManyValues::<u8, 2>::new().write(C, &1), refused);
    assert_eq!(EnableWins::<2>::new().disable(C), refused);
    assert_eq!(DisableWins::<2>::new().disable(C), refused);
    assert_eq!(Map::<u8, u8, 2, 1>::new().add(C, &1, 1), refused);
    let mut stock = Escrow::<2>::new();
    stock.increment(A, 1).unwrap();
    assert_eq!(stock.transfer(A, C, 1), Err(ChangeError::NoPlace.into()));
    assert_eq!(stock.decrement(C, 1), Err(ChangeError::NoPlace.into()));
    assert_eq!(stock.rights(A), 1);
}

#[test]
fn totals_overflow_where_they_are_raised_and_never_in_a_join() {
    let (mut here, mut there) = (GrowCounter::<2>::new(), GrowCounter::new());
    here.increment(A, u64::MAX).unwrap();
    there.increment(B, u64::MAX).unwrap();
    assert_eq!(here.increment(A, 1), Err(ChangeError::Overflow));
    here.join(&there);
    assert_eq!(here.value(), 2 * u128::from(u64::MAX));

    let mut counter = Counter::<2>::new();
    counter.add(A, i64::MIN).unwrap();
    counter.add(B, i64::MIN).unwrap();
    assert_eq!(counter.add(A, i64::MIN), Err(ChangeError::Overflow));
    assert_eq!(counter.value(), 2 * i128::from(i64::MIN));

    let (mut stock, most) = (Escrow::<2>::new(), Escrow::<2>::ADDED_MAX);
    stock.increment(A, most).unwrap();
    assert_eq!(stock.increment(A, 1), Err(ChangeError::Overflow));
    for (me, to) in [(A, B), (B, A)].repeat(128) {
        stock.transfer(me, to, most).unwrap();
    }
    assert_eq!(
        stock.transfer(A, B, most),
        Err(ChangeError::Overflow.into())
    );
    assert_eq!(
        (stock.rights(A), stock.rights(B), stock.value()),
        (most, 0, most)
    );

    let mut map = Map::<u8, u8, 2, 1>::new();
    map.add(A, &0, i64::MAX).unwrap();
    assert_eq!(map.add(A, &0, 1), Err(ChangeError::Overflow));

    let last = write(&vec![(u64::MAX, Vec::<(u64, u8)>::new())]);
    let mut set: AddWins<u8, 2, 2> = read(&last).unwrap();
    assert_eq!(set.insert(A, &1), Err(ChangeError::Overflow));
}

#[test]
fn delta_is_as_small_as_the_change_and_is_refused_after_a_lost_one() {
    let mut set = AddWins::<u64, 4, 32>::new();
    (0..31).for_each(|it| set.insert(A, &(u64::MAX - it)).unwrap());
    let first = set.clone();
    set.remove(A, &u64::MAX).unwrap();
    let second = set.clone();
    set.insert(A, &7).unwrap();
    let (removal, addition) = (second.since(&first), set.since(&second));
    let lens = [write(&first), write(&removal), write(&addition)].map(|it| it.len());
    assert_eq!(lens, [344, 6, 7]);

    let mut peer = first.clone();
    assert_eq!((peer.apply(&addition), &peer), (Err(Gap), &first));
    let results = [&removal, &addition, &removal].map(|delta| peer.apply(delta));
    assert_eq!((results, peer), ([Ok(true), Ok(true), Ok(false)], set));
}

#[test]
fn delta_that_spends_unknown_rights_is_refused() {
    let mut stock = Escrow::<2>::new();
    stock.increment(A, 5).unwrap();
    stock.transfer(A, B, 5).unwrap();
    let before = stock.clone();
    stock.decrement(B, 5).unwrap();
    let mut late = Escrow::new();
    assert_eq!(late.apply(&stock.since(&before)), Err(Gap));
    assert_eq!(late, Escrow::new());
}

#[test]
fn last_writer_refuses_a_write_that_it_would_lose_and_breaks_ties_by_value() {
    let stamp = |time, id: u8| Stamp {
        time: Time::from_bits(time),
        id,
    };
    let (mut here, mut there) = (LastWriter::new(), LastWriter::new());
    here.write(stamp(5, 1), &1_u8).unwrap();
    for stale in [stamp(4, 9), stamp(5, 0), stamp(5, 1)] {
        assert_eq!(here.write(stale, &9), Err(Stale));
    }
    there.write(stamp(5, 1), &2).unwrap();
    assert!(!there.join(&here) && here.join(&there));
    assert_eq!((here.value(), here.stamp()), (Some(&2), Some(&stamp(5, 1))));
}

#[test]
fn mark_stays_until_no_concurrent_addition_can_arrive() {
    let (mut here, mut there) = (RemoveWins::<u8, 3, 1>::new(), RemoveWins::new());
    here.remove(A, &1).unwrap();
    assert_eq!(here.remove(A, &2), Err(ChangeError::Quota));
    there.insert(B, &1).unwrap();
    let before = here.clone();
    assert_eq!(here.forget(A, &[]), Ok(0));
    assert_eq!(here.forget(A, &[here.context(), Dense::new()]), Ok(0));
    // The peer has seen the mark, but its earlier addition is still in flight.
    there.join(&here);
    assert_eq!(here.forget(A, &[here.context(), there.context()]), Ok(0));
    assert_eq!(here, before);

    here.join(&there);
    assert_eq!(here.forget(A, &[here.context()]), Ok(0));
    assert_eq!(here.forget(A, &[here.context(), there.context()]), Ok(1));
    there.join(&here);
    assert_eq!(
        (there.iter().count(), there.room(A), there.room(B)),
        (0, 1, 1)
    );
}

#[test]
fn addition_is_not_forgotten_while_its_mark_can_be_replaced_without_it() {
    let mut sets = [A, B].map(|me| {
        let mut removed = RemoveWins::<u8, 2, 2>::new();
        removed.remove(me, &1).unwrap();
        let mut added = removed.clone();
        added.insert(me, &1).unwrap();
        (removed, added)
    });
    for (own, me) in [(0, A), (1, B)] {
        let heard = sets[1 - own].0.clone();
        let set = &mut sets[own].1;
        set.join(&heard);
        let mut contexts = [heard.context(), heard.context()];
        contexts[own] = set.context();
        assert_eq!(set.forget(me, &contexts), Ok(0));
    }
    let [(_, mut here), (_, there)] = sets;
    here.join(&there);
    assert!(here.contains(&1));
}

#[test]
fn key_that_is_removed_and_used_again_loses_no_new_change() {
    let mut here = Map::<u8, u8, 2, 4>::new();
    here.add(A, &0, 5).unwrap();
    here.insert(A, &0, &1).unwrap();
    let mut there = here.clone();
    there.add(B, &0, 10).unwrap();
    here.remove(A, &0).unwrap();
    here.add(A, &0, 1).unwrap();
    here.insert(A, &0, &2).unwrap();
    there.join(&here);
    assert_eq!(there.count(&0), 11);
    assert!(there.elements(&0).eq(&[2]) && there.keys().eq(&[0]));
}

#[test]
fn branch_of_a_nested_map_is_removed_at_once() {
    let mut map = Map::<u8, u8, 2, 4>::new();
    for key in [0x11, 0x12, 0x21] {
        map.enable(A, &key).unwrap();
    }
    assert_eq!(map.retain(B, |key| key >> 4 != 1), Ok(true));
    assert!(map.keys().eq(&[0x21]));
    assert_eq!((map.room(A), map.context().counters()), (3, &[3, 1]));
}

#[test]
fn larger_type_reads_a_smaller_one_and_a_smaller_one_refuses() {
    let mut small = AddWins::<u8, 2, 2>::new();
    small.insert(B, &7).unwrap();
    assert_eq!(write(&small), [2, 0, 0, 1, 1, 1, 7]);
    let mut large: AddWins<u8, 4, 3> = read(&write(&small)).unwrap();
    assert_eq!(write(&large), write(&small));
    let mut wider = large.clone();
    wider.insert(C, &8).unwrap();
    (8..10).for_each(|it| large.insert(B, &it).unwrap());
    for too_large in [large, wider] {
        assert_eq!(read::<AddWins<u8, 2, 2>>(&write(&too_large)), None);
    }
}
