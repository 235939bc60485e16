//! Polls every node until all of them have every acknowledged write.

use core::net::SocketAddr;
use core::time::Duration;
use std::time::Instant;

use resp::reply::Reply;
use server_kit::client::Connection;
use tokio::time::sleep;

use super::script::{COUNTER, NAMES, SHARED, Side, own_key, shared_key};

/// After this the nodes are taken as they are.
const TIME_MAX: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(10);
/// Keys in one request.
const BATCH: usize = 1_000;

/// What a node holds after the cut.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Audit {
    /// Acknowledged writes that are missing, and increments that nobody made.
    pub(super) lost: u64,
    pub(super) counter: u64,
    pub(super) conflicts: usize,
    /// A key in conflict, and its values.
    pub(super) example: Option<(String, Vec<String>)>,
    /// Whether all nodes gave the same answers.
    pub(super) is_level: bool,
    shared: Vec<Vec<String>>,
}

/// Returns when all nodes hold the same and nothing is missing; or, at last, with the node that misses most.
pub(super) async fn wait(
    nodes: &[SocketAddr],
    sides: &[Side; 2],
    has_siblings: bool,
) -> anyhow::Result<Audit> {
    let start = Instant::now();
    loop {
        let mut audits = Vec::new();
        for node in nodes {
            audits.push(of(*node, sides, has_siblings).await?);
        }
        let is_level = audits.iter().all(|it| *it == audits[0]);
        let worst = audits
            .into_iter()
            .max_by_key(|it| it.lost)
            .unwrap_or_default();
        if is_level && worst.lost == 0 || start.elapsed() > TIME_MAX {
            return Ok(Audit { is_level, ..worst });
        }
        sleep(PAUSE).await;
    }
}

async fn of(node: SocketAddr, sides: &[Side; 2], has_siblings: bool) -> anyhow::Result<Audit> {
    let mut connection = Connection::open(node).await?;
    let mut ask = async |command: &str, keys: &[String]| {
        let words = [command].into_iter().chain(keys.iter().map(String::as_str));
        let words: Vec<_> = words.map(str::as_bytes).collect();
        let strings = |reply: &Reply<'_>| match reply {
            Reply::Array(items) => items.iter().map(Reply::to_string).collect(),
            other => vec![other.to_string()],
        };
        connection.call(&words, strings).await
    };
    // Lets a node of kv answer from its own copy, as one of mesh does.
    ask("READONLY", &[]).await?;
    let counter = ask("GET", &[COUNTER.into()])
        .await?
        .concat()
        .parse()
        .unwrap_or(0);
    let least: u64 = sides.iter().map(|it| it.increments).sum();
    let most = least + sides.iter().map(|it| it.doubtful_increments).sum::<u64>();
    let mut audit = Audit {
        counter,
        lost: least.saturating_sub(counter) + counter.saturating_sub(most),
        ..Audit::default()
    };
    for index in 0..SHARED {
        let key = [shared_key(index)];
        let values = ask(if has_siblings { "MESH.SIBLINGS" } else { "GET" }, &key).await?;
        for (name, side) in NAMES.iter().zip(sides) {
            // A later write of this side may have taken place without an answer.
            let round = |value: &String| value.strip_prefix(name)?.strip_prefix(':')?.parse().ok();
            audit.lost += u64::from(values.iter().filter_map(round).max() < side.shared[index]);
        }
        if values.len() > 1 {
            audit.conflicts += 1;
            audit
                .example
                .get_or_insert((shared_key(index), values.clone()));
        }
        audit.shared.push(values);
    }
    for (side, told) in sides.iter().enumerate() {
        for rounds in told.own.chunks(BATCH) {
            let keys: Vec<_> = rounds.iter().map(|round| own_key(side, *round)).collect();
            let values = ask("MGET", &keys).await?;
            let found = keys.iter().zip(&values).filter(|(key, value)| key == value);
            audit.lost += (keys.len() - found.count()) as u64;
        }
    }
    Ok(audit)
}
