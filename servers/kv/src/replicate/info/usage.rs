//! The memory used by a node's map and clients, for `INFO memory` and the metrics.
//!
//! The *map* is the replicated key-value state. The server fills in a [`Usage`] on request, from
//! the parts of the node that the replication engine does not know. It also carries a few other
//! figures of those parts, such as a shard's counters.

use core::fmt::{self, Write as _};
use std::time::SystemTime;

/// The use of memory at one moment. Sizes are in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The memory that the keys and their values take.
    pub map: usize,
    /// The limit on `map` as Redis shows it, where 0 means none.
    pub map_max: usize,
    /// The resident size of the whole process, if the operating system reports it.
    pub resident: Option<usize>,
    /// The memory held for clients: replies that are unread or reserved, and long transactions that
    /// wait for `EXEC`.
    pub clients: usize,
    /// The number of clients that are blocked on a stream, a list or a sorted set.
    pub blocked_clients: usize,
    /// The number of cached scripts.
    pub scripts: usize,
    /// The number of writes that were refused with `OOM`.
    pub refusals: u64,
    /// The earliest expiry among the TLS certificates in use.
    pub certificate_expiry: Option<SystemTime>,
    /// The name, the help text and the value of each of a shard's metrics.
    pub shard: Vec<(&'static str, &'static str, u64)>,
}

impl Usage {
    /// Writes the section `Cluster` of `INFO`.
    pub(super) fn write_cluster(&self, out: &mut String) -> fmt::Result {
        write!(out, "cluster_enabled:1\r\n")?;
        self.shard
            .iter()
            .try_for_each(|(name, _, value)| write!(out, "shard_{name}:{value}\r\n"))
    }

    /// Writes the section `Memory` of `INFO`.
    pub(super) fn write_memory(&self, out: &mut String) -> fmt::Result {
        let resident = self.resident.map(|bytes| ("used_memory_rss", bytes));
        let sizes = [("used_memory", self.map), ("maxmemory", self.map_max)];
        for (name, bytes) in sizes.into_iter().chain(resident) {
            let mebibytes = bytes as f64 / f64::from(1 << 20);
            write!(out, "{name}:{bytes}\r\n{name}_human:{mebibytes:.2}M\r\n")?;
        }
        write!(out, "maxmemory_policy:noeviction\r\n")?;
        write!(out, "number_of_cached_scripts:{}\r\n", self.scripts)?;
        write!(out, "mem_clients_normal:{}\r\n", self.clients)
    }
}
