//! A host's status. That of a group is a node's.

use std::fmt::Write as _;

use node_io::health::Gauges;
use raft_core::GroupId;

use crate::server::prelude::*;
use crate::server::{self, Stop};

/// A host at one moment. Its size does not depend on the number of groups.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Status {
    /// This host.
    pub id: u64,
    /// The random id of its cluster. It has none until all initial hosts run, or it reaches one.
    pub cluster: Option<GroupId>,
    /// Whether the catalog lists it with this directory. If that stays false, call
    /// [`add_host`](super::Host::add_host), and check that most hosts with the catalog are up.
    pub has_joined: bool,
    /// Whether the cluster's bootstrap has ended. If the lowest initial host loses its directory
    /// before that, empty all directories and begin again.
    pub is_formed: bool,
    /// Whether all members of the catalog's own group have got their votes, and none is moving.
    /// They may have failed since, so ask [`ok_to_stop`](super::Host::ok_to_stop) before a stop.
    pub is_settled: bool,
    /// The version of its copy of the catalog, which grows with each change.
    pub version: u64,
    /// Its member of the catalog's group, if it has one. This says why changes do not go through.
    pub catalog: Option<server::Status>,
    /// Why it has stopped, if it has.
    pub stop: Option<Stop>,
    /// The worst health of the catalog and of the groups with a member here. A group that another
    /// host leads is reported there, and counts here only if its member has stopped or knows no
    /// leader. `failure_tolerance` leaves out groups of one or two members.
    pub health: Gauges,
    /// All hosts, by id.
    pub hosts: Vec<Peer>,
    /// The groups in the cluster.
    pub groups: usize,
    /// Those of them that are not [settled](Group::is_settled).
    pub unsettled: usize,
    /// The groups that have a member here.
    pub replicas: usize,
    /// Those of them that are open and have not stopped. [`groups`](super::Host::groups) has the reasons.
    pub running: usize,
    /// Those that know a leader. If that stays below `replicas`, some take no calls.
    pub with_leader: usize,
    /// Those that are [ready](server::Status::is_ready).
    pub ready: usize,
    /// Those that have an [alarm](server::Alarm).
    pub alarmed: usize,
    /// Those that lead.
    pub leading: usize,
    /// Those that are idle, and cost no time.
    pub asleep: usize,
    /// How many times longer than in the settings heartbeats and elections take, from 1 to 64. It is
    /// above 1 while some host has more members awake than it could otherwise keep up with.
    pub slowdown: usize,
    /// What counts against [`memory_bytes_max`](super::Builder::memory_bytes_max).
    pub window_bytes: u64,
    /// The commands and snapshot chunks from other hosts that wait for that memory or for the disk.
    pub queued_bytes: u64,
    /// The size of all logs. See [`log_bytes_max`](super::Builder::log_bytes_max).
    pub log_bytes: u64,
    /// The size of the journal, which a start has to read.
    pub journal_bytes: u64,
    /// The writes to the journal since the start, each with one sync.
    pub journal_writes: u64,
    /// The bytes of those writes.
    pub journal_written_bytes: u64,
    /// The part of them that only moved old records, so that the journal could shrink.
    pub journal_copied_bytes: u64,
}

/// A host of the cluster, as this one sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Peer {
    /// Its id.
    pub id: u64,
    /// The address with which it was added.
    pub address: String,
    /// The random id of its directory, once it has joined. It changes with an empty directory.
    pub incarnation: Option<u64>,
    /// Whether it was heard within the shortest election timeout, and is neither shutting down nor
    /// waiting that long for its disk.
    pub is_up: bool,
    /// Whether it is drained or being removed.
    pub is_drained: bool,
    /// Whether it has a member of the catalog. Changes need a majority of those.
    pub has_catalog: bool,
    /// The groups that have a member there.
    pub replicas: usize,
}

/// A group of the cluster, as one host sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Group {
    /// Its name.
    pub name: String,
    /// The name of its [kind](super::Builder::kind).
    pub kind: String,
    /// The hosts of its members, in the order in which they lead. Those that it is leaving come last.
    pub hosts: Vec<u64>,
    /// Whether all its members have got their votes, and none is moving. They may have failed since.
    pub is_settled: bool,
    /// Its member on this host, if it has one.
    pub status: Option<server::Status>,
}

impl Status {
    pub(crate) fn new(id: u64) -> Self {
        Status {
            id,
            slowdown: 1,
            ..Self::default()
        }
    }

    /// Whether the host takes part in its cluster, and [is up](Peer::is_up), for a readiness probe.
    /// Single groups may not be ready.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let is_up = self.hosts.iter().any(|it| it.id == self.id && it.is_up);
        is_up && self.has_joined && self.is_formed && self.stop.is_none()
    }

    /// Whether most hosts with a member of the catalog are up, and the member here is ready.
    fn is_catalog_ready(&self) -> bool {
        let members = || self.hosts.iter().filter(|it| it.has_catalog);
        2 * members().filter(|it| it.is_up).count() > members().count()
            && self.catalog.as_ref().is_none_or(server::Status::is_ready)
    }

    /// The numbers in the text format of Prometheus. All but the health begin with `raft_host_`.
    #[must_use]
    pub fn to_prometheus(&self) -> String {
        let counts = [
            (
                "ready",
                "Whether the host takes part.",
                self.is_ready().into(),
            ),
            (
                "catalog_ready",
                "Whether the catalog takes changes.",
                self.is_catalog_ready().into(),
            ),
            ("groups", "The groups of the cluster.", self.groups),
            (
                "groups_unsettled",
                "The groups that wait for a member.",
                self.unsettled,
            ),
            ("replicas", "The groups with a member here.", self.replicas),
            ("replicas_running", "The members that run.", self.running),
            (
                "replicas_with_leader",
                "The members that know a leader.",
                self.with_leader,
            ),
            (
                "replicas_ready",
                "The members that serve calls.",
                self.ready,
            ),
            (
                "replicas_alarmed",
                "The members with an alarm.",
                self.alarmed,
            ),
            ("replicas_leading", "The members that lead.", self.leading),
            ("replicas_asleep", "The members that are idle.", self.asleep),
            ("slowdown", "The factor of all timeouts.", self.slowdown),
        ];
        let (written, copied) = (self.journal_written_bytes, self.journal_copied_bytes);
        let sizes = [
            ("window_bytes", "The memory for entries.", self.window_bytes),
            (
                "queued_bytes",
                "Received data that waits.",
                self.queued_bytes,
            ),
            ("log_bytes", "The size of all logs.", self.log_bytes),
            (
                "journal_bytes",
                "The size of the journal.",
                self.journal_bytes,
            ),
            (
                "journal_writes_total",
                "Writes and syncs.",
                self.journal_writes,
            ),
            ("journal_written_bytes_total", "Bytes written.", written),
            (
                "journal_copied_bytes_total",
                "Bytes of moved records.",
                copied,
            ),
        ];
        let counts = counts.map(|(name, help, value)| (name, help, value as u64));
        let mut text = self.health.to_string();
        let leads =
            self.leading > 0 || self.catalog.as_ref().is_some_and(server::Status::is_leader);
        text += "# HELP raft_is_leader Whether the host leads any group.\n# TYPE raft_is_leader gauge\n";
        let _ = writeln!(text, "raft_is_leader {}", u8::from(leads));
        for (name, help, value) in counts.into_iter().chain(sizes) {
            let kind = if name.ends_with("_total") {
                "counter"
            } else {
                "gauge"
            };
            let name = format!("raft_host_{name}");
            // Writing to a string does not fail.
            let _ = writeln!(
                text,
                "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}"
            );
        }
        text += "# HELP raft_host_up Whether a host is up.\n# TYPE raft_host_up gauge\n";
        for Peer { id, is_up, .. } in &self.hosts {
            let _ = writeln!(text, "raft_host_up{{host=\"{id}\"}} {}", u8::from(*is_up));
        }
        text
    }
}
