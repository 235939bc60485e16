//! A pipelining RESP client: any number of requests can be sent before their replies are read.
//!
//! A [`Connection`] sends what was queued, and receives the next reply. Every failure is the one
//! error [`Lost`], after which the outcome of all unanswered requests is unknown. The caller
//! decides how to handle that.
//!
//! RESP is the Redis protocol. The servers' demos, tools and tests use this client.

use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;
use std::io::ErrorKind;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use resp::encode;
use resp::reply::{self, Reply};

/// The timeout for establishing a connection.
pub const CONNECT_TIME_MAX: Duration = Duration::from_secs(1);

/// The timeout for sending and for receiving. It is longer than any election, so it expires only if
/// a node hangs.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(15);

/// The free space that the input buffer has before each read.
const READ_LEN: usize = 64 * 1024;

/// The connection failed, or a reply was malformed. Unanswered requests may or may not have taken
/// effect.
#[derive(Debug)]
pub struct Lost(pub String);

impl fmt::Display for Lost {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl core::error::Error for Lost {}

/// A connection to one node.
pub struct Connection<S = TcpStream> {
    stream: S,
    /// Requests that were not sent yet.
    out: Vec<u8>,
    /// The input buffer.
    arrived: Vec<u8>,
    /// The number of bytes in `arrived` whose replies have been returned.
    parsed: usize,
}

/// Leaves out the buffers, because a request may hold a password.
impl<S: fmt::Debug> fmt::Debug for Connection<S> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Connection")
            .field("stream", &self.stream)
            .finish_non_exhaustive()
    }
}

impl Connection {
    /// Connects to a node over TCP.
    ///
    /// # Errors
    /// The node refuses the connection, or does not answer in time.
    pub async fn open(address: SocketAddr) -> Result<Self, Lost> {
        let connected = node_io::net::tokio::connect(address, CONNECT_TIME_MAX).await;
        let stream = connected.map_err(|error| match error.kind() {
            ErrorKind::TimedOut => Lost(format!("{address} does not answer")),
            _ => Lost(format!("{address}: {error}")),
        })?;
        Ok(Self::new(stream))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Uses a stream that is already connected, such as one with TLS.
    pub fn new(stream: S) -> Self {
        Self {
            stream,
            out: Vec::new(),
            arrived: Vec::with_capacity(2 * READ_LEN),
            parsed: 0,
        }
    }

    /// Returns the stream. All replies must have been received.
    pub fn into_stream(self) -> S {
        self.stream
    }

    /// Queues a request.
    pub fn push<'a>(&mut self, args: impl ExactSizeIterator<Item = &'a [u8]>) {
        encode::request(&mut self.out, args);
    }

    /// Sends the queued requests.
    ///
    /// # Errors
    /// The connection broke or timed out. Some of the requests may have arrived.
    pub async fn send(&mut self) -> Result<(), Lost> {
        let sending = async {
            self.stream.write_all(&self.out).await?;
            self.stream.flush().await
        };
        let sent = timeout(ANSWER_TIME_MAX, sending).await;
        self.out.clear();
        match sent {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(Lost(error.to_string())),
            Err(_) => Err(Lost("the node takes no more requests".into())),
        }
    }

    /// Waits for the next reply and passes it to `read_reply`.
    ///
    /// # Errors
    /// The connection failed, or the reply timed out or was malformed.
    pub async fn receive<T>(
        &mut self,
        mut read_reply: impl FnMut(&Reply<'_>) -> T,
    ) -> Result<T, Lost> {
        loop {
            if let Some(result) = self.receive_arrived(&mut read_reply)? {
                return Ok(result);
            }
            self.fill().await?;
        }
    }

    /// Passes the next reply to `read_reply` if it is already in the input buffer. Otherwise
    /// returns `None`, without reading from the stream.
    ///
    /// # Errors
    /// The reply is malformed.
    pub fn receive_arrived<T>(
        &mut self,
        read_reply: impl FnOnce(&Reply<'_>) -> T,
    ) -> Result<Option<T>, Lost> {
        let unparsed = self.arrived.get(self.parsed..).unwrap_or_default();
        let parsed = reply::parse(unparsed).map_err(|error| Lost(error.to_string()))?;
        Ok(parsed.map(|(reply, len)| {
            let result = read_reply(&reply);
            self.parsed += len;
            result
        }))
    }

    /// Sends one request and waits for its answer; all earlier ones must have been answered.
    ///
    /// # Errors
    /// As for sending and receiving.
    pub async fn call<T>(
        &mut self,
        args: &[&[u8]],
        read_reply: impl FnMut(&Reply<'_>) -> T,
    ) -> Result<T, Lost> {
        self.push(args.iter().copied());
        self.send().await?;
        self.receive(read_reply).await
    }

    /// As [`call`](Self::call), with the request and the reply as text. As in RESP, an error begins
    /// with `-`, a status with `+` and an integer with `:`.
    ///
    /// # Errors
    /// As for sending and receiving.
    pub async fn ask(&mut self, words: &[&str]) -> Result<String, Lost> {
        let args = Vec::from_iter(words.iter().map(|word| word.as_bytes()));
        self.call(&args, |reply| reply.to_string()).await
    }

    /// Discards the parsed input, and waits for more.
    async fn fill(&mut self) -> Result<(), Lost> {
        self.arrived.drain(..self.parsed);
        self.parsed = 0;
        self.arrived.reserve(READ_LEN);
        match timeout(ANSWER_TIME_MAX, self.stream.read_buf(&mut self.arrived)).await {
            Ok(Ok(0)) => Err(Lost("the node closed the connection".into())),
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(Lost(error.to_string())),
            Err(_) => Err(Lost("the node does not answer".into())),
        }
    }
}
