//! When to dial a peer again, and with which handshake.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use quorum::NodeId;

use super::{Closed, Connection, Peers};

/// The first backoff is the longest one divided by this.
const PAUSE_STEPS: u32 = 32;

/// Creates successive connections to one peer, with backoff between attempts.
#[derive(Debug)]
pub struct Dialer {
    peers: Peers,
    to: Option<NodeId>,
    failures: u32,
    attempt: Attempt,
    /// The address of the latest handshake, and of the latest one that succeeded.
    dialled: Option<SocketAddr>,
    opened: Option<SocketAddr>,
    /// The latter has refused a connection in this attempt.
    is_refused: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Attempt {
    None,
    Current,
    /// The peer hung up on the current handshake, so the next attempt uses the legacy one.
    FallingBack,
    Legacy,
}

impl Dialer {
    /// A dialer for a node, or for whichever node is at an address.
    pub fn new(peers: &Peers, to: Option<NodeId>) -> Self {
        Self {
            peers: peers.clone(),
            to,
            failures: 0,
            attempt: Attempt::None,
            dialled: None,
            opened: None,
            is_refused: false,
        }
    }

    /// The node's shared state.
    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    /// A socket has connected to `remote`: begins the handshake, with the program's own part.
    pub fn connect(&mut self, now: Instant, remote: SocketAddr, application: &[u8]) -> Connection {
        (self.dialled, self.is_refused) = (Some(remote), false);
        let is_legacy = self.attempt == Attempt::FallingBack;
        let legacy = self.peers.legacy().filter(|_| is_legacy);
        self.attempt = legacy
            .as_ref()
            .map_or(Attempt::Current, |_| Attempt::Legacy);
        Connection::dial(now, &self.peers, (self.to, remote), application, legacy)
    }

    /// The handshake has succeeded.
    pub fn handle_open(&mut self) {
        (self.failures, self.opened) = (0, self.dialled);
    }

    /// Whether the attempt that has just failed is evidence that the peer's process has ended. Ask
    /// before [`handle_closed`](Self::handle_closed). Only this crate's transports find evidence.
    ///
    /// The address at which the peer last answered must have refused the connection, and the peer
    /// must have no connection to this node. A timeout, a failed lookup and a refused handshake are
    /// no evidence. A proxy or a firewall can still fake it, so nothing but speed may rest on it.
    pub fn is_peer_down(&self) -> bool {
        let is_silent = |to| !self.peers.state().speakers.contains(to);
        self.is_refused && self.to.is_some_and(is_silent)
    }

    /// An attempt or a connection has ended. Returns how long to wait before the next, which is zero
    /// if the legacy handshake is to be tried.
    pub fn handle_closed(&mut self, closed: &Closed) -> Duration {
        if *closed == Closed::Unanswered && self.fall_back() {
            return Duration::ZERO;
        }
        self.pause(closed)
    }

    pub(super) fn pause(&mut self, closed: &Closed) -> Duration {
        let was_legacy = self.attempt == Attempt::Legacy;
        (self.attempt, self.is_refused) = (Attempt::None, false);
        self.failures = self.failures.saturating_add(1);
        let longest = self.peers.settings().redial_time_max();
        match closed {
            // A retry is unlikely to succeed soon.
            Closed::Refused(_) | Closed::RefusedByPeer(_) | Closed::Stop(_) => longest,
            // A legacy handshake without an answer succeeds even if the peer hangs up at once.
            Closed::Lost(_) if was_legacy => longest / 4,
            Closed::Lost(_)
            | Closed::Silent
            | Closed::Replaced
            | Closed::Unanswered
            | Closed::Deferred => {
                longest / PAUSE_STEPS * (1 << (self.failures - 1).min(PAUSE_STEPS.ilog2()))
            }
        }
    }

    /// A socket could not connect to `remote`.
    #[cfg(any(feature = "tcp", feature = "tokio"))]
    pub(super) fn handle_failed(
        &mut self,
        now: Instant,
        remote: SocketAddr,
        error: &std::io::Error,
    ) -> Closed {
        let is_refused = error.kind() == std::io::ErrorKind::ConnectionRefused;
        self.is_refused |= is_refused && self.opened == Some(remote);
        self.unreachable(now, remote, error)
    }

    /// No socket could connect to `address`. This is logged only after several attempts, because
    /// it is normal while a peer starts.
    #[cfg(any(feature = "tcp", feature = "tokio"))]
    pub(super) fn unreachable(
        &self,
        now: Instant,
        address: impl std::fmt::Display,
        error: &std::io::Error,
    ) -> Closed {
        const QUIET_ATTEMPTS: u32 = 8;
        if self.failures >= QUIET_ATTEMPTS {
            let name = self.to.map_or("the node".into(), |to| format!("node {to}"));
            let text = format!(
                "cannot connect to {name} at {address}: {error}; check that it runs and listens there"
            );
            self.peers.complaints().report(now, &text);
        }
        Closed::Lost(error.kind())
    }

    /// The peer has hung up on a handshake. Says whether the legacy one is to be tried now.
    pub(super) fn fall_back(&mut self) -> bool {
        let is_next = self.attempt == Attempt::Current && self.peers.legacy().is_some();
        if is_next {
            self.attempt = Attempt::FallingBack;
        }
        is_next
    }
}
