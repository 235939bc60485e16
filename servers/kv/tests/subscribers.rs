//! Subscribers and watchers in a group. `recorded.rs` has the replies of their commands.

use crate::metrics::sample;
use crate::support::{
    Client, Node, Signal, for_both, form_group, free_addresses, leader, signal, trio, wait_for,
    wait_for_leader, wait_until,
};

for_both! {
    #[slow] a_watcher_goes_on_at_another_node_and_misses_nothing;
    #[slow] a_watcher_is_told_when_the_history_does_not_reach_so_far;
    #[slow] a_key_that_expires_is_told_of_without_a_write;
    #[slow] a_node_that_starts_does_not_publish_its_log_again;
}

/// Lets the leader answer a request that may be repeated.
fn ask(nodes: &[Node], words: &[&str]) -> String {
    wait_for("a leader that answers", || {
        let reply = nodes[leader(nodes)?].call(words);
        (!reply.starts_with('-')).then_some(reply)
    })
}

pub(crate) fn subscribe(node: &Node, verb: &str, name: &str) -> Client {
    let (client, reply) = wait_for("a node that has caught up", || {
        let mut client = node.connect();
        let reply = client.call(&[verb, name]);
        (!reply.starts_with("-LOADING ")).then_some((client, reply))
    });
    assert_eq!(reply, format!("{verb}\n{name}\n:1"));
    client
}

/// The next message of a watcher: its place, and its key and event.
pub(crate) fn hear(client: &mut Client) -> (String, String) {
    let text = client.answer();
    let (head, message) = text.rsplit_once('\n').unwrap();
    let (place, event) = message.split_once(' ').unwrap();
    let (_, key) = head.rsplit_once("__:").unwrap();
    (place.to_owned(), format!("{key} {event}"))
}

fn a_watcher_goes_on_at_another_node_and_misses_nothing(protocol: &str) {
    let mut nodes = trio(protocol);
    let first = wait_for_leader(&nodes);
    let [second, third] = [1, 2].map(|step| (first + step) % 3);
    let [mut lost, mut steady] =
        [first, second].map(|node| subscribe(&nodes[node], "psubscribe", "__changes@now__:app:*"));
    assert_eq!(hear(&mut lost).1, " current");
    assert_eq!(hear(&mut steady).1, " current");
    let mut listener = subscribe(&nodes[third], "subscribe", "news");
    ask(
        &nodes,
        &["MSETNX", "app:a", "1", "other", "2", "app:b", "3"],
    );
    // The connection breaks between two changes of one entry.
    let last = hear(&mut lost);
    assert_eq!(last.1, "app:a set");
    assert_eq!(hear(&mut steady), last);
    ask(&nodes, &["SET", "app:a", "not taken", "NX"]);
    ask(
        &nodes,
        &[
            "EVAL",
            "redis.call('hsetnx', 'app:h', 'f', 1) redis.call('publish', 'news', 'hello')",
            "0",
        ],
    );
    assert_eq!(listener.answer(), "message\nnews\nhello");
    nodes[first].kill();
    ask(&nodes, &["DEL", "app:a"]);
    let expected = [(); 3].map(|()| hear(&mut steady));
    assert_eq!(
        expected.clone().map(|(_, event)| event),
        ["app:b set", "app:h hset", "app:a del"]
    );
    // A node that starts again finds the same changes in its log.
    nodes[first].start();
    for node in [third, first] {
        let mut watcher = subscribe(
            &nodes[node],
            "psubscribe",
            &format!("__changes@{}__:app:*", last.0),
        );
        let heard = core::iter::repeat_with(|| hear(&mut watcher));
        let changes = heard.filter(|(_, event)| event != " current");
        assert!(changes.take(3).eq(expected.clone()));
    }
    let mut watcher = subscribe(
        &nodes[third],
        "subscribe",
        &format!("__changes@{}__:app:b", expected[2].0),
    );
    assert_eq!(hear(&mut watcher).1, "app:b current");
    ask(
        &nodes,
        &[
            "PUBLISH",
            &format!("__changes@{}__:app:b", expected[2].0),
            "1-1 set",
        ],
    );
    ask(&nodes, &["FLUSHALL"]);
    assert_eq!(hear(&mut watcher).1, "app:b flushall");
}

fn a_watcher_is_told_when_the_history_does_not_reach_so_far(protocol: &str) {
    let mut nodes: Vec<Node> = (1..=3).map(Node::temporary).collect();
    nodes.iter_mut().for_each(|node| node.window = Some("4"));
    form_group(protocol, &mut nodes);
    let first = wait_for_leader(&nodes);
    let stopped = nodes.remove((first + 1) % 3);
    let mut watcher = subscribe(&stopped, "subscribe", "__changes@now__:key");
    let mut listener = subscribe(&stopped, "subscribe", "news");
    let (start, _) = hear(&mut watcher);
    signal(&stopped, Signal::STOP);
    let long = "k".repeat(256 * 1024);
    for _ in 0..96 {
        ask(&nodes, &["SET", &long, "1"]);
    }
    let mut late = subscribe(&nodes[0], "subscribe", &format!("__changes@{start}__:key"));
    assert_eq!(hear(&mut late).1, "key missed");
    // The log does not reach back to this node either, so it gets a snapshot.
    crate::growth::drop_log(&nodes, &stopped);
    signal(&stopped, Signal::CONT);
    assert_eq!(hear(&mut watcher).1, "key missed");
    assert_eq!(listener.answer(), "", "cut off");
    nodes.push(stopped);
    ask(&nodes, &["SET", "key", "1"]);
    assert_eq!(hear(&mut late).1, "key set");
}

fn a_key_that_expires_is_told_of_without_a_write(protocol: &str) {
    let node = Node::alone(protocol);
    let mut listener = subscribe(&node, "subscribe", "__keyevent@0__:expired");
    assert_eq!(node.call(&["SET", "lock", "me", "PX", "20"]), "+OK");
    assert_eq!(listener.answer(), "message\n__keyevent@0__:expired\nlock");
}

fn a_node_that_starts_does_not_publish_its_log_again(protocol: &str) {
    let mut nodes = trio(protocol);
    ask(&nodes, &["PUBLISH", "news", "old"]);
    nodes.iter_mut().for_each(Node::kill);
    // Alone it cannot know what is committed.
    nodes[0].start();
    let mut listener = nodes[0].connect();
    listener.push(&["SUBSCRIBE", "news"]);
    nodes[1..].iter_mut().for_each(Node::start);
    while listener.answer().starts_with("-LOADING ") {
        listener = nodes[0].connect();
        listener.push(&["SUBSCRIBE", "news"]);
    }
    ask(&nodes, &["PUBLISH", "news", "new"]);
    assert_eq!(listener.answer(), "message\nnews\nnew");
}

#[slow]
#[test]
fn a_subscriber_that_does_not_read_is_cut_off_and_the_others_go_on() {
    let node = Node::alone("raft");
    let mut deaf = subscribe(&node, "subscribe", "news");
    // Each message comes to it many times.
    let patterns: Vec<String> = (1..=63).map(|len| "*".repeat(len)).collect();
    let words = patterns.iter().map(String::as_str);
    deaf.push(&["PSUBSCRIBE"].into_iter().chain(words).collect::<Vec<_>>());
    patterns.iter().for_each(|_| drop(deaf.answer()));
    let mut listener = subscribe(&node, "subscribe", "news");
    let (mut client, long) = (node.connect(), "m".repeat(256 * 1024));
    wait_until("one subscriber", || {
        let count = client.call(&["PUBLISH", "news", &long]);
        assert!(listener.answer().ends_with(&long));
        count == ":1"
    });
    assert_eq!(client.call(&["PUBSUB", "NUMPAT"]), ":0");
}

#[slow]
#[test]
fn a_node_without_its_group_does_not_keep_subscribers_waiting_for_ever() {
    let mut nodes = trio("raft");
    nodes.iter_mut().for_each(Node::kill);
    let [metrics] = free_addresses();
    nodes[0].options = vec!["--metrics".into(), metrics.to_string()];
    nodes[0].start();
    let mut client = nodes[0].connect();
    assert!(client.call(&["SUBSCRIBE", "news"]).starts_with("-LOADING "));
    assert_eq!(client.answer(), "", "closed");
    // A subscriber that waits must not keep the engine turning. Timers ask for some hundred turns.
    let turns = wait_for("metrics", || sample(metrics, "kv_turns_total"));
    assert!((1.0..2_000.0).contains(&turns), "{turns} turns");
}

#[slow]
#[test]
fn a_request_that_takes_many_turns_confirms_each_name_once() {
    let node = Node::alone("raft");
    let names: Vec<String> = (0..20_000).map(|number| number.to_string()).collect();
    let mut client = node.connect();
    let words = ["SUBSCRIBE"]
        .into_iter()
        .chain(names.iter().map(String::as_str));
    client.push(&words.collect::<Vec<_>>());
    for (name, count) in names.iter().zip(1..) {
        assert_eq!(client.answer(), format!("subscribe\n{name}\n:{count}"));
    }
    assert_eq!(client.call(&["PING"]), "pong\n");
}

#[slow]
#[test]
fn a_watcher_without_a_place_is_refused_and_one_of_another_group_has_missed_something() {
    let node = Node::alone("raft");
    for name in ["__changes@", "__changes@17__:key", "__changes@-1-1__:key"] {
        let reply = node.call(&["SUBSCRIBE", "news", name]);
        assert!(reply.starts_with("-ERR a watcher subscribes to"), "{reply}");
    }
    let mut watcher = subscribe(&node, "subscribe", "__changes@99999-1__:key");
    assert_eq!(hear(&mut watcher).1, "key missed");
}

#[slow]
#[test]
fn a_history_longer_than_a_subscribers_buffer_comes_in_parts() {
    let node = Node::alone("raft");
    let (place, _) = hear(&mut subscribe(&node, "subscribe", "__changes@now__:k"));
    let mut client = node.connect();
    let words = [&["MSET"][..], &["k", "v"].repeat(3_000)].concat();
    assert_eq!(client.call(&words), "+OK");
    // Each message repeats the name twice: 48 MB in all.
    let name = format!("__changes@{}{place}__:*", "0".repeat(8_000));
    let mut watcher = subscribe(&node, "psubscribe", &name);
    assert_eq!(client.call(&["DEL", "k"]), ":1");
    for number in 1..=3_000 {
        assert!(hear(&mut watcher).0.ends_with(&format!("-{number}")));
    }
    assert_eq!(
        [(); 2].map(|()| hear(&mut watcher).1),
        ["k del", " current"]
    );
    assert_eq!(client.call(&["SET", "k", "v"]), "+OK");
    assert_eq!(hear(&mut watcher).1, "k set");
}

#[slow]
#[test]
fn the_subscriptions_of_one_client_take_at_most_32_mib() {
    let node = Node::alone("raft");
    let mut client = node.connect();
    for number in 10..42 {
        let name = format!("{number}{}", "n".repeat(1024 * 1024 - 256 - 2));
        assert!(client.call(&["SUBSCRIBE", &name]).starts_with("subscribe"));
    }
    assert!(
        client
            .call(&["SUBSCRIBE", "n"])
            .starts_with("-ERR there is no room")
    );
}
