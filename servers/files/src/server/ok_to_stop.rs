//! Decides whether a server may be stopped or emptied now, for `files ok-to-stop` and the route
//! `/ok-to-stop`.
//!
//! Without that server, all of these must hold:
//!
//! - The Raft group keeps a healthy majority.
//! - Each of the server's chunks keeps two good copies on servers that answer now.
//! - Two servers accept new chunks, so that writes still succeed.
//! - No server has an alarm about certificates.
//!
//! Copies on a server whose disk is not writable do not count, because that disk may hang.

use std::collections::BTreeSet;

use futures::future::join_all;
use raft_driver::server::{Error as RaftError, Refusal, SmallGroups};

use super::metrics::Report;
use super::{Node, TICK, blocking};
use crate::chunk::ServerId;
use crate::metadata::{COPIES_MIN, Chunk, Metadata, Server};
use crate::wire::Reply;
use crate::{Error, Result};

/// Returns `Ok` if server `id` may be stopped. Any error means no. Only a server that holds the
/// metadata can answer.
pub(super) async fn ask(node: &Node, id: ServerId, small_groups: SmallGroups) -> Result<()> {
    // Let the Raft driver check the majority first.
    match node.io.member()?.ok_to_stop(id, small_groups).await {
        // A server that stores only chunks is not in the Raft group.
        Ok(()) | Err(RaftError::Refused(Refusal::NotAMember(_))) => {}
        Err(RaftError::NotOkToStop(why)) => return Err(Error::Refused(why)),
        Err(error) => return Err(error.into()),
    }

    // The recorded health may be out of date, so ping the servers now. Server `id` is among them,
    // because only it knows whether it would start again with its certificate files.
    let metadata = node.io.metadata_for_operator().await?;
    let answering = metadata
        .view
        .servers
        .iter()
        .filter(|(_, server)| server.answers());
    let pings = answering.map(|(&other, _)| async move {
        if other == node.agent.id {
            return (other, node.io.disk.is_writable(), Some(Report::of(node)));
        }
        match node.io.ping(other, 2 * TICK).await {
            Ok((Reply::Pong(is_writable), report)) => {
                (other, is_writable, serde_json::from_slice(&report).ok())
            }
            Ok(_) | Err(_) => (other, false, None),
        }
    });
    let mut live = BTreeSet::new();
    for (other, is_writable, report) in join_all(pings).await {
        if let Some(why) = report.and_then(|report| report.stop_refusal) {
            return Err(Error::Refused(format!("at server {other}: {why}")));
        }
        live.extend((is_writable && other != id).then_some(other));
    }

    let verdict = blocking(move || check_chunks(&metadata, id, &live, small_groups));
    verdict.await.map_err(Error::Refused)
}

/// Checks that the chunks and new writes can do without server `id`, and returns the reason if not.
/// `live` has the other servers that have just answered a ping, and are writable.
fn check_chunks(
    metadata: &Metadata,
    id: ServerId,
    live: &BTreeSet<ServerId>,
    small_groups: SmallGroups,
) -> Result<(), String> {
    let servers = &metadata.view.servers;
    if !servers.contains_key(&id) {
        return Err(format!("there is no server {id}; see `files status`"));
    }

    // A cluster this small can never spare a server, and the caller accepts the outage.
    if small_groups == SmallGroups::AllowOutage && servers.len() <= COPIES_MIN {
        return Ok(());
    }

    let takes_chunks = |other: &&ServerId| servers.get(other).is_some_and(Server::takes_chunks);
    if live.iter().filter(takes_chunks).count() < COPIES_MIN {
        return Err(format!(
            "fewer than {COPIES_MIN} other servers take chunks; see `files status`"
        ));
    }

    let is_at_risk = |chunk: &&Chunk| {
        let remaining = chunk
            .copies
            .iter()
            .filter(|copy| copy.is_good && live.contains(&copy.server));
        chunk.copy_on(id).is_some_and(|copy| copy.is_good) && remaining.count() < COPIES_MIN
    };
    match metadata.chunks.values().filter(is_at_risk).count() {
        0 => Ok(()),
        chunks => Err(format!(
            "{chunks} chunks would keep fewer than {COPIES_MIN} copies; wait for the repairs, which \
             `files status` shows"
        )),
    }
}
