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

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs a network namespace; the step `network` runs it"]
fn machines_that_are_off_change_neither_the_source_of_a_datagram_nor_its_answer() {
    use std::net::{IpAddr, UdpSocket};

    use loopback::Subnet;
    use node_io::net::send_datagram;

    Subnet::run(|subnet| {
        let [ipv4, ipv6] = [Subnet::ipv4, Subnet::ipv6];
        for machine in [3, 4] {
            subnet.switch_off(ipv4(machine));
            subnet.switch_off(ipv6(machine));
        }
        let (any_ipv4, any_ipv6) = (IpAddr::from([0_u8; 4]), IpAddr::from([0_u8; 16]));
        for (own, address_of) in [
            (ipv4(1), ipv4),
            (ipv6(1), ipv6),
            (any_ipv4, ipv4),
            (any_ipv6, ipv6),
            (any_ipv6, ipv4),
        ] {
            let socket = UdpSocket::bind((own, 0)).unwrap();
            let peer = UdpSocket::bind((address_of(2), 0)).unwrap();
            let exchange = || {
                let mut buffer = [0; 1];
                send_datagram(&socket, b"?", peer.local_addr().unwrap()).unwrap();
                let (_, source) = peer.recv_from(&mut buffer).unwrap();
                peer.send_to(b"!", source).unwrap();
                socket.recv(&mut buffer).unwrap();
                assert_eq!(&buffer, b"!");
                source
            };
            let source = exchange();

            let (before, dead) = (subnet.overflows(), [3, 4].repeat(5_000).into_iter());
            for machine in dead.take_while(|_| subnet.overflows() == before) {
                send_datagram(&socket, &[0; 1_000], (address_of(machine), 7000).into()).unwrap();
            }
            let overflows = subnet.overflows();
            assert_eq!(exchange(), source);
            assert!(subnet.overflows() > overflows, "the buffer had room");
            // A second socket at this address is still refused, even if it offers to share the
            // port.
            let own = socket2::SockAddr::from(socket.local_addr().unwrap());
            let second = socket2::Socket::new(own.domain(), socket2::Type::DGRAM, None).unwrap();
            second.set_reuse_port(true).unwrap();
            second.bind(&own).unwrap_err();
        }
    });
}
