//! The listen address and peer authentication of a node that the superseded [`tcp`](super)
//! functions start. [`Options`] only collects the choices, and `node_io::peer` enforces them.

use std::io::Result;
#[cfg(feature = "tls")]
use std::path::PathBuf;
use std::string::{String, ToString};

use node_io::peer::Security;
use quorum::NodeId;

/// The options of [`start_with`](super::start_with) and [`join_with`](super::join_with).
///
/// By default a node listens at the address that it announces, which has to be a loopback address.
///
/// ```
/// # #[cfg(feature = "tls")]
/// let options = raft_driver::tcp::Options::new()
///     .listen("0.0.0.0:7001")
///     .tls("node-1.pem", "node-1.key", "ca.pem");
/// ```
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    pub(crate) listen: Option<String>,
    trust: Trust,
}

/// How peers are authenticated.
#[derive(Clone, Debug, Default)]
enum Trust {
    /// No authentication, and the node may listen only on a loopback address.
    #[default]
    Loopback,
    /// No authentication, on any address.
    Insecure,
    /// Mutual TLS, with the paths of three PEM files.
    #[cfg(feature = "tls")]
    Tls {
        certificate: PathBuf,
        key: PathBuf,
        authority: PathBuf,
    },
}

impl Options {
    /// The default options: no TLS, and only a loopback address to listen at.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Listens at this `"host:port"`. Peers still dial the address in the list of members, or the
    /// one that is given to `join_with`.
    #[doc(alias = "bind")]
    #[must_use]
    pub fn listen(mut self, address: impl ToString) -> Self {
        self.listen = Some(address.to_string());
        self
    }

    /// Allows any listen address without TLS, and logs a warning outside loopback. Every process
    /// that reaches the port can then act as a member. This replaces an earlier call of `tls`.
    #[must_use]
    pub fn insecure(mut self) -> Self {
        self.trust = Trust::Insecure;
        self
    }

    /// Uses mutual TLS, with three PEM files that are read again when they change: the node's
    /// certificate, its private key, and the certificate of the cluster's own authority. The
    /// certificate of node 3 has the DNS name `node-3.raft-driver`. All nodes need TLS, since there
    /// is no fallback to plain connections. Requires the feature `tls`.
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn tls(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        authority: impl Into<PathBuf>,
    ) -> Self {
        self.trust = Trust::Tls {
            certificate: certificate.into(),
            key: key.into(),
            authority: authority.into(),
        };
        self
    }

    /// Builds the transport's security settings. With TLS it loads the files, whose certificate
    /// must be that of the node `id` of `program`.
    #[cfg_attr(
        not(feature = "tls"),
        expect(unused_variables, reason = "only a certificate depends on them")
    )]
    pub(crate) fn security(&self, id: NodeId, program: &str) -> Result<Security> {
        Ok(match &self.trust {
            Trust::Loopback => Security::Loopback,
            Trust::Insecure => Security::Insecure,
            #[cfg(feature = "tls")]
            Trust::Tls {
                certificate,
                key,
                authority,
            } => {
                let files = node_io::tls::Files {
                    certificate,
                    key,
                    authority,
                };
                Security::Tls(node_io::tls::Tls::load(files, program, id)?)
            }
        })
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Options {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Options {{ listen: {}, .. }}", self.listen.as_deref());
    }
}
