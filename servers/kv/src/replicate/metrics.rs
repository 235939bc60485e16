//! Metrics in the Prometheus exposition format 0.0.4.
//!
//! The engines and the server update [`Metrics`], and the HTTP endpoint calls [`Metrics::text`] for
//! each scrape. A *turn* is one iteration of the event loop, and the *window* is the log's tail in
//! memory.
//!
//! A stored gauge goes stale when an update is missed, and one for a removed peer stays for ever.
//! So only counters and histograms, which cannot be derived from the state, are stored here. Gauges
//! are computed from [`Facts`] at each scrape.
//!
//! Names are stable: `raft_*` for replication, `kv_*` for the server around it. Times are in
//! seconds, sizes in bytes. No label takes more values than there are members, roles or kinds of
//! snapshot.

use std::time::UNIX_EPOCH;

use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{
    Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGaugeVec, Opts, TextEncoder,
};
use quorum::NodeId;

use crate::io::slots::Health;
use crate::replicate::info::{Facts, PeerFacts, RaftFacts, Usage};
use crate::replicate::timekeeping::ClockFacts;

/// The histograms' buckets in seconds: from the sync of a fast disk to the time when a client has
/// given up.
const SECONDS: &[f64] = &[
    0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0,
    10.0,
];

/// The values of the label of `raft_role`.
const ROLES: [&str; 4] = ["follower", "pre-candidate", "candidate", "leader"];

/// The counters and histograms that a running node updates.
#[derive(Debug)]
pub struct Metrics {
    /// Clients that have connected.
    pub connections: IntCounter,
    /// Requests accepted.
    pub commands: IntCounter,
    /// Scripts and transactions that were refused because they exceed a bound.
    pub script_refusals: IntCounter,
    /// Turns of the engine.
    pub turns: IntCounter,
    /// The most CPU time between two turns, in seconds.
    pub longest_turn: prometheus::Gauge,
    /// Frames of peers that could not be decoded.
    pub bad_frames: IntCounter,
    /// Peer connections that this node has refused, or was refused.
    pub refusals: IntCounter,
    /// Messages of peers that the consensus state machine has dropped.
    pub dropped: IntCounter,
    /// Elections that this node has started.
    pub candidacies: IntCounter,
    /// Changes of leadership that this node has seen.
    pub leader_changes: IntCounter,
    /// Snapshots of the map that were saved.
    pub snapshots_saved: IntCounter,
    /// Snapshots that could not be saved.
    pub snapshots_failed: IntCounter,
    /// Snapshots from other nodes that have replaced this node's map.
    pub snapshots_installed: IntCounter,
    /// The time from accepting a write until it is applied here.
    pub commit_time: Histogram,
    /// The duration of a sync of the journal.
    pub sync_time: Histogram,
    /// The family of the three snapshot counters.
    snapshots: IntCounterVec,
}

impl Metrics {
    /// Creates the metrics, all at zero.
    ///
    /// # Errors
    /// Prometheus rejects a name or a bucket, which would be a bug in this program.
    pub fn new() -> prometheus::Result<Self> {
        let counter = IntCounter::new;
        let times = |name: &str, help: &str| {
            Histogram::with_opts(HistogramOpts::new(name, help).buckets(SECONDS.to_vec()))
        };
        let snapshots = IntCounterVec::new(
            Opts::new(
                "raft_snapshots_total",
                "Snapshots saved, failed, installed.",
            ),
            &["kind"],
        )?;
        let kind = |kind| snapshots.get_metric_with_label_values(&[kind]);

        Ok(Self {
            connections: counter("kv_connections_total", "Clients that have connected.")?,
            commands: counter("kv_commands_total", "Requests taken.")?,
            script_refusals: counter(
                "kv_script_refusals_total",
                "Scripts and transactions refused for exceeding a bound.",
            )?,
            turns: counter("kv_turns_total", "Iterations of the event loop.")?,
            longest_turn: prometheus::Gauge::new(
                "kv_longest_turn_seconds",
                "The most CPU time between two iterations of the event loop.",
            )?,
            bad_frames: counter("raft_bad_frames_total", "Damaged frames of peers.")?,
            refusals: counter(
                "kv_peer_refusals_total",
                "Peer connections that either end refused.",
            )?,
            dropped: counter("raft_dropped_messages_total", "Messages of peers dropped.")?,
            candidacies: counter(
                "raft_candidacies_total",
                "Elections that this node has started.",
            )?,
            leader_changes: counter("raft_leader_changes_total", "Leader changes seen.")?,
            snapshots_saved: kind("saved")?,
            snapshots_failed: kind("failed")?,
            snapshots_installed: kind("installed")?,
            commit_time: times(
                "kv_commit_seconds",
                "Time from accepting a client's write until it is applied.",
            )?,
            sync_time: times("kv_sync_seconds", "Duration of a journal sync.")?,
            snapshots,
        })
    }

    /// The exposition text, with gauges computed from the node's current state.
    ///
    /// # Errors
    /// As for [`Metrics::new`].
    pub fn text(&self, facts: &Facts, usage: &Usage) -> prometheus::Result<String> {
        let mut families = Vec::new();
        server_gauges(facts, &mut families)?;
        clock_gauges(facts.clock, &mut families)?;
        usage_metrics(usage, &mut families)?;
        raft_gauges(&facts.raft, &mut families)?;
        peer_gauges(&facts.raft, &mut families)?;
        member_gauges(facts, &mut families)?;

        let stored: [&dyn Collector; _] = [
            &self.connections,
            &self.commands,
            &self.script_refusals,
            &self.turns,
            &self.bad_frames,
            &self.refusals,
            &self.dropped,
            &self.candidacies,
            &self.leader_changes,
            &self.snapshots,
            &self.longest_turn,
            &self.commit_time,
            &self.sync_time,
        ];
        families.extend(stored.into_iter().flat_map(Collector::collect));

        // A family without samples, such as a single node's peer gauges, cannot be encoded.
        families.retain(|family| !family.get_metric().is_empty());

        families.sort_by(|a, b| a.name().cmp(b.name()));
        let health = facts.health.gauges(NodeId::new(facts.raft.id));
        let health = health.with_alarms(&usage.alarms);
        Ok(TextEncoder::new().encode_to_string(&families)? + &health.to_string())
    }
}

/// Adds the gauges about the process, its keys and its disk.
fn server_gauges(facts: &Facts, out: &mut Vec<MetricFamily>) -> prometheus::Result<()> {
    let write_error = u64::from(facts.write_error.is_some());
    let version = env!("CARGO_PKG_VERSION");
    gauge(
        out,
        "kv_info",
        "Build information.",
        &["version"],
        [([version], 1)],
    )?;
    for (name, help, value) in [
        (
            "kv_uptime_seconds",
            "Time since the process started.",
            facts.uptime.as_secs(),
        ),
        ("kv_clients", "Clients connected.", facts.clients as u64),
        ("kv_keys", "Keys in memory.", facts.keys as u64),
        (
            "kv_keys_expiring",
            "Keys with a TTL.",
            facts.keys_expiring as u64,
        ),
        (
            "kv_disk_bytes",
            "Size of the data directory.",
            facts.bytes_on_disk,
        ),
        (
            "kv_write_error",
            "1 while nothing can be stored.",
            write_error,
        ),
    ] {
        gauge(out, name, help, &[], [([], value)])?;
    }
    Ok(())
}

/// Adds the gauges about the clocks, which may be negative.
fn clock_gauges(clock: ClockFacts, out: &mut Vec<MetricFamily>) -> prometheus::Result<()> {
    for (name, help, millis) in [
        (
            "kv_clock_skew_seconds",
            "How far this node's wall clock is ahead of the majority's.",
            clock.skew,
        ),
        (
            "kv_clock_offset_seconds",
            "How far the group's time is ahead of the majority's wall clocks.",
            Some(clock.offset),
        ),
    ] {
        if let Some(millis) = millis {
            let gauge = prometheus::Gauge::new(name, help)?;
            gauge.set(millis as f64 / 1000.0);
            out.extend(gauge.collect());
        }
    }
    Ok(())
}

/// Adds the metrics about memory, blocked clients, certificates and the shard.
fn usage_metrics(usage: &Usage, out: &mut Vec<MetricFamily>) -> prometheus::Result<()> {
    let max = Some(usage.map_max).filter(|max| *max > 0);
    for (name, help, value) in [
        (
            "kv_memory_used_bytes",
            "Memory used by keys and values.",
            Some(usage.map),
        ),
        (
            "kv_memory_max_bytes",
            "The memory limit for keys and values.",
            max,
        ),
        (
            "kv_memory_resident_bytes",
            "Memory used by the process.",
            usage.resident,
        ),
        (
            "kv_memory_clients_bytes",
            "Replies that are unread or reserved.",
            Some(usage.clients),
        ),
        (
            "kv_clients_blocked",
            "Clients that wait in a blocking command.",
            Some(usage.blocked_clients),
        ),
    ] {
        gauge(out, name, help, &[], value.map(|value| ([], value as u64)))?;
    }

    let expiry = usage
        .certificate_expiry
        .and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    gauge(
        out,
        "kv_certificate_expiry_timestamp_seconds",
        "When the first certificate in use expires.",
        &[],
        expiry.map(|at| ([], at.as_secs())),
    )?;

    // It has the drivers' name, so that one alert covers all programs.
    let conflict = usage
        .succession
        .map(|succession| ("succession_conflict", succession.conflict.is_some()));
    let alarms = node_io::peer::Alarm::samples(&usage.alarms).chain(conflict);
    gauge(
        out,
        "raft_alarm",
        "Whether a condition needs an operator.",
        &["alarm"],
        alarms.map(|(name, is_raised)| ([name], u64::from(is_raised))),
    )?;

    let refusals = IntCounter::new("kv_oom_refusals_total", "Writes refused with OOM.")?;
    refusals.inc_by(usage.refusals);
    out.extend(refusals.collect());

    for &(name, help, value) in &usage.shard {
        let name = format!("kv_shard_{name}");
        if name.ends_with("_total") {
            let counter = IntCounter::new(name, help)?;
            counter.inc_by(value);
            out.extend(counter.collect());
        } else {
            gauge(out, &name, help, &[], [([], value)])?;
        }
    }
    Ok(())
}

/// Adds the gauges about this node's role and log.
fn raft_gauges(raft: &RaftFacts, out: &mut Vec<MetricFamily>) -> prometheus::Result<()> {
    let roles = ROLES.map(|role| ([role], u64::from(role == raft.role)));
    gauge(
        out,
        "raft_role",
        "1 for the node's current role.",
        &["role"],
        roles,
    )?;

    let has_leader = u64::from(raft.leader.is_some());
    for (name, help, value) in [
        ("raft_term", "The latest term seen.", raft.term),
        ("raft_has_leader", "Whether a leader is known.", has_leader),
        (
            "raft_commit_index",
            "The last entry known to be committed.",
            raft.commit,
        ),
        (
            "raft_applied_index",
            "The last entry applied.",
            raft.applied,
        ),
        ("raft_last_index", "The last entry of the log.", raft.last),
        (
            "raft_durable_index",
            "The last entry on disk.",
            raft.durable,
        ),
        ("raft_members", "Members of the group.", raft.members as u64),
        (
            "raft_window_used_bytes",
            "Size of the log in memory.",
            raft.window_used,
        ),
        (
            "raft_window_bytes",
            "Capacity of the log in memory.",
            raft.window_len,
        ),
        (
            "raft_snapshot_index",
            "The last entry in the snapshot.",
            raft.snapshot,
        ),
        (
            "raft_snapshot_bytes",
            "The size of the snapshot.",
            raft.snapshot_len,
        ),
    ] {
        gauge(out, name, help, &[], [([], value)])?;
    }
    Ok(())
}

/// The gauges that the driver crates export too, with the same meaning. Those per member include
/// this node.
fn member_gauges(facts: &Facts, out: &mut Vec<MetricFamily>) -> prometheus::Result<()> {
    let raft = &facts.raft;
    let voters = facts.health.voters();
    for (name, help, value) in [
        (
            "raft_is_leader",
            "Whether the node leads.",
            raft.is_leader().into(),
        ),
        ("raft_voters", "The number of voters.", voters.len() as u64),
    ] {
        gauge(out, name, help, &[], [([], value)])?;
    }

    let others = raft
        .peers
        .iter()
        .map(|peer| (peer.id, peer.is_voter, peer.health));
    let describe = |(id, is_voter, health): (u64, bool, Health)| {
        // A voter is *sound* if it keeps up with the log, as the leader judges. If no voter is,
        // there is no such judgement, and the health that the member has reported is used instead,
        // as it is for a learner.
        let is_judged = is_voter && voters.iter().any(|(_, is_sound)| *is_sound);
        let is_ready = if is_judged {
            voters.contains(&(NodeId::new(id), true))
        } else {
            health == Health::Online
        };
        (id.to_string(), u64::from(is_voter), u64::from(is_ready))
    };
    let members: Vec<_> = others
        .chain([(raft.id, raft.is_voter, raft.health)])
        .map(describe)
        .collect();

    let votes = members.iter().map(|(id, votes, _)| ([id.as_str()], *votes));
    gauge(
        out,
        "raft_member_voter",
        "Whether a member votes.",
        &["member"],
        votes,
    )?;

    let ready = members.iter().map(|(id, _, ready)| ([id.as_str()], *ready));
    gauge(
        out,
        "raft_member_ready",
        "Whether a member is ready.",
        &["member"],
        ready,
    )
}

/// The gauges with one value per peer: its connection, and on the leader its replication progress.
fn peer_gauges(raft: &RaftFacts, out: &mut Vec<MetricFamily>) -> prometheus::Result<()> {
    type Value = fn(&PeerFacts, &RaftFacts) -> Option<u64>;
    const GAUGES: [(&str, &str, Value); 7] = [
        (
            "raft_peer_connected",
            "Whether this node can send to the peer.",
            |peer, _| Some(u64::from(peer.is_connected)),
        ),
        (
            "raft_peer_voter",
            "Whether the peer is a voter.",
            |peer, _| Some(u64::from(peer.is_voter)),
        ),
        (
            "raft_peer_queued_bytes",
            "Data queued for the peer.",
            |peer, _| Some(peer.queued as u64),
        ),
        (
            "raft_peer_match_index",
            "The peer's match index.",
            |peer, _| peer.matched(),
        ),
        (
            "raft_peer_next_index",
            "The peer's next index.",
            |peer, _| Some(peer.progress?.next.value()),
        ),
        (
            "raft_peer_room_bytes",
            "The free space that the peer last reported.",
            |peer, _| Some(u64::from(peer.progress?.room)),
        ),
        (
            "raft_peer_lag_entries",
            "Entries that the peer lacks.",
            PeerFacts::lag,
        ),
    ];

    let names: Vec<String> = raft.peers.iter().map(|peer| peer.id.to_string()).collect();
    let peers = || raft.peers.iter().zip(&names);
    for (name, help, value) in GAUGES {
        let known = peers().filter_map(|(peer, id)| Some(([id.as_str()], value(peer, raft)?)));
        gauge(out, name, help, &["peer"], known)?;
    }

    // This gauge has fractions, so it cannot use `gauge`.
    let contact = prometheus::GaugeVec::new(
        Opts::new(
            "raft_peer_contact_seconds",
            "Time since the peer's last message.",
        ),
        &["peer"],
    )?;
    for (peer, id) in peers() {
        if let Some(silence) = peer.contact {
            contact
                .get_metric_with_label_values(&[id])?
                .set(silence.as_secs_f64());
        }
    }
    out.extend(contact.collect());
    Ok(())
}

/// Adds a gauge family with one sample for each of `values`.
fn gauge<'a, const LABELS: usize>(
    out: &mut Vec<MetricFamily>,
    name: &str,
    help: &str,
    labels: &[&str; LABELS],
    values: impl IntoIterator<Item = ([&'a str; LABELS], u64)>,
) -> prometheus::Result<()> {
    let gauge = IntGaugeVec::new(Opts::new(name, help), labels)?;
    for (labels, value) in values {
        let value = i64::try_from(value).unwrap_or(i64::MAX);
        gauge.get_metric_with_label_values(&labels)?.set(value);
    }
    out.extend(gauge.collect());
    Ok(())
}

#[cfg(test)]
mod tests;
