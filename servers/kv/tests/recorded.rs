//! Scripts and subscriptions are answered byte for byte as `recorded.txt` has it from redis-server 7.0.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::support::{Client, Node, wait_for};

/// Plays the file on two connections, and returns the lines that are answered otherwise.
fn differences(mut clients: [Client; 2]) -> String {
    let mut found = String::new();
    let lines = include_str!("recorded.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (request, expected) = line.split_once(" => ").unwrap();
        let (client, words) = match request.strip_prefix("2:") {
            Some(words) => (&mut clients[1], words),
            None => (&mut clients[0], request),
        };
        if words.trim() != "..." {
            client.send(format!("{words}\r\n").as_bytes());
        }
        let reply = client.raw_answer();
        let is_same = match expected.strip_suffix("...") {
            Some(beginning) => reply.starts_with(beginning),
            None => reply == expected,
        };
        if !is_same {
            found += &format!("{line}\n  but {reply}\n");
        }
    }
    found
}

#[test]
fn replies_are_those_of_redis() {
    let node = Node::alone("raft");
    let found = differences([node.connect(), node.connect()]);
    assert!(found.is_empty(), "{found}");
}

#[test]
#[ignore = "cargo xtask clients: needs redis-server 7.0"]
fn redis_answers_as_recorded() {
    let root = tempfile::tempdir().unwrap();
    let node = redis_server(root.path());
    let found = differences([node.connect(), node.connect()]);
    assert!(found.is_empty(), "{found}");
}

/// A running redis-server as a node, which ends its process when it is dropped.
pub(crate) fn redis_server(root: &Path) -> Node {
    let (node, mut server) = (Node::new(root, 9), Command::new("redis-server"));
    let (host, port) = (node.client.ip().to_string(), node.client.port().to_string());
    // It checks timeouts only a limited number of times per second.
    server.args([
        "--bind", &host, "--port", &port, "--hz", "500", "--save", "",
    ]);
    server.current_dir(root).stdout(Stdio::null());
    node.process.start(&mut server).unwrap();
    wait_for("redis-server", || Client::connect(node.client));
    node
}
