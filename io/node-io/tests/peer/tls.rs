//! Mutual TLS.

mod clients;
mod files;
mod trials;

use std::fs;
use std::path::PathBuf;

use harness::certificates::{self, LAST_YEAR, new_year};
use node_io::peer::{Dialer, Peers, Security};
use node_io::tls::{Files, Tls};

use super::{Pair, id, node, node_with, settings};

/// An authority whose directory has the files of one node at a time.
pub(super) struct Authority {
    inner: certificates::Authority,
    _root: tempfile::TempDir,
}

impl Authority {
    pub(super) fn new(name: &str) -> Self {
        Self::until(name, LAST_YEAR)
    }

    fn until(name: &str, year: i32) -> Self {
        let root = tempfile::tempdir().unwrap();
        let inner = certificates::Authority::until(root.path(), name, new_year(year));
        Self { inner, _root: root }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.inner.path(name)
    }

    fn sign(&self, node: u64, until_year: i32) {
        let name = format!("node-{node}.test");
        self.inner.issue("node", &[&name], new_year(until_year));
    }

    fn load(&self, node: u64) -> std::io::Result<Tls> {
        let [certificate, key, authority] =
            &["node.pem", "node.key", "ca.pem"].map(|it| self.path(it));
        Tls::load(
            Files {
                certificate,
                key,
                authority,
            },
            "test",
            id(node),
        )
    }

    pub(super) fn security(&self, node: u64) -> Security {
        self.sign(node, 4000);
        Security::Tls(self.load(node).unwrap())
    }

    /// A node that has the certificate of `named`.
    fn node(&self, node: u64, named: u64) -> Peers {
        secured(node, self.security(named))
    }
}

pub(super) fn secured(node: u64, security: Security) -> Peers {
    let mut settings = settings(node);
    settings.security = security;
    node_with(1, node, settings)
}

#[test]
fn frames_are_encrypted_also_for_a_joiner_that_knows_only_an_address() {
    let authority = Authority::new("ours");
    for to in [Some(id(2)), None] {
        let mut pair = Pair::dial(
            &mut Dialer::new(&authority.node(1, 1), to),
            &authority.node(2, 2),
        );
        assert!(pair.carries(&vec![7; 1 << 20]), "{:?}", pair.reasons());
        pair.dialer
            .send(pair.now, &mut b"\x06\0\0\0secret".to_vec());
        assert!(
            !pair
                .dialer
                .poll_output()
                .windows(6)
                .any(|it| it == b"secret")
        );
        pair.exchange();
        assert_eq!(pair.received, [b"secret"]);
    }
}

#[test]
fn a_node_without_its_own_certificate_is_refused_at_either_end() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    // This one trusts our authority as well, so only our node can refuse.
    let both = [theirs.path("ca.pem"), ours.path("ca.pem")].map(|it| fs::read(it).unwrap());
    fs::write(theirs.path("ca.pem"), both.concat()).unwrap();
    let impostors = [
        (theirs.node(2, 2), "certificate"),
        (ours.node(2, 3), "node-2.test"),
        (node(1, 2), "TLS"),
    ];
    for (impostor, cause) in impostors {
        let honest = ours.node(1, 1);
        let mut dialled = Pair::connect(&impostor, &honest);
        assert!(
            !dialled.carries(b"a") && dialled.reasons()[1].contains(cause),
            "{:?}",
            dialled.reasons()
        );
        for to in [Some(id(2)), None] {
            let mut dialer = Dialer::new(&honest, to);
            let mut pair = Pair::dial(&mut dialer, &impostor);
            assert!(!pair.carries(b"a"));
            let reason = &pair.reasons()[0];
            assert!(
                reason.contains(cause) || (to.is_none() && reason.contains("node-2")),
                "{reason}"
            );
            assert!(
                !dialer
                    .handle_closed(pair.dialer.closed().unwrap())
                    .is_zero(),
                "no fallback"
            );
        }
        assert_eq!(honest.refusals(), 3);
    }
}

#[test]
fn a_tls_error_is_explained_in_one_line() {
    use node_io::rustls::{AlertDescription, CertificateError, Error, InvalidMessage};
    for (error, text) in [
        (
            Error::AlertReceived(AlertDescription::UnknownCA),
            "this node's certificate, and may belong to another cluster",
        ),
        (
            Error::AlertReceived(AlertDescription::BadCertificate),
            "this node's certificate: ",
        ),
        (
            CertificateError::UnknownIssuer.into(),
            "not accepted, and it may belong to another cluster",
        ),
        (CertificateError::Expired.into(), "has expired"),
        (CertificateError::NotValidYet.into(), "a clock is wrong"),
        (CertificateError::BadSignature.into(), "not accepted: "),
        (Error::NoCertificatesPresented, "shows no certificate"),
        (
            InvalidMessage::InvalidContentType.into(),
            "does not speak TLS",
        ),
        (Error::General("two\nlines".into()), "two lines"),
    ] {
        let explained = node_io::tls::explain(&error);
        assert!(explained.contains(text), "{explained}");
    }
}

#[test]
fn a_peer_that_hangs_up_during_the_tls_handshake_may_not_speak_tls() {
    let now = std::time::Instant::now();
    let mut dialled =
        Dialer::new(&Authority::new("ours").node(1, 1), None).connect(now, super::remote(), &[]);
    dialled.handle_lost(now, std::io::ErrorKind::UnexpectedEof);
    assert!(
        dialled
            .closed()
            .unwrap()
            .to_string()
            .ends_with("does it speak TLS?")
    );
}
