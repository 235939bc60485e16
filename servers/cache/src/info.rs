//! A node's status report on itself and its peers: `INFO` and `CACHE.NODES`.
//!
//! The [connection](crate::connection) sends these texts to clients, and the demo reads its
//! measurements from `INFO`. A *task* is the part of a request that concerns one key.

use std::fmt::Write;

use resp::decode::Args;

use crate::node::Node;

/// The reply to `INFO`, with the sections that `wanted` names, or all if it is empty.
pub fn sections(node: &Node, wanted: Args<'_>) -> String {
    let is_named = |name: &str| {
        wanted
            .iter()
            .any(|it| it.eq_ignore_ascii_case(name.as_bytes()))
    };
    let wants_all = wanted.is_empty() || ["all", "default", "everything"].into_iter().any(is_named);
    let mut is_wanted = false;
    let text = text(node);
    let lines = text.split_inclusive('\n').filter(|line| {
        if let Some(heading) = line.strip_prefix("# ") {
            is_wanted = wants_all || is_named(heading.trim_end());
        }
        is_wanted
    });
    lines.collect()
}

/// All statistics, in Redis's format of one `name:value` per line.
fn text(node: &Node) -> String {
    let store = node.store();
    let counters = &node.counters;
    let settings = node.settings;
    let mut text = String::from("# Server\r\nredis_version:7.0.0\r\nredis_mode:standalone\r\n");
    // The first field of each section carries the section's heading in its name.
    let fields = [
        ("# Memory\r\nused_memory", store.bytes() as u64),
        ("maxmemory", settings.memory as u64),
        ("# Stats\r\nkeyspace_hits", counters.hits.get()),
        ("keyspace_misses", counters.misses.get()),
        ("expired_keys", store.removals.expired),
        ("evicted_keys", store.removals.evicted),
        ("# Cache\r\ncache_id", settings.id.into()),
        ("cache_epoch", node.members().epoch()),
        ("cache_replicas", settings.replicas as u64),
        ("cache_keys", store.len() as u64),
        // Tasks received from clients, and tasks executed here for clients or for other nodes.
        ("cache_asked", counters.asked.get()),
        ("cache_done", counters.done.get()),
        // Reads answered under a lease from another node, and keys leased to other nodes.
        ("cache_lent_reads", counters.lent.get()),
        ("cache_lent_keys", node.leased_keys() as u64),
        // Values fetched after a change of the ring, and whether such a transfer is in progress.
        ("cache_moved_keys", counters.moved.get()),
        ("cache_is_moving", node.is_moving().into()),
        ("cache_release", u64::from(server_kit::RELEASE)),
    ];
    for (name, value) in fields {
        // Writing to a string cannot fail.
        let _ = write!(text, "{name}:{value}\r\n");
    }
    if let Some(loopback) = node.members().loopback(settings.id) {
        let _ = write!(text, "cache_alarm_loopback:{loopback}\r\n");
    }
    text
}

/// The reply to `CACHE.NODES`: a heading, and a line for each node in the member list.
///
/// Other nodes parse this text to detect a duplicate id.
pub fn nodes(node: &Node) -> String {
    let members = node.members();
    let mut text = format!(
        "epoch {}, seen by node {}\n",
        members.epoch(),
        node.settings.id
    );
    for (id, member) in members.iter() {
        let state = match (member.is_in, node.is_up(id)) {
            (false, _) => "left",
            (true, true) => "up",
            (true, false) => "down",
        };
        let _ = writeln!(text, "{id} {} {}MiB {state}", member.address, member.memory);
    }
    text
}
