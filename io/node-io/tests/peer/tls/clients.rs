//! The certificates of a port for clients, and of a client.

use std::sync::Arc;

use harness::certificates::new_year;
use harness::journal_histories::warnings;
use node_io::rustls::{ClientConfig, ClientConnection, ServerConnection, version};
use node_io::tls::{self, ServerCertificate};

use super::Authority;
use crate::background::wait_until;

#[test]
fn a_client_without_a_certificate_is_shown_the_renewed_one_in_both_versions_of_tls() {
    let authority = Authority::new("public");
    let files = authority.inner.issue("port", &["old.test"], new_year(3000));
    let certificate = ServerCertificate::load(&files.certificate, &files.key).unwrap();
    let port = certificate.for_clients();
    authority.inner.issue("port", &["new.test"], new_year(3001));
    certificate.reload();
    wait_until(|| certificate.expiry() == new_year(3001));
    let (chain, _) = tls::identity(&files.certificate, &files.key).unwrap();

    for version in [&version::TLS12, &version::TLS13] {
        let config = ClientConfig::builder_with_provider(port.crypto_provider().clone())
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(tls::authority(&files.authority).unwrap())
            .with_no_client_auth();
        let mut client =
            ClientConnection::new(Arc::new(config), "new.test".try_into().unwrap()).unwrap();
        let mut server = ServerConnection::new(port.clone()).unwrap();
        while client.wants_write() || server.wants_write() {
            let mut bytes = Vec::new();
            if client.write_tls(&mut bytes).unwrap() > 0 {
                server.read_tls(&mut &bytes[..]).unwrap();
                server.process_new_packets().unwrap();
            } else {
                server.write_tls(&mut bytes).unwrap();
                client.read_tls(&mut &bytes[..]).unwrap();
                client.process_new_packets().unwrap();
            }
        }
        assert!(!server.is_handshaking());
        assert_eq!(client.peer_certificates(), Some(&chain[..]));
    }
}

#[test]
fn an_expired_certificate_for_clients_is_loaded_with_a_warning() {
    let authority = Authority::new("public");
    let files = authority.inner.issue("port", &["old.test"], new_year(2001));
    let (loaded, lines) = warnings(|| ServerCertificate::load(&files.certificate, &files.key));
    assert_eq!(loaded.unwrap().expiry(), new_year(2001));
    assert!(lines[0].contains("port.pem has expired"), "{lines:?}");
}

#[test]
fn a_certificate_has_its_names_and_those_of_its_wildcards() {
    let authority = Authority::new("ours");
    authority
        .inner
        .issue("node", &["node-1.test", "*.files.test"], new_year(3000));
    let certificate = ServerCertificate::from(authority.load(1).unwrap());
    for (host, has_name) in [
        ("node-1.test", true),
        ("bucket.files.test", true),
        ("files.test", false),
        ("no name", false),
    ] {
        assert_eq!(certificate.has_name(host), has_name, "{host}");
    }
}
