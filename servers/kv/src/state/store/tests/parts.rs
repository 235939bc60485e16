//! Tests of scans and snapshots while the map is changed, frozen and thawed.

use std::collections::BTreeSet;

use super::*;

proptest! {
    #[test]
    fn a_scan_finds_each_key_that_stays_exactly_once(
        steps in proptest::collection::vec((0u8..8, 0u8..60), 1..60),
        count in 1usize..9,
    ) {
        let mut store = Store::default();

        // The steps change only keys below 60, so those from 100 on exist throughout.
        let keys = || (0..160u8).map(|number| number.wrapping_mul(101));
        for key in keys() {
            store.apply(&at(1, set(&[key], b"", Expiry::Never)));
        }
        let stable_keys: BTreeSet<u8> = keys().filter(|key| *key >= 100).collect();

        let mut seen = Vec::new();
        let mut cursor = 0;
        let mut steps = steps.into_iter().cycle();
        loop {
            cursor = store.scan(cursor, count, Timestamp(1), |key| {
                seen.push(key[0]);
            });
            if cursor == 0 {
                break;
            }
            let (kind, key) = steps.next().unwrap();
            let key = [key];
            let keys = [&key[..]];
            match kind {
                0 => drop(store.freeze()),
                1 => drop(store.thaw()),
                2..5 => drop(store.apply(&at(1, Change::Delete(Strings::from(&keys[..]))))),
                _ => drop(store.apply(&at(1, set(&key, b"", Expiry::Never)))),
            }
        }

        seen.retain(|key| stable_keys.contains(key));
        prop_assert_eq!(seen.len(), stable_keys.len());
        prop_assert_eq!(seen.into_iter().collect::<BTreeSet<u8>>(), stable_keys);
    }
}

#[test]
fn keys_with_common_prefixes_are_saved_in_order() {
    let mut store = Store::default();
    let long = "0123456789abcdef";
    let suffixes = ["", "\0", "\0\0", "\0a", "a", "b", "\u{7f}"];
    for suffix in suffixes {
        for prefix in ["", "k", long] {
            let key = [prefix, suffix].concat();
            store.apply(&at(
                1,
                set(key.as_bytes(), suffix.as_bytes(), Expiry::Never),
            ));
        }
    }
    let mut bytes = Vec::new();
    store.save(&mut bytes).unwrap();

    // Loading refuses keys that are out of order.
    assert_eq!(Store::load(&bytes), Ok(store));
}

#[test]
fn a_frozen_map_is_saved_as_it_was_while_the_map_goes_on() {
    let saved = |store: &Store| {
        let mut bytes = Vec::new();
        store.save(&mut bytes).unwrap();
        bytes
    };
    let key = |number: u64| number.to_string().into_bytes();
    let apply = |store: &mut Store, number: u64, kind: u64| {
        let key = key(number);
        let keys = [&key[..]];
        let change = match kind {
            0 => Change::Delete(Strings::from(&keys[..])),
            1 => Change::Add { key: &key, by: 1 },
            2 => Change::Clear,
            _ => Change::Expire {
                key: &key,
                at: Timestamp(1_000_000),
                condition: ExpireCondition::Always,
            },
        };
        store.apply(&Operation {
            stamp: Timestamp(number),
            change,
        })
    };

    // Apply the same operations to two maps, of which one is frozen part of the way.
    for clear_at in [None, Some(150)] {
        let mut plain = Store::default();
        let mut with_freeze = Store::default();
        for number in 0..100 {
            apply(&mut plain, number, 1);
            apply(&mut with_freeze, number, 1);
        }

        let before = saved(&plain);
        let frozen = with_freeze.freeze();
        for number in 0..300 {
            let kind = if Some(number) == clear_at {
                2
            } else {
                [0, 1, 3, 1][usize::try_from(number % 4).unwrap()]
            };
            let outcome = apply(&mut plain, number % 130, kind);
            assert_eq!(apply(&mut with_freeze, number % 130, kind), outcome);
            assert_eq!(with_freeze.len(), plain.len());
        }

        let mut bytes = Vec::new();
        frozen.save(&mut bytes).unwrap();
        assert_eq!(bytes, before);
        assert_eq!(saved(&with_freeze), saved(&plain));
        assert_eq!(with_freeze, plain);

        drop(frozen);
        with_freeze.thaw();
        assert_eq!(with_freeze, plain);
        assert_eq!(saved(&with_freeze), saved(&plain));
    }
}
