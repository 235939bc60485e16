//! A certificate authority for tests of TLS.

use std::fs;
use std::path::PathBuf;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use tempfile::{TempDir, tempdir};

pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    directory: TempDir,
}

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        let (directory, key) = (tempdir().unwrap(), KeyPair::generate().unwrap());
        let mut params = CertificateParams::new([]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&key).unwrap();
        fs::write(directory.path().join("ca.pem"), certificate.pem()).unwrap();
        let issuer = Issuer::new(params, key);
        Authority { issuer, directory }
    }

    /// The files of a new certificate with this DNS name, of its key, and of the authority.
    pub(crate) fn issue(&self, name: &str) -> [PathBuf; 3] {
        self.issue_until(name, 4000)
    }

    /// The same for one that expires when this year begins.
    pub(crate) fn issue_until(&self, name: &str, year: i32) -> [PathBuf; 3] {
        let path = |file: &str| self.directory.path().join(file);
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let files = [&format!("{name}.pem"), &format!("{name}.key"), "ca.pem"].map(path);
        fs::write(&files[0], certificate.pem()).unwrap();
        fs::write(&files[1], key.serialize_pem()).unwrap();
        files
    }
}

raft_only! {
    impl Authority {
        /// Options with a new certificate for this node.
        pub(crate) fn options(&self, id: u64) -> raft_driver::tcp::Options {
            let [certificate, key, authority] = self.issue(&format!("node-{id}.raft-driver"));
            raft_driver::tcp::Options::new().tls(certificate, key, authority)
        }
    }
}
