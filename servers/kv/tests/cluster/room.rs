//! Moves to shards that are short of memory, down, or of the previous release.

use std::path::Path;

use super::{add, assert_refused, call, cluster, field};
use crate::support::{Node, folder, group, in_shell, wait_until};
use crate::upgrade::Program;

/// The slots of the tags `{a}` and `{b}`.
const A: &str = "15495";
const B: &str = "3300";

/// Shard 1 has all slots.
fn unite(nodes: &[Node]) {
    cluster(&nodes[0], "create");
    nodes[1..]
        .iter()
        .for_each(|it| _ = cluster(&nodes[0], &add(it)));
}

fn shards<const COUNT: usize>(root: &Path) -> [Node; COUNT] {
    let nodes = core::array::from_fn(|index| group(root, &index.to_string(), "raft"));
    unite(&nodes);
    nodes
}

#[track_caller]
fn must(node: &Node, line: &str) {
    let reply = call(node, &Vec::from_iter(line.split(' ')));
    assert!(!reply.starts_with('-'), "{line:.50}: {reply}");
}

/// Strings of nearly 1 MiB each.
fn load(node: &Node, tag: &str, count: usize) {
    (0..count).for_each(|key| must(node, &format!("SETRANGE {{{tag}}}{key} 1048000 x")));
}

#[track_caller]
fn await_field(node: &Node, name: &str, part: &str) {
    wait_until(part, || field(node, name).contains(part));
}

fn hold(source: &Node, step: &str, target_and_slot: &str) {
    must(source, &format!("SHARD HOLD {step}"));
    must(source, &format!("SHARD MOVE {target_and_slot} 0"));
    await_field(source, "held", step);
}

#[slow]
#[test]
fn a_move_beyond_the_memory_quota_is_refused_and_not_retried() {
    let root = tempfile::tempdir().unwrap();
    let [one, two] = shards(root.path());
    // 60 kB when they are encoded.
    let members = String::from_iter((0..5000).map(|member| format!(" 1 {member}")));
    must(&one, &format!("ZADD a{members}"));
    must(&two, "CONFIG SET maxmemory 200kb");
    let line = &format!("move --slots {A} --to 2");
    assert_refused(&one, line, "shard 2 has room for 204800 more bytes");
    assert_refused(&two, "status", "was refused");
    assert_eq!(one.field("shard_thaws_total").unwrap(), "0");
    cluster(&one, "stop");
    cluster(&one, "status");
    must(&two, "CONFIG SET maxmemory 1mb");
    cluster(&one, line);
    assert_eq!(call(&two, &["ZCARD", "a"]), ":5000");
}

#[slow]
#[test]
fn arriving_keys_count_against_other_moves_and_against_clients() {
    let root = tempfile::tempdir().unwrap();
    let [one, two, three] = shards(root.path());
    cluster(&one, &format!("move --slots {B} --to 2"));
    cluster(&one, "move --slots 7365 --to 3");
    load(&one, "a", 2);
    load(&two, "b", 2);
    must(&three, "CONFIG SET maxmemory 3mb");
    // Only the last piece makes a reservation last, however slow this machine is.
    hold(&one, "ready", &format!("3 {A}"));
    must(&two, &format!("SHARD MOVE 3 {B} 0"));
    await_field(&two, "trouble", "reserved its memory for other moves");
    load(&three, "c", 2);
    assert!(call(&three, &["SET", "c", "1"]).starts_with("-OOM"));
    // The clients' keys alone leave too little, so the waiting move is refused.
    await_field(&two, "refused", "has room for 1049622 more bytes");
    must(&one, "SHARD HOLD none");
    await_field(&three, "slots", A);
}

#[slow]
#[test]
fn a_target_that_dies_before_the_decision_arrives_blocks_no_other_move() {
    let root = tempfile::tempdir().unwrap();
    let [mut one, mut two, three] = shards(root.path());
    for (step, tag, slot, other) in [("given", "a", A, "11"), ("piece", "b", B, "22")] {
        load(&one, tag, 1);
        hold(&one, step, &format!("2 {slot}"));
        two.kill();
        must(&one, "SHARD HOLD none");
        cluster(&one, &format!("move --slots {other} --to 3"));
        one.kill();
        one.start();
        await_field(&one, "parked", slot);
        assert_refused(&three, "status", "is unavailable");
        two.start();
        await_field(&two, "slots", slot);
        assert_eq!(call(&one, &["STRLEN", &format!("{{{tag}}}0")]), ":1048001");
    }
    cluster(&one, "status");
}

#[slow]
#[test]
fn a_repaired_target_is_no_longer_reported() {
    let root = tempfile::tempdir().unwrap();
    let [one, mut two] = shards(root.path());
    two.kill();
    must(&one, "SHARD HOLD frozen");
    must(&one, &format!("SHARD MOVE 2 {A} 0"));
    await_field(&one, "trouble", "cannot reach shard 2");
    two.start();
    await_field(&one, "held", "frozen");
    assert_eq!(field(&one, "trouble"), "");
}

#[cfg(target_os = "linux")]
#[slow]
#[test]
fn a_move_needs_little_extra_memory_and_the_default_quota_fits_the_address_space() {
    const MEBIBYTES: usize = 60;
    let root = tempfile::tempdir().unwrap();
    let nodes = ["one", "two"].map(|name| {
        let mut node = Node::new(&folder(root.path(), name), 1);
        node.window = Some("4");
        node.init();
        node.start_as(in_shell("ulimit -v 524288;"), &[]);
        node.wait_to_lead();
        node
    });
    assert_eq!(nodes[0].field("maxmemory").unwrap(), "268435456");
    let peaks = || nodes.each_ref().map(|node| node.peak_bytes() >> 20);
    unite(&nodes);
    let idle = peaks();
    load(&nodes[0], "a", MEBIBYTES);
    cluster(&nodes[0], &format!("move --slots {A} --to 2"));
    for (peak, idle) in peaks().into_iter().zip(idle) {
        assert!(peak - idle < MEBIBYTES + 40, "from {idle} to {peak} MiB");
    }
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn slots_move_to_and_from_a_released_shard_and_during_its_upgrade() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = [("new", Program::Today), ("old", Program::Released)].map(|(name, program)| {
        let mut node = Node::new(&folder(root.path(), name), 1);
        node.program = program.path();
        node.init();
        node.start_and_lead();
        node
    });
    unite(&nodes);
    let [new, old] = &mut nodes;
    load(new, "a", 6);
    must(new, "SETRANGE b 2000000 x");
    for target in [2, 1] {
        cluster(new, &format!("move --slots {A} --to {target} --rate 0"));
    }
    let long = &format!("move --slots {B} --to 2 --rate 0");
    cluster(new, long);
    cluster(new, &format!("move --slots {B} --to 1 --rate 0"));
    hold(new, "given", &format!("2 {A}"));
    Program::Today.replace(old);
    must(new, "SHARD HOLD none");
    cluster(new, long);
    assert_eq!(call(old, &["STRLEN", "{a}5"]), ":1048001");
    assert_eq!(call(old, &["APPEND", "b", "y"]), ":2000002");
}
