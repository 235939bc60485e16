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
        }
    }

    /// The node's shared state.
    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    /// A socket has connected to `remote`: begins the handshake, with the program's own part.
    pub fn connect(&mut self, now: Instant, remote: SocketAddr, application: &[u8]) -> Connection {
        let is_legacy = self.attempt == Attempt::FallingBack;
        let legacy = self.peers.legacy().filter(|_| is_legacy);
        self.attempt = legacy
            .as_ref()
            .map_or(Attempt::Current, |_| Attempt::Legacy);
        Connection::dial(now, &self.peers, (self.to, remote), application, legacy)
    }

    /// The handshake has succeeded.
    pub fn handle_open(&mut self) {
        self.failures = 0;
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
        self.attempt = Attempt::None;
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
