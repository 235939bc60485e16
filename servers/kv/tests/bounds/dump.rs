//! `DUMP` and `RESTORE`, and the work of a search for places.

use kv::command::{self, Command};
use kv::operation::version_of;
use kv::store::{Outcome, Store};
use kv::timestamp::Now;
use kv::version::Version;
use resp::Protocol;
use resp::encode::Encoder;

use super::entries::{apply, encoded, entry};
use super::{check, request, say};
use crate::support::{Node, decoded, saved};

const FIXTURE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/specimens/dump.operations"
);
const VALUES: [&str; 7] = [
    "SET k v",
    "HSET k a 1 b 2",
    "HSET k a x^3000 b 2; HSET k a 1",
    "RPUSH k a b a",
    "SADD k a b",
    "GEOADD k 10 50 a 10 51 b",
    "XADD k 1 f v; XADD k 2 f v; XGROUP CREATE k g 0; XREADGROUP GROUP g c STREAMS k >",
];

/// The reply to a read, and its steps.
fn read(store: &Store, text: &str) -> (Vec<u8>, usize) {
    read_with_offset(store, text, 0)
}

fn read_with_offset(store: &Store, text: &str, ahead: i64) -> (Vec<u8>, usize) {
    let now = Now {
        ahead,
        ..store.clock().into()
    };
    let (mut out, mut steps) = (Vec::new(), None);
    kv::answer::for_each_request(&request(text), |args| {
        let Ok(Command::Read(read)) = command::parse(args) else {
            panic!("{text}")
        };
        steps = Encoder::new(&mut out, Protocol::Resp2).within(64 << 20, |encoder| {
            kv::answer::read(store, &read, now, encoder);
        });
    });
    (out, steps.unwrap())
}

fn dumped(text: &str) -> (Store, Vec<u8>) {
    let mut store = Store::default();
    apply(&mut store, text);
    let (reply, _) = read(&store, "DUMP k");
    let start = reply.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    (store, reply[start..reply.len() - 2].to_vec())
}

fn restore_request(ttl: &str, payload: &[u8], options: &[&str]) -> Vec<u8> {
    let mut words = vec![&b"RESTORE"[..], b"k", ttl.as_bytes(), payload];
    words.extend(options.iter().map(|option| option.as_bytes()));
    let mut bytes = Vec::new();
    resp::encode::request(&mut bytes, words.into_iter());
    bytes
}

fn restore_entry(payload: &[u8]) -> Vec<u8> {
    restore_entry_with_offset(payload, 0)
}

fn restore_entry_with_offset(payload: &[u8], ahead: i64) -> Vec<u8> {
    let now = Now {
        ahead,
        ..Now::default()
    };
    let mut bytes = Vec::new();
    kv::answer::for_each_request(&restore_request("0", payload, &[]), |args| {
        let Ok(Command::Write(write)) = command::parse(args) else {
            panic!()
        };
        bytes = encoded(write.in_group_time(|| now, &mut Vec::new()).change(now));
    });
    bytes
}

fn log() -> Vec<u8> {
    let restores = VALUES.map(|text| restore_entry(&dumped(text).1));
    [restores.concat(), entry("GEOADD k NX CH 10 50 a")].concat()
}

#[test]
fn values_of_every_type_are_restored_as_in_their_fixture() {
    assert_eq!(log(), std::fs::read(FIXTURE).unwrap());
    assert_eq!(version_of(&entry(VALUES[5])), Version::SEVENTH);
    for (original, payload) in VALUES.map(dumped) {
        let (mut store, entry) = (Store::default(), restore_entry(&payload));
        let operation = decoded(&entry);
        assert_eq!(version_of(&entry), Version::SEVENTH);
        assert_eq!(store.cost(&operation).growth, original.used_memory());
        assert_eq!(store.apply(&operation), Outcome::Done);
        assert!(store.entries().eq(original.entries()));
    }
}

#[test]
#[ignore = "fixtures never change"]
fn the_fixture_of_dumps_is_written() {
    std::fs::write(FIXTURE, log()).unwrap();
}

#[test]
fn a_forged_payload_is_refused_or_is_a_value_that_commands_can_use() {
    for (_, payload) in VALUES.map(dumped) {
        let len = payload.len() - 4;
        for (at, byte) in (0..len).flat_map(|at| [0, 1, 2, b'a', 0xff].map(|byte| (at, byte))) {
            let (mut store, mut forged) = (Store::default(), payload[..len].to_vec());
            forged[at] = byte;
            forged.extend(crc32fast::hash(&forged).to_le_bytes());
            let outcome = store.apply(&decoded(&restore_entry(&forged)));
            let shifted = restore_entry_with_offset(&forged, 1000);
            assert_eq!(Store::default().apply(&decoded(&shifted)), outcome);
            if outcome != Outcome::Done {
                assert!(store.is_empty());
                continue;
            }
            assert_eq!(Store::load(&saved(&store)).unwrap(), store);
            for text in ["XINFO STREAM k FULL", "XPENDING k g - + 9", "GEOHASH k a b"] {
                read(&store, text);
            }
            // A repeated field would survive, and an id beyond the last one would be overwritten.
            apply(&mut store, "HDEL k a; XADD k * new v; XAUTOCLAIM k g d 0 0");
            assert_ne!(read(&store, "HEXISTS k a").0, b":1\r\n");
            let newest = read(&store, "XREVRANGE k + - COUNT 1").0;
            let is_new = newest.ends_with(b"new\r\n$1\r\nv\r\n") || newest.starts_with(b"-");
            assert!(is_new || store.is_empty());
        }
    }
}

#[test]
fn an_offset_changes_all_times_of_a_restored_value_and_nothing_else() {
    const AHEAD: i64 = 5000;
    let groups = format!(
        "{}; XGROUP CREATECONSUMER k g idle; XGROUP CREATE k h 0 ENTRIESREAD 0; \
         XREADGROUP GROUP h d COUNT 1 STREAMS k >; XREADGROUP GROUP h e STREAMS k >",
        VALUES[6]
    );
    for text in VALUES.into_iter().chain([&*groups]) {
        let ((original, payload), mut store) = (dumped(text), Store::default());
        let entry = restore_entry_with_offset(&payload, AHEAD);
        assert_eq!(store.apply(&decoded(&entry)), Outcome::Done);
        for text in ["XINFO STREAM k FULL", "DUMP k"] {
            assert_eq!(read_with_offset(&store, text, AHEAD), read(&original, text));
        }
        let is_shifted = !store.entries().eq(original.entries());
        assert_eq!(is_shifted, text.starts_with("XADD"));
    }
}

#[test]
fn restore_takes_times_replaces_on_request_and_points_to_import() {
    let node = Node::alone("raft");
    let (client, (_, ours)) = (&mut node.connect(), dumped(VALUES[1]));
    let theirs = b"\x00\xc0\n\n\x00n\x9fWE\x0e\xaec\xbb";
    for (request, reply, ttl) in [
        (restore_request("0", theirs, &[]), "`kv import`", ":-2"),
        (restore_request("0", &ours, &[]), "+OK", ":-1"),
        (restore_request("9", &ours, &[]), "-BUSYKEY", ":-1"),
        (
            restore_request("9", &ours, &["REPLACE", "ABSTTL"]),
            "+OK",
            ":-2",
        ),
        (restore_request("7799000", &ours, &[]), "+OK", ":77"),
    ] {
        client.send(&request);
        check(&client.answer(), reply);
        check(&say(client, "TTL k"), ttl);
    }
    say(client, "MULTI");
    client.send(&restore_request("8899000", &ours, &["REPLACE"]));
    client.answer();
    check(&say(client, "EXEC"), "OK");
    check(&say(client, "TTL k"), ":88");
    say(client, "SET long x^1048576");
    check(&say(client, "DUMP long"), "1 MiB");
}

#[test]
fn a_search_in_a_small_area_does_not_read_the_whole_set() {
    let mut store = Store::default();
    let places = (0..2500).map(|it| format!(" {} {} {it}", it / 50 - 25, it % 50 - 25));
    apply(
        &mut store,
        &format!("GEOADD k 180 0 edge{}", String::from_iter(places)),
    );
    let [small, edge, all] = ["0 0 BYRADIUS 120", "-180 0 BYRADIUS 1", "0 0 BYRADIUS inf"]
        .map(|area| read(&store, &format!("GEOSEARCH k FROMLONLAT {area} km")));
    assert!(small.0.starts_with(b"*5\r") && all.0.starts_with(b"*2501\r"));
    assert!(edge.0.ends_with(b"edge\r\n") && small.1 < all.1 / 20);
}
