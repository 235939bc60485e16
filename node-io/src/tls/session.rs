//! The TLS layer of one connection. Its errors are sentences for a log.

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

#[derive(Debug)]
pub(crate) struct Session {
    connection: Connection,
    program: String,
}

impl Tls {
    pub(crate) fn accept(&self) -> Result<Session, String> {
        let connection = ServerConnection::new(self.shared.loaded().acceptor.clone());
        Ok(self.session(connection.map_err(|error| explain(&error))?.into()))
    }

    pub(crate) fn dial(&self, to: Option<NodeId>) -> Result<Session, String> {
        let loaded = self.shared.loaded();
        let (config, name) = match to {
            Some(to) => (
                &loaded.dialer,
                name(&self.shared.source.program, to).map_err(|it| it.to_string())?,
            ),
            // An address is not sent, and the joiner's verifier ignores it.
            None => (&loaded.joiner, ServerName::from(Ipv4Addr::UNSPECIFIED)),
        };
        let connection = ClientConnection::new(config.clone(), name);
        Ok(self.session(connection.map_err(|error| explain(&error))?.into()))
    }

    fn session(&self, mut connection: Connection) -> Session {
        // The caller sends more only when its output is empty.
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

    /// Decrypts `bytes` into `input`. TLS's own messages, also after an error, go to `output`.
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
                .map_err(|it| it.to_string())?
                > 0
        {
            let processed = self.connection.process_new_packets();
            self.flush(output);
            processed.map_err(|error| explain(&error))?;
            // It ends with `WouldBlock` when it has given all that there is.
            let _ = self.connection.reader().read_to_end(input);
        }
        Ok(())
    }

    pub(crate) fn send(&mut self, bytes: &[u8], output: &mut Vec<u8>) {
        // The buffer has no limit, so this takes everything.
        let _ = self.connection.writer().write_all(bytes);
        self.flush(output);
    }

    fn flush(&mut self, output: &mut Vec<u8>) {
        while self.connection.wants_write() && self.connection.write_tls(output).is_ok() {}
    }

    /// Checks that the peer's certificate, whose signature is verified, names this node.
    pub(crate) fn prove(&self, node: NodeId) -> Result<(), String> {
        let shown = self.connection.peer_certificates().and_then(<[_]>::first);
        let parsed = shown.and_then(|shown| ParsedCertificate::try_from(shown).ok());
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
    // The names in a certificate are untrusted input.
    format!("{meaning}{error}").replace(char::is_control, " ")
}
