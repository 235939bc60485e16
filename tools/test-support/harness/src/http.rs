//! An HTTP/1.1 client for responses that have a `content-length`, in lower case, or no body.

use std::error::Error;
use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// A connection that takes one request after another.
pub struct Client(BufReader<Box<dyn Stream>>);

/// A response whose body is text.
#[derive(Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The body.
    pub body: String,
}

/// Requests `path` on a new connection, with TLS if there is a configuration. It has no timeout.
pub fn get(address: SocketAddr, tls: Option<Arc<ClientConfig>>, path: &str) -> Result<Response> {
    Client::new(TcpStream::connect(address)?, tls)?.send(&format!("GET {path}"), &[], "")
}

impl Client {
    /// Connects without TLS. Each read and write may take `timeout`.
    pub fn connect(address: SocketAddr, timeout: Duration) -> Result<Self> {
        Self::connect_with(address, None, timeout)
    }

    /// Like `connect`, with TLS if there is a configuration.
    pub fn connect_with(
        address: SocketAddr,
        tls: Option<Arc<ClientConfig>>,
        timeout: Duration,
    ) -> Result<Self> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        Self::new(stream, tls)
    }

    fn new(stream: TcpStream, tls: Option<Arc<ClientConfig>>) -> Result<Self> {
        Ok(Self(BufReader::new(match tls {
            Some(config) => {
                let session = ClientConnection::new(config, stream.peer_addr()?.ip().into())?;
                Box::new(StreamOwned::new(session, stream))
            }
            None => Box::new(stream),
        })))
    }

    /// Sends a request such as `GET /status`, with headers such as `Name: value`.
    pub fn send(&mut self, request: &str, headers: &[&str], body: &str) -> Result<Response> {
        let (headers, len) = (headers.iter().flat_map(|it| [*it, "\r\n"]), body.len());
        let headers: String = headers.collect();
        let text = format!(
            "{request} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len}\r\n{headers}\r\n{body}"
        );
        self.0.get_mut().write_all(text.as_bytes())?;
        self.0.get_mut().flush()?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(self.0.read_line(&mut head)? > 0, "the server has closed");
        }
        let status = head.split(' ').nth(1).context("no status")?.parse()?;
        let len = head
            .lines()
            .find_map(|it| it.strip_prefix("content-length: "));
        let mut body = vec![0; len.map_or(Ok(0), str::parse)?];
        self.0.read_exact(&mut body)?;
        let body = String::from_utf8(body)?;
        Ok(Response { status, body })
    }
}

impl Response {
    /// The body of a success. Any other response is an error.
    pub fn text(self) -> Result<String> {
        ensure!((200..300).contains(&self.status), "{self:?}");
        Ok(self.body)
    }

    /// Parses the body of a success, for example as a `serde_json::Value`.
    pub fn parse<T: FromStr<Err: Error + Send + Sync + 'static>>(self) -> Result<T> {
        Ok(self.text()?.parse()?)
    }
}
