//! Checks the outcome of the demo: polls all nodes until they agree and have every acknowledged
//! write.

use core::net::SocketAddr;
use core::time::Duration;

use loopback::Wait;
use resp::reply::Reply;
use server_kit::client::Connection;

use super::script::{COUNTER, NAMES, SHARED, Side, own_key, shared_key};

/// How long to wait for the nodes to converge.
const TIME_MAX: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(10);
/// The number of keys in one `MGET`.
const BATCH: usize = 1_000;

/// The state of one node after the partition, compared with the acknowledged writes.
#[derive(Debug, PartialEq, Eq, Default)]
pub(super) struct Audit {
    /// Acknowledged writes that are missing, plus increments that no client made.
    pub(super) lost: u64,
    pub(super) counter: u64,
    /// The number of shared keys that have several values.
    pub(super) conflicts: usize,
    /// A key in conflict, and its values.
    pub(super) example: Option<(String, Vec<String>)>,
    /// Whether all nodes gave the same answers.
    pub(super) has_converged: bool,
    /// The values of each shared key, kept so that the audits of two nodes can be compared.
    shared: Vec<Vec<String>>,
}

/// Waits until all nodes agree and no write is missing, or until `TIME_MAX` has passed. Returns the
/// audit of the node that has lost the most.
pub(super) async fn wait(
    nodes: &[SocketAddr],
    sides: &[Side; 2],
    has_siblings: bool,
) -> anyhow::Result<Audit> {
    let mut last = Audit::default();
    let look = async || {
        let mut audits = Vec::new();
        for node in nodes {
            audits.push(audit_node(*node, sides, has_siblings).await?);
        }

        let has_converged = audits.iter().all(|audit| *audit == audits[0]);
        let worst = audits
            .into_iter()
            .max_by_key(|audit| audit.lost)
            .unwrap_or_default();
        last = Audit {
            has_converged,
            ..worst
        };
        anyhow::Ok((has_converged && last.lost == 0).then_some(()))
    };
    Wait::new(TIME_MAX, PAUSE).poll_async(look).await?;
    Ok(last)
}

/// Reads all keys of the script from one node, and compares them with the clients' results.
async fn audit_node(
    node: SocketAddr,
    sides: &[Side; 2],
    has_siblings: bool,
) -> anyhow::Result<Audit> {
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

    // This lets a node of kv answer from its own copy, as a node of mesh does.
    ask("READONLY", &[]).await?;

    // An increment that failed may still have taken effect, so the counter has a valid range.
    let counter = ask("GET", &[COUNTER.into()])
        .await?
        .concat()
        .parse()
        .unwrap_or(0);
    let least: u64 = sides.iter().map(|side| side.increments).sum();
    let most = least
        + sides
            .iter()
            .map(|side| side.doubtful_increments)
            .sum::<u64>();
    let mut audit = Audit {
        counter,
        lost: least.saturating_sub(counter) + counter.saturating_sub(most),
        ..Audit::default()
    };

    // Each shared key must still have each side's last acknowledged write.
    for index in 0..SHARED {
        let key = [shared_key(index)];
        let values = ask(if has_siblings { "MESH.SIBLINGS" } else { "GET" }, &key).await?;
        for (name, side) in NAMES.iter().zip(sides) {
            // Values are `SIDE:ROUND`. A later round is fine too, because a write may have taken
            // effect without being acknowledged.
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

    // Each key that only one side wrote must have its own name as its value.
    for (side, results) in sides.iter().enumerate() {
        for rounds in results.own.chunks(BATCH) {
            let keys: Vec<_> = rounds.iter().map(|round| own_key(side, *round)).collect();
            let values = ask("MGET", &keys).await?;
            let found = keys.iter().zip(&values).filter(|(key, value)| key == value);
            audit.lost += (keys.len() - found.count()) as u64;
        }
    }
    Ok(audit)
}
