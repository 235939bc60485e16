//! `/metrics`, `/livez` and `/readyz`.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use s3s::Body;

use super::Node;
use crate::lock;
use crate::names::{COPIES_MIN, Health, Server};
use crate::plan::Census;

#[derive(Default)]
pub(crate) struct Counters {
    /// By HTTP status.
    pub(crate) responses: BTreeMap<u16, u64>,
    pub(crate) written_bytes: u64,
    pub(crate) read_bytes: u64,
    pub(crate) degraded_writes: u64,
    pub(super) repairs: u64,
    pub(super) sweeps: u64,
    pub(super) scrubbed_bytes: u64,
    pub(super) bad_copies: u64,
    /// At the leader.
    pub(super) census: Option<Census>,
}

pub(super) fn answer(node: &Node, path: &str) -> Response<Body> {
    let (status, text) = match (path, unready(node)) {
        ("/metrics", _) => (StatusCode::OK, metrics(node)),
        ("/livez", _) | ("/readyz", None) => (StatusCode::OK, "ok\n".into()),
        ("/readyz", Some(why)) => (StatusCode::SERVICE_UNAVAILABLE, why + "\n"),
        _ => (
            StatusCode::NOT_FOUND,
            "ask for /metrics, /livez or /readyz\n".into(),
        ),
    };
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}

fn unready(node: &Node) -> Option<String> {
    if let Some(waiting) = node.io.raft().and_then(|it| it.status().waiting) {
        return Some(waiting.to_string());
    }
    let Some(view) = node.recent_view() else {
        return Some("it cannot read the names".into());
    };
    if view
        .servers
        .get(&node.agent.id)
        .is_none_or(|it| it.is_draining)
    {
        return Some("it is being drained".into());
    }
    let writable = view
        .servers
        .values()
        .filter(|it| it.health == Health::Up && !it.is_draining);
    (writable.count() < COPIES_MIN).then(|| format!("fewer than {COPIES_MIN} servers take chunks"))
}

fn metrics(node: &Node) -> String {
    let status = node.io.raft().map(|it| it.status());
    let mut text = status
        .as_ref()
        .map(|it| it.to_prometheus())
        .unwrap_or_default();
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
    let (counters, view) = (lock(&node.counters), node.agent.view());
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
            "Copies that a scrub or sweep found bad.",
            counters.bad_copies,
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
    let security = &node.io.network.peers.settings().security;
    let expiry = (security.certificate_expiry()).and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    add(
        "certificate_expiry_timestamp_seconds",
        "When the first certificate in use expires.",
        Vec::from_iter(expiry.map(|at| (String::new(), at.as_secs()))),
    );
    let expiry = (node.certificate.iter()).flat_map(|it| it.expiry().duration_since(UNIX_EPOCH));
    add(
        "s3_certificate_expiry_timestamp_seconds",
        "When the certificate of the S3 port expires.",
        expiry.map(|at| (String::new(), at.as_secs())).collect(),
    );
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
    let each = |value: fn(&Server) -> u64| {
        view.servers
            .iter()
            .map(|(id, it)| (label("server", *id), value(it)))
            .collect()
    };
    add(
        "server_up",
        "Whether it answers the leader.",
        each(|it| it.answers().into()),
    );
    add(
        "server_bytes",
        "The size of its listed copies.",
        each(|it| it.bytes),
    );
    let members = status.iter().flat_map(|it| &it.members);
    add(
        "server_votes",
        "Whether it votes in Raft.",
        members
            .map(|it| (label("server", it.id.value()), it.is_voter.into()))
            .collect(),
    );
    let chunks = (0..).zip(counters.census.iter().flat_map(|it| it.by_copies));
    add(
        "chunks",
        "At the leader: chunks by their live copies.",
        chunks
            .map(|(copies, count)| (label("copies", copies), count))
            .collect(),
    );
    text
}
