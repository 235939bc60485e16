//! Certificates for the nodes of a cell, and the harness's own side of TLS.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// By the address of a port that speaks TLS. No two nodes of a run share an address.
static CLIENTS: Mutex<BTreeMap<SocketAddr, Arc<ClientConfig>>> = Mutex::new(BTreeMap::new());

fn clients() -> MutexGuard<'static, BTreeMap<SocketAddr, Arc<ClientConfig>>> {
    CLIENTS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How to connect to this port, if it speaks TLS.
#[must_use]
pub fn client(address: SocketAddr) -> Option<Arc<ClientConfig>> {
    clients().get(&address).cloned()
}

/// Makes the harness connect to `address` as it does to `other`.
pub fn expect_like(address: SocketAddr, other: SocketAddr) {
    let config = client(other);
    clients().extend(config.map(|config| (address, config)));
}

/// The certificate authority of one cluster.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    client: Arc<ClientConfig>,
}

/// The PEM files of one node.
#[derive(Clone)]
pub struct Identity {
    /// Its certificate.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The certificate of its authority.
    pub authority: PathBuf,
}

impl Identity {
    /// Adds the flags that kv, mesh and files have for these files.
    pub fn add_flags(&self, command: &mut Command) {
        command.arg("--tls-cert").arg(&self.certificate);
        command.arg("--tls-key").arg(&self.key);
        command.arg("--tls-ca").arg(&self.authority);
    }
}

impl Authority {
    /// One with a new key.
    pub fn new() -> Result<Self> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "ca");
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        let mut roots = RootCertStore::empty();
        roots.add(issuer.der().clone())?;
        let client = ClientConfig::builder().with_root_certificates(roots);
        let client = Arc::new(client.with_no_client_auth());
        Ok(Self { issuer, client })
    }

    /// Makes the harness connect to this port with TLS.
    pub fn expect_at(&self, address: SocketAddr) {
        clients().insert(address, Arc::clone(&self.client));
    }

    /// Writes a node's files, as `path` with three extensions.
    pub fn issue(&self, path: &Path, names: [String; 2], lifetime: Duration) -> Result<Identity> {
        let (key, mut params) = (KeyPair::generate()?, CertificateParams::new(names)?);
        params.not_after = (SystemTime::now() + lifetime).into();
        let certificate = params.signed_by(&key, &self.issuer)?;
        let identity = Identity {
            certificate: path.with_extension("pem"),
            key: path.with_extension("key"),
            authority: path.with_extension("ca"),
        };
        fs::write(&identity.certificate, certificate.pem())?;
        fs::write(&identity.key, key.serialize_pem())?;
        fs::write(&identity.authority, self.issuer.pem())?;
        Ok(identity)
    }
}
