//! Bounds a server's memory for the data of requests and chunks to 256 MiB, with a separate pool
//! for each use.
//!
//! A pool only counts bytes: a task takes a permit, and allocates the buffer itself. With a single
//! pool, two servers that had given all their memory to clients could not store each other's
//! chunks.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{Error, Result};

/// Bytes that were taken from a pool. They return to it when the permit is dropped.
pub(crate) type Permit = OwnedSemaphorePermit;

/// A budget of memory, with one semaphore permit for each byte.
#[derive(Clone)]
pub(crate) struct Pool(Arc<Semaphore>);

impl Pool {
    pub(crate) fn with_mib(mib: usize) -> Self {
        Self(Arc::new(Semaphore::new(mib << 20)))
    }

    /// Waits for `bytes`, first come, first served. `bytes` must not exceed the size of a chunk.
    pub(crate) async fn take(&self, bytes: usize) -> Permit {
        let permit = Arc::clone(&self.0).acquire_many_owned(bytes as u32).await;
        permit.expect("a pool is never closed")
    }

    /// The bytes that are not taken. Zero while any request waits in `take`.
    pub(crate) fn free_bytes(&self) -> usize {
        self.0.available_permits()
    }

    /// Takes `bytes` at once, or fails with `Error::Busy`.
    pub(crate) fn try_take(&self, bytes: usize) -> Result<Permit> {
        let bytes = u32::try_from(bytes).map_err(|_| Error::Busy)?;
        Arc::clone(&self.0)
            .try_acquire_many_owned(bytes)
            .map_err(|_| Error::Busy)
    }
}

/// The pools of one server.
pub(crate) struct Buffers {
    /// The bodies of S3 writes above `s3::bodies::SMALL_BYTES`.
    pub(crate) large_writes: Pool,
    /// The bodies of the other S3 writes, so that they do not wait behind large ones.
    pub(crate) small_writes: Pool,
    /// For slow clients, which would keep others waiting at the two pools above.
    pub(crate) slow_writes: Pool,
    /// The data of S3 reads, until it has been sent.
    pub(crate) reads: Pool,
    /// Chunks that the repair is fetching to this server.
    pub(crate) repairs: Pool,
    /// Chunks that other servers store or read here.
    pub(crate) peers: Pool,
    /// XML documents, which `s3s` holds in memory as a whole.
    pub(crate) documents: Pool,
}

impl Buffers {
    pub(crate) fn new() -> Self {
        Self {
            large_writes: Pool::with_mib(72),
            small_writes: Pool::with_mib(8),
            slow_writes: Pool::with_mib(32),
            reads: Pool::with_mib(48),
            repairs: Pool::with_mib(16),
            peers: Pool::with_mib(48),
            documents: Pool::with_mib(32),
        }
    }

    pub(crate) fn free_bytes(&self) -> usize {
        let pools = [
            &self.large_writes,
            &self.small_writes,
            &self.slow_writes,
            &self.reads,
            &self.repairs,
            &self.peers,
            &self.documents,
        ];
        pools.iter().map(|pool| pool.free_bytes()).sum()
    }
}

/// Attaches a permit, or another guard, to `bytes`. It is dropped with the last clone or slice of
/// the result.
pub(crate) fn with_permit(bytes: impl Into<Bytes>, permit: impl Send + 'static) -> Bytes {
    struct Charged<T> {
        bytes: Bytes,
        _permit: T,
    }
    impl<T> AsRef<[u8]> for Charged<T> {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    Bytes::from_owner(Charged {
        bytes: bytes.into(),
        _permit: permit,
    })
}
