//! Compares both types with the standard ones, after every short sequence of changes.

use std::collections::{BTreeMap, BTreeSet};

use super::{SortedMap, SortedSet};

const KEYS: usize = 3;
const KINDS: usize = 4;
const STEPS: u32 = 4;

/// Each sequence of changes. A change is its kind, its key and a value of its own.
fn sequences() -> impl Iterator<Item = impl Iterator<Item = (usize, usize, u32)>> {
    let changes = KEYS * KINDS;
    (0..changes.pow(STEPS)).map(move |number| {
        (0..STEPS).map(move |step| {
            let change = number / changes.pow(step) % changes;
            (change / KEYS, change % KEYS, step)
        })
    })
}

#[test]
fn map_acts_as_a_btree_map() {
    for sequence in sequences() {
        let (mut map, mut model) = (SortedMap::new(), BTreeMap::new());
        for (kind, key, value) in sequence {
            match kind {
                0 => assert_eq!(map.insert(key, value), model.insert(key, value)),
                1 => assert_eq!(map.remove(&key), model.remove(&key)),
                2 => assert_eq!(
                    map.entry(key).or_insert(value),
                    model.entry(key).or_insert(value)
                ),
                _ => {
                    map.retain(|it, _| *it >= key);
                    model.retain(|it, _| *it >= key);
                }
            }
        }
        assert!(map.iter().eq(&model), "{map:?} is not {model:?}");
        for key in 0..KEYS {
            assert_eq!(map.get(&key), model.get(&key));
        }
    }
}

#[test]
fn set_acts_as_a_btree_set() {
    for sequence in sequences() {
        let (mut set, mut model) = (SortedSet::new(), BTreeSet::new());
        for (kind, key, _) in sequence {
            match kind {
                0 => assert_eq!(set.insert(key), model.insert(key)),
                1 => assert_eq!(set.remove(&key), model.remove(&key)),
                2 => assert_eq!(set.contains(&key), model.contains(&key)),
                _ => {
                    set.retain(|it| *it >= key);
                    model.retain(|it| *it >= key);
                }
            }
        }
        assert!(set.iter().eq(&model), "{set:?} is not {model:?}");
    }
}

#[test]
fn collected_map_keeps_the_last_value_of_a_key() {
    let entries = [(2, 'a'), (1, 'b'), (2, 'c')];
    let map = SortedMap::from_iter(entries);
    assert!(map.into_iter().eq(BTreeMap::from(entries)));
}
