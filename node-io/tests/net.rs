//! The options of sockets, and names whose lookup fails.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use node_io::net::{self, Addresses, Resolver};

/// It has no port, so its lookup fails without asking a name server.
pub(crate) const UNRESOLVABLE: &str = "unresolvable";
const HOUR: Duration = Duration::from_secs(3600);

#[test]
#[cfg(target_os = "linux")]
fn each_keepalive_ends_a_dead_connection_after_its_documented_time() {
    let listener = net::listen("127.0.0.1:0").unwrap();
    let dialled = net::connect_blocking(listener.local_addr().unwrap(), HOUR).unwrap();
    let (accepted, _) = net::accept_blocking(&listener).unwrap();
    for stream in [dialled, accepted] {
        let socket = socket2::SockRef::from(&stream);
        let limits = || {
            let probing =
                socket.tcp_keepalive_interval().unwrap() * socket.tcp_keepalive_retries().unwrap();
            (
                socket.tcp_keepalive_time().unwrap() + probing,
                socket.tcp_user_timeout().unwrap(),
            )
        };
        assert!(socket.keepalive().unwrap() && stream.nodelay().unwrap());
        assert_eq!(limits(), (Duration::from_secs(120), None));
        for (keepalive, seconds) in [(net::Keepalive::ToNode, 8), (net::Keepalive::FromNode, 20)] {
            keepalive.apply(&stream).unwrap();
            let time = Duration::from_secs(seconds);
            assert_eq!(limits(), (time, Some(time)));
        }
    }
}

#[tokio::test]
async fn a_verified_address_stands_in_for_a_lookup_until_it_is_forgotten() {
    let resolver = Resolver::default();
    let [verified, other] = [1, 2].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
    let resolve = |name| net::tokio::resolve(&resolver, name);
    assert_eq!(
        resolve("127.0.0.1:2").await.unwrap(),
        Addresses::Resolved(vec![other])
    );

    resolver.remember(UNRESOLVABLE, verified);
    resolver.forget(UNRESOLVABLE, other);
    assert_eq!(
        resolve(UNRESOLVABLE).await.unwrap(),
        Addresses::Remembered(verified)
    );
    resolver.forget(UNRESOLVABLE, verified);
    assert_eq!(
        resolve(UNRESOLVABLE).await.unwrap_err().kind(),
        ErrorKind::InvalidInput
    );
}

#[tokio::test]
async fn a_name_without_an_address_is_not_found() {
    let none: &[SocketAddr] = &[];
    let error = net::tokio::connect(none, HOUR).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NotFound);
}
