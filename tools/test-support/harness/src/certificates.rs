//! A certificate authority for tests of TLS. Keys are ECDSA P-256, and files are PEM.
//!
//! The functions panic if a name is not valid or a file cannot be written.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

/// Unless a test chooses otherwise, certificates expire when this year begins.
pub const LAST_YEAR: i32 = 4096;

/// A key on the curve P-256, which is much faster than rcgen's default.
fn key_pair() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()
}

/// An authority with a directory, which has its `ca.pem` and the files that it issues.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    directory: PathBuf,
}

/// The files of one node.
#[derive(Clone, Debug)]
pub struct Files {
    /// The node's certificate.
    pub certificate: PathBuf,
    /// The node's private key.
    pub key: PathBuf,
    /// The certificate of the authority.
    pub authority: PathBuf,
}

impl Authority {
    /// An authority with a new key, in the directory `root/name`. It replaces an earlier one there.
    pub fn new(root: &Path, name: &str) -> Self {
        Self::until(root, name, new_year(LAST_YEAR))
    }

    /// Like `new`, with an expiry for the authority's own certificate.
    pub fn until(root: &Path, name: &str, expiry: SystemTime) -> Self {
        let mut params = params(&[], expiry);
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, key_pair()).unwrap();
        let directory = root.join(name);
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join("ca.pem"), issuer.pem()).unwrap();
        Self { issuer, directory }
    }

    /// The path of a file in the authority's directory.
    pub fn path(&self, file: &str) -> PathBuf {
        self.directory.join(file)
    }

    /// The path of the authority's own certificate.
    pub fn certificate(&self) -> PathBuf {
        self.path("ca.pem")
    }

    /// The authority's own certificate in DER.
    pub fn der(&self) -> &[u8] {
        self.issuer.der()
    }

    /// Issues a certificate for `name` and 127.0.0.1, in files that are named after `name`.
    pub fn sign(&self, name: &str) -> Files {
        self.issue(name, &[name, "127.0.0.1"], new_year(LAST_YEAR))
    }

    /// Like `sign`, but writes the files to `directory`, and lets their node trust these
    /// authorities. So the files of a node keep their paths when its authority changes.
    pub fn install(&self, directory: &Path, name: &str, trusted: &[&Self]) -> Files {
        let path = |extension| directory.join(format!("{name}.{extension}"));
        let files = Files {
            certificate: path("pem"),
            key: path("key"),
            authority: path("ca"),
        };
        let signed = self.sign(name);
        let pems = trusted.iter().map(|it| fs::read(it.certificate()).unwrap());
        fs::write(&files.authority, pems.collect::<Vec<_>>().concat()).unwrap();
        fs::copy(signed.certificate, &files.certificate).unwrap();
        fs::copy(signed.key, &files.key).unwrap();
        files
    }

    /// Writes a new key to `stem.key`, and to `stem.pem` its certificate for these DNS names and IP
    /// addresses.
    pub fn issue(&self, stem: &str, names: &[&str], expiry: SystemTime) -> Files {
        let key = key_pair();
        let certificate = params(names, expiry).signed_by(&key, &self.issuer).unwrap();
        let files = Files {
            certificate: self.path(&format!("{stem}.pem")),
            key: self.path(&format!("{stem}.key")),
            authority: self.certificate(),
        };
        fs::write(&files.certificate, certificate.pem()).unwrap();
        fs::write(&files.key, key.serialize_pem()).unwrap();
        files
    }
}

impl Files {
    /// The flags with which kv, mesh and files take these files.
    pub fn flags(&self) -> Vec<String> {
        let flags = [
            ("--tls-cert", &self.certificate),
            ("--tls-key", &self.key),
            ("--tls-ca", &self.authority),
        ];
        let words = flags.map(|(flag, path)| [flag.to_owned(), path.display().to_string()]);
        words.concat()
    }
}

/// Writes a self-signed certificate to `path`, and its key beside it with the extension `key`.
/// Returns the key.
pub fn self_signed(path: &Path, names: &[&str], expiry: SystemTime) -> String {
    let key = key_pair();
    fs::write(path, params(names, expiry).self_signed(&key).unwrap().pem()).unwrap();
    fs::write(path.with_extension("key"), key.serialize_pem()).unwrap();
    key.serialize_pem()
}

/// A key that belongs to no certificate.
pub fn new_key() -> String {
    // rcgen ends lines with CRLF on Windows, and tests that damage a key look for LF.
    let pem = key_pair().serialize_pem();
    pem.replace("\r\n", "\n")
}

/// A key in PKCS #8. Bytes 36 to 67 are its private scalar, and the rest is public.
pub fn key_der(pem: &str) -> Vec<u8> {
    KeyPair::from_pem(pem).unwrap().serialize_der()
}

/// The moment at which a year begins, in UTC.
pub fn new_year(year: i32) -> SystemTime {
    rcgen::date_time_ymd(year, 1, 1).into()
}

fn params(names: &[&str], expiry: SystemTime) -> CertificateParams {
    let names: Vec<_> = names.iter().map(|&name| name.to_owned()).collect();
    let mut params = CertificateParams::new(names).unwrap();
    params.not_after = expiry.into();
    params
}
