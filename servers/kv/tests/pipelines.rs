//! Clients that send everything before they read anything, and requests with very many words.

use crate::support::{Client, Node, for_both};

for_both! { #[slow] whoever_reads_late_gets_all_answers_and_long_requests_are_taken; }

/// More than the sockets and a megabyte hold.
const COUNT: usize = 300_000;

fn whoever_reads_late_gets_all_answers_and_long_requests_are_taken(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let node = Node::alone(root.path(), protocol);
    let mut client = node.connect();
    let value = "v".repeat(100);
    assert_eq!(client.call(&["SET", "k", &value]), "+OK");
    client.send(&b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n".repeat(COUNT));
    (0..COUNT).for_each(|_| assert_eq!(client.answer(), value));

    let keys: Vec<String> = (0..20_000).map(|number| format!("key{number}")).collect();
    let words = |command, keys: &[String]| {
        let words = [command].into_iter().chain(keys.iter().map(String::as_str));
        words.map(str::to_owned).collect::<Vec<String>>()
    };
    let call = |client: &mut Client, words: Vec<String>| {
        client.call(&words.iter().map(String::as_str).collect::<Vec<&str>>())
    };
    assert_eq!(call(&mut client, words("MSET", &keys)), "+OK");
    assert_eq!(call(&mut client, words("DEL", &keys)), ":10000");

    client.send(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$16777217\r\n");
    let refused = client.answer();
    assert!(refused.contains("at most 16777216 bytes"), "{refused}");
}
