//! Asks who runs at the addresses of an old cluster, before a successor is created.
//!
//! The question is a probe from a node without a lineage, so it changes nothing at the node that
//! answers. Names are looked up afresh, because another machine may have a remembered address now.

use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::time::Instant;

use quorum::NodeId;

use super::legacy;
use super::probe::{exchange, in_parallel};
use super::{Closed, Connection, Greeting, History, Peers, Refusal, Security, Settings};
use crate::descriptors::{is_shortage, wait_for_socket};
use crate::{ClusterId, Error, Identity, random};

/// What listens at an address.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Answer {
    /// A running node, which has answered a [probe](Connection::probe) with this greeting.
    Node(Box<Greeting>),
    /// A node of this cluster that runs release 3 or 4, and tells no more.
    Earlier(ClusterId),
    /// A listener that requires another certificate, or refuses the question for another reason.
    Locked,
    /// A listener that accepts the connection and says nothing, as a suspended process does.
    Silent,
}

/// The network, as [`Lineage::decide`](super::Lineage::decide) needs it.
pub trait Inquiry {
    /// The socket addresses of a name. A lookup that fails has none.
    fn look_up(&mut self, name: &str) -> Vec<SocketAddr>;

    /// Returns what listens at these addresses. An address without a listener has no item.
    fn ask(&mut self, addresses: &[String]) -> Vec<(String, Answer)>;
}

/// An [`Inquiry`] over TCP. It blocks for a few seconds if a machine is down, and for as long
/// as this machine lacks the descriptors or the memory for a socket.
#[derive(Debug)]
pub struct TcpInquiry {
    secured: Peers,
    /// A failure of TLS does not tell a node from a proxy with nothing behind it, so the question
    /// is repeated without TLS. That reveals only the program's name and the node's id.
    plain: Peers,
}

impl TcpInquiry {
    /// Asks as this node of this program.
    ///
    /// # Errors
    ///
    /// The program's name is not valid, or the system has no random numbers.
    pub fn new(program: &str, node: NodeId, security: Security) -> Result<Self, Error> {
        let outsider = |security| {
            let mut identity = Identity::new(program, node)?;
            identity.cluster = Some(ClusterId::new(random()?));
            let mut settings = Settings::new("");
            settings.security = security;
            Peers::new(identity, settings, History::default(), random()?)
        };
        Ok(Self {
            secured: outsider(security)?,
            plain: outsider(Security::Insecure)?,
        })
    }

    fn ask_at(&self, remote: SocketAddr) -> Option<Answer> {
        for peers in [&self.secured, &self.plain] {
            let mut probe = Connection::probe(Instant::now(), peers, remote);
            let closed = exchange(&mut probe, remote, || true)?;
            return match (probe.peer(), closed) {
                (Some(greeting), _) => Some(Answer::Node(Box::new(greeting.clone()))),
                (None, Closed::Refused(Refusal::Tls(_))) => continue,
                (None, Closed::Refused(_) | Closed::RefusedByPeer(_)) => Some(Answer::Locked),
                (None, Closed::Silent) => Some(Answer::Silent),
                (None, Closed::Unanswered) => legacy::ask_earlier_release(peers, remote),
                (None, _) => None,
            };
        }
        None
    }
}

fn look_up(name: &str) -> Vec<SocketAddr> {
    // A resolver without a descriptor may report an unknown name, so try to open a socket.
    let cause = |error| {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0));
        socket.err().filter(is_shortage).unwrap_or(error)
    };
    let found = wait_for_socket(|| name.to_socket_addrs().map_err(cause), || true);
    let found = found.inspect_err(|error| crate::log!(warn, "cannot look up {name:?}: {error}"));
    found.into_iter().flatten().collect()
}

impl Inquiry for TcpInquiry {
    fn look_up(&mut self, name: &str) -> Vec<SocketAddr> {
        look_up(name)
    }

    fn ask(&mut self, addresses: &[String]) -> Vec<(String, Answer)> {
        let ask = |name: &String| {
            let answers = look_up(name)
                .into_iter()
                .filter_map(|remote| self.ask_at(remote));
            Vec::from_iter(answers.map(|answer| (name.clone(), answer)))
        };
        in_parallel(addresses, ask).concat()
    }
}
