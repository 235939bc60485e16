//! The cost of log entries and the count of memory, on a map without a server.

use std::assert_matches;
use std::fs;

use kv::base::budget::{REPLY_DROPPED, STEPS_MAX};
use kv::command::{self, Command};
use kv::operation::{Change, Draft, Operation, version_of};
use kv::state::types::TypedChange;
use kv::state::types::hash::HashChange;
use kv::store::{Item, Outcome, Store};
use kv::timestamp::Timestamp;
use kv::version::Version;
use proptest::prelude::*;
use resp::Protocol;
use resp::encode::Encoder;

use super::{check, request};
use crate::support::{decoded, saved};

const NOW: Timestamp = Timestamp(1000);

pub(super) fn encoded(change: Change<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    Operation { stamp: NOW, change }.encode(&mut bytes);
    bytes
}

/// The log entry of a write, or of a transaction of writes that `; ` separates.
pub(super) fn entry(text: &str) -> Vec<u8> {
    let mut draft = Draft::default();
    for text in text.split_terminator("; ") {
        kv::answer::for_each_request(&request(text), |args| match command::parse(args) {
            Ok(Command::Write(write)) => drop(draft.add(&write.change(NOW.into()))),
            other => panic!("{other:?}"),
        });
    }
    match text.contains("; ") {
        true => encoded(Change::Transaction(draft.transaction())),
        false => encoded(draft.transaction().changes().next().unwrap()),
    }
}

pub(super) fn apply(store: &mut Store, text: &str) -> Outcome {
    store.apply(&decoded(&entry(text)))
}

pub(super) fn read(store: &Store, text: &str) -> String {
    let mut out = Vec::new();
    kv::answer::for_each_request(&request(text), |args| {
        let Ok(Command::Read(read)) = command::parse(args) else {
            panic!("{text}")
        };
        Encoder::new(&mut out, Protocol::Resp2).within(STEPS_MAX, |encoder| {
            kv::answer::read(store, &read, NOW.into(), encoder)
        });
    });
    String::from_utf8(out).unwrap()
}

/// A long string `k`, and a stream `s` with 1,000 entries that are pending for `c`.
fn filled() -> Store {
    let mut store = Store::default();
    apply(&mut store, &"XADD s * f v; ".repeat(1000));
    apply(
        &mut store,
        "SET k x^1000000; XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >",
    );
    store
}

#[slow]
#[test]
fn a_costly_entry_of_an_older_log_takes_place_without_a_reply() {
    let mut store = filled();
    apply(&mut store, "XTRIM s MAXLEN 1");
    let outcome = apply(&mut store, "XREADGROUP GROUP g c STREAMS s#270 0#270");
    assert_eq!(outcome, Outcome::Failed(REPLY_DROPPED.into()));
    check(&read(&store, "XPENDING s g 1000-999 + 1"), ":271\r\n");
}

#[slow]
#[test]
fn a_costly_entry_changes_nothing_once_budgets_are_enforced_even_after_a_snapshot() {
    let mut store = filled();
    store.replay(&decoded(&encoded(Change::EnforceBudget)));
    let mut loaded = Store::load(&saved(&store)).unwrap();
    // Most of them make their own keys costly.
    for (first, then) in [
        ("DEL k", "XREADGROUP GROUP g c STREAMS s 0; "),
        (
            "DEL k",
            "XGROUP SETID s g 0; XREADGROUP GROUP g c NOACK STREAMS s >; ",
        ),
        (
            "XAUTOCLAIM s g d 0 0 COUNT 1000",
            "XREADGROUP GROUP g d STREAMS s 0; ",
        ),
        ("RENAME s t", "XREADGROUP GROUP g c STREAMS t 0; "),
        ("COPY s t", "XAUTOCLAIM t g d 0 0 COUNT 1000; "),
        ("SETRANGE new 1000000 x", "APPEND new x; "),
        ("RENAME k new", "EXPIRE new 9; PERSIST new; "),
        ("HSET h f 1^500000", "HINCRBYFLOAT h f 1; "),
        ("HSET h f 1^500000", "COPY h i REPLACE; "),
    ] {
        let text = format!("{first}; {}", then.repeat(300));
        assert_eq!(
            apply(&mut loaded, &text),
            Outcome::TooCostly,
            "{first}; {then}"
        );
    }
    assert!(loaded == store);
    // A stream without new entries is cheap, however long it is.
    assert_eq!(
        apply(
            &mut loaded,
            &"XREADGROUP GROUP g c STREAMS s >; ".repeat(300)
        ),
        Outcome::Done
    );
}

#[test]
fn an_entry_full_of_ordinary_commands_fits_its_budget() {
    let store = filled();
    for text in [
        "HINCRBYFLOAT h f 1; ",
        "INCRBYFLOAT n 1; ",
        "HSET h f v; ",
        "HDEL h f; ",
        "XACK s g 1; ",
        "XADD s * f v; ",
    ] {
        let part = entry(&text.repeat(1000));
        let steps = store.cost(&decoded(&part)).steps;
        assert!(steps / part.len() < STEPS_MAX >> 20, "{text}{steps}");
    }
}

#[test]
fn costly_entries_end_the_turn_of_a_follower() {
    let mut store = filled();
    store.begin_turn();
    let copy = entry("COPY k l REPLACE");
    let applied = (1..99).find(|_| {
        store.replay(&decoded(&copy));
        store.is_turn_over()
    });
    assert_eq!(applied, Some(17));
}

/// Replicas of different releases have to refuse the same entries.
#[test]
fn costs_are_part_of_the_format() {
    let mut store = filled();
    apply(&mut store, "HSET h f x^20000");
    let texts = [
        "SET k v",
        "GETDEL k",
        "APPEND k v",
        "SETRANGE k 9 v",
        "INCRBYFLOAT k 1",
        "RENAME k l",
        "COPY s t",
        "COPY h i",
        "HSET h f v",
        "HINCRBYFLOAT h f 1",
        "XACK s g 1 2",
        "XREADGROUP GROUP g c STREAMS s 0",
        "XAUTOCLAIM s g d 0 0",
        "FLUSHALL",
        "XGROUP DELCONSUMER s g c",
    ];
    let steps = texts.map(|text| store.cost(&decoded(&entry(text))).steps);
    assert_eq!(
        steps,
        [
            0, 1000000, 250000, 250010, 1016640, 250000, 133770, 20521, 5256, 36896, 768, 309256,
            153856, 262144, 64256
        ]
    );
}

#[test]
fn operations_of_the_fourth_version_are_read_and_written_as_in_their_fixture() {
    let texts = [
        "INCRBYFLOAT a 1.5",
        "SETRANGE a 2 75",
        "COPY a b",
        "RENAME a c",
    ];
    let written = texts
        .map(entry)
        .into_iter()
        .chain([encoded(Change::EnforceBudget)]);
    let (mut rest, mut store) = (
        &include_bytes!("../specimens/fourth.operations")[..],
        Store::default(),
    );
    store.record_events();
    for entry in written {
        let stored = rest.split_off(..entry.len()).unwrap();
        assert_eq!((stored, version_of(stored)), (&entry[..], Version::FOURTH));
        store.replay(&decoded(stored));
    }
    assert_eq!(
        read(&store, "MGET a b c"),
        "*3\r\n$-1\r\n$4\r\n1.75\r\n$4\r\n1.75\r\n"
    );
    let events = [
        (b"a", "incrbyfloat"),
        (b"a", "setrange"),
        (b"b", "copy_to"),
        (b"a", "rename_from"),
        (b"c", "rename_to"),
    ];
    assert!(
        store
            .events()
            .eq(events.map(|(key, event)| Item::Changed { key, event }))
    );
}

#[test]
fn a_value_that_append_has_filled_is_exported_in_writes_that_fit() {
    let (mut store, mut other) = (filled(), Store::default());
    apply(&mut store, "DEL s; APPEND k y^48576; PEXPIRE k 5000");
    let (file, snapshot) = (tempfile::NamedTempFile::new().unwrap(), saved(&store));
    let line = format!("{}1 1 1 {} 0\n", kv::archive::MAGIC, snapshot.len());
    fs::write(&file, [line.as_bytes(), &snapshot].concat()).unwrap();
    let mut commands = Vec::new();
    kv::archive::export(file.path(), &mut commands).unwrap();
    kv::answer::for_each_request(&commands, |args| {
        let Ok(Command::Write(write)) = command::parse(args) else {
            panic!("no write")
        };
        assert!(encoded(write.change(NOW.into())).len() < 1_048_000);
        other.replay(&write.operation(NOW.into()));
    });
    assert!(other.entries().eq(store.entries()));
}

#[test]
fn replies_have_at_most_so_many_items() {
    let (mut store, names) = (
        Store::default(),
        (0..=250_000u32).map(u32::to_be_bytes).collect::<Vec<_>>(),
    );
    let pairs: Vec<&[u8]> = names.iter().flat_map(|name| [&name[..], b""]).collect();
    let (pairs, is_counted) = (pairs[..].into(), false);
    for change in [
        Change::SetMany(pairs),
        Change::Typed(
            b"h",
            Timestamp(0),
            TypedChange::Hash(HashChange::Set { pairs, is_counted }),
        ),
    ] {
        store.replay(&Operation { stamp: NOW, change });
    }
    let add = entry("XADD s * f v");
    let add = decoded(&add);
    names.iter().for_each(|_| store.replay(&add));
    for text in ["KEYS *", "HGETALL h", "XRANGE s - +"] {
        check(&read(&store, text), "more than 250000");
    }
    check(
        &read(&store, "HSCAN h 0 COUNT 999999 MATCH none"),
        "\n10001\r",
    );
    check(&read(&store, "XREAD STREAMS s 0"), "*10000\r");
    let page = read(&store, "SCAN 0 COUNT 999999 MATCH none");
    assert_ne!(
        page.lines().nth(2),
        Some("0"),
        "one call does not see all keys"
    );
    apply(
        &mut store,
        "XGROUP CREATE s g 0; XREADGROUP GROUP g c COUNT 5001 STREAMS s s > >",
    );
    let claimed = apply(&mut store, "XAUTOCLAIM s g d 0 0 COUNT 999999");
    assert_matches!(claimed, Outcome::Claimed(claimed) if claimed.items.len() == 10_000);
}

const WRITES: &str = "SET A v|SET A x^99 EX 9|APPEND A 1|SETRANGE A 30 x|INCRBYFLOAT A 0.5|GETDEL A|DEL A|\
    EXPIRE A 9|EXPIRE A 0|PERSIST A|RENAME A B|RENAMENX A B|COPY A B REPLACE|HSET A B v|HSET A B x^3000|HDEL A B|\
    XADD A * f v; XADD A * f x^50; XADD A * f v|XTRIM A MAXLEN 2|XDEL A 1000-1|XGROUP CREATE A g 0 MKSTREAM|\
    XGROUP CREATE A g 0; XREADGROUP GROUP g B STREAMS A >|XAUTOCLAIM A g B 0 0|XACK A g 1000-0|\
    XGROUP DELCONSUMER A g B|XGROUP DESTROY A g|FLUSHALL";

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn leader_follower_and_snapshot_count_the_same_memory(
        writes in proptest::collection::vec((0..WRITES.split('|').count(), " [a-d]", " [a-d]"), 120),
    ) {
        let (mut leader, mut follower) = (Store::default(), Store::default());
        for round in writes.chunks(30) {
            let _frozen = follower.freeze();
            for (write, a, b) in round {
                let text = WRITES.split('|').nth(*write).unwrap().replace(" A", a).replace(" B", b);
                apply(&mut leader, &text);
                follower.replay(&decoded(&entry(&text)));
            }
            prop_assert_eq!(&leader, &follower);
            let loaded = Store::load(&saved(&leader)).unwrap();
            prop_assert_eq!(loaded.used_memory(), leader.used_memory());
        }
        apply(&mut leader, "EXPIRE a 1; DEL b c d");
        leader.replay(&Operation { stamp: Timestamp(9000), change: Change::EnforceBudget });
        prop_assert_eq!(leader.used_memory(), 0);
    }
}
