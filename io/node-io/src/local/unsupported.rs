//! The same names as on Unix, for a system without such sockets. No value of these types is made.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use crate::Folder;

/// A type with the methods of a Unix stream.
pub type Stream = std::net::TcpStream;

/// The file of a socket.
#[derive(Debug)]
#[non_exhaustive]
pub struct Binding;

/// Accepts the connections to a socket.
#[derive(Debug)]
#[non_exhaustive]
pub struct Listener;

/// Would make a socket in a folder.
///
/// # Errors
///
/// Always.
pub fn listen(_: &Folder, _: &str) -> io::Result<(Binding, Listener)> {
    Err(unsupported())
}

/// Would connect to a socket in a directory.
///
/// # Errors
///
/// Always.
pub fn connect(_: &Path, _: &str, _: Duration) -> io::Result<Stream> {
    Err(unsupported())
}

fn unsupported() -> io::Error {
    io::Error::new(ErrorKind::Unsupported, "this system has no Unix sockets")
}

impl Listener {
    /// Returns at once, because no connection arrives.
    pub fn run(self, _: impl FnMut(Stream)) {}
}
