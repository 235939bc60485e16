//! The certificate of a port for clients, which need not come from the cluster's authority.
//!
//! It wraps a `Tls` for the loading and the renewal of its files, and exposes only the methods that
//! a server for clients needs.

use std::io::Result;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::ServerConfig;
use rustls::client::verify_server_name;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;

use super::{Files, Tls};

/// The certificate that a port presents to clients. It comes from any authority, or is that of a
/// node's [`Tls`]. It follows [renewals](super#renewal) of its files.
#[derive(Clone, Debug)]
pub struct ServerCertificate(Tls);

impl From<Tls> for ServerCertificate {
    fn from(node: Tls) -> Self {
        Self(node)
    }
}

impl ServerCertificate {
    /// Reads a chain and its key, and watches both files. Only clients verify the chain and its
    /// names. An expired chain is loaded, with a warning.
    ///
    /// # Errors
    ///
    /// One line that says which file is wrong, and how. It never quotes a file.
    pub fn load(certificate: &Path, key: &Path) -> Result<Self> {
        // This type never verifies a peer, so the chain can stand in for the authority.
        let files = Files {
            certificate,
            key,
            authority: certificate,
        };
        Tls::watch(files, "", None).map(Self)
    }

    /// Asks for the files to be read again now; see [`Tls::reload`].
    pub fn reload(&self) {
        self.0.reload();
    }

    /// When the first of the certificates in use expires; see [`Tls::expiry`].
    pub fn expiry(&self) -> SystemTime {
        self.0.expiry()
    }

    /// The configuration for the port; see [`Tls::for_clients`].
    pub fn for_clients(&self) -> Arc<ServerConfig> {
        self.0.for_clients()
    }

    /// Whether the certificate in use has this host name, or a wildcard that matches it.
    pub fn has_name(&self, host: &str) -> bool {
        let loaded = self.0.shared.loaded();
        let leaf = loaded
            .certified
            .end_entity_cert()
            .and_then(ParsedCertificate::try_from);
        leaf.ok()
            .zip(ServerName::try_from(host).ok())
            .is_some_and(|(leaf, name)| verify_server_name(&leaf, &name).is_ok())
    }
}
