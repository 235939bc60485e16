//! Tests the store against a naive list as a reference model.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::wire;

const BUDGET: usize = 8 * (OVERHEAD + 12);

/// Records in the order of their last use, the oldest first.
#[derive(Debug, Default)]
struct Model {
    records: Vec<(Bytes, Record, Millis)>,
    floor: u64,
}

impl Model {
    fn index(&self, key: &[u8]) -> Option<usize> {
        self.records.iter().position(|(name, ..)| **name == *key)
    }

    fn bytes(&self) -> usize {
        let sizes = self
            .records
            .iter()
            .map(|(key, record, _)| size(key, record));
        sizes.sum()
    }

    fn get(&mut self, key: &[u8], now: Millis) -> Option<Record> {
        let index = self.index(key)?;
        self.records[index].1.value_at(now)?;
        let (name, record, _) = self.records.remove(index);
        self.records.push((name, record.clone(), now));
        Some(record)
    }

    fn put(&mut self, key: &[u8], record: Record, used_at: Millis) -> bool {
        let index = self.index(key);
        let latest = index.map_or(self.floor, |index| {
            self.records[index].1.version.time.bits()
        });
        if record.version.time.bits() <= latest {
            return false;
        }

        let is_full = self.bytes() + size(key, &record) > BUDGET;
        let oldest_use = self.records.first().map_or(0, |(.., used_at)| *used_at);
        match index {
            Some(index) => drop(self.records.remove(index)),
            None if is_full && oldest_use > used_at => return false,
            None => {}
        }
        if size(key, &record) > BUDGET {
            return false;
        }

        self.records.push((key.into(), record, used_at));
        while self.bytes() > BUDGET {
            let (_, record, _) = self.records.remove(0);
            if record.value.is_none() {
                self.floor = self.floor.max(record.version.time.bits());
            }
        }
        true
    }
}

#[derive(Clone, Debug)]
enum Step {
    Get(u8),
    Put {
        key: u8,
        len: Option<usize>,
        version: u64,
        ttl: Option<Millis>,
        idle: Millis,
    },
    Forget(u8),
    Sweep,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let len =
        prop_oneof![8 => (0usize..40).prop_map(Some), 3 => Just(None), 1 => Just(Some(BUDGET))];
    let ttl = prop_oneof![3 => Just(None), 1 => (1u64..60).prop_map(Some)];
    let put = (0u8..14, len, 0u64..300, ttl, 0u64..30);
    let step = prop_oneof![
        4 => (0u8..14).prop_map(Step::Get),
        8 => put.prop_map(|(key, len, version, ttl, idle)| Step::Put { key, len, version, ttl, idle }),
        1 => (0u8..14).prop_map(Step::Forget),
        1 => Just(Step::Sweep),
    ];
    vec(step, 0..200)
}

proptest! {
    #[test]
    fn store_matches_the_model(steps in steps()) {
        let mut store = Store::new(BUDGET);
        let mut model = Model::default();
        for (step, now) in steps.into_iter().zip(1000..) {
            match step {
                Step::Get(key) => {
                    prop_assert_eq!(store.get(&[key], now).cloned(), model.get(&[key], now));
                }
                Step::Put { key, len, version, ttl, idle } => {
                    let record = Record {
                        value: len.map(|len| vec![key; len].into()),
                        version: wire::version(version, 0),
                        expires_at: ttl.map(|ttl| now + ttl),
                    };
                    let is_taken = model.put(&[key], record.clone(), now - idle);
                    prop_assert_eq!(store.put(&[key], record, now - idle), is_taken);
                }
                Step::Forget(key) => {
                    store.forget(&[key]);
                    model.records.retain(|(name, ..)| **name != [key]);
                }
                Step::Sweep => {
                    prop_assert_eq!(store.sweep(0, u32::MAX, now, |key| key[0] != 3), 0);
                    model.records.retain(|(key, record, _)| !record.is_expired(now) && key[0] != 3);
                }
            }
            prop_assert_eq!(store.bytes(), model.bytes());
            prop_assert!(store.bytes() <= BUDGET);
            let values = model.records.iter().filter(|(_, record, _)| record.value.is_some());
            prop_assert_eq!(store.len(), values.count());
            for (key, record, _) in &model.records {
                prop_assert_eq!(store.peek(key), Some(record));
            }
        }
    }
}

fn record(time: u64, value: Option<&str>) -> Record {
    Record {
        value: value.map(|value| value.as_bytes().into()),
        version: wire::version(time, 0),
        expires_at: None,
    }
}

#[test]
fn deleted_key_does_not_come_back_from_an_old_copy() {
    let mut store = Store::new(BUDGET);
    assert!(store.put(b"k", record(1, Some("old")), 1));
    assert!(store.put(b"k", record(2, None), 2));
    assert!(!store.put(b"k", record(1, Some("old")), 3));
    // The old copy is still refused after the tombstone has been evicted.
    for key in 10..30u8 {
        assert!(store.put(&[key], record(u64::from(key), Some("v")), 4));
    }
    assert_eq!(store.peek(b"k"), None);
    assert!(!store.put(b"k", record(1, Some("old")), 5));
}

#[test]
fn incremental_scan_visits_each_lasting_record_once() {
    let mut store = Store::new(1 << 20);
    for key in 0..100u8 {
        store.put(&[key], record(1, Some("v")), 1);
    }
    let mut seen = Vec::new();
    let mut cursor = Some(0);
    while let Some(start) = cursor {
        cursor = store.scan(start, 7, |key, _, _| {
            seen.push(key[0]);
            seen.len() % 5 != 0
        });
        // Change the store between the steps of the scan.
        store.forget(&[200 + seen.len() as u8 % 50]);
        store.put(&[seen.len() as u8 + 100], record(1, Some("new")), 1);
    }
    let mut old: Vec<u8> = seen.into_iter().filter(|key| *key < 100).collect();
    old.sort_unstable();
    assert_eq!(old, (0..100).collect::<Vec<u8>>());
}

#[test]
fn cleared_store_takes_only_later_versions() {
    let mut store = Store::new(BUDGET);
    store.put(b"k", record(5, Some("v")), 1);
    store.clear(wire::version(7, 0));
    assert!(store.is_empty() && store.bytes() == 0);
    assert!(!store.put(b"k", record(6, Some("v")), 2));
    assert!(store.put(b"k", record(8, Some("v")), 2));
}
