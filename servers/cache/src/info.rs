//! A node's status report on itself and its peers: `INFO` and `CACHE.NODES`.

use std::fmt::Write;

use crate::node::Node;

/// Facts about this node, in the form of Redis: `name:value`, a line each.
pub fn text(node: &Node) -> String {
    let gone = node.gone();
    let counters = &node.counters;
    let settings = node.settings();
    let mut text = String::from("# Server\r\nredis_version:7.0.0\r\nredis_mode:standalone\r\n");
    let facts = [
        ("# Memory\r\nused_memory", node.bytes() as u64),
        ("maxmemory", settings.memory as u64),
        ("# Stats\r\nkeyspace_hits", counters.hits.get()),
        ("keyspace_misses", counters.misses.get()),
        ("expired_keys", gone.expired),
        ("evicted_keys", gone.evicted),
        ("# Cache\r\ncache_id", settings.id.into()),
        ("cache_epoch", node.epoch()),
        ("cache_replicas", settings.replicas as u64),
        ("cache_keys", node.len() as u64),
        // Tasks that clients gave to this node, and tasks that it did, for them or for others.
        ("cache_asked", counters.asked.get()),
        ("cache_done", counters.done.get()),
        // Reads that it answered with a value that another node lent, and keys that it lends.
        ("cache_lent_reads", counters.lent.get()),
        ("cache_lent_keys", node.lent_len() as u64),
        ("cache_moved_keys", counters.moved.get()),
        ("cache_is_moving", node.is_moving().into()),
    ];
    for (name, value) in facts {
        // Writing to a string cannot fail.
        let _ = write!(text, "{name}:{value}\r\n");
    }
    text
}

/// A line for each node that this one knows.
pub fn nodes(node: &Node) -> String {
    let mut text = format!(
        "epoch {}, seen by node {}\n",
        node.epoch(),
        node.settings().id
    );
    for standing in node.standings() {
        let crate::node::Standing {
            id,
            address,
            memory,
            state,
        } = standing;
        let _ = writeln!(text, "{id} {address} {memory}MiB {state}");
    }
    text
}
