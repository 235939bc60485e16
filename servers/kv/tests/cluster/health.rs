//! What clients and logs are told of dead, hung, empty and healthy nodes.

use std::path::Path;

use super::{add, cluster};
use crate::forward::talk;
use crate::support::{
    Node, Signal, ask_leader, for_both, form_group, group, leader, signal, wait_for,
    wait_for_leader, wait_until,
};

for_both! {
    #[slow] hung_and_dead_nodes_are_not_listed_as_healthy;
    #[slow] an_empty_node_refuses_reads;
    #[slow] a_normal_start_join_and_move_log_no_warnings;
}

/// Two shards of three nodes. The `kv cluster` commands, which time out if elections go on for
/// long, run while each shard has one node.
pub(super) fn shards(root: &Path, protocol: &str, more: &[&str]) -> [[Node; 3]; 2] {
    let mut shards = ["a", "b"].map(|name| {
        let first = group(root, name, protocol);
        let [second, third] = [2, 3].map(|id| Node::new(&root.join(name), id));
        [first, second, third]
    });
    for line in ["create", &add(&shards[1][0])].iter().chain(more) {
        cluster(&shards[0][0], line);
    }
    shards.iter_mut().for_each(|it| form_group(protocol, it));
    shards
}

/// Whether a node is in `CLUSTER SLOTS`, and what `NODES` and `SHARDS` say of it.
fn verdict(asked: &Node, of: &Node) -> Option<String> {
    let (mut client, port) = (asked.connect(), of.client.port());
    let mut ask = |question| client.call(&["CLUSTER", question]);
    let is_listed = ask("SLOTS").contains(&format!("\n:{port}\n"));
    let nodes = ask("NODES");
    let line = nodes.lines().find(|it| it.contains(&format!(":{port}@")))?;
    let words: Vec<_> = line.split(' ').collect();
    let (has_failed, link) = (words[2].ends_with(",fail"), words[7]);
    let shards = ask("SHARDS");
    let (_, rest) = shards.split_once(&format!("\nport\n:{port}\n"))?;
    let health = rest.split_once("health\n")?.1.lines().next()?;
    Some(format!("{is_listed} {has_failed} {link} {health}"))
}

const ONLINE: &str = "true false connected online";
const FAILED: &str = "false true disconnected fail";

#[track_caller]
fn await_verdict<'a>(asked: impl IntoIterator<Item = &'a Node>, of: &Node, expected: &str) {
    for node in asked {
        wait_for(expected, || verdict(node, of).filter(|it| it == expected));
    }
}

fn hung_and_dead_nodes_are_not_listed_as_healthy(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let [mut a, b] = shards(root.path(), protocol, &["move --slots 0-99 --to 2"]);
    await_verdict(&a, &b[2], ONLINE);
    let leading = wait_for_leader(&a);
    a.rotate_left(leading);
    signal(&a[2], Signal::STOP);
    await_verdict(a[..2].iter().chain(&b), &a[2], FAILED);
    wait_for("one replica", || {
        let count = a[leader(&a[..2])?].field("connected_slaves");
        count.filter(|it| it == "1")
    });
    signal(&a[2], Signal::CONT);
    await_verdict(a.iter().chain(&b), &a[2], ONLINE);

    drop(b);
    for node in &a {
        wait_until("failed slots", || {
            let text = talk(&mut node.connect(), "CLUSTER INFO; CLUSTER NODES");
            let parts = [
                "slots_ok:16284",
                "slots_fail:100",
                "master,fail",
                "slave,fail",
            ];
            parts.iter().all(|it| text.contains(it))
        });
    }
}

fn an_empty_node_refuses_reads(protocol: &str) {
    let first = [Node::alone(protocol)];
    ask_leader(&first, &["SET", "a", "1"]);
    let mut new = Node::temporary(2);
    new.join(&first[0]);
    let is_listed = wait_for("its address", || verdict(&first[0], &new));
    assert!(is_listed.starts_with("false"), "{is_listed}");
    signal(&first[0], Signal::STOP);
    // A restart does not fill it either.
    for _ in 0..2 {
        new.kill();
        new.start();
        let mut client = new.connect();
        for line in [
            "DBSIZE",
            "READONLY; GET a",
            "XREAD BLOCK 0 STREAMS s 0",
            "EVAL_RO return(redis.call(ARGV[1],KEYS[1])) 1 a get",
            "MULTI; GET a; EXEC",
        ] {
            let answer = talk(&mut client, line);
            assert!(answer.contains("-LOADING"), "{line}: {answer}");
        }
        assert_eq!(new.field("loading").unwrap(), "1");
    }
    signal(&first[0], Signal::CONT);
    await_verdict(&first, &new, ONLINE);
    assert_eq!(talk(&mut new.connect(), "READONLY; GET a"), "+OK; $1 1");
}

fn a_normal_start_join_and_move_log_no_warnings(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let [mut a, mut b] = ["a", "b"].map(|name| group(root.path(), name, protocol));
    // Several windows of the node that joins.
    let value = "x".repeat(200_000);
    for _ in 0..40 {
        ask_leader(core::slice::from_ref(&a), &["SET", "a", &value]);
    }
    for line in ["create", &add(&b)] {
        cluster(&a, line);
    }
    a.end();
    b.end();
    a.start();
    a.connect();
    b.start();
    b.connect();
    // Before the join, because an election would hold up the move.
    cluster(&b, "move --slots 0-99 --to 2");
    let mut new = Node::new(&root.path().join("a"), 2);
    new.window = Some("4");
    new.join(&a);
    new.start();
    await_verdict([&b], &new, ONLINE);
    // These are true if the machine is slow, or allows few files.
    let excuses = [
        "cannot connect to",
        "does not answer",
        "stalled",
        "no progress",
        "files may be",
    ];
    for log in [a.log(), b.log(), new.log()] {
        let mut warnings = log
            .lines()
            .filter(|it| it.contains("WARN") || it.contains("ERROR"));
        let warning = warnings.find(|line| !excuses.iter().any(|it| line.contains(it)));
        assert_eq!(warning, None, "{log}");
    }
}
