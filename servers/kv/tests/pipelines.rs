//! Clients that send everything before they read anything, and requests with very many words.

use crate::support::{Node, assert_says, for_both};

for_both! { #[slow] whoever_reads_late_gets_all_answers_and_long_requests_are_taken; }

/// More than the sockets and a megabyte hold.
const COUNT: usize = 300_000;

fn whoever_reads_late_gets_all_answers_and_long_requests_are_taken(protocol: &str) {
    let node = Node::alone(protocol);
    let mut client = node.connect();
    let value = "v".repeat(100);
    assert_eq!(client.call(&["SET", "k", &value]), "+OK");
    client.send(&b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n".repeat(COUNT));
    (0..COUNT).for_each(|_| assert_eq!(client.answer(), value));

    let keys: Vec<String> = (0..20_000).map(|number| format!("key{number}")).collect();
    let keys = Vec::from_iter(keys.iter().map(String::as_str));
    let mut call = |command| client.call(&[&[command], &keys[..]].concat());
    assert_eq!(call("MSET"), "+OK");
    assert_eq!(call("DEL"), ":10000");

    client.send(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$16777217\r\n");
    assert_says(client.answer(), "at most 16777216 bytes");
}
