//! Refuses a copy of a server's directory while the original server runs.
//!
//! A copy has the identity of the original. The handshake refuses it only at a server to which the
//! original is connected at that moment. Any other server, such as one that has just started, takes
//! the copy for a later start, and from then on stops the original as an older copy. So a server
//! dials its own recorded address before it listens, or dials any other server.

use anyhow::{Result, bail};
use node_io::Identity;
use node_io::peer::tokio::handshake_failures;
use node_io::peer::{Closed, Settings};

/// Fails if this server already runs at the `recorded` address for chunks.
///
/// A server refuses a hello with its own id only after it has compared the clusters, and before it
/// records anything. A port that hangs may be a suspended original, unless this server keeps the
/// address: then it may be a proxy that waits for this server. A port with other certificates does
/// not count, or a server could never move once another service had taken its old address.
pub(super) async fn ensure_stopped(
    identity: &Identity,
    settings: &Settings,
    recorded: &str,
) -> Result<()> {
    let failures = handshake_failures(identity, settings, Some(identity.node), recorded).await?;
    let state = if failures.iter().any(Closed::is_own_id) {
        "is running"
    } else if failures.contains(&Closed::Silent) && settings.announce != recorded {
        "seems to be running"
    } else {
        return Ok(());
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
