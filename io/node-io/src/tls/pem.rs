//! Reads PEM files, tolerating the damage that editors and `cat` do. Errors never quote a file.
//!
//! Any of these files may hold a private key, if only by mistake. The parser's own errors contain
//! its input, so they are replaced, and none is passed on.

use std::io::Result;
use std::path::Path;

use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::invalid;
use crate::text;

/// The beginnings of the two marker lines that enclose a section.
const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";

/// The text of a file, with each marker on a line of its own. It has no `Debug`, because it may be
/// a secret.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Pem {
    /// The file's path, for error messages.
    path: String,
    text: String,
}

impl Pem {
    /// Reads a file, and normalises its line breaks. The sections are not parsed yet.
    pub(super) fn read(path: &Path) -> Result<Self> {
        // Files that were joined with `cat` may have a byte order mark before each part.
        let saved = String::from_utf8_lossy(&text::read(path)?).replace('\u{feff}', "");
        let mut text = String::new();
        for line in saved.split(['\n', '\r']).map(str::trim) {
            match line.find(BEGIN) {
                // The first of two joined files did not end its last line.
                Some(at) if line.starts_with(END) => {
                    text.extend([&line[..at], "\n", &line[at..], "\n"]);
                }
                _ => text.extend([line, "\n"]),
            }
        }
        let path = path.display().to_string();
        Ok(Self { path, text })
    }

    /// The certificates in the file. It is an error if there is none.
    pub(super) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>> {
        let found = self.parse(|text| CertificateDer::pem_slice_iter(text).collect())?;
        if Vec::is_empty(&found) {
            Err(invalid(format!(
                "there is no certificate in {}; it has to be in PEM, and begin with \
                 {BEGIN}CERTIFICATE-----",
                self.path
            )))
        } else {
            Ok(found)
        }
    }

    /// The first private key in the file.
    pub(super) fn private_key(&self) -> Result<PrivateKeyDer<'static>> {
        let shown = &self.path;
        match self.parse(|text| PrivateKeyDer::pem_slice_iter(text).next().transpose()) {
            Ok(Some(key)) => Ok(key),
            // These are the markers of an encrypted key in PKCS #8 and in OpenSSL's older format.
            _ if self.text.contains("BEGIN ENCRYPTED") || self.text.contains("4,ENCRYPTED") => {
                Err(invalid(format!(
                    "the private key in {shown} is encrypted; decrypt it with `openssl pkey`"
                )))
            }
            Ok(None) => Err(invalid(format!(
                "there is no private key in {shown}; it has to be in PEM, as PKCS #8, PKCS #1 or \
                 SEC 1"
            ))),
            Err(error) => Err(error),
        }
    }

    /// Runs `parser` on the text, and replaces its error by one that does not quote the file.
    fn parse<T>(&self, parser: impl Fn(&[u8]) -> std::result::Result<T, Error>) -> Result<T> {
        // A section may have lost all its line breaks. The parser would silently skip that line if
        // another section follows.
        let is_whole_section =
            |line: &str| !line.starts_with('#') && line.contains(BEGIN) && line.contains(END);
        let cause = match parser(self.text.as_bytes()) {
            _ if self.text.lines().any(is_whole_section) => {
                "its line breaks are missing; BEGIN and END need lines of their own"
            }
            Ok(parsed) => return Ok(parsed),
            Err(Error::IllegalSectionStart { .. }) => {
                "a BEGIN line is damaged, or the line break after it is missing"
            }
            Err(Error::MissingSectionEnd { .. }) => {
                "an END line is missing; the file is cut short, or has lost line breaks"
            }
            Err(_) => "the text between BEGIN and END is not base64",
        };
        Err(invalid(format!("cannot read {}: {cause}", self.path)))
    }
}
