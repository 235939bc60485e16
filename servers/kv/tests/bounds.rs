//! The bounds on requests, replies, log entries and memory.

mod batches;
mod bits;
mod crowding;
mod dump;
mod entries;
mod limits;
mod long;
mod quota;
mod sums;
mod worst;

use crate::support::{Client, Node, in_shell};

/// Encodes a request. In its text `ab^3` is the word `ababab`, and `a,b#2` the words `a b a b`.
fn request(text: &str) -> Vec<u8> {
    fn counted(text: &str, sign: char) -> (&str, usize) {
        text.rsplit_once(sign)
            .map_or((text, 1), |(part, count)| (part, count.parse().unwrap()))
    }
    let (mut len, mut body) = (0, Vec::new());
    for group in text.split(' ') {
        let ((words, times), mut once) = (counted(group, '#'), Vec::new());
        for word in words.split(',') {
            // `~` joins the parts of one word, and `%` is a blank in it.
            let parts = word.split('~').map(|part| counted(part, '^'));
            let word: String = parts
                .map(|(part, times)| part.replace('%', " ").repeat(times))
                .collect();
            once.extend_from_slice(format!("${}\r\n{word}\r\n", word.len()).as_bytes());
            len += times;
        }
        body.extend_from_slice(&once.repeat(times));
    }
    [format!("*{len}\r\n").as_bytes(), &body].concat()
}

fn say(client: &mut Client, text: &str) -> String {
    repeat(client, text, 1)
}

/// Sends a request many times at once, and returns the last reply.
fn repeat(client: &mut Client, text: &str, times: usize) -> String {
    client.send(&request(text).repeat(times));
    (0..times).fold(String::new(), |_, _| client.answer())
}

/// The same in a transaction.
fn transact(client: &mut Client, text: &str, times: usize) -> String {
    say(client, "MULTI");
    repeat(client, text, times);
    say(client, "EXEC")
}

#[track_caller]
fn check(reply: &str, part: &str) {
    assert!(reply.contains(part), "expected {part}, got {reply:.200}");
}

/// A lone leader that the system ends if it takes more memory, or two minutes of CPU time.
fn capped(mebibytes: usize) -> Node {
    let mut node = Node::temporary(1);
    node.found("raft");
    let limits = format!(
        "ulimit -c 0; ulimit -d {}; ulimit -t 120;",
        mebibytes * 1024
    );
    node.start_as(in_shell(&limits), &[]);
    node.wait_to_lead();
    node
}

fn number(node: &Node, field: &str) -> usize {
    node.field(field).unwrap().parse().unwrap()
}
