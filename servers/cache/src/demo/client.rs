//! A pipelining client: it can send many requests before it reads their replies.
//!
//! The demo's load generator uses it. It wraps the client of `server_kit`, and reports all failures
//! as `io::Error`.

use core::net::SocketAddr;
use std::io;

use resp::reply::Reply;
use server_kit::client::Connection;
use tokio::net::TcpStream;

/// A connection to one node.
#[derive(Debug)]
pub struct Client(Connection);

impl Client {
    /// Connects to a node.
    ///
    /// # Errors
    /// The connection cannot be established.
    pub async fn open(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self(Connection::new(stream)))
    }

    /// Queues a request, given as the name of the command and its arguments.
    pub fn push(&mut self, args: &[&[u8]]) {
        self.0.push(args.iter().copied());
    }

    /// Sends the queued requests.
    ///
    /// # Errors
    /// The connection broke.
    pub async fn send(&mut self) -> io::Result<()> {
        self.0.send().await.map_err(io::Error::other)
    }

    /// Waits for the next reply, and passes it to `inspect`.
    ///
    /// # Errors
    /// The connection broke, or no answer came.
    pub async fn receive<T>(&mut self, inspect: impl FnOnce(&Reply<'_>) -> T) -> io::Result<T> {
        self.0.receive(inspect).await.map_err(io::Error::other)
    }

    /// Sends one request and returns the text of its answer.
    ///
    /// # Errors
    /// The connection broke, or the answer is an error.
    pub async fn ask(&mut self, args: &[&str]) -> io::Result<String> {
        let args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
        self.push(&args);
        self.send().await?;
        self.receive(|reply| match reply {
            Reply::Simple(text) | Reply::Bulk(text) => Ok(String::from_utf8_lossy(text).into()),
            Reply::Error(text) => Err(io::Error::other(String::from_utf8_lossy(text))),
            other => Ok(format!("{other:?}")),
        })
        .await?
    }
}
