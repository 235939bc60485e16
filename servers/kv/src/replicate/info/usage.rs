//! The memory used by a node's map and clients, for `INFO memory` and the metrics.

use core::fmt::{self, Write as _};
use std::time::SystemTime;

/// The use of memory at one moment. Sizes are in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The keys and their values.
    pub map: usize,
    /// The limit on `map` as Redis shows it, where 0 means none.
    pub map_max: usize,
    /// The resident size of the whole process, if the operating system reports it.
    pub resident: Option<usize>,
    /// Replies that are unread or reserved, and long transactions that wait for `EXEC`.
    pub clients: usize,
    /// Clients that wait for entries of streams.
    pub blocked_clients: usize,
    /// Scripts in the cache.
    pub scripts: usize,
    /// Writes that were refused with `OOM`.
    pub refusals: u64,
    /// When the first certificate in use expires.
    pub certificate_expiry: Option<SystemTime>,
    /// The name, the help text and the value of each of a shard's metrics.
    pub shard: Vec<(&'static str, &'static str, u64)>,
}

impl Usage {
    pub(super) fn write_cluster(&self, out: &mut String) -> fmt::Result {
        write!(out, "cluster_enabled:1\r\n")?;
        self.shard
            .iter()
            .try_for_each(|(name, _, value)| write!(out, "shard_{name}:{value}\r\n"))
    }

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
