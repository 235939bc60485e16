//! A Unix socket in a data directory, through which a program on the same machine reaches a node.
//!
//! | Problem | Remedy |
//! |---|---|
//! | A new socket gets its mode from the umask. | The mode is 0600 before the socket listens, and on Linux before its file exists. |
//! | The address of a socket has about 100 bytes at most. | A longer path is reached through an alias of its directory. |
//! | A killed process leaves the file behind. | The next holder of the directory's lock replaces it. |
//!
//! On other systems than Unix, [`listen`] and [`connect`] fail with
//! [`Unsupported`](std::io::ErrorKind::Unsupported).

#[cfg(unix)]
mod alias;
#[cfg_attr(unix, path = "local/unix.rs")]
#[cfg_attr(not(unix), path = "local/unsupported.rs")]
mod system;

pub use system::{Binding, Listener, Stream, connect, listen};
