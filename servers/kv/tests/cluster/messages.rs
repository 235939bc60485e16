//! Published messages reach the other shard once, or its subscribers are disconnected.

use super::health::shards;
use super::{add, cluster};
use crate::subscribers::subscribe;
use crate::support::{
    Client, Node, Signal, ask_leader, for_both, group, leader, signal, wait_for, wait_for_leader,
    wait_until,
};

for_both! {
    #[slow] messages_survive_the_failure_of_either_shards_leader;
}

fn unite(a: &Node, b: &Node) {
    for line in ["create", &add(b)] {
        cluster(a, line);
    }
}

/// Checks that the messages come in order and once. Says whether all came before the connection
/// was closed, which a slow machine may cause.
fn hears(listener: &mut Client, messages: impl IntoIterator<Item = String>) -> bool {
    messages.into_iter().all(|message| {
        let heard = listener.answer();
        assert!(heard.is_empty() || heard == format!("message\nnews\n{message}"));
        !heard.is_empty()
    })
}

/// A subscriber that has heard a message of the other shard, so both logs number messages.
fn listen(node: &Node, publishers: &[Node]) -> Client {
    wait_for("a first message", || {
        let mut listener = subscribe(node, "subscribe", "news");
        let mut client = publishers[leader(publishers)?].connect();
        let mark = client.call(&["CLIENT", "ID"]);
        (client.call(&["PUBLISH", "news", &mark]) == ":0").then_some(())?;
        let mut heard = core::iter::repeat_with(|| listener.answer());
        let last = heard.find(|it| it.is_empty() || it.ends_with(&format!("\n{mark}")))?;
        (!last.is_empty()).then_some(listener)
    })
}

#[slow]
#[test]
fn a_burst_waits_for_a_slow_shard_and_arrives_whole() {
    let root = tempfile::tempdir().unwrap();
    let [a, b] = &["a", "b"].map(|name| [group(root.path(), name, "raft")]);
    unite(&a[0], &b[0]);
    let messages = || (0..150).map(|number| format!("{number}{}", "x".repeat(100_000)));
    wait_until("a whole burst", || {
        let (mut listener, mut client) = (listen(&b[0], a), a[0].connect());
        signal(&b[0], Signal::STOP);
        let mut rest = messages();
        // The publisher is made to wait.
        let has_waited = rest.any(|message| {
            client.push(&["PUBLISH", "news", &message]);
            let is_answered = client.is_answered_within(core::time::Duration::from_secs(1));
            !(is_answered && client.answer() == ":0")
        });
        signal(&b[0], Signal::CONT);
        rest.for_each(|message| client.push(&["PUBLISH", "news", &message]));
        hears(&mut listener, messages()) && has_waited
    });
}

fn messages_survive_the_failure_of_either_shards_leader(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let mut shards = shards(root.path(), protocol, &[]);
    // Until a shard has learned of the other's new members, it can reach only their first node.
    let nodes = shards.as_flattened();
    wait_until("all nodes to know each other", || {
        let known = |node: &Node| node.connect().call(&["CLUSTER", "NODES"]).lines().count();
        nodes.iter().all(|node| known(node) == nodes.len())
    });
    wait_for("a round without a disconnect", || {
        let leaders = [leader(&shards[0])?, leader(&shards[1])?];
        let [a, b] = &mut shards;
        a.rotate_left(leaders[0]);
        b.rotate_left(leaders[1]);
        let (mut listener, mut client) = (listen(&b[1], a), a[0].connect());
        let mut publish = |numbers: core::ops::Range<u32>| {
            let replies = numbers.map(|it| client.call(&["PUBLISH", "news", &it.to_string()]));
            Vec::from_iter(replies).iter().all(|it| it == ":0")
        };
        // The first batches are in flight, and the later ones only in the publisher's shard.
        let mut is_acknowledged = publish(0..20);
        b[0].kill();
        is_acknowledged &= publish(20..40);
        a[0].kill();
        ask_leader(a, &["DBSIZE"]);
        let last = wait_for_leader(a);
        is_acknowledged &= a[last].call(&["PUBLISH", "news", "40"]) == ":0";
        let is_whole = is_acknowledged && hears(&mut listener, (0..=40).map(|it| it.to_string()));
        if !is_whole {
            a[0].start();
            b[0].start();
        }
        is_whole.then_some(())
    });
}

#[slow]
#[test]
fn a_subscriber_that_missed_messages_is_disconnected() {
    let root = tempfile::tempdir().unwrap();
    let [a, b] = &["a", "b"].map(|name| [group(root.path(), name, "raft")]);
    unite(&a[0], &b[0]);
    let mut listener = listen(&b[0], a);
    signal(&b[0], Signal::STOP);
    // The last ones are answered once the shard is given up.
    for _ in 0..24 {
        ask_leader(a, &["PUBLISH", "other", &"x".repeat(400_000)]);
    }
    assert_ne!(a[0].field("shard_lost_messages_total").unwrap(), "0");
    signal(&b[0], Signal::CONT);
    assert_eq!(listener.answer(), "");
    listen(&b[0], a);
}

#[slow]
#[test]
fn a_first_message_lost_in_a_restart_disconnects_subscribers() {
    let root = tempfile::tempdir().unwrap();
    let [mut a, b] = ["a", "b"].map(|name| [group(root.path(), name, "raft")]);
    a[0].end();
    a[0].window = Some("4");
    a[0].start();
    a[0].connect();
    unite(&a[0], &b[0]);
    let mut listener = subscribe(&b[0], "subscribe", "news");
    signal(&b[0], Signal::STOP);
    ask_leader(&a, &["PUBLISH", "news", "first"]);
    // The message leaves the window, so the next start does not find it.
    for _ in 0..40 {
        ask_leader(&a, &["SET", "a", &"x".repeat(200_000)]);
    }
    a[0].end();
    a[0].start();
    signal(&b[0], Signal::CONT);
    assert_eq!(listener.answer(), "");
}
