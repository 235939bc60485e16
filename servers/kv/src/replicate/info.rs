//! The text of `INFO`: facts about this node, for operators, monitoring and the demo.
//!
//! The engine collects the [`Facts`], and the server the memory [`Usage`]; the metrics are computed
//! from the same two. Sections and field names are those of Redis where it has an equivalent, so
//! that its tools work. The section `Raft` is kv's own, and a Paxos node fills it too.

mod raft;
mod replication;
mod usage;

use core::fmt::Display;
use core::time::Duration;

use super::timekeeping::ClockFacts;
use crate::io::session::REDIS_VERSION;
pub use raft::{PeerFacts, RaftFacts};
use resp::decode::Args;
pub use usage::Usage;

/// A node's state at one moment.
#[derive(Debug, Default)]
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
    /// How the node's wall clock and the group's time differ from the majority's clocks.
    pub clock: ClockFacts,
    /// The node's replication state, with either protocol.
    pub raft: RaftFacts,
}

impl Facts {
    /// The text of the named `sections`, or of all if none is named.
    pub fn text(&self, sections: Args<'_>, usage: &Usage) -> String {
        let clients = lines(&[
            ("connected_clients", &self.clients),
            ("blocked_clients", &usage.blocked_clients),
        ]);
        let stats = lines(&[("total_commands_processed", &self.commands)]);
        let all = [
            ("Server", self.server()),
            ("Clients", clients),
            ("Memory", usage.memory()),
            ("Persistence", self.persistence()),
            ("Stats", stats),
            ("Replication", self.raft.replication()),
            ("Cluster", usage.cluster()),
            ("Keyspace", self.keyspace()),
            ("Raft", self.raft()),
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

        let named = all.iter().filter(|(title, _)| is_named(title));
        let named = named.map(|(title, lines)| format!("# {title}\r\n{lines}"));
        Vec::from_iter(named).join("\r\n")
    }

    fn server(&self) -> String {
        lines(&[
            ("redis_version", &REDIS_VERSION),
            ("kv_version", &env!("CARGO_PKG_VERSION")),
            ("kv_release", &server_kit::RELEASE),
            ("redis_mode", &"cluster"),
            ("arch_bits", &usize::BITS),
            ("process_id", &std::process::id()),
            ("tcp_port", &self.port),
            ("uptime_in_seconds", &self.uptime.as_secs()),
        ])
    }

    fn persistence(&self) -> String {
        let status = match self.write_error {
            None => "ok",
            Some(_) => "err",
        };
        let mut text = lines(&[
            ("loading", &u8::from(self.is_loading)),
            // The write-ahead log is reported as Redis's append-only file (AOF).
            ("aof_enabled", &1),
            ("aof_last_write_status", &status),
        ]);
        if let Some(error) = &self.write_error {
            text += &lines(&[("aof_last_write_error", &error.replace(['\r', '\n'], " "))]);
        }
        text + &lines(&[("bytes_on_disk", &self.bytes_on_disk)])
    }

    fn keyspace(&self) -> String {
        let expires = self.keys_expiring;
        match self.keys {
            0 => String::new(),
            keys => format!("db0:keys={keys},expires={expires},avg_ttl=0\r\n"),
        }
    }

    fn raft(&self) -> String {
        let raft = &self.raft;
        let leader = raft
            .leader
            .map_or(String::new(), |leader| leader.to_string());
        lines(&[
            ("raft_group", &format!("{:016x}", raft.group)),
            ("raft_protocol", &raft.protocol.name()),
            ("raft_id", &raft.id),
            ("raft_role", &raft.role),
            ("raft_term", &raft.term),
            ("raft_leader_id", &leader),
            ("raft_commit", &raft.commit),
            ("raft_applied", &raft.applied),
            ("raft_last", &raft.last),
            ("raft_members", &raft.members),
            ("raft_reads", &"linearizable"),
            ("raft_reads_readonly", &"from this node, possibly old"),
        ])
    }
}

/// Formats each field as a line `name:value`.
fn lines(fields: &[(&str, &dyn Display)]) -> String {
    let line = |(name, value): &(&str, &dyn Display)| format!("{name}:{value}\r\n");
    fields.iter().map(line).collect()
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
            clock: Default::default(),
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
