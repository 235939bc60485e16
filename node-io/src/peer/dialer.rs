//! When to dial a peer again, and with which handshake.
//!
//! A transport keeps one `Dialer` for each peer, and reports how each attempt has ended. The dialer
//! does no I/O. It computes the backoff, and falls back to the *legacy* handshake, that of the
//! program's earlier releases, if the peer hangs up on the current one.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use quorum::NodeId;

use super::{Closed, Connection, Peers};

/// The first backoff is the longest one divided by this.
const BACKOFF_RATIO: u32 = 32;

/// Creates successive connections to one peer, with backoff between attempts.
#[derive(Debug)]
pub struct Dialer {
    peers: Peers,
    /// The node to reach, or `None` for whichever node is at the address.
    to: Option<NodeId>,
    /// The attempts and connections that have ended since a handshake last succeeded.
    failures: u32,
    attempt: Attempt,
    /// The address of the latest handshake.
    dialled: Option<SocketAddr>,
    /// The address of the latest handshake that succeeded.
    opened: Option<SocketAddr>,
    /// The address in `opened` has refused a connection in this attempt.
    is_refused: bool,
}

/// Which handshake the latest attempt uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Attempt {
    /// No handshake has begun since the last backoff.
    None,
    /// The handshake of this release.
    Current,
    /// The peer hung up on the current handshake, so the next attempt uses the legacy one.
    FallingBack,
    /// The handshake of earlier releases.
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

    /// Begins the handshake on a socket that has connected to `remote`. `application` is the
    /// program's own part of the hello.
    pub fn connect(&mut self, now: Instant, remote: SocketAddr, application: &[u8]) -> Connection {
        self.dialled = Some(remote);
        self.is_refused = false;
        let is_legacy = self.attempt == Attempt::FallingBack;
        let legacy = self.peers.legacy().filter(|_| is_legacy);
        self.attempt = legacy
            .as_ref()
            .map_or(Attempt::Current, |_| Attempt::Legacy);
        Connection::dial(now, &self.peers, (self.to, remote), application, legacy)
    }

    /// Reports that the handshake has succeeded, which resets the backoff.
    pub fn handle_open(&mut self) {
        self.failures = 0;
        self.opened = self.dialled;
    }

    /// Whether the attempt that has just failed is evidence that the peer's process has ended. Ask
    /// before [`handle_closed`](Self::handle_closed). Only this crate's transports find evidence.
    ///
    /// The address at which the peer last answered must have refused the connection, and the peer
    /// must have no connection to this node. A timeout, a failed lookup and a refused handshake are
    /// no evidence. A proxy or a firewall can still fake it, so use it only to react sooner, and
    /// never for safety.
    pub fn is_peer_down(&self) -> bool {
        let is_silent = |to| !self.peers.state().speakers.contains(to);
        self.is_refused && self.to.is_some_and(is_silent)
    }

    /// Reports that an attempt or a connection has ended. Returns how long to wait before the next
    /// attempt, which is zero if the legacy handshake is to be tried.
    pub fn handle_closed(&mut self, closed: &Closed) -> Duration {
        if *closed == Closed::Unanswered && self.fall_back() {
            return Duration::ZERO;
        }
        self.pause(closed)
    }

    /// Counts a failure, and returns the backoff before the next attempt.
    pub(super) fn pause(&mut self, closed: &Closed) -> Duration {
        let was_legacy = self.attempt == Attempt::Legacy;
        self.attempt = Attempt::None;
        self.is_refused = false;
        self.failures = self.failures.saturating_add(1);

        let longest = self.peers.settings().redial_time_max();
        match closed {
            // A retry is unlikely to succeed soon.
            Closed::Refused(_) | Closed::RefusedByPeer(_) | Closed::Stop(_) => longest,
            // A legacy handshake without an answer succeeds even if the peer hangs up at once. That
            // resets `failures`, so the backoff would never grow.
            Closed::Lost(_) if was_legacy => longest / 4,
            Closed::Lost(_)
            | Closed::Silent
            | Closed::Replaced
            | Closed::Unanswered
            | Closed::Deferred => {
                // The backoff doubles with each failure, up to `longest`.
                longest / BACKOFF_RATIO * (1 << (self.failures - 1).min(BACKOFF_RATIO.ilog2()))
            }
        }
    }

    /// Reports that a socket could not connect to `remote`, which may show that the peer is down.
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

    /// Logs that no socket could connect to `address`, and returns the reason for closing. The
    /// first few failures are not logged, because they are normal while a peer starts.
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

    /// Reports that the peer has hung up on a handshake. Returns whether to try the legacy one now.
    pub(super) fn fall_back(&mut self) -> bool {
        let is_next = self.attempt == Attempt::Current && self.peers.legacy().is_some();
        if is_next {
            self.attempt = Attempt::FallingBack;
        }
        is_next
    }
}
