//! Shards authenticate each other as members do.

use std::fs;

use super::{Authority, call, found, node, wait_for_line};
use crate::support::{Node, wait_for, wait_until};

#[slow]
#[test]
fn only_a_group_with_certificates_of_the_authority_becomes_a_shard() {
    let root = tempfile::tempdir().unwrap();
    let [ours, theirs] = ["ours", "theirs"].map(|name| Authority::new(root.path(), name));
    // The foreign node trusts both authorities, so it is the shard that has to refuse.
    let mut foreign = theirs.sign("node-3.kv");
    foreign.authority = root.path().join("both.pem");
    let both = [&ours, &theirs].map(|it| fs::read(it.certificate()).unwrap());
    fs::write(&foreign.authority, both.concat()).unwrap();
    let all = [
        (4, ours.sign("node-4.kv")),
        (2, ours.sign("node-2.kv")),
        (3, foreign),
    ];
    let [one, two, stranger] = all.map(|(id, files)| {
        let mut node = node(root.path(), id, &files);
        found(&mut node);
        node
    });
    let until = |node: &Node, words: &[&str], part: &str| {
        wait_for(part, || {
            call(node.client, &ours, words)
                .ok()
                .filter(|said| said.contains(part))
        })
    };
    until(&one, &["SHARD", "CREATE"], "+OK");
    let status = until(&one, &["SHARD", "STATUS"], "cluster:");
    let cluster = status
        .lines()
        .find_map(|line| line.strip_prefix("cluster:"))
        .unwrap();
    let join = ["SHARD", "JOIN", cluster, &format!("4@{}", one.peer)];

    let plain = Node::alone("raft");
    wait_until("a refusal", || {
        plain
            .call(&join)
            .contains("only one of the two nodes uses TLS")
    });
    wait_for("a refusal", || {
        call(stranger.client, &theirs, &join)
            .ok()
            .filter(|said| said.contains("cannot reach"))
    });
    wait_for_line(&one, "it says that it is a shard, but");

    until(&two, &join, ":2");
    until(&one, &["SET", "a", "secret"], "+OK");
    until(&one, &["SHARD", "MOVE", "2", "15495", "0"], "+OK");
    until(&two, &["GET", "a"], "secret");
}
