//! Finds and asks a group's leader. On a busy machine an election can happen at any moment.

use super::{Client, Node, wait_for};

/// Which of the nodes leads.
pub fn leader(nodes: &[Node]) -> Option<usize> {
    nodes.iter().position(Node::leads)
}

fn view(node: &Node) -> Option<(String, String)> {
    node.field("raft_term").zip(node.field("raft_leader_id"))
}

/// Waits until all of the nodes follow one leader in one term, and says which.
#[track_caller]
pub fn settled_leader(nodes: &[Node]) -> usize {
    wait_for("a leader that all follow", || {
        let leading = leader(nodes)?;
        let own = view(&nodes[leading])?;
        let is_shared = nodes.iter().all(|node| view(node).as_ref() == Some(&own));
        (is_shared && nodes[leading].leads()).then_some(leading)
    })
}

/// Repeats `observe`, which gets the leader's index, until no election has disturbed it. Returns
/// that index and the result, for the caller to assert on.
#[track_caller]
pub fn with_one_leader<T>(nodes: &[Node], mut observe: impl FnMut(usize) -> T) -> (usize, T) {
    wait_for("a time without an election", || {
        let leading = settled_leader(nodes);
        let before = view(&nodes[leading]);
        let observed = observe(leading);
        let is_same = nodes.iter().all(|node| view(node) == before);
        (is_same && nodes[leading].leads()).then_some((leading, observed))
    })
}

/// What a client that asks the wrong node, or at the wrong time, is told.
pub fn is_excuse(answer: &str) -> bool {
    let words = ["-MOVED ", "-CLUSTERDOWN ", "-TRYAGAIN ", "-UNCERTAIN "];
    words.iter().any(|word| answer.starts_with(word))
}

#[track_caller]
fn call_leader(nodes: &[Node], words: &[&str]) -> (usize, Client, String) {
    wait_for("an answer of the leader", || {
        let leading = leader(nodes)?;
        let mut client = nodes[leading].connect();
        let answer = client.call(words);
        (!is_excuse(&answer)).then_some((leading, client, answer))
    })
}

/// The reply of the current leader. An election can end a term while a write is in flight, so a
/// write may be applied twice.
#[track_caller]
pub fn ask_leader(nodes: &[Node], words: &[&str]) -> String {
    call_leader(nodes, words).2
}

/// Sets a key. Returns the index of the leader that has done it, and the connection to it.
#[track_caller]
pub fn set_at_leader(nodes: &[Node], key: &str, value: &str) -> (usize, Client) {
    let (leading, client, answer) = call_leader(nodes, &["SET", key, value]);
    assert_eq!(answer, "+OK");
    (leading, client)
}

/// Removes a member.
#[track_caller]
pub fn remove(nodes: &[Node], id: u64) {
    let (id, mut was_uncertain) = (id.to_string(), false);
    wait_for("the removal", || {
        let mut client = nodes[leader(nodes)?].connect();
        let answer = client.call(&["RAFT.NODE", "REMOVE", &id]);
        if answer == "+OK" || (was_uncertain && answer.ends_with("is no member")) {
            return Some(());
        }
        was_uncertain |= answer.starts_with("-UNCERTAIN ");
        // A starved voter seems to be down.
        let is_unwise = answer.starts_with("-ERR of the voters after this change");
        assert!(is_excuse(&answer) || is_unwise, "{answer}");
        None
    });
}
