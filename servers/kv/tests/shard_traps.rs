//! What has gone wrong in other sharded stores while slots moved, on real nodes.
//!
//! Each shard has one voter, so no election comes between the steps of a test.

mod clients;
mod loss;

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::Path;

use crate::support::{Client, Node, ask_leader, folder, form_group, group, wait_for, wait_until};

/// The slot of the keys with `{a}`. Those with `{b}` are in slot 3300.
const SLOT: &str = "15495";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// The first answer that does not ask for a retry.
#[track_caller]
fn say(client: &mut Client, line: &str) -> String {
    wait_for(line, || {
        let answer = client.call(&words(line));
        let is_early = ["-TRYAGAIN", "-CLUSTERDOWN"]
            .iter()
            .any(|it| answer.starts_with(it));
        (!is_early).then(|| answer.replace('\n', " "))
    })
}

#[track_caller]
fn check(node: &Node, line: &str, expected: &str) {
    assert_eq!(say(&mut node.connect(), line), expected, "{line}");
}

/// Sends each request once, and compares the beginnings of the answers.
#[track_caller]
fn talk(client: &mut Client, dialogue: &[(&str, &str)]) {
    for (line, expected) in dialogue {
        let answer = client.call(&words(line)).replace('\n', " ");
        assert!(answer.starts_with(expected), "{line}: {answer}");
    }
}

fn status(node: &Node, name: &str) -> String {
    let text = wait_for("a status", || {
        Some(node.call(&["SHARD", "STATUS"])).filter(|text| !text.starts_with('-'))
    });
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or("?").into()
}

#[track_caller]
fn await_status(node: &Node, name: &str, value: &str) {
    wait_until(&format!("{name}:{value}"), || status(node, name) == value);
}

fn moved_to(node: &Node) -> String {
    format!("-MOVED {SLOT} {}", node.client)
}

/// A leader, and a learner that forwards requests.
fn group_with_learner(root: &Path, name: &str) -> [Node; 2] {
    let folder = folder(root, name);
    let mut nodes = [1, 2].map(|id| Node::new(&folder, id));
    nodes[1].options.push("--forward".into());
    form_group("raft", &mut nodes);
    wait_until("a single voter", || {
        if nodes[1].leads() {
            ask_leader(&nodes, &["RAFT.TRANSFER_LEADER", "1"]);
        }
        let mut client = nodes[0].connect();
        client.call(&["RAFT.NODE", "DEMOTE", "2"]);
        let voters = client.call(&["RAFT.STATUS"]).matches(" Voter ").count();
        voters == 1 && nodes[0].leads()
    });
    nodes
}

fn join_command(member: &Node) -> String {
    format!(
        "SHARD JOIN {} {}",
        status(member, "cluster"),
        status(member, "node")
    )
}

fn unite(one: &Node, two: &Node) {
    check(one, "SHARD CREATE FORCE", "+OK");
    check(two, &join_command(one), ":2");
}

/// Moves the slot up to a step.
fn hold(source: &Node, target: &Node, step: &str) {
    check(source, &format!("SHARD HOLD {step}"), "+OK");
    let target = status(target, "shard");
    check(source, &format!("SHARD MOVE {target} {SLOT} 0"), "+OK");
    await_status(source, "held", step);
}

fn finish(source: &Node) {
    check(source, "SHARD HOLD none", "+OK");
    // Its reply shows that a restarted node has applied its log.
    check(source, "SHARD PAUSE 0", "+OK");
    for name in ["planned", "move", "held"] {
        await_status(source, name, "");
    }
}

fn shift(source: &Node, target: &Node) {
    hold(source, target, "given");
    finish(source);
}

#[slow]
#[test]
fn keys_of_two_slots_hold_up_create_and_are_refused_by_a_shard() {
    let root = tempfile::tempdir().unwrap();
    let node = group(root.path(), "one", "raft");
    check(&node, "MSET {a}1 1 {a}2 2", "+OK");
    assert_eq!(status(&node, "crossed"), "");
    let script = "EVAL redis.pcall('set','a',9);redis.pcall('set','b',9) 0";
    talk(
        &mut node.connect(),
        &[
            ("MULTI", "+OK"),
            ("SET a 1", "+QUEUED"),
            ("GET b", "+QUEUED"),
            ("EXEC", "+OK null"),
            ("SHARD CREATE", "-ERR a request had keys of several slots"),
            ("SHARD CREATE FORCE", "+OK"),
            ("MGET {a}1 {a}2", "1 2"),
            ("MGET a b", "-CROSSSLOT"),
            ("RENAME a b", "-CROSSSLOT"),
            ("BLMOVE a b LEFT LEFT 0", "-CROSSSLOT"),
            ("SSUBSCRIBE a b", "-CROSSSLOT"),
            ("WATCH a", "+OK"),
            ("WATCH b", "-CROSSSLOT"),
            ("GET b", "null"),
            ("MULTI", "+OK"),
            ("GET b", "-CROSSSLOT"),
            ("EXEC", "-EXECABORT"),
            ("MULTI", "+OK"),
            ("GET b", "+QUEUED"),
            ("SET a 2", "-CROSSSLOT"),
            ("EXEC", "-EXECABORT"),
            // redis#2969: a script goes on after a failed step.
            (script, "-CROSSSLOT"),
            ("GET a", "1"),
            ("CLUSTER COUNTKEYSINSLOT 15495", ":3"),
            ("CLUSTER COUNTKEYSINSLOT 16384", "-ERR Invalid slot"),
            ("SET b 1", "+OK"),
            ("CLUSTER GETKEYSINSLOT 3300 9", "b"),
            (
                "CLUSTER SETSLOT 1 STABLE",
                "-ERR shards and slots are managed with `kv cluster`",
            ),
            ("MIGRATE host 1 a 0 0", "-ERR shards and slots"),
            ("SHARD MOVE 2 5-4 0", "-ERR Invalid slot"),
            ("SHARD LEAVE", "-ERR this shard still has"),
        ],
    );
    assert_eq!(node.field("shard_slots").unwrap(), "16384");
}

#[slow]
#[test]
fn a_shard_of_another_cluster_and_a_group_with_keys_are_refused() {
    let root = tempfile::tempdir().unwrap();
    let [ours, theirs] = ["ours", "theirs"].map(|name| group(root.path(), name, "raft"));
    check(&ours, "SHARD CREATE", "+OK");
    check(&theirs, "SET a 1", "+OK");
    check(
        &theirs,
        &join_command(&ours),
        "-ERR only an empty group can be added to a cluster",
    );
    check(&theirs, "SHARD CREATE", "+OK");
    check(
        &theirs,
        &join_command(&ours),
        "-ERR this group is a shard of another cluster",
    );
    let refusal = format!("-ERR the group at {} belongs to another cluster", ours.peer);
    check(&theirs, &format!("SHARD MEET 1@{}", ours.peer), &refusal);
    assert_eq!(status(&ours, "shard_2"), "?");

    // The same refusal in the bytes of version 1: node 9 asks shard 1 of cluster 7 for its view.
    let request = include_bytes!("specimens/shard.link");
    let reply = wait_for("the refusal", || {
        let (mut link, mut reply) = (TcpStream::connect(ours.peer).ok()?, Vec::new());
        link.write_all(request).ok()?;
        link.shutdown(Shutdown::Write).ok()?;
        link.read_to_end(&mut reply).ok()?;
        reply
            .strip_suffix(&refusal.as_bytes()[1..])
            .map(<[u8]>::to_vec)
    });
    let len = u8::try_from(refusal.len() - 1).unwrap();
    assert_eq!(reply, [1, 0, len + 2, 0, 0, 0, 2, len]);
}

/// redis#13122: a large hash makes the leader step down.
#[slow]
#[test]
fn a_large_hash_moves_only_on_request_and_in_pieces_between_other_requests() {
    let root = tempfile::tempdir().unwrap();
    let [mut one, two] = ["one", "two"].map(|name| group(root.path(), name, "raft"));
    unite(&one, &two);
    let (mut client, value) = (one.connect(), "x".repeat(1_000_000));
    for field in 0..68 {
        wait_until("a write", || {
            client
                .call(&["HSET", "a", &field.to_string(), &value])
                .starts_with(':')
        });
    }
    check(&one, &format!("SHARD MOVE 2 {SLOT} 0"), "+OK");
    await_status(&one, "skipped", SLOT);
    check(&one, "SHARD HOLD piece", "+OK");
    check(&one, &format!("SHARD MOVE 2 {SLOT} 0 LARGE"), "+OK");
    // Both serve in the middle of the one key.
    await_status(&one, "held", "piece");
    check(&one, "HLEN a", ":68");
    check(&one, "SET b 1", "+OK");
    check(&two, "HLEN a", &moved_to(&one));
    // One slow piece restarts a copy, so a loaded machine gets to finish a shorter one.
    check(&one, "SHARD STOP", "+OK");
    one.kill();
    one.start();
    let fields: Vec<_> = (0..64).map(|field| field.to_string()).collect();
    check(&one, &format!("HDEL a {}", fields.join(" ")), ":64");
    shift(&one, &two);
    check(&two, "HLEN a", ":4");
    assert!(say(&mut two.connect(), "HGET a 67") == value);
}
