//! Validates one version of a node's certificate files, and builds the TLS configurations from it.
//!
//! `Tls::load` builds the first `Loaded`, and the watcher thread builds another after each renewal.
//! The checks catch the mistakes that would otherwise show only as failing handshakes.

use std::io::{Error, Result};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorum::NodeId;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig,
    SignatureScheme,
};

use super::pem::Pem;
use super::{Source, invalid, name, provider, roots};

/// The supported algorithms, for error messages.
const KEYS: &str = "ECDSA P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits";
const SIGNATURES: &str = "an authority has to sign with ECDSA P-256 or P-384 and SHA-256 or \
                          SHA-384, with Ed25519, or with RSA of 2048 to 8192 bits and SHA-256, \
                          SHA-384 or SHA-512";

/// The contents of a node's three files.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) certificate: Pem,
    pub(super) key: Pem,
    pub(super) authority: Pem,
}

/// One validated version of the files, and the TLS configurations that use it.
pub(super) struct Loaded {
    /// The files as they were read, so that the watcher can notice a change.
    pub(super) contents: Contents,
    /// The node's certificate chain and its private key.
    pub(super) certified: Arc<CertifiedKey>,
    /// The configuration for a connection that this node accepts.
    pub(super) acceptor: Arc<ServerConfig>,
    /// The configuration for dialling a node whose id is known.
    pub(super) dialer: Arc<ClientConfig>,
    /// The configuration for dialling a node whose id is known only from its answer.
    pub(super) joiner: Arc<ClientConfig>,
    /// The authorities.
    roots: Arc<RootCertStore>,
    /// The earliest expiry in the node's certificate chain.
    pub(super) chain_expiry: SystemTime,
    /// The latest expiry among the authorities that have signed the chain, if there is one.
    pub(super) authority_expiry: Option<SystemTime>,
}

impl Loaded {
    /// Validates `contents`, and builds the configurations. An error names the file that is wrong.
    pub(super) fn new(source: &Source, contents: Contents) -> Result<Self> {
        let provider = Arc::new(provider());
        let authorities = contents.authority.certificates()?;
        let roots = Arc::new(roots(&authorities, &source.authority)?);
        let chain = contents.certificate.certificates()?;
        let shown = source.certificate.display();
        let key_shown = source.key.display();
        let key = provider
            .key_provider
            .load_private_key(contents.key.private_key()?)
            .map_err(|_| {
                invalid(format!(
                    "the private key in {key_shown} is damaged, or its algorithm is not \
                     supported; use {KEYS}"
                ))
            })?;

        let client_verifier =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let server_verifier =
            WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone());
        let client_verifier = client_verifier.build().map_err(Error::other)?;
        let server_verifier = server_verifier.build().map_err(Error::other)?;

        let now = UnixTime::now();
        // Verify the node's own certificate as its peers will, in both roles. A mistake is then
        // reported here, with the file's name, and not by failing handshakes.
        if let Some(node) = source.node {
            let name = name(&source.program, node)?;
            server_verifier
                .verify_server_cert(&chain[0], &chain[1..], &name, &[], now)
                .and_then(|_| client_verifier.verify_client_cert(&chain[0], &chain[1..], now))
                .map_err(|error| unusable(source, node, &error))?;
        }

        let chain_expiry = chain.iter().filter_map(expiry).min();
        let chain_expiry =
            chain_expiry.ok_or_else(|| invalid(format!("{shown} has no readable expiry")))?;
        // While the authority is being replaced, its file has several certificates. Only those that
        // have signed this chain count.
        let signers = authorities.iter().filter(|&authority| {
            let mut alone = RootCertStore::empty();
            alone.add(authority.clone()).is_ok()
                && verify(&chain[0], &chain[1..], &alone, now).is_ok()
        });
        let authority_expiry = signers.filter_map(expiry).max();

        let certified = Arc::new(CertifiedKey::new(chain, key));
        certified
            .keys_match()
            .map_err(|_| invalid(format!("{key_shown} is not the key of {shown}")))?;

        let own = Arc::new(SingleCertAndKey::from(certified.clone()));
        let mut acceptor = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(Error::other)?
            .with_client_cert_verifier(client_verifier)
            .with_cert_resolver(own.clone());
        // A resumed connection would not show its certificate again.
        acceptor.send_tls13_tickets = 0;

        let mut dialer = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(Error::other)?
            .with_webpki_verifier(server_verifier.clone())
            .with_client_cert_resolver(own);
        dialer.resumption = Resumption::disabled();

        let mut joiner = dialer.clone();
        let any_node = Arc::new(AnyNode {
            roots: roots.clone(),
            inner: server_verifier,
        });
        joiner.dangerous().set_certificate_verifier(any_node);

        Ok(Self {
            contents,
            certified,
            acceptor: Arc::new(acceptor),
            dialer: Arc::new(dialer),
            joiner: Arc::new(joiner),
            roots,
            chain_expiry,
            authority_expiry,
        })
    }

    /// Whether the chain was valid when it was loaded, and has expired since. Its file may also
    /// have an expired certificate that no peer needs, so the dates alone do not tell.
    pub(super) fn has_expired(&self) -> bool {
        let chain = &self.certified.cert;
        SystemTime::now() > self.chain_expiry
            && verify(&chain[0], &chain[1..], &self.roots, UnixTime::now()).is_err()
    }

    /// The earlier of the chain's and the authority's expiry.
    pub(super) fn expiry(&self) -> SystemTime {
        self.authority_expiry
            .map_or(self.chain_expiry, |expiry| expiry.min(self.chain_expiry))
    }
}

/// Explains why peers would refuse the node's certificate. The message does not contain the current
/// time, so that the watcher can recognise a repeated error.
fn unusable(source: &Source, node: NodeId, error: &rustls::Error) -> Error {
    use CertificateError as Cause;
    let program = &source.program;
    let authority = source.authority.display();
    let cause = match error {
        rustls::Error::InvalidCertificate(cause) => Some(cause),
        _ => None,
    };
    let why = match cause {
        Some(Cause::Expired | Cause::ExpiredContext { .. }) => {
            "the certificate has expired; renew it".into()
        }
        Some(Cause::NotValidYet | Cause::NotValidYetContext { .. }) => {
            "the certificate is not valid yet, or this machine's clock is wrong".into()
        }
        Some(
            Cause::UnsupportedSignatureAlgorithmContext { .. }
            | Cause::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => format!("the algorithm of its signature is not supported; {SIGNATURES}"),
        // A short RSA key looks the same as another key under the same name.
        Some(Cause::BadSignature) => format!(
            "it is signed by another key than that of {authority}, or that key is too short; \
             {SIGNATURES}"
        ),
        _ => format!(
            "{error}; it needs an X.509 v3 certificate that is no authority itself, is signed by \
             {authority}, is valid for clients and servers, and has \
             subjectAltName=DNS:node-{node}.{program}"
        ),
    };
    let shown = source.certificate.display();
    invalid(format!("node {node} cannot use {shown}: {why}"))
}

/// Checks that one of `roots` has signed a chain, whatever name it carries.
fn verify(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &RootCertStore,
    now: UnixTime,
) -> Verified<()> {
    let leaf = ParsedCertificate::try_from(leaf)?;
    let algorithms = provider().signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&leaf, roots, intermediates, now, algorithms)
}

/// When a certificate expires, or `None` if it is unreadable, as an X.509 version 1 certificate is.
///
/// rustls has no accessor for the date, but checks it before all else and reports it in its error.
/// So verifying at the end of time reveals the date, and no second X.509 parser is needed.
fn expiry(certificate: &CertificateDer<'_>) -> Option<SystemTime> {
    let end_of_time = UnixTime::since_unix_epoch(Duration::from_secs(u64::MAX));
    match verify(certificate, &[], &RootCertStore::empty(), end_of_time) {
        Err(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext {
            not_after,
            ..
        })) => SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(not_after.as_secs())),
        _ => None,
    }
}

/// Accepts a certificate of the authority whatever its name. The handshake of the connection checks
/// the name once the peer has said which node it is.
#[derive(Debug)]
struct AnyNode {
    roots: Arc<RootCertStore>,
    /// The ordinary verifier, which checks the signatures of the handshake.
    inner: Arc<WebPkiServerVerifier>,
}

type Verified<T> = std::result::Result<T, rustls::Error>;

impl ServerCertVerifier for AnyNode {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Verified<ServerCertVerified> {
        verify(leaf, intermediates, &self.roots, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Verified<HandshakeSignatureValid> {
        self.inner
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Verified<HandshakeSignatureValid> {
        self.inner
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
