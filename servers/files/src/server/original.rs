//! Refuses a copy of a server's directory while the original server runs.
//!
//! A copy has the identity of the original. The handshake refuses it only at a server to which the
//! original is connected at that moment. Any other server, such as one that has just started, takes
//! the copy for a later start, and from then on stops the original as an older copy. So a server
//! dials its own recorded address before it listens, or dials any other server.

use std::net::SocketAddr;

use anyhow::{Result, bail};
use node_io::Identity;
use node_io::peer::tokio::dial;
use node_io::peer::{Closed, Dialer, History, Peers, Refusal, Settings};
use tokio::net::lookup_host;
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
    let remotes = Vec::from_iter(lookup_host(recorded).await.into_iter().flatten());
    let state = match probe(identity, settings, &remotes).await? {
        Some(Closed::RefusedByPeer(_)) => "is running",
        Some(_) if settings.announce != recorded => "seems to be running",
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

/// Dials each address of a name. Returns the refusal of this server's own id if an address gives
/// one, and otherwise `Silent` if an address hangs. [`dial`] alone would report only the last.
async fn probe(
    identity: &Identity,
    settings: &Settings,
    remotes: &[SocketAddr],
) -> Result<Option<Closed>> {
    let process = node_io::random()?;
    let history = History::default();
    let peers = Peers::new(identity.clone(), settings.clone(), history, process)?;
    let mut dialer = Dialer::new(&peers, Some(identity.node));
    let own_id = Closed::RefusedByPeer(Refusal::OwnId.to_string());

    let mut silence = None;
    for remote in remotes.iter().map(SocketAddr::to_string) {
        let dialled = dial(&mut dialer, &remote, &[]).with_subscriber(NoSubscriber::new());
        match dialled.await {
            Err(closed) if closed == own_id => return Ok(Some(closed)),
            Err(Closed::Silent) => silence = Some(Closed::Silent),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(silence)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_original_is_noticed_at_any_address_of_its_name() {
        let hanging = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let unused = loopback::free_address().unwrap();
        let identity = Identity {
            program: "files".into(),
            cluster: None,
            node: node_io::NodeId::new(1),
            incarnation: 1,
        };
        let mut settings = Settings::new("127.0.0.1:1");
        settings.timeout /= 10;
        let remotes = [hanging.local_addr().unwrap(), unused];
        let found = probe(&identity, &settings, &remotes).await.unwrap();
        assert_eq!(found, Some(Closed::Silent));
    }
}
