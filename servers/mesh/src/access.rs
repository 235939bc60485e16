//! Connects `mesh backup` to a node's client port, with TLS and a password if needed.
//!
//! [`Member`] holds the command-line flags for that. The connection speaks the Redis protocol, and
//! replies are compared as text, in which `+` begins a success and `-` an error.

use std::path::PathBuf;

use anyhow::{Context, anyhow, ensure};
use server_kit::client::{CONNECT_TIME_MAX, Connection};
use server_kit::parse::{self, Address};
use server_kit::password::Password;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

/// A connection, encrypted or not.
pub trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// A mesh as its clients reach it.
#[derive(Debug, clap::Args)]
pub struct Member {
    /// Where any node of the mesh serves clients.
    #[arg(long, value_name = "ADDRESS")]
    member: String,
    /// A file whose only line is the password that clients have to give.
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// The certificate of the mesh's authority, if connections are encrypted.
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Send the password to another machine although it is not encrypted.
    #[arg(long)]
    insecure: bool,
}

impl Member {
    /// Connects to the node, and authenticates if there is a password.
    ///
    /// # Errors
    /// The node is unreachable, it needs a password or refuses this one, or the password would
    /// cross the network unencrypted.
    pub async fn connect(&self) -> anyhow::Result<Connection<Box<dyn Stream>>> {
        let address = &self.member;
        let password = self
            .password_file
            .as_deref()
            .map(Password::read)
            .transpose()?;

        let stream = node_io::net::tokio::connect(address, 5 * CONNECT_TIME_MAX).await;
        let stream = stream.with_context(|| format!("cannot reach a node at {address}"))?;
        let is_protected =
            stream.peer_addr()?.ip().is_loopback() || self.tls_ca.is_some() || self.insecure;
        let mut connection = Connection::new(self.secure(stream).await?);

        if let Some(password) = password {
            ensure!(
                is_protected,
                "others on the way to {address} could read the password: give --tls-ca, or \
                 --insecure if the network can be trusted"
            );
            let words: [&[u8]; 2] = [b"AUTH", password.as_str().as_bytes()];
            let answer = self.ask(&mut connection, &words).await?;
            ensure!(
                answer.starts_with('+'),
                "{address} does not accept the password"
            );
            return Ok(connection);
        }

        // Send any command that needs authentication, to report a missing password right away.
        let answer = self.ask(&mut connection, &[b"MESH.NODES"]).await?;
        ensure!(
            !answer.starts_with("-NOAUTH"),
            "{address} needs a password (NOAUTH); give --password-file"
        );
        Ok(connection)
    }

    /// Sends one of the first requests of a connection. A failure here suggests a wrong port or
    /// missing TLS, and the error says so.
    async fn ask(
        &self,
        connection: &mut Connection<Box<dyn Stream>>,
        args: &[&[u8]],
    ) -> anyhow::Result<String> {
        let address = &self.member;
        let answer = connection.call(args, |reply| reply.to_string()).await;
        let answer = answer.map_err(|lost| {
            anyhow!(
                "{address}: {lost}; check that this is the node's --listen port, and give --tls-ca \
                 if it uses TLS"
            )
        })?;
        ensure!(
            !answer.starts_with("-ERR this port needs TLS"),
            "{address} needs TLS; give --tls-ca"
        );
        Ok(answer)
    }

    /// Wraps the stream in TLS if `--tls-ca` was given.
    async fn secure(&self, stream: TcpStream) -> anyhow::Result<Box<dyn Stream>> {
        let Some(authority) = &self.tls_ca else {
            return Ok(Box::new(stream));
        };
        let config = node_io::tls::client(node_io::tls::authority(authority)?)?;
        let connector = TlsConnector::from(config);

        // The certificate must name the host.
        let host = match parse::address(&self.member).map_err(anyhow::Error::msg)? {
            Address::Ip(address) => address.ip().into(),
            Address::Name { .. } => {
                let name = self.member.split(':').next().unwrap_or_default();
                ServerName::try_from(name.to_owned())?
            }
        };
        let secured = timeout(5 * CONNECT_TIME_MAX, connector.connect(host, stream));
        let secured = secured.await.map_err(std::io::Error::from).flatten();
        Ok(Box::new(secured.with_context(|| {
            format!("TLS with {} has failed", self.member)
        })?))
    }
}
