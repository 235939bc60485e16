//! `INCRBYFLOAT` and `HINCRBYFLOAT` add exactly, from version 8 of the log on.

use kv::command::{self, Command};
use kv::operation::{Change, version_of};
use kv::pubsub::Hub;
use kv::script::{Ahead, Attempt};
use kv::store::Store;
use kv::timestamp::Timestamp;
use kv::version::Version;
use raft_core::LogIndex;
use resp::Protocol;
use resp::encode::Encoder;

use super::entries::{encoded, entry, read};
use super::{check, request, say};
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

#[test]
fn a_script_behind_the_entry_that_raises_the_version_is_told_the_sum_that_is_stored() {
    let (store, mut ahead, hub) = (Store::default(), Ahead::default(), Hub::new(0));
    ahead.add_entry(LogIndex::new(1), &encoded(Change::ExactSums), &store);

    let mut attempt = Attempt::new(&store, &mut ahead, &hub, Timestamp(1000).into());
    let mut reply = Vec::new();
    kv::answer::for_each_request(&request("INCRBYFLOAT n 12345678901234567"), |args| {
        let Ok(Command::Write(write)) = command::parse(args) else {
            panic!("INCRBYFLOAT is a write");
        };
        attempt.write(&write, &mut Encoder::new(&mut reply, Protocol::Resp2));
    });
    assert_eq!(str::from_utf8(&reply), Ok("$17\r\n12345678901234567\r\n"));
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
