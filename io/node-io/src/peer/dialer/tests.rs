use super::*;
use crate::peer::tokio::{Listener, dial};
use crate::peer::{History, Settings};
use crate::{ClusterId, Identity, net};

/// It has no port, so its lookup fails without asking a name server.
const NAME: &str = "unresolvable";

fn node(cluster: Option<u64>, id: u64) -> Peers {
    let mut identity = Identity::new("test", NodeId::new(id)).unwrap();
    identity.cluster = cluster.map(ClusterId::new);
    let mut settings = Settings::new("127.0.0.1:1");
    settings.timeout = Duration::from_secs(60);
    Peers::new(identity, settings, History::default(), id).unwrap()
}

/// Node 1's dialer for node 2, which it has met, and has verified where `found` listens now.
async fn dialer_that_finds(found: Peers) -> Dialer {
    let own = node(Some(1), 1);
    own.set_members([1, 2].map(NodeId::new));
    let mut dialer = Dialer::new(&own, Some(NodeId::new(2)));
    let met = node(Some(1), 2).state().greeting(None, None, &[]);
    own.state().record_peer(&met, Some(1));
    dialer.name = NAME.into();
    dialer.connect(Instant::now(), serve(found).await, &[]);
    dialer.handle_open();
    dialer
}

async fn serve(found: Peers) -> SocketAddr {
    let socket = net::tokio::listen("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    let mut listener = Listener::new(&found, socket).unwrap();
    tokio::spawn(async move {
        while let Ok(mut link) = listener.next().await {
            link.accept(&[]);
            link.idle().await;
        }
    });
    address
}

#[tokio::test]
async fn a_peer_is_reached_while_lookups_fail() {
    let mut dialer = dialer_that_finds(node(Some(1), 2)).await;
    for _ in 0..2 {
        dialer.handle_closed(&Closed::Silent);
        dial(&mut dialer, NAME, &[]).await.unwrap();
    }
}

#[tokio::test]
async fn a_remembered_address_is_forgotten_when_another_node_has_it() {
    for other in [node(Some(1), 3), node(Some(2), 2), node(None, 2)] {
        let mut dialer = dialer_that_finds(other.clone()).await;
        let closed = dial(&mut dialer, NAME, &[]).await.unwrap_err();
        assert!(is_mismatch(&closed), "{closed}");
        dialer.handle_closed(&closed);

        let closed = dial(&mut dialer, NAME, &[]).await.unwrap_err();
        assert_eq!(closed, Closed::Lost(io::ErrorKind::InvalidInput));
        assert_eq!(other.stop(), None);
    }
}

#[test]
fn the_time_for_a_dial_grows_after_a_timeout_up_to_a_cap() {
    let mut dialer = Dialer::new(&node(Some(1), 1), None);
    let remote = "127.0.0.1:1".parse().unwrap();
    for (kind, seconds) in [
        (io::ErrorKind::ConnectionRefused, 30),
        (io::ErrorKind::TimedOut, 60),
        (io::ErrorKind::TimedOut, 60),
    ] {
        dialer.handle_failed(Instant::now(), remote, &kind.into());
        assert_eq!(dialer.dial_time_max().as_secs(), seconds);
    }
    dialer.handle_open();
    assert_eq!(dialer.dial_time_max().as_secs(), 30);
}
