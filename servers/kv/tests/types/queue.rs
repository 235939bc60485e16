//! A queue in a group of three that loses its leader, and a consumer.

use std::collections::BTreeSet;

use super::waiting::waiter;
use super::{push, say, wait_until};
use crate::support::{Client, Node, assert_says, for_both, is_excuse, leader, trio_with, wait_for};

for_both! {
    #[slow] a_queue_loses_nothing_when_its_leader_and_a_consumer_die;
}

const JOBS: usize = 60;

/// A client of the leader, once that has applied everything.
fn at_leader(nodes: &[Node]) -> (usize, Client) {
    wait_for("a leader", || {
        let place = leader(nodes)?;
        let mut client = nodes[place].connect();
        (say(&mut client, "SET ready 1") == "+OK").then_some((place, client))
    })
}

/// What a leader answers. A write may take place twice.
fn ask(nodes: &[Node], request: &str) -> String {
    wait_for(request, || {
        let reply = say(&mut nodes[leader(nodes)?].connect(), request);
        (!is_excuse(&reply)).then_some(reply)
    })
}

fn ids(reply: &str) -> BTreeSet<&str> {
    let words = reply.split([' ', '[', ']']);
    words
        .filter(|word| word.ends_with("-0") && *word != "0-0")
        .collect()
}

fn a_queue_loses_nothing_when_its_leader_and_a_consumer_die(protocol: &str) {
    let mut nodes = trio_with(protocol, &["--window", "4"]);
    ask(&nodes, "XGROUP CREATE jobs workers 0 MKSTREAM");
    // One node misses so much that it is sent a snapshot.
    let behind = (at_leader(&nodes).0 + 1) % 3;
    nodes[behind].kill();
    for job in 1..=JOBS {
        ask(&nodes, &format!("XADD jobs {job} number {job}"));
    }
    let first = ask(
        &nodes,
        "XREADGROUP GROUP workers ann COUNT 20 STREAMS jobs >",
    );
    ask(&nodes, "XACK jobs workers 1 2 3 4 5");
    for field in 0..8 {
        ask(
            &nodes,
            &format!("HSET results {} {}", field % 2, "x".repeat(700_000)),
        );
    }
    crate::growth::drop_log(&nodes, &nodes[behind]);
    nodes[behind].start();
    let mut follower = nodes[behind].connect();
    say(&mut follower, "READONLY");
    ask(&nodes, "HSET results last done");
    wait_until(&mut follower, "HGET results last", "done");
    assert_says(nodes[behind].log(), "receiving a snapshot");
    push(&mut follower, "XREAD BLOCK 0 STREAMS jobs 60");

    let old = at_leader(&nodes).0;
    nodes[old].kill();
    // The new leader knows what the old one has handed out.
    let rest = ask(&nodes, "XREADGROUP GROUP workers bob STREAMS jobs >");
    assert!(ids(&first).is_disjoint(&ids(&rest)), "{first} {rest}");
    ask(&nodes, "XAUTOCLAIM jobs workers bob 0 -");
    let pending = ask(&nodes, "XREADGROUP GROUP workers bob STREAMS jobs 0");
    let expected: Vec<String> = (6..=JOBS).map(|job| format!("{job}-0")).collect();
    assert_eq!(ids(&pending), expected.iter().map(String::as_str).collect());
    ask(&nodes, "XADD jobs 61 number 61");
    assert!(old == behind || follower.answer() == "jobs\n61-0\nnumber\n61");

    // A client that waits at a leader is sent to its successor.
    nodes[old].start();
    let (place, mut operator) = at_leader(&nodes);
    let mut reader = waiter(&nodes[place], "XREAD BLOCK 0 STREAMS jobs $");
    wait_for("a transfer", || {
        say(&mut operator, "RAFT.TRANSFER_LEADER");
        (!nodes[place].leads()).then_some(())
    });
    let sent_away = reader.answer();
    assert!(
        ["-MOVED", "-CLUSTERDOWN", "-TRYAGAIN"]
            .iter()
            .any(|word| sent_away.starts_with(word)),
        "{sent_away}"
    );

    let whole = ask(&nodes, "XINFO STREAM jobs FULL COUNT 0");
    for node in &nodes {
        let mut client = node.connect();
        say(&mut client, "READONLY");
        wait_until(&mut client, "XINFO STREAM jobs FULL COUNT 0", &whole);
        assert_eq!(say(&mut client, "HSTRLEN results 1"), ":700000");
    }
}
