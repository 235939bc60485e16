//! Bitmaps, HyperLogLogs and the inspection of keys, where `types/random.rs` cannot compare them.

use kv::operation::{Change, version_of};
use kv::store::{Item, Outcome, Store};
use kv::timestamp::Timestamp;
use kv::version::Version;

use super::entries::{apply, encoded, entry, read};
use super::long::parts;
use super::{check, number, say};
use crate::support::{Node, decoded, saved};

const SPECIMENS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/specimens");

fn specimen(name: &str) -> Vec<u8> {
    std::fs::read(format!("{SPECIMENS}/{name}")).unwrap()
}

/// A log of version 7. Its last part is to be applied after the saved map.
fn seventh() -> Vec<Vec<u8>> {
    let texts = [
        "SETBIT a 1 1",
        "BITFIELD a INCRBY u4 4 3",
        "BITOP XOR b a none",
        "PFADD c x y z",
        "PFMERGE d c",
    ];
    let long = entry("SET e 0123456789");
    [
        &[encoded(Change::RaiseBounds)][..],
        &texts.map(entry),
        &parts(&long).map(encoded),
    ]
    .concat()
}

#[test]
fn operations_of_the_seventh_version_are_read_and_written_as_in_their_fixture() {
    let (log, mut store) = (seventh(), Store::default());
    assert_eq!(log.concat(), specimen("seventh.operations"));
    let (last, before) = log.split_last().unwrap();
    store.record_events();
    for entry in before {
        assert_eq!(version_of(entry), Version::SEVENTH);
        store.replay(&decoded(entry));
    }
    let events = [
        (b"a", "setbit"),
        (b"a", "setbit"),
        (b"b", "set"),
        (b"c", "pfadd"),
        (b"d", "pfadd"),
    ];
    assert!(
        store
            .events()
            .eq(events.map(|(key, event)| Item::Changed { key, event }))
    );
    assert_eq!(saved(&store), specimen("seventh.map"));
    let mut store = Store::load(&specimen("seventh.map")).unwrap();
    store.replay(&decoded(last));
    check(&read(&store, "MGET b e"), "C\r\n$10\r\n0123456789");
    check(&read(&store, "PFCOUNT d"), ":3");
    let steps = log.iter().map(|entry| store.cost(&decoded(entry)).steps);
    assert!(steps.eq([0, 256, 512, 1, 8288, 40960, 0, 0, 0]));
}

#[test]
#[ignore = "fixtures never change"]
fn fixtures_of_the_seventh_version_are_written() {
    let (log, mut store) = (seventh(), Store::default());
    for entry in &log[..log.len() - 1] {
        store.replay(&decoded(entry));
    }
    std::fs::write(format!("{SPECIMENS}/seventh.operations"), log.concat()).unwrap();
    std::fs::write(format!("{SPECIMENS}/seventh.map"), saved(&store)).unwrap();
}

#[test]
fn hyperloglogs_of_redis_have_its_counts_and_its_registers() {
    for (name, elements, count) in [
        ("sparse.hyperloglog", 500, ":503"),
        ("dense.hyperloglog", 50_000, ":50354"),
    ] {
        let (mut store, theirs) = (Store::default(), specimen(name));
        apply(
            &mut store,
            &(0..elements).fold("PFADD ours".into(), |text: String, it| {
                text + &format!(" {it}")
            }),
        );
        let change = Change::Append {
            key: b"theirs",
            value: &theirs,
        };
        store.replay(&decoded(&encoded(change)));
        check(&read(&store, "PFCOUNT theirs"), count);
        assert!(store.value(b"ours", Timestamp(0)).unwrap()[16..] == theirs[16..]);
        // Redis would trust the count that it has cached.
        assert_eq!(
            apply(&mut store, "PFADD theirs a b c d e f g h i j"),
            Outcome::Integer(1)
        );
        assert!(store.value(b"theirs", Timestamp(0)).unwrap()[15] >= 0x80);
    }
}

#[test]
fn bits_of_a_long_string_are_cheap_unless_it_grows_again_and_again() {
    let mut store = Store::default();
    let last = "SETBIT k 134217727 1; ";
    assert_eq!(apply(&mut store, &last.repeat(999)), Outcome::Done);
    assert_eq!(apply(&mut store, &last.repeat(999)), Outcome::Done);
    assert_eq!(
        apply(&mut store, &format!("DEL k; {last}").repeat(17)),
        Outcome::TooCostly
    );
    assert_eq!(
        apply(&mut store, "SETBIT k 134217728 1"),
        Outcome::TooLong(16 << 20)
    );
}

#[test]
fn keys_add_up_to_the_used_memory_and_the_slow_log_hides_passwords() {
    let node = Node::alone("raft");
    let client = &mut node.connect();
    for text in [
        "CONFIG SET slowlog-log-slower-than 0",
        "CLIENT SETNAME me",
        "AUTH secret",
        "AUHT secret",
        "RPUSH l x^200 v#40",
        "SET s v EX 999",
    ] {
        say(client, text);
    }
    let usage = ["l", "s"].map(|key| {
        say(client, &format!("MEMORY USAGE {key}"))[1..]
            .parse::<usize>()
            .unwrap()
    });
    assert_eq!(usage[0] + usage[1], number(&node, "used_memory"));
    check(&say(client, "OBJECT ENCODING l"), "quicklist");
    let log = say(client, "SLOWLOG GET -1");
    for part in [
        "x... (72 more bytes)\nv",
        "v\n... (12 more arguments)\n127.",
        "\nme\n",
        "(apply)\nrpush\nl",
    ] {
        check(&log, part);
    }
    assert!(!log.contains("secret"), "{log}");
    super::repeat(client, "GET s", 200);
    assert_eq!(say(client, "SLOWLOG LEN"), ":128");
    say(client, "CONFIG SET slowlog-log-slower-than -1");
    say(client, "SLOWLOG RESET");
    assert_eq!(say(client, "SLOWLOG LEN"), ":0");
}

#[test]
fn the_quota_counts_a_hyperloglog_that_one_high_rank_makes_dense() {
    let (mut store, entry) = (Store::default(), entry("PFADD k dUC5Cg7A"));
    let operation = decoded(&entry);
    let growth = store.cost(&operation).growth;
    store.replay(&operation);
    assert!((12_000..=growth).contains(&store.used_memory()), "{growth}");
}

#[test]
fn a_request_that_is_put_off_enters_the_slow_log_once() {
    let node = Node::alone("raft");
    let client = &mut node.connect();
    say(client, "CONFIG SET slowlog-log-slower-than 0");
    client.send(b"SET k v\r\nWAIT 0 0\r\n");
    assert_eq!([client.answer(), client.answer()], ["+OK", ":0"]);
    assert_eq!(say(client, "SLOWLOG GET -1").matches("WAIT").count(), 1);
}
