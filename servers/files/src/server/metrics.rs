//! The monitoring port (`--metrics`): Prometheus metrics at `/metrics`, and the health checks
//! `/livez`, `/readyz` and `/ok-to-stop`. This module also defines the [`Report`] that each server
//! sends with its reply to a ping, for `files status`.
//!
//! The *sweep* is a server's garbage collection, and the *scrub* reads its copies to find damage.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode, Uri};
use raft_driver::server::{Alarm, NetworkAlarm, Stop};
use s3s::Body;
use serde::{Deserialize, Serialize};

use super::space::Space;
use super::{Node, ok_to_stop};
use crate::chunk::{ServerId, SessionId};
use crate::lock;
use crate::metadata::{COPIES_MIN, Server};
use crate::plan::Census;

/// A server is ready while its view is younger than this. A view ages during two reads, each of up
/// to three round trips.
const READY_VIEW_AGE_MAX: Duration = Duration::from_secs(5);

/// The statistics that the other tasks of a server update.
#[derive(Default)]
pub(crate) struct Counters {
    /// The number of S3 responses, by HTTP status.
    pub(crate) responses: BTreeMap<u16, u64>,
    pub(crate) written_bytes: u64,
    pub(crate) read_bytes: u64,
    /// The chunks that were written with only two copies.
    pub(crate) degraded_writes: u64,
    /// The copies that this server has fetched for the repair.
    pub(super) repairs: u64,
    pub(super) sweeps: u64,
    pub(super) scrubbed_bytes: u64,
    /// The objects that this server has dropped from the trash early, to free space.
    pub(super) evicted: u64,
    /// When the last complete sweep ended, or else when the first one began.
    pub(super) swept: Option<Instant>,
    /// When the current pass of the scrub began.
    pub(super) scrub_began: Option<SystemTime>,
    /// `None` unless this server is the leader.
    pub(super) plan_summary: Option<PlanSummary>,
}

/// The findings of the latest repair plan.
#[derive(Clone, Copy)]
pub(super) struct PlanSummary {
    pub(super) census: Census,
    pub(super) trash_bytes: u64,
    /// When the chunk that has waited longest for repair first appeared in a plan.
    pub(super) oldest_step: Option<Instant>,
}

/// The facts that only a server itself knows. They travel as JSON in the data of a `Pong`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Report {
    /// The size and free space of its disk. `None` before the first measurement.
    pub space: Option<Space>,
    /// The time since the last scrub pass ended, or else since the first one began.
    pub scrub_age_seconds: u64,
    /// Whether the current pass has taken longer than `--scrub-time`.
    pub is_scrub_overdue: bool,
    /// The id of the newest write session in this server's metadata. `None` unless its Raft group
    /// has a majority, and the metadata bears this cluster's id. The module `split` compares these.
    #[serde(rename = "last_shift")]
    pub last_session: Option<SessionId>,
    /// The number of its release.
    pub release: u16,
    /// Its alarm about another cluster that may serve the same clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflict: Option<String>,
    /// The mistakes in its addresses or in the certificates that keep other servers from connecting,
    /// and a difference between the servers' metadata.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alarms: Vec<String>,
    /// The one of those alarms for which no server should be stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_refusal: Option<String>,
}

impl Report {
    pub(super) fn of(node: &Node) -> Self {
        let began = lock(&node.counters).scrub_began;
        let age = began
            .and_then(|began| began.elapsed().ok())
            .unwrap_or_default();
        let alarms = alarms(node);
        let stop_refusal = alarms.iter().find(|alarm| alarm.forbids_stop());
        let of_raft = node.io.raft().map(|raft| raft.status().alarms);
        Self {
            alarms: describe(&alarms, &of_raft.unwrap_or_default()),
            stop_refusal: stop_refusal.map(ToString::to_string),
            space: node.io.disk.space(),
            scrub_age_seconds: age.as_secs(),
            is_scrub_overdue: age > node.options.scrub_time,
            last_session: *lock(&node.last_session),
            release: server_kit::RELEASE,
            conflict: node
                .io
                .raft()
                .and_then(|raft| Some(raft.status().succession?.conflict?.to_string())),
        }
    }

    /// Pings another server. Returns `None` if it sends no report within `time`.
    pub(super) async fn ask(node: &Node, id: ServerId, time: Duration) -> Option<Self> {
        let (_, data) = node.io.ping(id, time).await.ok()?;
        serde_json::from_slice(&data).ok()
    }
}

/// The alarms of the ports for chunks and for Raft.
fn alarms(node: &Node) -> Vec<NetworkAlarm> {
    let mut alarms = node.io.network.peers.alarms();
    let of_raft = node.io.raft().map(|raft| raft.status().alarms);
    for alarm in of_raft.into_iter().flatten() {
        if let Alarm::Network(alarm) = alarm
            && !alarms.contains(&alarm)
        {
            alarms.push(alarm);
        }
    }
    alarms
}

/// The texts of the alarms that `files status` shows.
fn describe(of_network: &[NetworkAlarm], of_raft: &[Alarm]) -> Vec<String> {
    // The driver's own text is advice for the author of a state machine.
    let difference = of_raft.contains(&Alarm::StatesDiffer).then(|| {
        "the servers' copies of the metadata differ; if a server has stopped for that, follow the \
         advice in its log, and otherwise restore the cluster from a backup"
            .to_owned()
    });
    let texts = of_network.iter().map(ToString::to_string);
    texts.chain(difference).collect()
}

/// Answers a request at the monitoring port.
pub(super) async fn answer(node: &Node, uri: &Uri) -> Response<Body> {
    let verdict = |objection: Option<String>| match objection {
        None => (StatusCode::OK, "ok\n".into()),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, why + "\n"),
    };
    let (status, text) = match uri.path() {
        "/metrics" => (StatusCode::OK, metrics(node)),
        "/livez" => verdict(None),
        "/readyz" => verdict(why_not_ready(node)),
        "/ok-to-stop" => verdict(ask_ok_to_stop(node, uri.query()).await.err()),
        _ => (
            StatusCode::NOT_FOUND,
            "ask for /metrics, /livez, /readyz or /ok-to-stop\n".into(),
        ),
    };

    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}

/// Checks whether this server may be stopped now. The error is the reason why not.
async fn ask_ok_to_stop(node: &Node, query: Option<&str>) -> Result<(), String> {
    let small_groups = server_kit::health::small_groups(query)?;
    let answer = ok_to_stop::ask(node, node.agent.id, small_groups).await;
    answer.map_err(|error| error.to_string())
}

/// The reason why this server is not ready for clients, if there is one.
fn why_not_ready(node: &Node) -> Option<String> {
    if let Some(status) = node.io.raft().map(|raft| raft.status()) {
        // A server that has left the Raft group goes on without the metadata.
        if let Some(stop) = status.stop.filter(|stop| !matches!(stop, Stop::Removed)) {
            return Some(stop.to_string());
        }
        if let Some(waiting) = status.waiting {
            return Some(waiting.to_string());
        }
    }
    let Some(view) = node.view_within(READY_VIEW_AGE_MAX) else {
        return Some(match node.io.network.peers.loopback() {
            Some(loopback) => loopback.to_string(),
            None => "it cannot read the names".into(),
        });
    };
    if view.is_leaving(node.agent.id) {
        return Some("it is being drained".into());
    }
    (!view.takes_chunks()).then(|| format!("fewer than {COPIES_MIN} servers take chunks"))
}

/// The drivers' metric for alarms, for a server outside the Raft group.
fn alarm_metric(alarms: &[NetworkAlarm]) -> String {
    let mut text = String::from("# HELP raft_alarm Whether a condition needs an operator.\n");
    text += "# TYPE raft_alarm gauge\n";
    for (name, is_raised) in NetworkAlarm::samples(alarms) {
        text += &format!("raft_alarm{{alarm=\"{name}\"}} {}\n", u8::from(is_raised));
    }
    text
}

/// Renders all metrics in the text format of Prometheus.
fn metrics(node: &Node) -> String {
    let mut status = node.io.raft().map(|raft| raft.status());
    // A put needs chunk servers as well as the Raft group. Without enough of them, do not report
    // the group as healthy.
    if let Some(status) = status
        .as_mut()
        .filter(|_| !node.agent.view().takes_chunks())
    {
        status.health = Default::default();
    }
    let alarms = node.io.network.peers.alarms();
    let mut text = match &mut status {
        Some(status) => {
            status.alarms.extend(alarms.into_iter().map(Alarm::Network));
            status.to_prometheus()
        }
        None => alarm_metric(&alarms),
    };

    // Appends one metric. Each sample is its labels in braces, or an empty string, and its value.
    let mut add = |name: &str, help: &str, samples: Vec<(String, u64)>| {
        let kind = if name.ends_with("_total") {
            "counter"
        } else {
            "gauge"
        };
        text += &format!("# HELP files_{name} {help}\n# TYPE files_{name} {kind}\n");
        for (labels, value) in samples {
            text += &format!("files_{name}{labels} {value}\n");
        }
    };

    let report = Report::of(node);
    let counters = lock(&node.counters);
    let view = node.agent.view();

    // The metrics that always have exactly one sample.
    for (name, help, value) in [
        (
            "written_bytes_total",
            "Bytes stored for clients.",
            counters.written_bytes,
        ),
        (
            "read_bytes_total",
            "Bytes read for clients.",
            counters.read_bytes,
        ),
        (
            "degraded_writes_total",
            "Chunks written with two copies.",
            counters.degraded_writes,
        ),
        (
            "repairs_total",
            "Copies fetched by repair.",
            counters.repairs,
        ),
        ("sweeps_total", "Searches for garbage.", counters.sweeps),
        (
            "scrubbed_bytes_total",
            "Bytes read by the scrub.",
            counters.scrubbed_bytes,
        ),
        (
            "bad_copies_total",
            "Copies that this server's reads, scrub or sweep found bad.",
            node.agent.bad_copies.load(Ordering::Relaxed),
        ),
        (
            "evicted_total",
            "Objects that it dropped from the trash early.",
            counters.evicted,
        ),
        (
            "free_buffer_bytes",
            "What is left of the buffers.",
            node.buffers.free_bytes() as u64,
        ),
        (
            "disk_writable",
            "Whether this disk takes chunks.",
            node.io.disk.is_writable().into(),
        ),
    ] {
        add(name, help, vec![(String::new(), value)]);
    }

    let age = |since: Option<Instant>| since.map_or(0, |since| since.elapsed().as_secs());
    let space = report.space;
    let plan_summary = counters.plan_summary;
    let bytes = space.map(|space| space.bytes);
    let inodes = space.and_then(|space| space.inodes);
    let security = &node.io.network.peers.settings().security;
    let seconds = |at: SystemTime| Some(at.duration_since(UNIX_EPOCH).ok()?.as_secs());

    // The gauges that have no sample while their value is unknown.
    for (name, help, value) in [
        (
            "disk_bytes",
            "The size of this disk.",
            bytes.map(|supply| supply.total),
        ),
        (
            "disk_free_bytes",
            "What is free of it.",
            bytes.map(|supply| supply.free),
        ),
        (
            "disk_inodes",
            "Its inodes, if limited.",
            inodes.map(|supply| supply.total),
        ),
        (
            "disk_free_inodes",
            "Its free inodes.",
            inodes.map(|supply| supply.free),
        ),
        (
            "scrub_age_seconds",
            "Since the last pass ended.",
            Some(report.scrub_age_seconds),
        ),
        (
            "sweep_age_seconds",
            "Since the last sweep ended.",
            Some(age(counters.swept)),
        ),
        (
            "repair_age_seconds",
            "At the leader: the longest wait.",
            plan_summary.map(|summary| age(summary.oldest_step)),
        ),
        (
            "trash_bytes",
            "At the leader: the size of the trash.",
            plan_summary.map(|summary| summary.trash_bytes),
        ),
        (
            "certificate_expiry_timestamp_seconds",
            "When the first certificate in use expires.",
            security.certificate_expiry().and_then(seconds),
        ),
        (
            "s3_certificate_expiry_timestamp_seconds",
            "When the certificate of the S3 port expires.",
            node.certificate
                .as_ref()
                .and_then(|certificate| seconds(certificate.expiry())),
        ),
    ] {
        add(
            name,
            help,
            Vec::from_iter(value.map(|value| (String::new(), value))),
        );
    }

    // The metrics with labels.
    let label = |name: &str, value: u64| format!("{{{name}=\"{value}\"}}");
    let responses = counters
        .responses
        .iter()
        .map(|(status, count)| (label("status", (*status).into()), *count));
    add(
        "responses_total",
        "Responses to S3 clients.",
        responses.collect(),
    );
    let per_server = |value: fn(&Server) -> u64| {
        view.servers
            .iter()
            .map(|(id, server)| (label("server", *id), value(server)))
            .collect()
    };
    add(
        "server_up",
        "Whether it answers the leader.",
        per_server(|server| server.answers().into()),
    );
    add(
        "server_bytes",
        "The size of its listed copies.",
        per_server(|server| server.bytes),
    );
    let members = status.iter().flat_map(|status| &status.members);
    add(
        "server_votes",
        "Whether it votes in Raft.",
        members
            .map(|member| (label("server", member.id.value()), member.is_voter.into()))
            .collect(),
    );
    let chunks = (0..).zip(
        plan_summary
            .iter()
            .flat_map(|summary| summary.census.by_copies),
    );
    add(
        "chunks",
        "At the leader: chunks by their live copies.",
        chunks
            .map(|(copies, count)| (label("copies", copies), count))
            .collect(),
    );
    text
}

#[test]
fn the_status_shows_that_the_copies_of_the_metadata_differ() {
    assert_eq!(describe(&[], &[Alarm::ApplyStalled]), [""; 0]);
    let shown = describe(&[], &[Alarm::StatesDiffer]);
    std::assert_matches!(&shown[..], [text] if text.contains("metadata differ"));
}
