//! Tests of the B+ tree: its sharing, its depth, and its agreement with standard collections.

use std::cell::Cell;
use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;

use super::node::WIDTH_MAX;
use super::*;

/// An item in the form that `BTreeMap` yields.
fn pair((key, value): &(u64, u64)) -> (&u64, &u64) {
    (key, value)
}

fn ascending(len: u64) -> Sorted<u64, u64> {
    let mut map = Sorted::default();
    (0..len).for_each(|key| assert_eq!(map.insert(key, 0), None));
    map
}

#[test]
fn a_change_copies_only_the_leaf_that_it_touches() {
    let mut map = ascending(1000);
    let is_shared = |map: &Sorted<_, _>| {
        map.root
            .as_ref()
            .unwrap()
            .spend_on_unshared(WIDTH_MAX)
            .is_some()
    };

    let copy = map.clone();
    map.insert(500, 1);
    assert_eq!((map.get(&500), copy.get(&500)), (Some(&1), Some(&0)));
    assert!(is_shared(&map));

    drop(copy);
    assert!(!is_shared(&map));
}

#[test]
fn a_rank_takes_logarithmically_many_comparisons_also_after_shrinking() {
    let mut map = ascending(1 << 14);
    for bits in [14, 9, 4] {
        let stride = 1 << (14 - bits);
        for key in (0..1 << 14).filter(|key| key % stride != 0) {
            map.remove(&key);
        }
        for (rank, (key, _)) in map.iter().enumerate() {
            let comparisons = Cell::new(0);
            let found = map.partition_point(|other| {
                comparisons.update(|count| count + 1);
                other < key
            });
            assert!(found == rank && comparisons.get() <= 3 * bits);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn it_agrees_with_the_standard_map(steps in vec((0u8..8, 0u64..900, 1u64..200), 1..30)) {
        let mut map = Sorted::default();
        let mut model = BTreeMap::new();
        for (kind, key, count) in steps {
            let keys = (key..).step_by(usize::from(kind % 2) + 1).take(count as usize);
            match kind {
                0..5 => keys.for_each(|key| assert_eq!(map.insert(key, count), model.insert(key, count))),
                5..7 => keys.for_each(|key| assert_eq!(map.remove(&key), model.remove(&key))),
                _ => {
                    let start = model.range(..key).count();
                    map.remove_range(start..start + model.range(key..key + count).count());
                    model.retain(|other, _| !(key..key + count).contains(other));
                }
            }

            let key = key + count / 2;
            prop_assert_eq!((map.len(), map.get(&key)), (model.len(), model.get(&key)));
            prop_assert!(map.up_from(key).map(pair).eq(model.range(key..)));
            prop_assert!(map.down_from(key).map(pair).eq(model.range(..=key).rev()));
            let rank = model.range(..key).count();
            prop_assert_eq!((map.rank(&key, usize::MAX), map.rank(&key, 2)), (rank, rank.min(2)));
            prop_assert_eq!(map.footprint(), 16 * model.len());
            prop_assert_eq!(map.nth(rank).map(pair), model.range(key..).next());
        }
    }

    #[test]
    fn a_sequence_and_its_copies_agree_with_vectors(steps in vec((0u8..9, 0usize..900, 1usize..200), 1..40)) {
        let mut list = Sorted::default();
        let mut model = Vec::new();
        let mut values = 0u64..;
        for (kind, rank, count) in steps {
            // The copy must not see the change that follows.
            let copy = list.clone();
            let before = model.clone();

            let rank = if kind % 3 == 0 { 0 } else { rank % (model.len() + 1) };
            let ranks = rank..model.len().min(rank + count);
            match kind {
                0..4 => values.by_ref().take(count).for_each(|value| {
                    list.insert_at(rank, (), value);
                    model.insert(rank, ((), value));
                }),
                4 => ranks.for_each(|_| assert_eq!(list.remove_at(rank), Some(model.remove(rank)))),
                7.. => {
                    let ranks = Vec::from_iter((rank..model.len()).filter(|rank| (rank % count == 0) == (kind == 7)));
                    list.remove_each(&ranks);
                    ranks.iter().rev().for_each(|rank| _ = model.remove(*rank));
                }
                _ => {
                    list.remove_range(rank..rank + count);
                    model.drain(ranks);
                }
            }
            prop_assert_eq!((list.remove_at(model.len()), list.footprint()), (None, 8 * model.len()));
            prop_assert!(list.iter().eq(&model) && copy.iter().rev().eq(before.iter().rev()));
        }
    }
}
