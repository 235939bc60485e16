//! Every command of the table with its worst arguments, under a cap on memory and CPU time.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};

use kv::command::table::{self, Access, Group, commands};

use super::{capped, check, repeat, request, say};
use crate::support::{Client, Node};

const MEMORY_MEBIBYTES: usize = 400;
/// The CPU time of one case in an unoptimised build, in ticks of 10 ms. The worst takes about 25.
const TICKS_MAX: u64 = 500;
/// Enough large values to exceed the memory.
const REPEATS: usize = 450;
const KEYS: [&str; 8] = ["z", "l", "e", "s", "n", "h", "x", "q"];

fn cases() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = include_str!("worst.txt")
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| (line.split(' ').next().unwrap(), line))
}

#[slow]
#[test]
fn every_command_has_a_worst_case_that_it_understands() {
    for row in commands() {
        let is_covered = cases().any(|(name, _)| name.eq_ignore_ascii_case(row.name));
        assert!(
            is_covered,
            "add the costliest use of {} to worst.txt",
            row.name
        );
    }
    for (_, line) in cases().filter(|(name, _)| table::find(name.as_bytes()).is_some()) {
        kv::answer::for_each_request(&request(line), |args| {
            assert_eq!(kv::command::parse(args).err(), None, "{line}")
        });
    }
}

/// Builds the keys that `worst.txt` describes, and a spare copy of each.
fn fill(client: &mut Client) {
    for (text, times) in [
        ("SET s x^1000000", 1),
        ("SET n 0^100000", 1),
        ("SET a^1000000 1", 1),
        ("HSET h f x^1000000", 1),
        ("HSET h a^1000000 1", 1),
        ("RPUSH l v#2000", 1),
        ("LPUSH l x^1000000", 1),
        ("SADD e a^1000000", 1),
        ("ZADD z 1e300 a^1000000 0 v", 1),
        ("XADD x 1 f x^1000000", 1),
        ("XGROUP CREATE x g 0", 1),
        ("XREADGROUP GROUP g c STREAMS x >", 1),
        ("XADD q * f v", 2000),
        ("XGROUP CREATE q g 0", 1),
        ("XREADGROUP GROUP g c STREAMS q >", 1),
    ] {
        assert!(!repeat(client, text, times).starts_with('-'), "{text}");
    }
    for key in KEYS {
        check(&say(client, &format!("COPY {key} spare-{key}")), ":1");
    }
}

/// The CPU time that a node has used; 0 where the system does not tell it.
fn ticks(node: &Node) -> u64 {
    let path = format!("/proc/{}/stat", node.process.pid().unwrap());
    let fields = fs::read_to_string(path).unwrap_or_default();
    fields
        .split(' ')
        .skip(13)
        .take(2)
        .map(|ticks| ticks.parse::<u64>().unwrap())
        .sum()
}

/// The ways of sending a request: alone, to be answered locally, and often in a transaction and a script.
fn ways(row: &table::Specification, line: &str) -> Vec<Vec<u8>> {
    let once = request(line);
    let mut ways = vec![once.clone()];
    if once.len() < 2000 {
        ways.push([request("MULTI"), once.repeat(REPEATS), request("EXEC")].concat());
    }
    if row.access == Access::ReadOnly {
        ways.push([request("READONLY"), once].concat());
    }
    if matches!(row.access, Access::ReadOnly | Access::Write) && row.group != Group::Scripting {
        ways.push(request(&format!(
            "EVAL redis.pcall(unpack(ARGV))^{REPEATS} 0 {line}"
        )));
    }
    ways
}

#[slow]
#[test]
fn no_command_exhausts_a_node() {
    let node = capped(MEMORY_MEBIBYTES);
    let mut keeper = node.connect();
    fill(&mut keeper);
    let restore = KEYS
        .map(|key| request(&format!("COPY spare-{key} {key} REPLACE")))
        .concat();
    for (name, line) in cases() {
        let Some(row) = table::find(name.as_bytes()) else {
            continue;
        };
        for (way, bytes) in ways(row, line).iter().enumerate() {
            let before = ticks(&node);
            let mut stream = TcpStream::connect(node.client).unwrap();
            stream.write_all(bytes).unwrap();
            stream.shutdown(Shutdown::Write).unwrap();
            let mut head = Vec::new();
            let _ = (&stream).take(100).read_to_end(&mut head);
            let replied = head.len() as u64 + io::copy(&mut stream, &mut io::sink()).unwrap_or(0);
            let head = String::from_utf8_lossy(&head);
            let has_missed = ["-WRONGTYPE", "-NOGROUP", "-ERR no such key", "-OOM"]
                .iter()
                .any(|error| head.starts_with(error));
            assert!(!has_missed, "{line} does not reach its data: {head}");
            assert_eq!(
                say(&mut keeper, "PING"),
                "+PONG",
                "{line}, way {way}: {}",
                node.log()
            );
            let used = ticks(&node) - before;
            println!("{used} ticks, {replied} bytes: {line}, way {way}");
            assert!(
                used <= TICKS_MAX && (1..65 << 20).contains(&replied),
                "{line}, way {way}"
            );
            if row.access == Access::Write {
                keeper.send(&restore);
                KEYS.iter().for_each(|_| check(&keeper.answer(), ":"));
            }
        }
    }
}
