//! What becomes of clients and data when a node is told to end.

use std::time::Duration;

use crate::support::{
    Client, Node, Signal, ask_leader, for_both, set_at_leader, signal, stable_trio, trio, wait_for,
    wait_until,
};

for_both! {
    #[slow] what_was_taken_is_answered_and_kept;
    a_leader_that_ends_hands_over_and_nobody_waits_for_an_election;
    #[slow] who_cannot_be_answered_is_told_so_in_time;
}

fn what_was_taken_is_answered_and_kept(protocol: &str) {
    let mut node = Node::temporary(1);
    node.found(protocol);
    for (name, sent) in [("TERM", Signal::TERM), ("INT", Signal::INT)] {
        node.start_and_lead();
        let mut idle = node.connect();
        assert_eq!(idle.call(&["PING"]), "+PONG");
        let mut client = node.connect();
        assert_eq!(client.call(&["FLUSHALL"]), "+OK");
        for number in 0..2000 {
            client.push(&["SET", &format!("{name}{number}"), "x"]);
        }
        signal(&node, sent);
        let mut answers = 0;
        loop {
            match client.answer().as_str() {
                "+OK" => answers += 1,
                "" => break,
                other => panic!("{other}"),
            }
        }
        assert_eq!(idle.answer(), "");
        assert_eq!(node.process.expect_exit().code(), Some(0), "{}", node.log());
        assert!(node.log().contains("all clients are answered"));
        node.start_and_lead();
        // Each that was taken is answered, and none but those took place.
        let mut client = node.connect();
        // Only a read waits for what was acknowledged before.
        assert_eq!(client.call(&["GET", "none"]), "null");
        let keys = client.call(&["DBSIZE"]);
        assert_eq!(keys, format!(":{answers}"));
        node.end();
    }
}

fn a_leader_that_ends_hands_over_and_nobody_waits_for_an_election(protocol: &str) {
    let nodes = stable_trio(protocol, &[]);
    let (first, _client) = set_at_leader(&nodes, "a", "1");
    let timeouts = |node: &Node| node.log().matches("now PreCandidate").count();
    let before = Vec::from_iter(nodes.iter().map(timeouts));
    signal(&nodes[first], Signal::TERM);
    assert_eq!(
        nodes[first].process.expect_exit().code(),
        Some(0),
        "{}",
        nodes[first].log()
    );
    let log = nodes[first].log();
    // It knew the next leader before it ended.
    let rest = [(first + 1) % 3, (first + 2) % 3];
    let leads =
        |index: &usize| log.contains(&format!("node {} leads from now on", nodes[*index].id));
    assert!(rest.iter().any(leads), "{log}");
    // Not because anybody missed it.
    for index in rest {
        let node = &nodes[index];
        assert_eq!(timeouts(node), before[index], "{}", node.log());
    }
    assert_eq!(ask_leader(&nodes, &["GET", "a"]), "1");
}

/// A leader that has lost its majority, with a write that cannot be decided.
fn stranded(nodes: &mut [Node]) -> (usize, Client) {
    wait_for("a write that the leader takes before it steps down", || {
        let (first, mut client) = set_at_leader(nodes, "a", "1");
        let others = [(first + 1) % 3, (first + 2) % 3];
        others.iter().for_each(|index| nodes[*index].kill());
        client.push(&["SET", "a", "2"]);
        if nodes[first].leads() && !client.is_answered_within(Duration::from_millis(20)) {
            return Some((first, client));
        }
        others.iter().for_each(|index| nodes[*index].start());
        None
    })
}

fn who_cannot_be_answered_is_told_so_in_time(protocol: &str) {
    let mut nodes = trio(protocol);
    let (first, mut client) = stranded(&mut nodes);
    // A client that never reads keeps nobody from ending.
    let mut deaf = nodes[first].connect();
    let value = "v".repeat(100_000);
    (0..20).for_each(|_| deaf.push(&["ECHO", &value]));
    std::thread::sleep(Duration::from_millis(100));
    signal(&nodes[first], Signal::TERM);
    let address = nodes[first].client;
    wait_until("no new clients", || Client::connect(address).is_none());
    // Not only when there is nobody any more who could let them in.
    let log = nodes[first].log();
    assert!(!log.contains("could not be answered in time"), "{log}");
    let answer = client.answer();
    assert!(answer.starts_with("-UNCERTAIN "), "{answer}");
    assert_eq!(client.answer(), "");
    let code = nodes[first].process.expect_exit().code();
    assert_eq!(code, Some(0), "{}", nodes[first].log());
    drop(deaf);
}

#[slow]
#[test]
fn a_second_signal_ends_at_once() {
    let mut nodes = trio("raft");
    let (first, mut client) = stranded(&mut nodes);
    signal(&nodes[first], Signal::TERM);
    wait_until("the first signal", || {
        nodes[first].log().contains("SIGTERM: ending")
    });
    signal(&nodes[first], Signal::TERM);
    let code = nodes[first].process.expect_exit().code();
    assert_eq!(code, Some(1));
    assert!(nodes[first].log().contains("SIGTERM again"));
    // At the end of the drain it would have been told `UNCERTAIN`.
    assert_eq!(client.answer(), "");
}
