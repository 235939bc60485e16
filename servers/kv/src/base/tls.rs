//! TLS for clients. [`node_io::tls`] reads the certificates, and secures the peer connections.
//!
//! A node presents the same certificate to clients and peers, so it must name both the address that
//! clients use and `node-N.kv`. Clients authenticate by password, and may use TLS 1.2.

use core::net::IpAddr;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, Error};

/// Where the certificates of a node are, in PEM.
#[derive(Clone, Debug)]
pub struct Files {
    /// The node's certificate, then those between it and the authority's, if any.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The certificate of the group's authority.
    pub authority: PathBuf,
}

/// What a client needs to check the certificates of nodes.
///
/// # Errors
/// One line that says what is wrong with the file.
pub fn client(authority: &Path) -> anyhow::Result<TlsConnector> {
    client_as(authority, None)
}

/// As [`client`], with the files of a client certificate and its key for a server that wants one.
///
/// # Errors
/// One line that says which file is wrong.
pub fn client_as(
    authority: &Path,
    identity: Option<(&Path, &Path)>,
) -> anyhow::Result<TlsConnector> {
    let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(node_io::tls::authority(authority)?);
    let config = match identity {
        None => config.with_no_client_auth(),
        Some((certificate, key)) => {
            let (chain, key) = node_io::tls::identity(certificate, key)?;
            let config = config.with_client_auth_cert(chain, key);
            config.context("the client certificate and its key do not belong together")?
        }
    };
    Ok(Arc::new(config).into())
}

/// What the certificate of a server has to name for a client that knows only its address.
pub fn address_name(address: IpAddr) -> ServerName<'static> {
    ServerName::from(address)
}

/// What an error of a handshake means, for a log.
pub fn explain(error: &io::Error) -> String {
    let inner = error.get_ref().and_then(|it| it.downcast_ref::<Error>());
    inner.map_or_else(|| error.to_string(), node_io::tls::explain)
}

#[cfg(test)]
mod tests {
    use tokio_rustls::rustls::CertificateError;
    use tokio_rustls::rustls::pki_types::UnixTime;

    use super::*;

    #[test]
    fn an_expired_certificate_is_told_in_the_same_words_at_any_time() {
        let told = |seconds| {
            let not_after = UnixTime::since_unix_epoch(core::time::Duration::from_secs(5));
            let time = UnixTime::since_unix_epoch(core::time::Duration::from_secs(seconds));
            let expired = CertificateError::ExpiredContext { time, not_after };
            explain(&io::Error::other(Error::InvalidCertificate(expired)))
        };
        assert_eq!(told(7), "its certificate has expired");
        assert_eq!(told(7), told(8));
    }
}
