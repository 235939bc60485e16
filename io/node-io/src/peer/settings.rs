//! The settings of a node's connections: its address, authentication, timeout and frame limit.
//!
//! The program passes them to `Peers::open`, and all transports read them from there.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

/// A connection's timer ticks this many times per timeout.
pub(super) const TICKS_PER_TIMEOUT: u32 = 8;

/// How peers are authenticated.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub enum Security {
    /// No authentication, so the node may listen only on a loopback address.
    #[default]
    Loopback,
    /// No authentication: the operator trusts the network. The node warns outside loopback.
    Insecure,
    /// Authentication by mutual TLS. There is no fallback to plain connections.
    #[cfg(feature = "tls")]
    Tls(crate::tls::Tls),
}

impl Security {
    /// With TLS, when the first of the node's certificates expires.
    pub fn certificate_expiry(&self) -> Option<SystemTime> {
        match self {
            Self::Loopback | Self::Insecure => None,
            #[cfg(feature = "tls")]
            Self::Tls(tls) => Some(tls.expiry()),
        }
    }

    /// With TLS, asks for the certificates to be read again now. It does not block, and the outcome
    /// is logged.
    pub fn reload_certificates(&self) {
        #[cfg(feature = "tls")]
        if let Self::Tls(tls) = self {
            tls.reload();
        }
    }
}

/// The settings of a node's connections.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// Where peers reach this node, as `host:port`. It may differ from where the node listens.
    pub announce: String,
    /// How peers are authenticated.
    pub security: Security,
    /// A connection that is silent for this long is closed. The default is 2 s, and the nodes of a
    /// cluster should agree.
    ///
    /// All other timers derive from this timeout. An end that sends no frames pings every eighth of
    /// it, and a failed dial is repeated within a quarter of it. A dial may take half of the
    /// timeout, or all of it after one has timed out, and a handshake twice the timeout.
    pub timeout: Duration,
    /// The longest frame that this node accepts. A longer frame ends its connection before memory
    /// is allocated for it. The default is 1 MiB.
    pub frame_bytes_max: usize,
    /// Set on a node that has no cluster yet, and is about to restore one from the backup with this
    /// id. The node then refuses nodes with another backup or none. It stops if its address is
    /// known to a running cluster that was not restored from this backup.
    pub backup: Option<u64>,
    /// Whether a node from [`Peers::open`](super::Peers::open) makes its
    /// [probes](super::Connection::probe) and its [trials](super#certificate-trials) by itself,
    /// over TCP. That is the default.
    pub probes_over_tcp: bool,
}

impl Settings {
    /// The defaults, for a node that peers reach at `announce`.
    pub fn new(announce: &str) -> Self {
        Self {
            announce: announce.to_owned(),
            security: Security::default(),
            timeout: Duration::from_secs(2),
            frame_bytes_max: 1 << 20,
            backup: None,
            probes_over_tcp: true,
        }
    }

    /// The longest pause between two dials. A node that has listened for a few times this long has
    /// heard from every running peer that knows its address.
    pub fn redial_time_max(&self) -> Duration {
        self.tick() * 2
    }

    /// Checks that the node may listen at an address, and warns if it does so unprotected.
    ///
    /// # Errors
    ///
    /// The address is not a loopback address, and the security is [`Security::Loopback`].
    pub fn check_listen(&self, address: SocketAddr) -> io::Result<()> {
        match &self.security {
            _ if crate::net::is_loopback(address) => {}
            Security::Loopback => {
                let why = format!(
                    "any host that reaches {address} could act as a member; configure TLS, or \
                     choose an insecure network explicitly"
                );
                return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
            }
            Security::Insecure => {
                crate::log!(
                    warn,
                    "peers connect to {address} without TLS, and are not authenticated"
                );
            }
            #[cfg(feature = "tls")]
            Security::Tls(_) => {}
        }
        Ok(())
    }

    /// The period of a connection's timer.
    pub(super) fn tick(&self) -> Duration {
        let tick = self.timeout / TICKS_PER_TIMEOUT;
        tick.clamp(Duration::from_millis(1), Duration::from_secs(3600))
    }

    /// How long a socket may take to connect: half of the timeout.
    #[cfg(all(any(feature = "tcp", feature = "tokio"), not(target_family = "wasm")))]
    pub(super) fn dial_time_max(&self) -> Duration {
        self.tick() * (TICKS_PER_TIMEOUT / 2)
    }
}
