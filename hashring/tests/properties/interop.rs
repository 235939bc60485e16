//! Placements against the results of real clients, which `data/interop.py` records.

use std::num::NonZeroU32;

use hashring::Refused;
use hashring::interop::{cassandra, kafka, redis};
use hashring::ketama::{Program, Ring, Server, slots};
use hashring::ring::Point;

const PARTITIONS: NonZeroU32 = NonZeroU32::new(1000).unwrap();

fn agrees<T: ToString>(client: &str, ours: impl Fn(&[u8]) -> T) {
    let recorded = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/interop.txt");
    let path = std::env::var("INTEROP").unwrap_or(recorded.into());
    let table = std::fs::read_to_string(path).unwrap();
    let rows: Vec<Vec<_>> = table.lines().map(|row| row.split(' ').collect()).collect();
    let column = rows[0].iter().position(|name| *name == client).unwrap();
    assert!(rows.iter().filter(|row| !row[0].is_ascii()).count() >= 50);
    for row in &rows[1..] {
        assert_eq!(
            ours(row[0].as_bytes()).to_string(),
            row[column],
            "{client}: {}",
            row[0]
        );
    }
}

type Points = Vec<Point<u8>>;
type Build<P> = fn(Points, &[Server<'_, u8>]) -> Result<Ring<u8, Points, P>, Refused<u8>>;

fn ring_agrees<P: Program>(client: &str, name: fn(u8) -> String, build: Build<P>) {
    let memory = || vec![Point::default(); slots(25)];
    let names: Vec<_> = (0..25).map(name).collect();
    for (kind, weights) in [("equal", &[1; 25][..]), ("unequal", &[1, 2, 3, 5, 7])] {
        let servers = (0..).zip(&names).zip(weights);
        let servers = servers.map(|((id, name), weight)| Server::new(id, name.as_bytes(), *weight));
        let ring = build(memory(), &servers.collect::<Vec<_>>()).unwrap();
        agrees(&format!("{client}-{kind}"), |key| ring.owner_of(key));
    }
    assert_eq!(build(memory(), &[]).err(), Some(Refused::NoNodes));
}

#[test]
fn redis_slots_honour_hash_tags() {
    agrees("redis-py", redis::slot);
    assert_eq!(redis::slot(b""), 0);
}

#[test]
fn kafka_has_two_default_partitioners() {
    agrees("kafka-python", |key| kafka::partition(key, PARTITIONS));
    agrees("librdkafka-murmur2", |key| {
        kafka::partition(key, PARTITIONS)
    });
    agrees("librdkafka", |key| {
        kafka::librdkafka_partition(key, PARTITIONS).unwrap()
    });
    assert_eq!(kafka::librdkafka_partition(b"", PARTITIONS), None);
}

#[test]
fn cassandra_takes_the_tail_as_signed() {
    agrees("cassandra", cassandra::token);
    agrees("cassandra", |key| {
        cassandra::composite_token(&[key]).unwrap()
    });
    agrees("cassandra-composite", |key| {
        let (first, second) = key.split_at(key.len().min(3));
        cassandra::composite_token(&[first, second]).unwrap()
    });
    assert_eq!(cassandra::token(b""), i64::MIN);
    assert_eq!(cassandra::composite_token(&[b"a", &[0; 65_536]]), None);
}

#[test]
fn composite_token_is_that_of_the_encoded_columns_wherever_a_block_ends() {
    let bytes = Vec::from_iter(100..150);
    for (first, second) in (0..50).flat_map(|first| (0..50).map(move |second| (first, second))) {
        let columns = [&bytes[..first], &bytes[..second]];
        let encoded = columns.map(|column| [&[0, column.len() as u8], column, &[0]].concat());
        let token = cassandra::token(&encoded.concat());
        assert_eq!(cassandra::composite_token(&columns), Some(token));
    }
}

#[test]
fn java_and_python_clients_hash_the_default_port_too() {
    let name = |id| format!("127.0.0.{}:11211", id + 1);
    ring_agrees("spymemcached", name, Ring::spymemcached);
    ring_agrees("spymemcached-weighted", name, Ring::spymemcached_weighted);
    ring_agrees("uhashring", name, Ring::uhashring);
}

#[test]
fn twemproxy_takes_bytes_as_signed() {
    ring_agrees("twemproxy", |id| format!("cache{id}"), Ring::twemproxy);
}

/// The owners are those of twemproxy 0.5.0 with servers like `127.0.0.1:21000:1 10.0.0.1:11211`.
#[test]
fn twemproxy_alias_keeps_its_default_port_if_that_is_repeated() {
    let owners = |suffix: &str| {
        let names = [1, 2, 3].map(|host| format!("10.0.0.{host}:11211{suffix}"));
        let servers = [0_u8, 1, 2].map(|id| Server::new(id, names[usize::from(id)].as_bytes(), 1));
        let ring = Ring::twemproxy(vec![Point::default(); 1_000], &servers).unwrap();
        let owner = |key| ring.owner_of(format!("key:{key}").as_bytes()).to_string();
        (0..60).map(owner).collect::<String>()
    };
    let recorded = "0".repeat(10) + &"2".repeat(50);
    assert_eq!(owners(":11211"), recorded);
    assert_ne!(owners(""), recorded);
}

#[test]
fn cassandra_ranges_include_their_end_and_wrap_around() {
    let ring = [(-10, 'a'), (20, 'b')];
    let owners = [i64::MIN, -10, -9, 20, 21].map(|token| *cassandra::owner(&ring, token).unwrap());
    assert_eq!(owners, ['a', 'a', 'b', 'b', 'a']);
    assert_eq!(cassandra::owner(&ring[..0], 0), None);
}
