//! The I/O of a cluster node.

mod complaints;
mod directory;
mod error;
pub mod file;
mod identity;
pub mod journal;
pub mod peer;
pub mod snapshot;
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

/// A number from the operating system's generator that is not zero, for incarnations and ids.
///
/// # Errors
///
/// The operating system has no generator.
pub fn random() -> Result<u64, Error> {
    let drawn = getrandom::u64().map_err(|error| std::io::Error::other(error.to_string()));
    Ok(drawn
        .map_err(Error::io("the random number generator"))?
        .max(1))
}
