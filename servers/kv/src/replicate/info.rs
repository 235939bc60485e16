//! The text of `INFO`: facts about this node, for operators, monitoring and the demo.
//!
//! The engine collects the [`Facts`], and the server the memory [`Usage`]; the metrics are computed
//! from the same two. Sections and field names are those of Redis where it has an equivalent, so
//! that its tools work. The section `Raft` is kv's own, and a Paxos node fills it too.

mod raft;
mod replication;
mod usage;

use core::fmt::{self, Write as _};
use core::time::Duration;

use crate::io::session::REDIS_VERSION;
pub use raft::{PeerFacts, RaftFacts};
use resp::decode::Args;
pub use usage::Usage;

/// A node's state at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// The time since the process started.
    pub uptime: Duration,
    /// The port for clients.
    pub port: u16,
    /// The number of connected clients.
    pub clients: usize,
    /// The number of requests since the start.
    pub commands: u64,
    /// The number of keys in the map.
    pub keys: usize,
    /// The number of keys with a TTL.
    pub keys_expiring: usize,
    /// The size of the data directory.
    pub bytes_on_disk: u64,
    /// Why nothing can be made durable at the moment, as when the disk is full.
    pub write_error: Option<String>,
    /// Whether reads from this node are answered with `LOADING`.
    pub is_loading: bool,
    /// Whether the group can commit, and how many failures it can take.
    pub health: node_io::health::Health,
    /// The node's replication state, with either protocol.
    pub raft: RaftFacts,
}

impl Facts {
    /// The text of the named `sections`, or of all if none is named.
    pub fn text(&self, sections: Args<'_>, usage: &Usage) -> String {
        type Section<'a> = &'a dyn Fn(&Facts, &mut String) -> fmt::Result;
        let all: [(&str, Section<'_>); 9] = [
            ("Server", &Facts::server),
            ("Clients", &|facts, out| facts.clients(usage, out)),
            ("Memory", &|_, out| usage.write_memory(out)),
            ("Persistence", &Facts::persistence),
            ("Stats", &Facts::stats),
            ("Replication", &Facts::replication),
            ("Cluster", &|_, out| usage.write_cluster(out)),
            ("Keyspace", &Facts::keyspace),
            ("Raft", &Facts::raft),
        ];

        // Each of these names selects all sections.
        let everything = ["all", "everything", "default"];
        let is_named = |title: &str| {
            let is_same = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
            sections.is_empty()
                || sections.iter().any(|word| {
                    is_same(word, title) || everything.iter().any(|name| is_same(word, name))
                })
        };

        let mut text = String::new();
        for (title, section) in all {
            if !is_named(title) {
                continue;
            }
            if !text.is_empty() {
                text.push_str("\r\n");
            }
            text.push_str(&format!("# {title}\r\n"));
            // Writing into a string cannot fail.
            let _ = section(self, &mut text);
        }
        text
    }

    fn server(&self, out: &mut String) -> fmt::Result {
        write!(out, "redis_version:{REDIS_VERSION}\r\n")?;
        write!(out, "kv_version:{}\r\n", env!("CARGO_PKG_VERSION"))?;
        write!(out, "kv_release:{}\r\n", server_kit::RELEASE)?;
        write!(out, "redis_mode:cluster\r\n")?;
        write!(out, "arch_bits:{}\r\n", usize::BITS)?;
        write!(out, "process_id:{}\r\n", std::process::id())?;
        write!(out, "tcp_port:{}\r\n", self.port)?;
        write!(out, "uptime_in_seconds:{}\r\n", self.uptime.as_secs())
    }

    fn clients(&self, usage: &Usage, out: &mut String) -> fmt::Result {
        write!(out, "connected_clients:{}\r\n", self.clients)?;
        write!(out, "blocked_clients:{}\r\n", usage.blocked_clients)
    }

    fn persistence(&self, out: &mut String) -> fmt::Result {
        let status = match self.write_error {
            None => "ok",
            Some(_) => "err",
        };
        write!(out, "loading:{}\r\n", u8::from(self.is_loading))?;
        // The write-ahead log is reported as Redis's append-only file (AOF).
        write!(out, "aof_enabled:1\r\n")?;
        write!(out, "aof_last_write_status:{status}\r\n")?;
        if let Some(error) = &self.write_error {
            let line = error.replace(['\r', '\n'], " ");
            write!(out, "aof_last_write_error:{line}\r\n")?;
        }
        write!(out, "bytes_on_disk:{}\r\n", self.bytes_on_disk)
    }

    fn stats(&self, out: &mut String) -> fmt::Result {
        write!(out, "total_commands_processed:{}\r\n", self.commands)
    }

    fn replication(&self, out: &mut String) -> fmt::Result {
        self.raft.write_replication(out)
    }

    fn keyspace(&self, out: &mut String) -> fmt::Result {
        let keys = self.keys;
        let expires = self.keys_expiring;
        match keys {
            0 => Ok(()),
            _ => write!(out, "db0:keys={keys},expires={expires},avg_ttl=0\r\n"),
        }
    }

    fn raft(&self, out: &mut String) -> fmt::Result {
        let raft = &self.raft;
        write!(out, "raft_group:{:016x}\r\n", raft.group)?;
        write!(out, "raft_protocol:{}\r\n", raft.protocol.name())?;
        write!(out, "raft_id:{}\r\n", raft.id)?;
        write!(out, "raft_role:{}\r\n", raft.role)?;
        write!(out, "raft_term:{}\r\n", raft.term)?;
        match raft.leader {
            Some(leader) => write!(out, "raft_leader_id:{leader}\r\n")?,
            None => write!(out, "raft_leader_id:\r\n")?,
        }
        write!(out, "raft_commit:{}\r\n", raft.commit)?;
        write!(out, "raft_applied:{}\r\n", raft.applied)?;
        write!(out, "raft_last:{}\r\n", raft.last)?;
        write!(out, "raft_members:{}\r\n", raft.members)?;
        write!(out, "raft_reads:linearizable\r\n")?;
        write!(out, "raft_reads_readonly:from this node, possibly old\r\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use resp::decode::{Decoder, Limits};

    fn facts() -> Facts {
        let raft = RaftFacts {
            role: "leader",
            term: 3,
            leader: Some(2),
            ..RaftFacts::default()
        };
        Facts {
            keys: 2,
            write_error: Some("disk\nfull".into()),
            raft,
            ..Facts::default()
        }
    }

    fn text(request: &str) -> String {
        let mut decoder = Decoder::new(Limits::TRUSTED);
        let request = decoder.decode(request.as_bytes()).unwrap().unwrap();
        facts().text(request.args.skip(1), &Usage::default())
    }

    #[test]
    fn sections_are_chosen_by_name() {
        let raft = text("INFO raft\n");
        assert!(
            raft.starts_with("# Raft\r\nraft_group:0000000000000000\r\n"),
            "{raft}"
        );
        assert!(raft.contains("\r\nraft_role:leader\r\nraft_term:3\r\nraft_leader_id:2\r\n"));
        assert_eq!(text("INFO Cluster\n"), "# Cluster\r\ncluster_enabled:1\r\n");
        let all = text("INFO\n");
        assert_eq!(all.matches("# ").count(), 9);
        assert_eq!(all, text("INFO everything\n"));
        assert_eq!(text("INFO nothing\n"), "");
    }

    #[test]
    fn a_write_error_is_reported_in_one_line() {
        let persistence = text("INFO persistence\n");
        assert!(
            persistence.contains("aof_last_write_status:err\r\naof_last_write_error:disk full\r\n")
        );
    }
}
