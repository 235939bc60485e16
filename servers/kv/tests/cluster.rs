//! The `kv cluster` commands, on real processes.

mod clients;
mod failover;
mod health;
mod loss;
mod messages;
mod room;

use std::path::Path;
use std::process::{Command, Stdio};

use kv::chaos::fault_test::audit;
use kv::chaos::router::Router;

use crate::support::{
    Client, Node, PROGRAM, ask_leader, assert_says, block_on, for_both, group, wait_until,
};

const KEYS: usize = 60;

for_both! {
    #[slow] a_group_grows_into_a_cluster_and_shrinks_again;
}

fn command(member: &Node, line: &str) -> Command {
    let mut command = Command::new(PROGRAM);
    command
        .arg("cluster")
        .args(line.split(' '))
        .arg("--member")
        .arg(member.client.to_string());
    // Backups go beside the groups' folders.
    command.current_dir(member.directory.ancestors().nth(2).unwrap());
    command
}

/// Runs a `kv cluster` command that must succeed, and returns its result.
#[track_caller]
fn cluster(member: &Node, line: &str) -> String {
    let output = command(member, line).output().unwrap();
    assert!(
        output.status.success(),
        "{line}: {output:?}\n{}",
        member.log()
    );
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
fn assert_refused(member: &Node, line: &str, reason: &str) {
    let output = command(member, line).output().unwrap();
    let has_reason = String::from_utf8_lossy(&output.stderr).contains(reason);
    assert!(
        output.status.code() == Some(1) && has_reason,
        "{line}: {output:?}"
    );
}

fn add(group: &Node) -> String {
    format!("add --group {}", group.client)
}

/// A field of `SHARD STATUS`, which is empty if the node is down.
fn field(node: &Node, name: &str) -> String {
    let text = Client::connect(node.client).map(|mut client| client.call(&["SHARD", "STATUS"]));
    let mut lines = text.iter().flat_map(|text| text.lines());
    lines
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
        .unwrap_or_default()
        .into()
}

/// What a cluster client is answered.
fn call(node: &Node, words: &[&str]) -> String {
    block_on(Router::new(vec![node.client]).call_idempotent(words)).unwrap()
}

fn keys() -> impl Iterator<Item = String> {
    (0..KEYS).map(|number| format!("key{number}"))
}

fn fill(node: &Node) {
    keys().for_each(|key| assert_eq!(call(node, &["SET", &key, &key]), "+OK"));
}

/// Checks the invariants of a cluster of these nodes.
#[track_caller]
fn audit<'a>(nodes: impl IntoIterator<Item = &'a Node>) {
    let addresses = Vec::from_iter(nodes.into_iter().map(|node| node.client));
    block_on(audit::audit(&addresses, &Vec::from_iter(keys().take(4)))).unwrap();
}

fn count_keys(node: &Node) -> usize {
    keys()
        .filter(|key| call(node, &["GET", key]) == *key)
        .count()
}

/// Two balanced shards with [`KEYS`] keys.
fn pair(root: &Path) -> [Node; 2] {
    let [a, b] = ["a", "b"].map(|name| group(root, name, "raft"));
    fill(&a);
    for line in ["create", &add(&b), "balance"] {
        cluster(&a, line);
    }
    [a, b]
}

fn a_group_grows_into_a_cluster_and_shrinks_again(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let [a, b, c] = ["a", "b", "c"].map(|name| group(root.path(), name, protocol));
    fill(&a);
    let twice = |line: &str| [cluster(&a, line), cluster(&a, line)];
    assert!(twice("create")[1].contains("already is shard 1"));
    assert!(twice(&add(&b))[1].contains("is shard 2"));
    assert!(cluster(&b, &add(&c)).contains("is shard 3"));
    assert!(twice("balance --dry-run")[1].ends_with("10922 slots would move\n"));
    twice("balance");
    twice("move --slots 0-9,6000 --to 3");
    assert_eq!(field(&c, "slots"), "0-9,6000,10923-16383");
    assert!(cluster(&b, "status").contains("5472   0-9,6000,10923-16383\n"));
    assert_eq!(
        cluster(&b, "balance --leaders"),
        "leaders: 3 on 127.0.0.1\n"
    );
    assert!(twice("remove --shard 1")[1].contains("there is no shard 1"));
    assert_refused(&b, &add(&a), "was removed");
    drop(a);
    audit([&b, &c]);
    assert_eq!(count_keys(&b), KEYS);
    assert_eq!(cluster(&b, "status").matches(" 8192 ").count(), 2);
}

#[slow]
#[test]
fn mistakes_are_refused_with_advice() {
    let root = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(|name| group(root.path(), name, "raft"));
    assert_refused(&a, "status", "kv cluster create");
    assert_eq!(call(&b, &["MSET", "x", "1", "y", "2"]), "+OK");
    assert_refused(&b, "create", "--force");
    cluster(&a, "create");
    assert_refused(&a, &add(&b), "only an empty group");
    cluster(&b, "create --force");
    assert_refused(&a, &add(&b), "belongs to cluster");
    assert_refused(&a, "move --slots 1 --to 2", "there is no shard 2");
    assert_refused(&a, "remove --shard 1", "the only shard");
    assert_refused(&a, "backup --to a", "already exists");
}

#[slow]
#[test]
fn a_plan_outlives_its_command_and_ends_with_stop() {
    let root = tempfile::tempdir().unwrap();
    let [a, b] = pair(root.path());
    let pause = |millis| {
        assert_eq!(
            ask_leader(core::slice::from_ref(&a), &["SHARD", "PAUSE", millis]),
            "+OK"
        )
    };
    let start = || {
        let mut command = command(&a, "move --slots 0-999 --to 2");
        let child = loopback::Process::spawn(command.stderr(Stdio::piped())).unwrap();
        wait_until("the plan", || field(&a, "planned") == "0-999");
        child
    };
    pause("600000");
    let stopped = start();
    cluster(&b, "stop");
    assert_says(
        String::from_iter(&stopped.log),
        "1000 of 1000 slots did not arrive",
    );

    start().crash();
    pause("0");
    audit([&a, &b]);
    assert_eq!(
        (field(&a, "slots").as_str(), count_keys(&a)),
        ("1000-8191", KEYS)
    );
}
