//! Refuses a copy of a server's directory while the original server runs.
//!
//! A copy has the identity of the original. The handshake refuses it only at a server to which the
//! original is connected at that moment. Any other server, such as one that has just started, takes
//! the copy for a later start, and from then on stops the original as an older copy. So a server
//! dials its own recorded address before it listens, or dials any other server.

use anyhow::{Result, bail};
use node_io::peer::tokio::dial;
use node_io::peer::{Closed, Dialer, History, Peers, Refusal, Settings};
use node_io::{Identity, NodeId};
use tracing::instrument::WithSubscriber as _;
use tracing::subscriber::NoSubscriber;

/// Fails if this server already runs at the `recorded` address for chunks.
///
/// A server refuses a hello with its own id only after it has compared the clusters, and before it
/// records anything. A port that hangs may be a suspended original, unless this server keeps the
/// address: then it may be a proxy that waits for this server.
pub(super) async fn ensure_stopped(
    identity: &Identity,
    settings: &Settings,
    recorded: &str,
) -> Result<()> {
    let state = match probe(identity, settings, Some(identity.node), recorded).await? {
        Some(Closed::RefusedByPeer(why)) if why == Refusal::OwnId.to_string() => "is running",
        Some(Closed::Silent) if settings.announce != recorded => "seems to be running",
        Some(_) | None => return Ok(()),
    };
    bail!(
        "another process {state} as server {} at {recorded}, and this copy of its directory would \
         displace it; nothing was changed. To move the server, stop the other process first. For a \
         drill or for staging, run `files recover` with a new --peer and --raft at one copy, and \
         `files restore --follow` at the other copies that hold the names. Then start the others \
         with new addresses, and with --contact of the recovered copy",
        identity.node
    )
}

/// Dials `address` only to learn why the handshake fails. That is expected, so it is not logged.
pub(crate) async fn probe(
    identity: &Identity,
    settings: &Settings,
    to: Option<NodeId>,
    address: &str,
) -> Result<Option<Closed>> {
    let process = node_io::random()?;
    let history = History::default();
    let peers = Peers::new(identity.clone(), settings.clone(), history, process)?;
    let mut dialer = Dialer::new(&peers, to);
    let dialled = dial(&mut dialer, address, &[]).with_subscriber(NoSubscriber::new());
    Ok(dialled.await.err())
}
