//! A client that sends many requests before it reads the answers.

use core::net::SocketAddr;
use core::time::Duration;
use std::io;

use resp::encode;
use resp::reply::{self, Reply};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long an answer may take: far longer than any does, so that it means a node that hangs.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
const READ_LEN: usize = 64 * 1024;

/// A connection to one node.
#[derive(Debug)]
pub struct Client {
    stream: TcpStream,
    out: Vec<u8>,
    arrived: Vec<u8>,
    parsed: usize,
}

impl Client {
    /// Connects to a node.
    ///
    /// # Errors
    /// Nobody listens there.
    pub async fn open(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            out: Vec::new(),
            arrived: Vec::with_capacity(2 * READ_LEN),
            parsed: 0,
        })
    }

    /// Queues a request.
    pub fn push(&mut self, words: &[&[u8]]) {
        encode::request(&mut self.out, words.iter().copied());
    }

    /// Sends what is queued.
    ///
    /// # Errors
    /// The connection broke.
    pub async fn send(&mut self) -> io::Result<()> {
        self.stream.write_all(&self.out).await?;
        self.out.clear();
        Ok(())
    }

    /// Waits for the next answer and hands it to `look`.
    ///
    /// # Errors
    /// The connection broke, or no answer came.
    pub async fn receive<T>(&mut self, look: impl FnOnce(&Reply<'_>) -> T) -> io::Result<T> {
        loop {
            let fresh = self.arrived.get(self.parsed..).unwrap_or_default();
            if let Some((reply, len)) = reply::parse(fresh).map_err(io::Error::other)? {
                let seen = look(&reply);
                self.parsed += len;
                return Ok(seen);
            }
            self.arrived.drain(..self.parsed);
            self.parsed = 0;
            self.arrived.reserve(READ_LEN);
            let reading = self.stream.read_buf(&mut self.arrived);
            if timeout(ANSWER_TIME_MAX, reading).await?? == 0 {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
        }
    }

    /// Sends one request and returns the text of its answer.
    ///
    /// # Errors
    /// The connection broke, or the answer is an error.
    pub async fn ask(&mut self, words: &[&str]) -> io::Result<String> {
        let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        self.push(&words);
        self.send().await?;
        self.receive(|reply| match reply {
            Reply::Simple(text) | Reply::Bulk(text) => Ok(String::from_utf8_lossy(text).into()),
            Reply::Error(text) => Err(io::Error::other(String::from_utf8_lossy(text))),
            other => Ok(format!("{other:?}")),
        })
        .await?
    }
}
