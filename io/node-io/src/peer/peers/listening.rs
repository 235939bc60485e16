//! Where a node listens, and whether its peers can reach that address.

use std::io;
use std::net::SocketAddr;
use std::time::Instant;

use super::Peers;
use crate::net::{Loopback, is_loopback};

impl Peers {
    /// Returns `Some` if the node listens on loopback and has dialled another machine, and no peer
    /// has connected to it since its start. That is then the reason why its peers seem silent.
    pub fn loopback(&self) -> Option<Loopback> {
        let state = self.state();
        state.loopback.filter(|_| state.speakers.is_unused())
    }

    /// Checks that the node may listen at the address that a transport has bound, and logs it.
    pub(in crate::peer) fn note_listening(&self, bound: SocketAddr) -> io::Result<()> {
        self.settings().check_listen(bound)?;
        let mut state = self.state();
        let node = state.identity.node.value();
        state.bound = (!is_forwarded(&self.settings().announce, bound)).then_some(bound);
        drop(state);

        let reach = if is_loopback(bound) {
            ", which only this machine can reach"
        } else {
            ""
        };
        crate::log!(info, node, "listening for peers at {bound}{reach}");
        Ok(())
    }

    /// Records the addresses at which a peer is about to be dialled.
    pub(in crate::peer) fn note_dial(&self, now: Instant, peer: &[SocketAddr]) {
        self.review_loopback(now, |bound| Loopback::find(bound, peer));
    }

    /// Declares that this node, which listens already, knows no peer and waits to be dialled. It
    /// cannot tell where its peers are, so only 127.0.1.1 counts for [`loopback`](Self::loopback).
    pub fn expect_dial(&self) {
        self.review_loopback(Instant::now(), Loopback::of_own_name);
    }

    fn review_loopback(&self, now: Instant, find: impl FnOnce(SocketAddr) -> Option<Loopback>) {
        let mut state = self.state();
        state.loopback = state.loopback.or(state.bound.and_then(find));
        drop(state);

        if let Some(loopback) = self.loopback() {
            self.complaints().report(now, &loopback.to_string());
        }
    }
}

/// Whether the announced address is plainly not the bound one, so that a proxy stands before it.
fn is_forwarded(announce: &str, bound: SocketAddr) -> bool {
    match announce.parse() {
        Ok(announced) => bound != announced,
        Err(_) => !announce.ends_with(&format!(":{}", bound.port())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::{Alarm, History, Settings};
    use crate::{Identity, NodeId};

    /// A node that has bound 127.0.1.1, and has looked up a peer at `peer`.
    fn node(announce: &str, peer: &str) -> Peers {
        let identity = Identity::new("test", NodeId::new(1)).unwrap();
        let peers = Peers::new(identity, Settings::new(announce), History::default(), 1).unwrap();
        let bound = "127.0.1.1:7001".parse().unwrap();
        peers.note_listening(bound).unwrap();
        peers.note_dial(Instant::now(), &[peer.parse().unwrap()]);
        peers
    }

    #[test]
    fn a_node_on_loopback_with_remote_peers_has_an_alarm_until_one_connects() {
        for announce in ["node1:7001", "127.0.1.1:7001"] {
            let peers = node(announce, "192.0.2.2:7001");
            let [alarm @ Alarm::Loopback(_)] = peers.alarms()[..] else {
                panic!("{:?}", peers.alarms());
            };
            let text = alarm.to_string();
            assert!(text.contains("127.0.1.1:7001") && text.contains("0.0.0.0:7001"));

            let members = Default::default();
            let claimed = peers.state().speakers.claim(NodeId::new(2), 1, &members);
            let ticket = claimed.unwrap();
            peers.state().speakers.release(NodeId::new(2), ticket);
            assert_eq!(peers.alarms(), []);
        }
    }

    #[test]
    fn a_node_that_waits_to_be_dialled_at_its_own_name_has_an_alarm() {
        let peers = node("node1:7001", "127.0.1.1:7002");
        peers.expect_dial();
        assert_eq!(peers.loopback().unwrap().address().port(), 7001);
    }

    #[test]
    fn a_cluster_on_one_machine_and_a_node_behind_a_proxy_have_no_alarm() {
        assert_eq!(node("node1:7001", "127.0.1.1:7002").alarms(), []);
        for proxy in ["192.0.2.1:7001", "node1:443"] {
            assert_eq!(node(proxy, "192.0.2.2:7001").alarms(), []);
        }
    }
}
