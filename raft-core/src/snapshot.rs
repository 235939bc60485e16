//! Received snapshot chunks ([`Piece`]), and the receipts with which the driver, the code that does
//! a node's I/O, reports that it has stored them.

use core::fmt;

use crate::types::{Identity, Snapshot};

/// A received snapshot chunk that the driver must store.
///
/// Returned by [`handle_message`](crate::Raft::handle_message) and
/// [`handle_frame`](crate::Raft::handle_frame). Write `data` at `offset` in a new snapshot file or
/// region; offset zero starts a new one. Once it is durable, call
/// [`handle_stored`](crate::Raft::handle_stored).
///
/// A chunk that you drop is sent again. Other snapshots wait for its report for an election
/// timeout, and for that of a last chunk for up to the
/// [`persist_timeout`](crate::ConfigBuilder::persist_timeout). If earlier chunks turn out to be
/// corrupt, [`handle_store_failed`](crate::Raft::handle_store_failed) restarts the transfer.
#[doc(alias = "chunk")]
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "store it, then call handle_stored"]
pub struct Piece<'m> {
    pub(crate) from: Identity,
    pub(crate) snapshot: Snapshot,
    pub(crate) offset: u64,
    pub(crate) data: &'m [u8],
}

impl<'m> Piece<'m> {
    /// The snapshot it belongs to.
    pub const fn snapshot(&self) -> Snapshot {
        self.snapshot
    }

    /// Its byte offset in the snapshot.
    pub const fn offset(&self) -> u64 {
        self.offset
    }

    /// Its bytes.
    pub const fn data(&self) -> &'m [u8] {
        self.data
    }

    /// Whether this chunk completes the snapshot. If so, verify [`Snapshot::checksum`] before
    /// reporting it as stored, and call [`handle_store_failed`](crate::Raft::handle_store_failed)
    /// on a mismatch.
    pub const fn is_last(&self) -> bool {
        self.offset.saturating_add(self.data.len() as u64) >= self.snapshot.size
    }

    /// Releases the chunk's data, and returns the receipt for reporting the result.
    pub const fn into_receipt(self) -> Receipt {
        Receipt {
            from: self.from,
            snapshot: self.snapshot,
            offset: self.offset,
            len: self.data.len() as u64,
        }
    }
}

/// Identifies a [`Piece`] when the driver reports whether it was stored.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "hand it back with handle_stored"]
pub struct Receipt {
    pub(crate) from: Identity,
    pub(crate) snapshot: Snapshot,
    pub(crate) offset: u64,
    pub(crate) len: u64,
}

impl fmt::Debug for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receipt")
            .field("snapshot", &self.snapshot)
            .field("offset", &self.offset)
            .field("len", &self.len)
            .finish()
    }
}
