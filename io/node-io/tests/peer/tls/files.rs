//! TLS certificate and key files: in common formats, damaged, and renewed.

use std::fs;
use std::time::Duration;

use harness::certificates::{key_der, new_key, new_year};
use harness::secrets::{assert_hidden, find};
use node_io::peer::Security;
use node_io::tls::{self, Tls};

use super::{Authority, Pair, secured};

const FILES: [&str; 3] = ["node.pem", "node.key", "ca.pem"];

impl Authority {
    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        fs::write(self.path(name), text).unwrap();
    }
}

#[test]
fn pem_as_people_save_it_means_the_same_as_clean_pem() {
    let (old, ours) = (Authority::new("old"), Authority::new("ours"));
    ours.sign(1, 4000);
    let clean = FILES.map(|name| ours.text(name));
    let styles: [fn(&str) -> String; 6] = [
        |it| format!("\u{feff}{}", it.replace('\n', " \r\n")),
        |it| it.replace('\n', "\r"),
        |it| format!("  {}", it.replace('\n', "\n\t ")),
        |it| it.trim_end().to_owned(),
        |it| format!("\u{feff}{} ", it.trim_end()),
        |it| format!("# {}\nBag Attributes\n{it}\n", it.replace('\n', " ")),
    ];
    for style in styles {
        let [certificate, key, authority] = clean.each_ref().map(|it| style(it));
        ours.write("node.pem", &certificate);
        ours.write("node.key", certificate + &key);
        ours.write("ca.pem", style(&old.text("ca.pem")) + &authority);
        ours.load(1).unwrap();
        assert_eq!(tls::authority(&ours.path("ca.pem")).unwrap().len(), 2);
    }
}

#[test]
fn an_authority_that_is_commented_out_is_not_trusted() {
    let (old, ours) = (Authority::new("old"), Authority::new("ours"));
    let retired = format!("# {}\n", old.text("ca.pem").replace('\n', "\n# "));
    ours.write("ca.pem", retired + &ours.text("ca.pem"));
    assert_eq!(tls::authority(&ours.path("ca.pem")).unwrap().len(), 1);
}

#[test]
fn a_key_that_has_lost_its_line_breaks_or_is_damaged_is_never_quoted() {
    let ours = Authority::new("ours");
    ours.sign(1, 4000);
    let pem = new_key();
    let base64: String = pem.lines().filter(|it| !it.contains('-')).collect();
    let assert_hides_key = |text: &str| {
        assert_hidden(text, base64.as_bytes());
        assert_hidden(text, &key_der(&pem));
    };
    let damaged = [
        (pem.replace('\n', " "), "line breaks"),
        (pem.replace('\n', "\\n"), "line breaks"),
        (pem.replace('\n', ""), "line breaks"),
        (format!("KEY={pem:?}"), "line breaks"),
        (pem.replacen('\n', " ", 1), "line break"),
        (pem.replace("\n-----END", " -----END"), "line breaks"),
        (pem[..150].to_owned(), "cut short"),
        (pem.replacen('\n', "\n!", 2), "not base64"),
        (base64.clone(), "in PEM"),
    ];
    for name in FILES {
        let clean = ours.text(name);
        for (text, cause) in &damaged {
            ours.write(name, text);
            let error = ours.load(1).unwrap_err();
            let said = format!("{error} {error:?}");
            assert!(said.contains(name) && said.contains(cause), "{said}");
            assert_hides_key(&said);
        }
        ours.write(name, clean);
    }
    assert_hides_key(&tls::authority(pem.as_ref()).unwrap_err().to_string());
}

#[test]
fn debug_does_not_show_the_key() {
    let ours = Authority::new("ours");
    ours.sign(1, 4000);
    let (tls, key) = (ours.load(1).unwrap(), ours.text("node.key"));
    let peers = secured(1, Security::Tls(tls.clone()));
    let shown = format!("{:?}", (&tls, tls.for_clients(), tls.for_nodes(), peers));
    assert_hidden(&shown, key.lines().nth(1).unwrap().as_bytes());
    // These bytes of a P-256 key in PKCS #8 are its private scalar. The rest is public.
    assert_hidden(&shown, &key_der(&key)[36..68]);
}

#[test]
fn the_search_for_a_secret_knows_each_encoding() {
    let secret = b"open sesame, please";
    for (text, encoding) in [
        ("it is n sesame, pl!".to_owned(), "as it is"),
        (format!("7: {secret:?}"), "as decimal numbers"),
        (format!("{secret:#x?}"), "as hexadecimal numbers"),
        ("bad 6F70656E20736573616D652C".to_owned(), "in hexadecimal"),
        ("key: b3BlbiBzZXNhbWUsIHBsZWFzZQ==".to_owned(), "in base64"),
    ] {
        assert_eq!(find(&text, secret), Some(encoding), "{text}");
    }
    assert_eq!(find("open the file, please, 1 2 3", b"open sesame"), None);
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
    refused(1, "node.pem", "has expired; renew it");
    refused(2, "node.pem", "node-2.test");
    let key = authority.path("node.key");
    let utf16 = "\u{feff}-----BEGIN"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect::<Vec<_>>();
    let encrypted = fs::read_to_string(&key)
        .unwrap()
        .replace("PRIVATE", "ENCRYPTED PRIVATE");
    let other = new_key();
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

/// From `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521`, since ring makes none. The
/// key was thrown away, and the node's certificate names `node-1.test`.
const P521_AUTHORITY: &str = include_str!("p521-authority.pem");
const SIGNED_WITH_P521: &str = include_str!("signed-with-p521.pem");

#[test]
fn an_unsupported_algorithm_is_named_with_the_supported_ones() {
    let ours = Authority::new("ours");
    ours.sign(1, 4000);
    let key = ours.text("node.key");
    // The curve's identifier, changed to one that does not exist.
    ours.write("node.key", key.replace("CCqGSM49AwEH", "CCqGSM49AwEI"));
    let error = ours.load(1).unwrap_err().to_string();
    assert!(
        error.contains("node.key") && error.contains("not supported; use ECDSA P-256"),
        "{error}"
    );

    for (name, text) in FILES
        .into_iter()
        .zip([SIGNED_WITH_P521, &key, P521_AUTHORITY])
    {
        ours.write(name, text);
    }
    let error = ours.load(1).unwrap_err().to_string();
    assert!(
        error.contains("not supported; an authority has to sign with ECDSA P-256"),
        "{error}"
    );
}

#[test]
fn the_expiry_is_the_first_of_the_certificate_and_the_authority_that_signed_it() {
    let (unused, ours) = (
        Authority::until("old", 2001),
        Authority::until("ours", 3000),
    );
    ours.write("ca.pem", unused.text("ca.pem") + &ours.text("ca.pem"));
    for (own, first) in [(2999, 2999), (9999, 3000)] {
        ours.sign(1, own);
        assert_eq!(ours.load(1).unwrap().expiry(), new_year(first));
    }
}

fn wait_for_expiry(tls: &Tls, year: i32) {
    let mut tries = 0..6000;
    while tls.expiry() != new_year(year) {
        assert!(tries.next().is_some(), "the files were not read again");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn a_running_node_takes_up_a_new_certificate_and_a_new_authority() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    old.sign(1, 3000);
    let tls = old.load(1).unwrap();
    let (running, newcomer) = (secured(1, Security::Tls(tls.clone())), new.node(2, 2));
    assert!(!Pair::connect(&newcomer, &running).carries(b"a"));

    new.sign(1, 3001);
    for name in FILES {
        old.write(name, new.text(name));
    }
    wait_for_expiry(&tls, 3001);
    assert!(Pair::connect(&newcomer, &running).carries(b"a"));
    assert!(Pair::connect(&running, &newcomer).carries(b"a"));
}

#[test]
fn an_authority_with_the_right_name_and_another_key_is_named_as_the_cause() {
    let ours = Authority::new("ours");
    ours.sign(1, 4000);
    ours.write("ca.pem", Authority::new("ours").text("ca.pem"));
    let error = ours.load(1).unwrap_err().to_string();
    assert!(error.contains("signed by another key"), "{error}");
}

#[test]
fn the_settings_report_the_expiry_of_the_certificate_in_use() {
    assert_eq!(Security::Insecure.certificate_expiry(), None);
    let ours = Authority::new("ours");
    let security = ours.security(1);
    assert_eq!(security.certificate_expiry(), Some(new_year(4000)));
    ours.sign(1, 4001);
    security.reload_certificates();
    crate::background::wait_until(|| security.certificate_expiry() == Some(new_year(4001)));
}
