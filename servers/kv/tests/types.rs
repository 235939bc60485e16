//! The value types: their commands, and their form in the log, snapshots and backups.
//!
//! `differences.py` compares the replies to random commands with a running redis-server.

mod lists;
mod map;
mod pops;
mod queue;
mod random;
mod sorted_sets;
mod waiting;

use resp::reply::Reply;

use crate::support::{Client, Node, for_both, wait_for};

for_both! {
    #[slow] hashes_and_streams_answer_as_in_redis_alone_and_in_a_transaction;
    #[slow] a_change_to_a_watched_collection_stops_a_transaction;
}

/// Requests and their replies.
fn talk() -> impl Iterator<Item = (&'static str, &'static str)> {
    pairs(include_str!("types/talk.txt"))
}

fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = text.lines();
    let mut lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    core::iter::from_fn(move || Some((lines.next()?, lines.next()?.trim())))
}

/// A reply on one line, with its lists in brackets.
fn show(reply: &Reply<'_>) -> String {
    match reply {
        Reply::Array(items) => {
            let items: Vec<String> = items.iter().map(show).collect();
            format!("[{}]", items.join(" "))
        }
        other => other.to_string(),
    }
}

/// Sends requests, which are separated by commas, in one piece.
fn push(client: &mut Client, requests: &str) {
    let mut out = Vec::new();
    for request in requests.split(", ") {
        let words: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
        resp::encode::request(&mut out, words.into_iter());
    }
    client.send(&out);
}

fn say(client: &mut Client, request: &str) -> String {
    push(client, request);
    client.answer_as(show)
}

/// Asks until the reply has this in it.
#[track_caller]
fn wait_until(client: &mut Client, request: &str, part: &str) {
    wait_for(part, || say(client, request).contains(part).then_some(()));
}

fn hashes_and_streams_answer_as_in_redis_alone_and_in_a_transaction(protocol: &str) {
    let node = Node::alone(protocol);
    let mut client = node.connect();
    for (request, reply) in talk() {
        assert_eq!(say(&mut client, request), reply, "{request}");
    }
    assert_eq!(say(&mut client, "FLUSHALL"), "+OK");
    // A request that is not understood would end the transaction.
    let understood = || talk().filter(|(request, _)| map::is_understood(request));
    assert_eq!(say(&mut client, "MULTI"), "+OK");
    for (request, _) in understood() {
        assert_eq!(say(&mut client, request), "+QUEUED", "{request}");
    }
    let replies: Vec<&str> = understood().map(|(_, reply)| reply).collect();
    assert_eq!(say(&mut client, "EXEC"), format!("[{}]", replies.join(" ")));

    // New ids come from the clock also in a transaction, and nothing waits there.
    let before: u64 = client
        .call(&["TIME"])
        .lines()
        .next()
        .unwrap()
        .parse()
        .unwrap();
    push(
        &mut client,
        "MULTI, XADD new * a 1, XREAD BLOCK 0 STREAMS new $, EXEC",
    );
    let replies = [(); 4].map(|()| client.answer());
    let (id, read) = replies[3].split_once('\n').unwrap();
    let millis: u64 = id.strip_suffix("-0").unwrap().parse().unwrap();
    assert!(millis / 1000 >= before && read == "null", "{replies:?}");
}

fn a_change_to_a_watched_collection_stops_a_transaction(protocol: &str) {
    let node = Node::alone(protocol);
    let (mut client, mut other) = (node.connect(), node.connect());
    for (request, is_a_change) in [
        ("HSET h a 1", true),
        ("HSETNX h a 2", false),
        ("HDEL h b", false),
        ("HDEL h a", true),
        ("XGROUP CREATE s g 0 MKSTREAM", true),
        ("XADD s 1 a 1", true),
        ("XREADGROUP GROUP g ann STREAMS s >", false),
        ("XACK s g 1", false),
        ("XTRIM s MAXLEN 1", false),
        ("XTRIM s MAXLEN 0", true),
        ("RPUSH l a", true),
        ("LREM l 0 b", false),
        ("LPOP l", true),
        ("SADD m a", true),
        ("SADD m a", false),
        ("SPOP m", true),
        ("ZADD z 1 a", true),
        ("ZADD z 1 a", false),
        ("ZADD z 2 a", true),
    ] {
        assert_eq!(say(&mut client, "WATCH h s l m z"), "+OK");
        say(&mut other, request);
        push(&mut client, "MULTI, SET done 1, EXEC");
        let [.., executed] = [(); 3].map(|()| client.answer());
        assert_eq!(executed == "null", is_a_change, "{request}: {executed}");
    }
}
