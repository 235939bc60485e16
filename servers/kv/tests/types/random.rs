//! Random commands about lists, sets, sorted sets, places, bitmaps and HyperLogLogs get the replies
//! of redis-server 7.0.
//!
//! CI compares checksums of the replies with those that redis-server gave. This shows the requests
//! whose replies differ, and prints the checksums after a change to one of the `TEMPLATES`:
//!
//! `SEEDS=200 cargo test-all -p kv --test all types::random -- --ignored`

use std::fs;

use kv::command::table::{self, Group};
use proof_kit::Random;
use proof_kit::random::Stream;

use crate::recorded::redis_server;
use crate::support::{Client, Node};

/// One for each seed from 0 on. They come from redis-server 7.0.15.
const CHECKSUMS: [[u32; 4]; 3] = [
    [351599637, 820135875, 3186834846, 4253589403],
    [1561990689, 4196009193, 2706989255, 1438156419],
    [1443040346, 145968997, 225966428, 3245125953],
];
pub(super) const TEMPLATES: [&str; 3] = ["random.txt", "bits.txt", "geo.txt"];
const REQUESTS: usize = 600;

/// The requests of one seed, as they are typed.
pub(super) fn requests(file: &str, seed: u64) -> Vec<String> {
    let text =
        fs::read_to_string(format!("{}/tests/types/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let lines = text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    let (choices, templates): (Vec<_>, Vec<_>) = lines.partition(|line| line.contains(" = "));
    let templates = Vec::from_iter(templates.iter().flat_map(|line| line.split(" | ")));
    let mut random = Random::new(seed, Stream::Workload);
    let draw = |_| {
        let parts = random.pick(&templates).split(['{', '}']).enumerate();
        let kept = parts.filter(|(place, _)| place % 2 == 0 || random.chance(500));
        let template = String::from_iter(kept.map(|(_, part)| part)).replace('~', "~ ");
        let words = template
            .split_whitespace()
            .map(|word| expand(word, &choices, &mut random));
        Vec::from_iter(words).join(" ")
    };
    (0..REQUESTS).map(draw).collect()
}

fn expand(word: &str, choices: &[&str], random: &mut Random) -> String {
    if let "%MANY" | "%SCORED" = word {
        let len = random.between(1, 150) * if word == "%MANY" { 1 } else { 2 };
        return Vec::from_iter((0..len).map(|_| random.below(300).to_string())).join(" ");
    }
    if word == "%SPOT" {
        let [x, y] = random.pick(&[[10.0, 50.0], [0.0, 0.0], [180.0, -60.0], [-70.0, 75.0]]);
        let spread = random.pick(&[0.001, 0.1, 5.0]);
        let mut near = |at: f64| at + spread * (random.below(2_000_000) as f64 / 1e6 - 1.0);
        return format!("{:.9} {:.9}", (near(x) + 540.0) % 360.0 - 180.0, near(y));
    }
    if word == "%CROWD" {
        let elements = (0..random.between(1, 700)).map(|_| random.below(1 << 40).to_string());
        return Vec::from_iter(elements).join(" ");
    }
    match choices
        .iter()
        .find_map(|line| line.strip_prefix(word)?.strip_prefix(" = "))
    {
        Some(words) => expand(
            random.pick(&Vec::from_iter(words.split(','))),
            choices,
            random,
        ),
        None => word.into(),
    }
}

/// Each request with its reply. Seeds take turns with RESP2 and RESP3, directly and from a script.
fn play(file: &str, seed: u64, client: &mut Client) -> Vec<String> {
    let version = 2 + seed % 2;
    client.call(&["HELLO", &version.to_string()]);
    assert_eq!(client.call(&["FLUSHALL"]), "+OK");
    assert_eq!(client.call(&["SET", "text", "1"]), "+OK");
    let script = format!("EVAL 'redis.setresp({version}) return redis.pcall(unpack(ARGV))' 0");
    let ask = |request: String| {
        let words = request.trim_start_matches("~ ");
        let is_direct = seed % 4 < 2 || words.starts_with('B');
        client.send(format!("{} {words}\r\n", if is_direct { "" } else { &script }).as_bytes());
        let reply = client.raw_answer();
        let mut parts = Vec::from_iter(reply.split_whitespace());
        if request.starts_with('~') {
            parts.sort_unstable();
        }
        format!("{request} => {}", parts.join(" "))
    };
    let talk = Vec::from_iter(requests(file, seed).into_iter().map(ask));
    let [errors, arrays] =
        ["=> -", "=> *"].map(|sign| talk.iter().filter(|line| line.contains(sign)).count());
    assert!(
        errors < REQUESTS / 2 && arrays > REQUESTS / 10,
        "too few requests reach any data"
    );
    talk
}

fn checksums(client: &mut Client) -> [[u32; 4]; 3] {
    TEMPLATES.map(|file| {
        [0, 1, 2, 3].map(|seed| crc32fast::hash(play(file, seed, client).join("\n").as_bytes()))
    })
}

#[slow]
#[test]
fn every_command_of_these_types_is_drawn() {
    let drawn = TEMPLATES
        .map(|file| Vec::from_iter((0..4).flat_map(|seed| requests(file, seed))).join(" "))
        .join(" ")
        .to_lowercase();
    for row in table::commands() {
        let is_wanted = matches!(
            row.group,
            Group::List
                | Group::Set
                | Group::SortedSet
                | Group::Geo
                | Group::Bitmap
                | Group::HyperLogLog
        );
        assert!(
            !is_wanted || drawn.contains(&format!(" {} ", row.name)),
            "{}",
            row.name
        );
    }
}

#[slow]
#[test]
fn random_commands_get_the_replies_that_redis_gave() {
    let node = Node::alone("raft");
    assert_eq!(
        checksums(&mut node.connect()),
        CHECKSUMS,
        "run `types::random -- --ignored` to see the replies"
    );
}

#[test]
#[ignore = "cargo xtask clients: needs redis-server 7.0"]
fn random_commands_get_the_replies_of_a_running_redis() {
    let root = tempfile::tempdir().unwrap();
    let nodes = [Node::alone("raft"), redis_server(root.path())];
    let mut clients = nodes.each_ref().map(Node::connect);
    let seeds = std::env::var("SEEDS").map_or(20, |seeds| seeds.parse().unwrap());
    let mut differences = String::new();
    for (file, seed) in (0..seeds).flat_map(|seed| TEMPLATES.map(|file| (file, seed))) {
        let [ours, theirs] = clients.each_mut().map(|client| play(file, seed, client));
        for (ours, theirs) in ours
            .iter()
            .zip(&theirs)
            .filter(|(ours, theirs)| ours != theirs)
            .take(3)
        {
            differences += &format!("seed {seed}\n  kv:    {ours}\n  redis: {theirs}\n");
        }
    }
    assert!(differences.is_empty(), "{differences}");
    assert_eq!(checksums(&mut clients[1]), CHECKSUMS);
}
