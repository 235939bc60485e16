//! Lists and sets in one map: replies, snapshots, the log's format, events and costs.

use std::collections::BTreeSet;

use kv::base::budget::STEPS_MAX;
use kv::command::{self, Command};
use kv::operation::{Change, Draft, Operation, version_of};
use kv::store::Store;
use kv::version::Version;

use super::map::{Map, with_words};
use super::{pairs, push, say, show};
use crate::support::{Node, decoded, for_both, saved};

for_both! { #[slow] lists_and_sets_answer_the_same_in_a_transaction_and_in_a_script; }

fn talk() -> impl Iterator<Item = (&'static str, &'static str)> {
    pairs(include_str!("lists.txt"))
}

fn numbers(count: usize) -> String {
    (0..count).map(|number| format!(" {number}")).collect()
}

/// The steps of a transaction with one request and then many of another one.
fn steps(map: &Map, first: &str, then: &str, times: usize) -> usize {
    let (mut draft, stamp) = (Draft::default(), map.store.clock());
    for request in [first].into_iter().chain(vec![then; times]) {
        with_words(request, |args| match command::parse(args) {
            Ok(Command::Write(write)) => draft.add(&write.change(stamp.into())),
            other => panic!("{other:?}"),
        });
    }
    let change = Change::Transaction(draft.transaction());
    map.store.cost(&Operation { stamp, change }).steps
}

#[test]
fn a_batch_of_pops_pays_for_a_long_item_once() {
    let (mut map, long) = (Map::default(), "x".repeat(1_000_000));
    for (add, pop) in [
        ("RPUSH k", "LPOP k"),
        ("RPUSH k", "RPOPLPUSH k m"),
        ("SADD k", "SPOP k"),
        ("ZADD k 1", "ZPOPMIN k"),
    ] {
        map.say(&format!("{add} {long}"));
        assert!(steps(&map, pop, pop, 100) < STEPS_MAX / 8, "{pop}");
        map.say("DEL k");
    }
    map.say(&format!("RPUSH k {long}"));
    assert!(steps(&map, "RENAME k l", "LPOP l", 100) < STEPS_MAX / 8);
}

#[test]
fn pops_after_a_trim_do_not_pay_for_the_whole_backlog() {
    let mut map = Map::default();
    map.say(&format!("RPUSH l {}", "x".repeat(100_000)));
    for _ in 0..700 {
        // The copies share the item.
        map.say("COPY l one");
        map.say("RPOPLPUSH one q");
    }
    for first in ["LTRIM q 0 999", "LREM q 1 gone"] {
        assert!(steps(&map, first, "LPOP q 100", 1) < STEPS_MAX);
        assert!(steps(&map, first, "LPOP q", 100) < STEPS_MAX);
    }
}

#[test]
fn scan_tells_lists_sets_and_sorted_sets_apart() {
    let mut map = Map::default();
    for request in [
        "RPUSH list a",
        "SADD set a",
        "ZADD zset 1 a",
        "SET string a",
    ] {
        map.say(request);
    }
    for name in ["list", "set", "zset"] {
        let found = map.say(&format!("SCAN 0 COUNT 10000 TYPE {name}"));
        assert_eq!(found, format!("[0 [{name}]]"));
    }
}

#[test]
fn lrem_pays_up_to_its_match_unless_that_may_be_gone() {
    let mut map = Map::default();
    map.say(&format!("RPUSH l{}", numbers(2000)));
    let [once, twice] = [0, 1].map(|times| steps(&map, "LREM l 1 0", "LREM l 1 0", times));
    assert!(once < 1000 && twice > 8000, "{once} {twice}");
}

fn lists_and_sets_answer_the_same_in_a_transaction_and_in_a_script(protocol: &str) {
    let node = Node::alone(protocol);
    let mut client = node.connect();
    say(&mut client, "MULTI");
    for (request, _) in talk() {
        assert_eq!(say(&mut client, request), "+QUEUED", "{request}");
    }
    let replies: Vec<&str> = talk().map(|(_, reply)| reply).collect();
    assert_eq!(say(&mut client, "EXEC"), format!("[{}]", replies.join(" ")));

    // In a pipeline, each script sees the writes in flight of those before it.
    say(&mut client, "FLUSHALL");
    let script = |request| format!("EVAL return(redis.pcall(unpack(ARGV))) 0 {request}");
    let scripts: Vec<_> = talk().map(|(request, _)| script(request)).collect();
    push(&mut client, &scripts.join(", "));
    for (request, reply) in talk() {
        assert_eq!(client.answer_as(show), reply, "{request}");
    }
    say(&mut client, &format!("SADD many{}", numbers(1000)));
    let drawn = say(&mut client, &script("SPOP many"));
    assert_eq!(say(&mut client, &format!("SISMEMBER many {drawn}")), ":0");
}

#[test]
fn a_change_shows_in_the_fingerprints_of_its_keys_and_nowhere_else() {
    let mut map = Map::default();
    for (request, reply) in talk() {
        let (before, bytes) = (map.store.clone(), saved(&map.store));
        assert_eq!(map.say(request), reply, "{request}");
        assert_eq!(saved(&before), bytes, "{request} changed a copy");
        map.reload();
        let (now, mut named) = (map.store.clock(), Vec::new());
        with_words(request, |args| {
            let show = &mut |key: &[u8]| named.push(key.to_vec());
            match command::parse(args).unwrap() {
                Command::Write(write) => write.change(now.into()).keys(show),
                Command::Read(read) => read.keys(show),
                other => panic!("{other:?}"),
            }
            assert_eq!(
                command::find(args).unwrap().keys_of(args),
                named,
                "{request}"
            );
        });
        for (key, ..) in before.entries().chain(map.store.entries()) {
            let is_told = before.fingerprint(key, now) != map.store.fingerprint(key, now)
                && named.contains(&key.to_vec());
            assert!(
                is_told || before.held(key, now) == map.store.held(key, now),
                "{request}"
            );
        }
    }
}

#[test]
fn spop_is_random_and_agrees_on_a_replica_that_loads_snapshots() {
    let (mut leader, mut replica) = <(Map, Map)>::default();
    leader.say(&format!("SADD s{}", numbers(300)));
    let mut drawn = BTreeSet::new();
    for _ in 0..8 {
        leader.say("COPY s t REPLACE");
        drawn.insert(leader.say("SPOP t 100"));
    }
    assert_eq!(drawn.len(), 8);
    for entry in &leader.log {
        replica.store.replay(&decoded(entry));
        replica.reload();
    }
    assert_eq!(replica.store, leader.store);
}

#[test]
fn exported_lists_and_sets_come_back_whole() {
    let mut map = Map::default();
    let items = format!("{} {}", numbers(3000), "x".repeat(20_000));
    map.say(&format!("LPUSH l{items}"));
    map.say(&format!("SADD s{items}"));
    map.say("EXPIRE l 9");
    let mut other = map.exported();
    assert!(other.log.len() > 6, "in several batches");
    for request in ["LRANGE l 0 -1", "SMEMBERS s", "PTTL l"] {
        assert_eq!(other.say(request), map.say(request));
    }
}

#[test]
fn subscribers_hear_the_events_of_lists_and_sets() {
    let mut map = Map::default();
    for (request, expected) in [
        ("LPUSHX l a", ""),
        ("RPUSH l a b", "rpush"),
        ("LPOP l 0", ""),
        ("LREM l 0 c", ""),
        ("LTRIM l 0 -1", "ltrim"),
        ("BLPOP m l 0", "lpop"),
        ("RPOPLPUSH l l", "lpush rpop"),
        ("LMOVE l m LEFT RIGHT", "rpush lpop del"),
        ("SADD s a", "sadd"),
        ("SADD s a", ""),
        ("SMOVE s t a", "srem del sadd"),
        ("SUNIONSTORE m t", "sunionstore"),
        ("SDIFFSTORE m t t", "del"),
        ("SPOP t", "spop del"),
    ] {
        assert_eq!(map.events(request), expected, "{request}");
    }
}

#[test]
fn a_pop_whose_reply_would_be_dropped_takes_nothing() {
    let mut map = Map::default();
    let request = format!("RPUSH l {}", "x".repeat(1_000_000));
    map.say(&request);
    for _ in 1..70 {
        // The copies share the item.
        map.say("COPY l one");
        map.say("RPOPLPUSH one all");
    }
    assert!(map.say("LPOP all 69").contains("changed nothing"));
    assert_eq!(map.say("LLEN all"), ":69");
    map.say(&format!("LPUSH all{}", " short".repeat(69)));
    for uncover in ["LTRIM all 69 -1", "LREM all 0 short", "LPOP all 69"] {
        assert!(
            steps(&map, uncover, "LPOP all", 69) > STEPS_MAX,
            "{uncover}"
        );
    }
}

#[test]
fn the_log_and_the_map_of_version_5_stay_readable() {
    let read = |name| {
        std::fs::read(format!(
            "{}/tests/specimens/{name}",
            env!("CARGO_MANIFEST_DIR")
        ))
        .unwrap()
    };
    let [snapshot, log] = &["fifth.map", "fifth.operations"].map(read);
    let (mut rest, mut store) = (&log[..], Store::default());
    while let Some(len) = rest.split_off_first() {
        let entry = rest.split_off(..usize::from(*len)).unwrap();
        assert_eq!(version_of(entry) == Version::FIFTH, entry[0] >= 24);
        store.replay(&decoded(entry));
    }
    assert_eq!(
        (&snapshot[7..9], &saved(&store)[..]),
        (&[5, 5][..], &snapshot[..])
    );
    let mut map = Map {
        store: Store::load(snapshot).unwrap(),
        ..Map::default()
    };
    assert_eq!(map.store, store);
    assert_eq!(map.say("LRANGE l 0 -1"), "[y z]");
    assert_eq!(map.say("SMEMBERS union"), "[1 2 3 4 10]");
    assert_eq!(map.say("ZRANGE z 0 -1 WITHSCORES"), "[c 3.5 d 4 e 6]");
}

#[test]
#[ignore = "writes fixtures, which never change"]
fn fifth_fixtures_are_written() {
    let folder = std::path::PathBuf::from(std::env::var_os("SPECIMENS").unwrap());
    let mut map = Map::default();
    talk().for_each(|(request, _)| drop(map.say(request)));
    map.say(&format!("SADD drawn{}", numbers(20)));
    for request in [
        "SPOP drawn 10",
        "ZADD z 1 a 2 b 3 c 4 d 5 e -inf f 7 g",
        "ZADD z GT CH 6 e",
        "ZINCRBY z 0.5 c",
        "ZREM z a",
        "ZREMRANGEBYSCORE z (1 2",
        "ZREMRANGEBYRANK z -1 -1",
        "ZPOPMIN z",
        "ZRANGESTORE range z 9 0 BYSCORE REV LIMIT 1 2",
        "ZUNIONSTORE sum 2 z union WEIGHTS 2 3 AGGREGATE MAX",
        "SORT union DESC STORE sorted",
    ] {
        assert!(!map.say(request).starts_with('-'), "{request}");
    }
    let framed = |entry: &Vec<u8>| [&[u8::try_from(entry.len()).unwrap()], &entry[..]].concat();
    let log: Vec<u8> = map.log.iter().flat_map(framed).collect();
    std::fs::write(folder.join("fifth.operations"), log).unwrap();
    std::fs::write(folder.join("fifth.map"), saved(&map.store)).unwrap();
}
