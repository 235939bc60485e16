//! `INCRBYFLOAT` and `HINCRBYFLOAT` add exactly, from version 8 of the log on.

use kv::operation::{Change, version_of};
use kv::store::Store;
use kv::version::Version;

use super::entries::{encoded, entry, read};
use super::{check, say};
use crate::support::{Node, decoded, for_both, saved};

const SPECIMENS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/specimens");

for_both! {
    the_first_float_increment_keeps_all_digits_of_a_whole_number;
}

fn the_first_float_increment_keeps_all_digits_of_a_whole_number(protocol: &str) {
    let script = "return redis.call('hincrbyfloat', 'n', 'f', 2)";
    for (set, add) in [
        ("SET n", ["INCRBYFLOAT", "n", "2"]),
        ("HSET n f", ["EVAL", script, "0"]),
    ] {
        let node = Node::alone(protocol);
        let client = &mut node.connect();
        say(client, &format!("{set} 12345678901234567"));
        assert_eq!(client.call(&add), "12345678901234569");
    }
}

/// The same sums before and after the entry that raises the version.
fn eighth() -> Vec<Vec<u8>> {
    let sums = |name| {
        [
            entry(&format!("INCRBYFLOAT {name} 12345678901234567")),
            entry(&format!("HINCRBYFLOAT h {name} 12345678901234567")),
        ]
    };
    [
        &sums("old")[..],
        &[encoded(Change::ExactSums)],
        &sums("new"),
    ]
    .concat()
}

fn replayed(log: &[Vec<u8>]) -> Store {
    let mut store = Store::default();
    log.iter().for_each(|entry| store.replay(&decoded(entry)));
    store
}

#[test]
fn sums_before_the_eighth_version_are_replayed_as_they_were_answered() {
    let specimen = |name| std::fs::read(format!("{SPECIMENS}/{name}")).unwrap();
    let log = eighth();
    assert_eq!(log.concat(), specimen("eighth.operations"));
    assert_eq!(version_of(&log[2]), Version::EIGHTH);
    assert_eq!(saved(&replayed(&log)), specimen("eighth.map"));

    let store = Store::load(&specimen("eighth.map")).unwrap();
    assert_eq!(store.version(), Version::EIGHTH);
    for request in ["MGET old new", "HMGET h old new"] {
        let sums = "12345678901234568\r\n$17\r\n12345678901234567";
        check(&read(&store, request), sums);
    }
}

#[test]
#[ignore = "fixtures never change"]
fn fixtures_of_the_eighth_version_are_written() {
    let log = eighth();
    std::fs::write(format!("{SPECIMENS}/eighth.operations"), log.concat()).unwrap();
    std::fs::write(format!("{SPECIMENS}/eighth.map"), saved(&replayed(&log))).unwrap();
}
