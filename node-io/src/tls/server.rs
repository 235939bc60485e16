//! The certificate of a port for clients, which need not come from the cluster's authority.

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

    /// As [`Tls::reload`].
    pub fn reload(&self) {
        self.0.reload();
    }

    /// As [`Tls::expiry`].
    pub fn expiry(&self) -> SystemTime {
        self.0.expiry()
    }

    /// As [`Tls::for_clients`].
    pub fn for_clients(&self) -> Arc<ServerConfig> {
        self.0.for_clients()
    }

    /// Whether the certificate in use has this host name, or a wildcard that matches it.
    pub fn has_name(&self, host: &str) -> bool {
        let loaded = self.0.shared.loaded();
        let own = loaded
            .certified
            .end_entity_cert()
            .and_then(ParsedCertificate::try_from);
        own.ok()
            .zip(ServerName::try_from(host).ok())
            .is_some_and(|(own, name)| verify_server_name(&own, &name).is_ok())
    }
}
