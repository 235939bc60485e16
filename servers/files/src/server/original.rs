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
use tokio::net::{ToSocketAddrs, lookup_host};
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
    let failures = probe(identity, settings, Some(identity.node), recorded).await?;
    let state = if failures.contains(&Closed::RefusedByPeer(Refusal::OwnId.to_string())) {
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

/// Returns why the handshake fails at each address of `name`. Expected failures are not logged.
///
/// [`dial`] reports one failure for a name, which may be that of an unrelated listener.
pub(crate) async fn probe(
    identity: &Identity,
    settings: &Settings,
    to: Option<NodeId>,
    name: impl ToSocketAddrs,
) -> Result<Vec<Closed>> {
    let process = node_io::random()?;
    let history = History::default();
    let peers = Peers::new(identity.clone(), settings.clone(), history, process)?;
    let mut dialer = Dialer::new(&peers, to);

    let mut failures = Vec::new();
    for remote in lookup_host(name).await.into_iter().flatten() {
        let remote = remote.to_string();
        let dialled = dial(&mut dialer, &remote, &[]).with_subscriber(NoSubscriber::new());
        failures.extend(dialled.await.err());
    }
    Ok(failures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_probe_reports_every_address_of_a_name() {
        let hanging = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let unused = loopback::free_address().unwrap();
        let identity = Identity {
            program: "files".into(),
            cluster: None,
            node: NodeId::new(1),
            incarnation: 1,
        };
        let mut settings = Settings::new("127.0.0.1:1");
        settings.timeout /= 10;
        let name = &[hanging.local_addr().unwrap(), unused][..];
        let found = probe(&identity, &settings, None, name).await.unwrap();
        assert!(matches!(found[..], [Closed::Silent, Closed::Lost(_)]));
    }
}
