//! When to dial a peer again.
//!
//! A transport keeps one `Dialer` for each peer, and reports how each attempt has ended. The dialer
//! opens no socket. It computes the backoff and the time for a dial.
//!
//! For this crate's transports it also looks up the peer's name, and tells its [`Resolver`] at
//! which address the handshake has succeeded or found another node.

use std::io;
use std::net::SocketAddr;
use std::task::{Poll, Waker, ready};
use std::time::{Duration, Instant};

use quorum::NodeId;

use super::{Closed, Connection, Peers, Refusal};
use crate::net::{Addresses, Resolver};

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
    /// The address of the handshake in progress.
    dialled: Option<SocketAddr>,
    /// The address of the latest handshake that succeeded.
    opened: Option<SocketAddr>,
    /// The address in `opened` has refused a connection in this attempt.
    is_refused: bool,
    /// A dial has timed out since a handshake last succeeded.
    #[cfg_attr(
        any(not(any(feature = "tcp", feature = "tokio")), target_family = "wasm"),
        allow(dead_code)
    )]
    has_timed_out: bool,
    resolver: Resolver,
    /// The name that the latest attempt has looked up.
    name: String,
    /// Since when the attempt waits for its addresses.
    pub(super) asked: Option<Instant>,
    /// Whether the attempt dials a [remembered](Addresses::Remembered) address.
    pub(super) is_remembered: bool,
}

/// Whom a connection is dialled to.
#[derive(Clone, Copy)]
pub(super) struct Target {
    pub(super) node: Option<NodeId>,
    pub(super) remote: SocketAddr,
    pub(super) is_remembered: bool,
}

impl Dialer {
    /// A dialer for a node, or for whichever node is at an address.
    pub fn new(peers: &Peers, to: Option<NodeId>) -> Self {
        Self {
            peers: peers.clone(),
            to,
            failures: 0,
            dialled: None,
            opened: None,
            is_refused: false,
            has_timed_out: false,
            resolver: Resolver::default(),
            name: String::new(),
            asked: None,
            is_remembered: false,
        }
    }

    /// The node's shared state.
    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Begins an attempt, and returns the addresses to dial; see [`Resolver::poll`].
    pub(super) fn poll_addresses(
        &mut self,
        now: Instant,
        name: &str,
        waker: &Waker,
    ) -> Poll<io::Result<Addresses>> {
        let asked = *self.asked.get_or_insert(now);
        let found = ready!(self.resolver.poll(now, name, asked, waker));
        self.asked = None;
        name.clone_into(&mut self.name);
        self.is_remembered = matches!(found, Ok(Addresses::Remembered(_)));
        if let Ok(Addresses::Remembered(address)) = found {
            crate::log!(
                debug,
                "the lookup of {name:?} fails or lags; dialling {address} as before"
            );
        }
        if let Ok(addresses) = &found {
            self.peers.note_dial(now, addresses.as_slice());
        }
        Poll::Ready(found)
    }

    /// How long the next socket may take to connect. After a timeout that is the connection's whole
    /// timeout. More would not help, because a longer round trip counts as silence.
    #[cfg(all(any(feature = "tcp", feature = "tokio"), not(target_family = "wasm")))]
    pub(super) fn dial_time_max(&self) -> Duration {
        let usual = self.peers.settings().dial_time_max();
        if self.has_timed_out { 2 * usual } else { usual }
    }

    /// Begins the handshake on a socket that has connected to `remote`. `application` is the
    /// program's own part of the hello.
    pub fn connect(&mut self, now: Instant, remote: SocketAddr, application: &[u8]) -> Connection {
        self.dialled = Some(remote);
        self.is_refused = false;
        let target = Target {
            node: self.to,
            remote,
            is_remembered: self.is_remembered,
        };
        Connection::dial(now, &self.peers, target, application)
    }

    /// Reports that the handshake has succeeded, which resets the backoff.
    pub fn handle_open(&mut self) {
        self.failures = 0;
        self.has_timed_out = false;
        if let Some(address) = self.dialled.take() {
            self.opened = Some(address);
            self.resolver.remember(&self.name, address);
            #[cfg(feature = "tls")]
            if let Some(node) = self.to {
                self.peers.state().trials.note_address(node, address);
            }
        }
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
    /// attempt.
    pub fn handle_closed(&mut self, closed: &Closed) -> Duration {
        if let Some(address) = self.dialled.take()
            && is_mismatch(closed)
        {
            self.resolver.forget(&self.name, address);
        }

        self.is_refused = false;
        self.failures = self.failures.saturating_add(1);

        let longest = self.peers.settings().redial_time_max();
        match closed {
            // A retry is unlikely to succeed soon.
            Closed::Refused(_) | Closed::RefusedByPeer(_) | Closed::Stop(_) => longest,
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
        error: &io::Error,
    ) -> Closed {
        let is_refused = error.kind() == io::ErrorKind::ConnectionRefused;
        self.is_refused |= is_refused && self.opened == Some(remote);
        self.has_timed_out |= error.kind() == io::ErrorKind::TimedOut;
        self.unreachable(now, remote, error)
    }

    /// Logs that no socket could connect to `address`, and returns the reason for closing. The
    /// first few failures are not logged, because they are normal while a peer starts.
    #[cfg(any(feature = "tcp", feature = "tokio"))]
    pub(super) fn unreachable(
        &self,
        now: Instant,
        address: impl std::fmt::Display,
        error: &io::Error,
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
}

/// Whether a handshake that has ended in this way may have met another node than the peer.
fn is_mismatch(closed: &Closed) -> bool {
    match closed {
        // A broken connection causes these too. With TLS, another node is sent nothing anyway.
        Closed::Refused(Refusal::Slow | Refusal::Tls(_)) => false,
        Closed::Refused(_) | Closed::RefusedByPeer(_) => true,
        Closed::Lost(_)
        | Closed::Silent
        | Closed::Replaced
        | Closed::Unanswered
        | Closed::Deferred
        | Closed::Stop(_) => false,
    }
}

#[cfg(all(test, feature = "tokio"))]
mod tests;
