//! Mutual TLS, and the files that it is configured with.

use std::fs;
use std::path::PathBuf;

use node_io::peer::{Dialer, History, Peers, Security};
use node_io::tls::{Files, Tls};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};

use super::{Pair, id, identity, node, settings, start};

pub(super) struct Authority(Issuer<'static, KeyPair>, tempfile::TempDir);

impl Authority {
    pub(super) fn new(name: &str) -> Self {
        let (directory, key) = (tempfile::tempdir().unwrap(), KeyPair::generate().unwrap());
        let mut params = CertificateParams::new([]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pem = params.self_signed(&key).unwrap().pem();
        fs::write(directory.path().join("ca.pem"), pem).unwrap();
        Self(Issuer::new(params, key), directory)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.1.path().join(name)
    }

    fn sign(&self, node: u64, until_year: i32) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new([format!("node-{node}.test")]).unwrap();
        params.not_after = date_time_ymd(until_year, 1, 1);
        fs::write(
            self.path("node.pem"),
            params.signed_by(&key, &self.0).unwrap().pem(),
        )
        .unwrap();
        fs::write(self.path("node.key"), key.serialize_pem()).unwrap();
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
        let mut settings = settings(node);
        settings.security = self.security(named);
        start(identity(1, node), settings, History::default())
    }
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
fn a_byte_order_mark_crlf_and_trailing_blanks_mean_nothing_in_pem() {
    let authority = Authority::new("ours");
    authority.sign(1, 4000);
    for path in ["node.pem", "node.key", "ca.pem"].map(|it| authority.path(it)) {
        let text = fs::read_to_string(&path).unwrap().replace('\n', " \r\n");
        fs::write(path, format!("\u{feff}{text}")).unwrap();
    }
    authority.load(1).unwrap();
}

#[test]
fn a_file_that_cannot_work_is_named_with_the_cause() {
    let authority = Authority::new("ours");
    let refused = |node, file: &str, cause: &str| {
        let error = authority.load(node).unwrap_err().to_string();
        assert!(error.contains(file) && error.contains(cause), "{error}");
        authority.sign(1, 4000);
    };
    authority.sign(1, 2001);
    refused(1, "node.pem", "expired");
    refused(2, "node.pem", "node-2.test");
    let key = authority.path("node.key");
    let utf16 = "\u{feff}-----BEGIN"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect::<Vec<_>>();
    let encrypted = fs::read_to_string(&key)
        .unwrap()
        .replace("PRIVATE", "ENCRYPTED PRIVATE");
    let other = KeyPair::generate().unwrap().serialize_pem();
    for (bytes, cause) in [
        (utf16, "UTF-16"),
        (encrypted.into(), "encrypted"),
        (other.into(), "is not the key of"),
    ] {
        fs::write(&key, bytes).unwrap();
        refused(1, "node.key", cause);
    }
    fs::write(authority.path("node.pem"), "").unwrap();
    refused(1, "node.pem", "no certificate");
}
