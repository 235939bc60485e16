//! A connection between nodes of two shards, at the peer port and with the members' mutual TLS.
//!
//! `caller` dials and `host` accepts. The first byte tells the peer port to divert the connection
//! from the group's own peer protocol. Requests and responses then alternate, one frame each. All
//! numbers are little-endian.
//!
//! ```text
//! dialer:   0xd1 | version u8 | uses TLS u8 | its node id u64
//! acceptor: version u8 | uses TLS u8
//! then the TLS handshake if both use it, and frames in turn: length u32 | bytes
//! ```

use core::pin::Pin;
use core::task::{Context, Waker};

use anyhow::{Context as _, anyhow, ensure};
use node_io::peer::tokio::DIVERTED;
use node_io::tls::Tls;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::base::PROGRAM;
use crate::base::stream::{self, Stream};
use crate::base::tls::explain;

/// The version of this protocol.
const VERSION: u8 = 1;
/// The longest frame that is accepted: 8 MiB.
const FRAME_BYTES_MAX: u32 = 8 << 20;

/// A connection whose handshake is complete.
#[derive(Debug)]
pub(super) struct Link(Stream);

/// The name that a node's certificate must have.
fn name(node: u64) -> anyhow::Result<ServerName<'static>> {
    Ok(format!("node-{node}.{PROGRAM}").try_into()?)
}

/// This node's part of the handshake: its protocol version, and whether it uses TLS.
fn parameters(tls: Option<&Tls>) -> [u8; 2] {
    [VERSION, tls.is_some().into()]
}

/// Reads the other side's parameters, and checks them against this node's. A higher version is
/// accepted, because a later release has to speak the version of an earlier one.
async fn check_parameters(stream: &mut TcpStream, tls: Option<&Tls>) -> anyhow::Result<()> {
    let mut theirs = [0; 2];
    let read = stream.read_exact(&mut theirs).await;
    read.context("it is no peer port of a kv that knows shards")?;
    ensure!(theirs[0] >= VERSION, "it speaks an unknown version");
    ensure!(
        theirs[1] == parameters(tls)[1],
        "only one of the two nodes uses TLS"
    );
    Ok(())
}

impl Link {
    /// Runs the dialer's side of the handshake with the node `node`. `own` is this node's id.
    pub(super) async fn dial(
        mut stream: TcpStream,
        own: u64,
        node: u64,
        tls: Option<&Tls>,
    ) -> anyhow::Result<Self> {
        let hello = [&[DIVERTED][..], &parameters(tls), &own.to_le_bytes()].concat();
        stream.write_all(&hello).await?;
        check_parameters(&mut stream, tls).await?;

        let Some((_, config)) = tls.map(Tls::for_nodes) else {
            return Ok(Self(Stream::Plain(stream)));
        };
        let secured = TlsConnector::from(config)
            .connect(name(node)?, stream)
            .await;
        let secured = secured.map_err(|error| anyhow!(explain(&error)))?;
        Ok(Self(Stream::Tls(Box::new(secured.into()))))
    }

    /// Runs the acceptor's side of the handshake.
    pub(super) async fn accept(mut stream: TcpStream, tls: Option<&Tls>) -> anyhow::Result<Self> {
        // Skip the byte by which the peer port has diverted this connection.
        stream.read_u8().await?;
        // Reply even after a mismatch, so that the dialer can report the reason too.
        let agreed = check_parameters(&mut stream, tls).await;
        let node = stream.read_u64_le().await?;
        stream.write_all(&parameters(tls)).await?;
        agreed?;

        let Some((config, _)) = tls.map(Tls::for_nodes) else {
            return Ok(Self(Stream::Plain(stream)));
        };
        let secured = TlsAcceptor::from(config).accept(stream).await;
        let secured = secured.map_err(|error| anyhow!(explain(&error)))?;

        // The certificate must belong to the node that the dialer claims to be.
        let chain = secured.get_ref().1.peer_certificates().unwrap_or_default();
        let certificate = chain.first().context("it has no certificate")?;
        verify_server_name(&certificate.try_into()?, &name(node)?)?;
        Ok(Self(Stream::Tls(Box::new(secured.into()))))
    }

    /// Whether an idle link is unusable. No reply is pending on it, so if a read would not block,
    /// the connection has ended or failed.
    pub(super) fn is_closed(&mut self) -> bool {
        let context = &mut Context::from_waker(Waker::noop());
        Pin::new(&mut self.0)
            .poll_read(context, &mut ReadBuf::new(&mut [0]))
            .is_ready()
    }

    /// Sends one frame, with its length prefix.
    pub(super) async fn send(&mut self, frame: &[u8]) -> anyhow::Result<()> {
        let len = u32::try_from(frame.len())?.to_le_bytes();
        self.0.write_all(&[&len, frame].concat()).await?;
        Ok(self.0.flush().await?)
    }

    /// Receives one frame, without its length prefix.
    pub(super) async fn receive(&mut self) -> anyhow::Result<Vec<u8>> {
        let mut frame = vec![0; self.receive_len().await?];
        self.0.read_exact(&mut frame).await?;
        Ok(frame)
    }

    /// Receives the next request if it begins with the id of `cluster`, which is `None` on a node
    /// that is in no cluster. For any other request this returns `None` before allocating memory,
    /// and the link must then be closed.
    pub(super) async fn receive_for(
        &mut self,
        cluster: Option<u64>,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        let len = self.receive_len().await?;
        let theirs = self.0.read_u64_le().await?;
        if Some(theirs) != cluster {
            return Ok(None);
        }

        let mut frame = vec![0; len];
        let (head, rest) = frame
            .split_first_chunk_mut()
            .context("a frame is too short")?;
        *head = theirs.to_le_bytes();
        self.0.read_exact(rest).await?;
        Ok(Some(frame))
    }

    async fn receive_len(&mut self) -> anyhow::Result<usize> {
        let len = self.0.read_u32_le().await?;
        ensure!(len <= FRAME_BYTES_MAX, "a frame is too long");
        Ok(len as usize)
    }

    /// Closes the link gracefully, so that a TCP reset does not discard the last frame.
    pub(super) async fn close(self) {
        stream::linger(self.0).await;
    }
}
