//! The TLS layer of one peer connection. It does no I/O: the connection's `Channel` passes bytes
//! through it in both directions.
//!
//! Errors are sentences for a log, in which "it" is the other end of the connection.

use std::io::{Read as _, Write as _};
use std::net::Ipv4Addr;

use quorum::NodeId;
use rustls::client::verify_server_name;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;
use rustls::{
    AlertDescription, CertificateError, ClientConnection, Connection, Error, ServerConnection,
};

use super::{Tls, name};

/// Encrypts and decrypts the bytes of one connection.
#[derive(Debug)]
pub(crate) struct Session {
    connection: Connection,
    /// The program's name, which is part of each node's name in its certificate.
    program: String,
}

impl Tls {
    /// The session for a connection that this node has accepted.
    pub(crate) fn accept(&self) -> Result<Session, String> {
        let connection = ServerConnection::new(self.shared.loaded().acceptor.clone());
        Ok(self.session(connection.map_err(|error| explain(&error))?.into()))
    }

    /// The session for a connection to node `to`, or to a node whose id is not known yet.
    pub(crate) fn dial(&self, to: Option<NodeId>) -> Result<Session, String> {
        let loaded = self.shared.loaded();
        let (config, name) = match to {
            Some(to) => (
                &loaded.dialer,
                name(&self.shared.source.program, to).map_err(|error| error.to_string())?,
            ),
            // rustls needs some name. An IP address is not sent to the server, and the verifier
            // of this configuration accepts any name.
            None => (&loaded.joiner, ServerName::from(Ipv4Addr::UNSPECIFIED)),
        };
        let connection = ClientConnection::new(config.clone(), name);
        Ok(self.session(connection.map_err(|error| explain(&error))?.into()))
    }

    fn session(&self, mut connection: Connection) -> Session {
        // No limit is needed, because the caller sends more only when its output is empty.
        connection.set_buffer_limit(None);
        let program = self.shared.source.program.clone();
        Session {
            connection,
            program,
        }
    }
}

impl Session {
    pub(crate) fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// Decrypts `bytes`, and appends the plaintext to `input`. Handshake messages and alerts for
    /// the peer are appended to `output`, even after an error.
    pub(crate) fn receive(
        &mut self,
        mut bytes: &[u8],
        input: &mut Vec<u8>,
        output: &mut Vec<u8>,
    ) -> Result<(), String> {
        // After the peer's `close_notify` nothing more is read, and the socket ends soon.
        while !bytes.is_empty()
            && self
                .connection
                .read_tls(&mut bytes)
                .map_err(|error| error.to_string())?
                > 0
        {
            // Flush before the error is returned, so that the peer receives the alert.
            let processed = self.connection.process_new_packets();
            self.flush(output);
            processed.map_err(|error| explain(&error))?;
            // This ends with `WouldBlock` once it has read all plaintext.
            let _ = self.connection.reader().read_to_end(input);
        }
        Ok(())
    }

    /// Encrypts `bytes` into `output`.
    pub(crate) fn send(&mut self, bytes: &[u8], output: &mut Vec<u8>) {
        // The buffer has no limit, so this takes everything.
        let _ = self.connection.writer().write_all(bytes);
        self.flush(output);
    }

    /// Moves all pending TLS records to `output`.
    fn flush(&mut self, output: &mut Vec<u8>) {
        while self.connection.wants_write() && self.connection.write_tls(output).is_ok() {}
    }

    /// Checks that the peer's certificate names `node`. The TLS handshake has already verified its
    /// signature.
    pub(crate) fn verify_node(&self, node: NodeId) -> Result<(), String> {
        let presented = self.connection.peer_certificates().and_then(<[_]>::first);
        let parsed = presented.and_then(|presented| ParsedCertificate::try_from(presented).ok());
        match (parsed, name(&self.program, node)) {
            (Some(parsed), Ok(name)) if verify_server_name(&parsed, &name).is_ok() => Ok(()),
            _ => Err(format!(
                "its certificate is not that of node {node}, which has to name node-{node}.{}",
                self.program
            )),
        }
    }
}

/// Describes a TLS handshake error. The same error always gives the same text.
pub fn explain(error: &Error) -> String {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    let meaning = match error {
        Error::AlertReceived(AlertDescription::UnknownCA) => {
            "it does not accept this node's certificate, and may belong to another cluster; check \
             the addresses and the authority: "
        }
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "its certificate is not accepted, and it may belong to another cluster; check the \
             addresses and the authority: "
        }
        Error::AlertReceived(_) => "it does not accept this node's certificate: ",
        Error::InvalidCertificate(Expired | ExpiredContext { .. }) => {
            return "its certificate has expired".into();
        }
        Error::InvalidCertificate(NotValidYet | NotValidYetContext { .. }) => {
            return "its certificate is not valid yet, or a clock is wrong".into();
        }
        Error::InvalidCertificate(_) => "its certificate is not accepted: ",
        Error::NoCertificatesPresented => "it shows no certificate: ",
        Error::InvalidMessage(_) => "it does not speak TLS, and needs a certificate: ",
        _ => "",
    };

    // The names in a certificate are untrusted input, and must not forge lines in the log.
    format!("{meaning}{error}").replace(char::is_control, " ")
}
