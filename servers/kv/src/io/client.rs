//! A pipelining RESP client that connects to a node with or without TLS.
//!
//! It adds kv's addresses and TLS to the client in `server_kit`. Use `call` for one
//! request, or `push`, `send` and `receive` for a pipeline. After the error [`Lost`], the outcome
//! of unanswered requests is unknown. [`Access`](super::access::Access) opens a connection with a
//! password.

use core::net::SocketAddr;
use core::ops::{Deref, DerefMut};
use core::time::Duration;
use std::io;

use server_kit::client;
pub use server_kit::client::Lost;
use tokio::net::ToSocketAddrs;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::base::endpoint::Endpoint;
use crate::base::stream::Stream;
use crate::base::tls::explain;

/// The time for the lookup, the dial and the TLS handshake together.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);

/// A connection to one node: a [`server_kit::client::Connection`] over a [`Stream`].
#[derive(Debug)]
pub struct Connection(client::Connection<Stream>);

impl Connection {
    /// Connects to a node without TLS.
    ///
    /// # Errors
    /// The node refuses the connection, or does not answer in time.
    pub async fn open(address: SocketAddr) -> Result<Self, Lost> {
        let opened = Self::open_with(&address.into(), None).await;
        opened.map_err(|error| Lost(error.to_string()))
    }

    /// Connects to a node, with TLS if a connector is given.
    ///
    /// # Errors
    /// As for [`Connection::open`], or the node's certificate is not valid for this address.
    pub async fn open_with(address: &Endpoint, tls: Option<&TlsConnector>) -> io::Result<Self> {
        Self::open_explaining(address, tls, explain).await
    }

    /// As [`Connection::open_with`], but `explain` supplies the message for a failed connection or
    /// handshake.
    pub(crate) async fn open_explaining(
        address: &Endpoint,
        tls: Option<&TlsConnector>,
        explain: fn(&io::Error) -> String,
    ) -> io::Result<Self> {
        Self::open_at(address, address.as_str(), tls, explain).await
    }

    /// As [`Connection::open_explaining`], but dials `remote`. The certificate must still be valid
    /// for `address`.
    pub(crate) async fn open_at(
        address: &Endpoint,
        remote: impl ToSocketAddrs,
        tls: Option<&TlsConnector>,
        explain: fn(&io::Error) -> String,
    ) -> io::Result<Self> {
        #[cfg(test)]
        if let Some(machine) = crate::base::simulated::current() {
            let stream = Stream::Simulated(machine.ports.connect(address.as_str())?);
            return Ok(Self(client::Connection::new(stream)));
        }
        let secure = match tls {
            Some(connector) => Some((connector, address.server_name()?)),
            None => None,
        };
        let connecting = timeout(CONNECT_TIME_MAX, Stream::connect(remote, secure));
        let connected = connecting.await.map_err(|_| {
            let text = match address.as_str().parse::<std::net::SocketAddr>() {
                Ok(_) => format!("{address} does not answer"),
                Err(_) => format!("{address} does not answer, or the name server does not"),
            };
            io::Error::new(io::ErrorKind::TimedOut, text)
        })?;
        let stream = connected.map_err(|error| {
            let text = format!("{address}: {}", explain(&error));
            // Callers tell a port without TLS by this kind.
            let kind = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                Some(tokio_rustls::rustls::Error::InvalidMessage(_)) => io::ErrorKind::Unsupported,
                _ => error.kind(),
            };
            io::Error::new(kind, text)
        })?;
        Ok(Self(client::Connection::new(stream)))
    }

    /// Returns the stream. All replies must have been received.
    pub fn into_stream(self) -> Stream {
        self.0.into_stream()
    }
}

impl Deref for Connection {
    type Target = client::Connection<Stream>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Connection {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}
