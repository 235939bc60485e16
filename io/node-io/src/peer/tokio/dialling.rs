//! Opens a link to a peer, at the first address of its name that accepts the handshake.

use std::io;
use std::net::SocketAddr;
use std::time::Instant;

use tokio::net::{ToSocketAddrs, lookup_host};
use tracing::instrument::WithSubscriber as _;
use tracing::subscriber::NoSubscriber;

use super::Link;
use crate::net::tokio::{connect, wait_for_addresses};
use crate::peer::{Closed, Dialer, History, Peers, Refusal, Security, Settings, socket};
use crate::{Error, Identity, NodeId};

/// Dials `address`, a `host:port` that is resolved now, and tries each of its addresses in turn.
/// While lookups fail or lag, it dials the address at which `dialer` last reached the peer.
///
/// # Errors
///
/// Why there is no connection. Pass that, and the end of a link, to [`Dialer::handle_closed`] for
/// the time to wait. If several addresses fail, the error is that of the furthest handshake: a
/// refusal comes before silence, and silence before an address at which nothing listens.
pub async fn dial(dialer: &mut Dialer, address: &str, application: &[u8]) -> Result<Link, Closed> {
    if let Some(stop) = dialer.peers().stop() {
        return Err(Closed::Stop(stop));
    }

    // An earlier call may have been cancelled during its lookup.
    dialer.asked = None;
    let found = wait_for_addresses(|now, waker| dialer.poll_addresses(now, address, waker)).await;
    let unresolved = |error| dialer.unreachable(Instant::now(), address.escape_debug(), &error);
    let remotes = found.map_err(unresolved)?;
    dial_each(dialer, remotes.as_slice().to_vec(), application).await
}

/// Returns why a handshake as `identity` fails at each address of `name`, and logs nothing.
///
/// Use it to check that a node has stopped. [`dial`] reports only one failure for a name, which may
/// be that of an unrelated listener.
///
/// A failure of TLS does not tell a node from a proxy with nothing behind it. So that address gets
/// the hello again **without TLS**, which reveals `identity` and the announced address. The result
/// is [`Refusal::UnexpectedTls`] if a node with other certificates runs there.
///
/// # Errors
///
/// Those of [`Peers::new`] and [`random`](crate::random).
pub async fn handshake_failures(
    identity: &Identity,
    settings: &Settings,
    to: Option<NodeId>,
    name: impl ToSocketAddrs,
) -> Result<Vec<Closed>, Error> {
    let process = crate::random()?;
    let dialer = |settings| {
        let peers = Peers::new(identity.clone(), settings, History::default(), process);
        peers.map(|peers| Dialer::new(&peers, to))
    };
    let mut without_tls = settings.clone();
    without_tls.security = Security::Insecure;
    let mut dialers = [dialer(settings.clone())?, dialer(without_tls)?];

    let mut failures = Vec::new();
    for remote in lookup_host(name).await.into_iter().flatten() {
        for dialer in &mut dialers {
            let dialled = dial_one(dialer, remote, &[]).with_subscriber(NoSubscriber::default());
            let failure = dialled.await.err();
            if !matches!(failure, Some(Closed::Refused(Refusal::Tls(_)))) {
                failures.extend(failure);
                break;
            }
        }
    }
    Ok(failures)
}

async fn dial_each(
    dialer: &mut Dialer,
    remotes: impl IntoIterator<Item = SocketAddr>,
    application: &[u8],
) -> Result<Link, Closed> {
    let progress = |closed: &Closed| match closed {
        Closed::Lost(_) => 0,
        Closed::Replaced | Closed::Unanswered => 1,
        Closed::Silent => 2,
        Closed::Refused(_) | Closed::RefusedByPeer(_) | Closed::Deferred | Closed::Stop(_) => 3,
    };
    let mut failure = Closed::Lost(io::ErrorKind::NotFound);
    for remote in remotes {
        match dial_one(dialer, remote, application).await {
            Ok(link) => return Ok(link),
            // Another address of the same peer would not change these outcomes.
            Err(closed @ (Closed::Stop(_) | Closed::Deferred)) => return Err(closed),
            Err(closed) => failure = std::cmp::max_by_key(failure, closed, progress),
        }
    }
    Err(failure)
}

async fn dial_one(
    dialer: &mut Dialer,
    remote: SocketAddr,
    application: &[u8],
) -> Result<Link, Closed> {
    let stream = connect(remote, dialer.dial_time_max()).await;
    let stream = stream.map_err(|error| dialer.handle_failed(Instant::now(), remote, &error))?;

    let mut link = Link::new(stream, dialer.connect(Instant::now(), remote, application));
    link.run_handshake().await?;
    socket::bound_unsent((&link.stream).into());
    dialer.handle_open();
    Ok(link)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[tokio::test]
    async fn a_peer_that_hangs_is_reported_at_any_address_of_its_name() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let hanging = listener.local_addr().unwrap();
        let unused = harness::ports::free_address();
        let identity = Identity::new("test", NodeId::new(1)).unwrap();
        let mut settings = Settings::new("127.0.0.1:1");
        settings.timeout /= 10;
        let all = handshake_failures(&identity, &settings, None, &[hanging, unused][..]).await;
        assert_matches!(all.unwrap()[..], [Closed::Silent, Closed::Lost(_)]);

        let peers = Peers::new(identity, settings, History::default(), 1).unwrap();
        for remotes in [[hanging, unused], [unused, hanging]] {
            let dialled = dial_each(&mut Dialer::new(&peers, None), remotes, &[]).await;
            assert_eq!(dialled.err(), Some(Closed::Silent));
        }
    }
}
