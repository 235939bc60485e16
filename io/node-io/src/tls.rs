//! Mutual TLS between nodes, with `rustls`.
//!
//! A cluster has a certificate authority of its own, and each node a certificate from it. Node 3 of
//! the program `kv` proves its id with a certificate that has `node-3.kv` among its subject
//! alternative names, both when it dials and when it is dialled. So the authority can create any
//! node, and should sign nothing else.
//!
//! Nodes speak TLS 1.3. A key is ECDSA P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits.
//! There are no revocation lists: a stolen certificate is good until it expires.
//!
//! # Renewal
//!
//! Replace the files, in any order. A thread reads them every second, and new connections use them
//! once they have stopped changing and pass the checks of [`Tls::load`]. Until then the old ones
//! stay in use, with a warning. Open connections are kept, and the node
//! [tries](crate::peer#certificate-trials) the new files with its peers. From 14 days before the
//! [expiry](Tls::expiry) there is a warning every day, and in the last day every hour.
//!
//! To replace the authority, add the new one to every node's file of authorities, then renew the
//! certificates, then remove the old one.

mod loaded;
mod pem;
mod server;
mod session;
mod trial;
mod watcher;

use std::io::{Error, ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, mpsc};
use std::time::SystemTime;

use quorum::NodeId;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use loaded::{Contents, Loaded};
use pem::Pem;
pub use server::ServerCertificate;
pub(crate) use session::Session;
pub use session::explain;
pub(crate) use trial::Verdict;

/// The paths of a node's certificates and key, which are PEM files.
#[derive(Clone, Copy, Debug)]
pub struct Files<'a> {
    /// The node's certificate, followed by any intermediate certificates.
    pub certificate: &'a Path,
    /// The certificate's private key, not encrypted.
    pub key: &'a Path,
    /// The certificate of the cluster's authority.
    pub authority: &'a Path,
}

/// The credentials with which a node proves its id and checks those of its peers. They follow
/// [renewals](self#renewal) of their files, in all clones.
#[derive(Clone)]
pub struct Tls {
    shared: Arc<Shared>,
    /// The configuration that `for_clients` returns.
    clients: Arc<ServerConfig>,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

impl Tls {
    /// Reads the files of a node, checks that its peers will accept them, and starts the thread
    /// that watches them. The thread ends when the last clone and the last configuration for
    /// clients are dropped.
    ///
    /// # Errors
    ///
    /// One line that says which file is wrong, and how. It never quotes a file.
    pub fn load(files: Files<'_>, program: &str, node: NodeId) -> Result<Self> {
        Self::watch(files, program, Some(node))
    }

    /// Loads the files and starts the watcher. Without a `node`, the certificate is not checked as
    /// a peer would check it.
    fn watch(files: Files<'_>, program: &str, node: Option<NodeId>) -> Result<Self> {
        let source = Source {
            certificate: files.certificate.to_owned(),
            key: files.key.to_owned(),
            authority: files.authority.to_owned(),
            program: program.to_owned(),
            node,
        };
        let loaded = Loaded::new(&source, source.read()?)?;

        let (wake, woken) = mpsc::sync_channel(1);
        let shared = Arc::new(Shared {
            source,
            loaded: RwLock::new(Arc::new(loaded)),
            has_unusable_files: AtomicBool::new(false),
            wake,
        });
        watcher::start(&shared, woken)?;

        // `Shared` resolves the certificate at each handshake, so this configuration follows
        // renewals.
        let clients = ServerConfig::builder_with_provider(Arc::new(provider()))
            .with_safe_default_protocol_versions()
            .map_err(Error::other)?
            .with_no_client_auth()
            .with_cert_resolver(shared.clone());
        let clients = Arc::new(clients);
        Ok(Self { shared, clients })
    }

    /// Asks for the files to be read again now, for a program that handles SIGHUP. It does not
    /// block, and the outcome is logged.
    pub fn reload(&self) {
        // If the channel is full, a reload is already pending.
        let _ = self.shared.wake.try_send(());
    }

    /// When the first of the certificates in use expires: the node's, an intermediate one, or the
    /// authority's. Nodes ignore the authority's expiry, but most clients do not.
    pub fn expiry(&self) -> SystemTime {
        self.shared.loaded().expiry()
    }

    /// Whether peers refuse the node's certificate because it has expired.
    pub(crate) fn has_expired(&self) -> bool {
        self.shared.loaded().has_expired()
    }

    /// Whether the node would refuse to start with what its files contain now. Files that cannot be
    /// read do not count, because a supervisor may provide them only for a start.
    pub(crate) fn has_unusable_files(&self) -> bool {
        self.shared.has_unusable_files.load(Ordering::Relaxed)
    }

    /// The configuration for a port that serves clients. It presents the node's current
    /// certificate, asks for no client certificate, and also speaks TLS 1.2.
    pub fn for_clients(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.clients)
    }

    /// Returns the acceptor's and the dialer's configuration for mutual TLS, for a protocol of the
    /// program's own. The acceptor takes any certificate of the authority, so the program has to
    /// check the name in it.
    ///
    /// They do not follow a renewal, so call this for each connection.
    pub fn for_nodes(&self) -> (Arc<ServerConfig>, Arc<ClientConfig>) {
        let loaded = self.shared.loaded();
        (Arc::clone(&loaded.acceptor), Arc::clone(&loaded.dialer))
    }
}

/// The paths of the files, and the node that they belong to.
#[derive(Debug)]
struct Source {
    certificate: PathBuf,
    key: PathBuf,
    authority: PathBuf,
    program: String,
    /// `None` for a [`ServerCertificate`], which only clients verify.
    node: Option<NodeId>,
}

impl Source {
    /// Reads the three files, without validating them.
    fn read(&self) -> Result<Contents> {
        Ok(Contents {
            authority: Pem::read(&self.authority)?,
            certificate: Pem::read(&self.certificate)?,
            key: Pem::read(&self.key)?,
        })
    }
}

/// The state that all clones of a `Tls` share with the watcher thread.
struct Shared {
    source: Source,
    /// The version of the files that is in use. Only the watcher replaces it.
    loaded: RwLock<Arc<Loaded>>,
    /// Whether the watcher has refused the contents of the files. No other data depends on it.
    has_unusable_files: AtomicBool,
    /// Asks the watcher to reload the files at once.
    wake: mpsc::SyncSender<()>,
}

impl Shared {
    /// The version of the files that is in use now.
    fn loaded(&self) -> Arc<Loaded> {
        Arc::clone(&self.loaded.read().unwrap_or_else(PoisonError::into_inner))
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.source.fmt(f)
    }
}

impl ResolvesServerCert for Shared {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.loaded().certified))
    }
}

/// Reads the certificates of a certificate authority into a trust store.
///
/// # Errors
///
/// One line that says what is wrong with the file.
pub fn authority(path: &Path) -> Result<RootCertStore> {
    roots(&Pem::read(path)?.certificates()?, path)
}

/// The settings of a client that trusts these authorities, and shows no certificate.
///
/// # Errors
///
/// The [`provider`] supports no version of TLS that is safe.
pub fn client(authorities: RootCertStore) -> Result<Arc<ClientConfig>> {
    let config = ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()
        .map_err(Error::other)?
        .with_root_certificates(authorities);
    Ok(Arc::new(config.with_no_client_auth()))
}

/// Reads a certificate chain and its private key, for a client of some other server.
///
/// # Errors
///
/// One line that says which file is wrong, and how. It never quotes a file.
pub fn identity(
    certificate: &Path,
    key: &Path,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
    let chain = Pem::read(certificate)?.certificates()?;
    Ok((chain, Pem::read(key)?.private_key()?))
}

/// A trust store with these certificates. `path` names their file in an error.
fn roots(certificates: &[CertificateDer<'_>], path: &Path) -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        let added = roots.add(certificate.clone());
        added.map_err(|error| invalid(format!("{} is of no use: {error}", path.display())))?;
    }
    Ok(roots)
}

/// The cryptography of all connections, which is that of the crate `ring`.
#[allow(
    deprecated,
    reason = "rustls 0.23.48 deprecates it for its lack of post-quantum algorithms"
)]
#[must_use]
pub fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// The name that a node's certificate has to carry: `node-ID.PROGRAM`.
fn name(program: &str, node: NodeId) -> Result<ServerName<'static>> {
    ServerName::try_from(format!("node-{}.{program}", node.value())).map_err(Error::other)
}

fn invalid(why: String) -> Error {
    Error::new(ErrorKind::InvalidData, why)
}
