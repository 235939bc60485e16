#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]
//! The I/O of a cluster node: a data directory, a write-ahead journal, snapshot files, and peer
//! connections with a cluster id and mutual TLS.
//!
//! The [`journal`] module has an example of storage, and the README one of two connected nodes.
//!
//! | For | See |
//! |---|---|
//! | a locked directory that records its owner | [`Folder`], [`Identity`] |
//! | durable records, with one write and one sync for each batch | [`Journal`] |
//! | large files with checksums, as streams | [`snapshot`] |
//! | small files that are replaced atomically | [`file`](mod@file) |
//! | connections that refuse foreign, duplicate, rolled-back and replaced nodes | [`peer`] |
//! | TCP sockets with keepalive, and names that outlast their name server | [`net`] |
//! | a Unix socket in the data directory, with the feature `tcp` | `local` |
//! | other files and directories that only their owner may read | [`private`] |
//! | whether a group can commit, and whether a node may be stopped | [`health`] |
//! | an operator's passwords and certificates, as editors save them | [`text`] |
//!
//! The features `tcp` and `tokio` add the TCP transports, `tls` adds mutual TLS, and `testing` a
//! directory that simulates power loss. Warnings are logged through `tracing`.
//!
//! Recovery cannot tell damage to the last batch before a crash from a torn write, and drops that
//! batch. The [`journal`] and [`peer`] modules state their other limits.

mod background;
mod complaints;
mod descriptors;
mod directory;
mod error;
pub mod file;
pub mod health;
mod identity;
pub mod journal;
#[cfg(feature = "tcp")]
pub mod local;
mod log;
pub mod net;
pub mod peer;
pub mod private;
pub mod snapshot;
#[doc(hidden)]
#[allow(
    missing_docs,
    reason = "the calls are those of the standard collections"
)]
pub mod sorted;
#[cfg(feature = "testing")]
pub mod testing;
pub mod text;
#[cfg(feature = "tls")]
pub mod tls;

pub use complaints::Complaints;
pub use directory::{Directory, Folder};
pub use error::Error;
pub use identity::{ClusterId, Identity};
pub use journal::Journal;
pub use quorum::{self, NodeId};
#[cfg(feature = "tls")]
pub use rustls;
#[cfg(feature = "tokio")]
pub use tokio;

/// The number of this release of Quorate. A node announces it in each
/// [greeting](peer::Greeting::release), and refuses a peer before the previous release.
pub const RELEASE: u16 = 10;

/// A nonzero random number from the operating system's generator, for incarnations and ids.
/// On WebAssembly it comes from the keys of `std`'s hasher, which are fixed in a browser.
///
/// # Errors
///
/// The operating system has no generator.
pub fn random() -> Result<u64, Error> {
    #[cfg(target_family = "wasm")]
    let drawn = Ok(std::hash::BuildHasher::hash_one(
        &std::hash::RandomState::new(),
        0,
    ));
    #[cfg(not(target_family = "wasm"))]
    let drawn = getrandom::u64().map_err(|error| std::io::Error::other(error.to_string()));
    let number = drawn.map_err(Error::io("the random number generator"))?;
    Ok(number.max(1))
}

#[cfg(all(doctest, feature = "tcp"))]
#[doc = include_str!("../README.md")]
struct Readme;
