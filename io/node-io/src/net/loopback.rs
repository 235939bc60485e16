//! Recognises a node that listens on loopback although its peers are on other machines.
//!
//! Debian and Ubuntu map a machine's own name to 127.0.1.1 in `/etc/hosts`. A node that listens at
//! that name starts without an error, and hears nobody. It must not listen more widely by itself,
//! because the port may have no authentication.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// A node's loopback address, which its peers cannot reach. Its text has the address and the cure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Loopback(SocketAddr);

impl Loopback {
    /// Returns `Some` if `bound` is a loopback address, and the addresses of a `peer` are not.
    pub fn find(bound: SocketAddr, peer: &[SocketAddr]) -> Option<Self> {
        // A dial of the unspecified address also stays on this machine.
        let is_local = |it: &SocketAddr| is_loopback(*it) || it.ip().is_unspecified();
        let is_remote = !peer.is_empty() && !peer.iter().any(is_local);
        (is_loopback(bound) && is_remote).then_some(Self(bound))
    }

    /// Returns `Some` if `bound` is the address that Debian gives to a machine's own name.
    pub(crate) fn of_own_name(bound: SocketAddr) -> Option<Self> {
        (bound.ip() == Ipv4Addr::new(127, 0, 1, 1)).then_some(Self(bound))
    }

    /// The address that the node has bound.
    pub const fn address(self) -> SocketAddr {
        self.0
    }
}

pub(crate) fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

impl fmt::Display for Loopback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let any: IpAddr = match self.0 {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        write!(
            f,
            "this node listens only at the loopback address {}, which its peers on other machines \
             cannot reach (/etc/hosts may map the machine's own name to it); make it listen at the \
             machine's network address, or at {}",
            self.0,
            SocketAddr::new(any, self.0.port())
        )
    }
}

// A `main` that returns an error prints this.
impl fmt::Debug for Loopback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.to_string(), f)
    }
}

#[test]
fn only_loopback_with_a_peer_on_another_machine_is_a_mistake() {
    let finds = |bound: &str, peer: &[&str]| {
        let peer = Vec::from_iter(peer.iter().map(|it| it.parse().unwrap()));
        Loopback::find(bound.parse().unwrap(), &peer).is_some()
    };
    for bound in ["127.0.1.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
        assert!(finds(bound, &["192.0.2.1:1"]));
        assert!(!finds(bound, &["192.0.2.1:1", "127.0.1.1:2"]));
        assert!(!finds(bound, &["0.0.0.0:2"]) && !finds(bound, &[]));
    }
    assert!(!finds("0.0.0.0:1", &["192.0.2.1:1"]) && !finds("192.0.2.2:1", &["192.0.2.1:1"]));
}
