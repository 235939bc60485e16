//! The storage interface of a node: write-ahead log records and snapshots.
//!
//! A [`Node`](crate::Node) stores everything through [`Disk`], which `Files` and `Flash` implement.
//! A *record* is one write of the protocol: its term, its vote and new entries. A *full* record
//! holds the whole log since the last snapshot, so it replaces all earlier records. A [`Snapshot`]
//! is only a descriptor (last entry, size and checksum), by which a record *names* the stored
//! bytes.

use core::fmt;

use raft_core::{EntryId, Snapshot};

use crate::{Sink, Source, State};

/// The result of a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use]
pub enum Stored<T = ()> {
    /// The write has completed: a crash cannot undo it.
    Done(T),
    /// The data was copied and the write is in flight. Get its result from the matching `poll_*`
    /// function.
    Later,
    /// There is no room; nothing changed.
    Full,
}

/// A snapshot chunk from the leader. Chunks arrive in order; one at offset zero restarts the
/// snapshot, and the last one completes it.
#[doc(alias = "chunk")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Part<'a> {
    /// The snapshot that the chunk belongs to.
    pub of: Snapshot,
    /// The chunk's byte offset in the snapshot.
    pub offset: u64,
    /// The chunk's data.
    pub bytes: &'a [u8],
}

impl Part<'_> {
    /// Whether this chunk completes the snapshot, all of which must then be made durable.
    #[must_use]
    pub const fn is_last(&self) -> bool {
        self.offset.saturating_add(self.bytes.len() as u64) >= self.of.size
    }
}

/// Loads a snapshot from a disk, and returns whether that worked. See [`Disk::read_back`].
pub type ReadBack<S, E> = fn(&mut dyn Disk<S, Error = E>, &Snapshot) -> Result<bool, E>;

/// Storage: the write-ahead log and the snapshots of a node.
///
/// It holds at most two complete snapshots: the one named by the latest full record (see
/// [`append`](Disk::append)), and a newer one that no record names yet. The older one must survive
/// a crash intact.
///
/// A slow disk returns [`Stored::Later`]. When the write completes, the application must call
/// [serve](crate::Node::serve). At most one record and one snapshot are in flight at a time.
#[doc(alias("Storage", "WAL"))]
pub trait Disk<S> {
    /// A storage error. The disk's contents are unknown afterwards, so the node stops and must be
    /// restarted from what can be read.
    type Error: fmt::Debug;

    /// Passes the records to `each` in order, starting at the latest full record. A torn last
    /// record is skipped.
    ///
    /// # Errors
    ///
    /// Any other record is damaged, or the storage cannot be read.
    fn open(&mut self, each: &mut dyn FnMut(&[u8])) -> Result<(), Self::Error>;

    /// Stores the concatenation of these parts as one record. A node passes at most five parts.
    ///
    /// If `rewrite` is set, this is a full record: it replaces all earlier records, and names the
    /// snapshot that precedes it. Once it is durable, all other records and older snapshots may be
    /// deleted.
    ///
    /// # Errors
    ///
    /// The storage failed.
    fn append(
        &mut self,
        record: &[&[u8]],
        rewrite: Option<&Snapshot>,
    ) -> Result<Stored, Self::Error>;

    /// Stores the state as a snapshot that covers the log up to `last`, and returns its descriptor.
    /// [`save`] does most of the work.
    ///
    /// # Errors
    ///
    /// The storage failed.
    fn save(&mut self, state: &S, last: EntryId) -> Result<Stored<Snapshot>, Self::Error>;

    /// Stores a chunk of the leader's snapshot. After [the last chunk](Part::is_last),
    /// [`read`](Disk::read) must find the snapshot.
    ///
    /// # Errors
    ///
    /// The storage failed.
    fn keep(&mut self, part: &Part<'_>) -> Result<Stored, Self::Error>;

    /// Fills `into` from a complete snapshot, starting at the byte `offset`. Returns whether the
    /// snapshot exists.
    ///
    /// # Errors
    ///
    /// The storage failed.
    fn read(&mut self, of: &Snapshot, offset: u64, into: &mut [u8]) -> Result<bool, Self::Error>;

    /// Polls the `append` that is in flight. A disk whose `append` can return [`Stored::Later`]
    /// must implement this. The default never reports the write as complete, so the node
    /// acknowledges nothing that may not be stored.
    ///
    /// # Errors
    ///
    /// The storage failed.
    fn poll_append(&mut self) -> Result<Stored, Self::Error> {
        Ok(Stored::Later)
    }

    /// Polls the `save` that is in flight. Returns [`Stored::Full`] if there is none.
    ///
    /// # Errors
    ///
    /// The storage failed.
    fn poll_save(&mut self) -> Result<Stored<Snapshot>, Self::Error> {
        Ok(Stored::Full)
    }

    /// Polls the `keep` that is in flight. The default never reports the write as complete, like
    /// that of [`poll_append`](Disk::poll_append).
    ///
    /// # Errors
    ///
    /// The storage failed.
    fn poll_keep(&mut self) -> Result<Stored, Self::Error> {
        Ok(Stored::Later)
    }

    /// Whether the records take so much space that the node should make a snapshot, even though its
    /// log window has room. The node calls this often, so it must be quick. A disk that wraps
    /// another one passes the call on.
    fn wants_snapshot(&self) -> bool {
        false
    }

    /// Whether the node may go on appending before a record names the snapshot that it has saved.
    /// The node then keeps the entries that other members lack, so that a lost frame does not cost
    /// them a snapshot.
    ///
    /// Return `true` while there is space, if the saved snapshot survives those records. They can
    /// include full records that still name the older snapshot. A disk that wraps another one
    /// passes the call on.
    fn can_defer_compaction(&self) -> bool {
        false
    }

    /// Whether an error of [`read`](Disk::read) means that only the snapshot is damaged, so that a
    /// node may fetch it again from its peers. A disk that wraps another one passes the call on.
    fn is_damage(&self, _error: &Self::Error) -> bool {
        false
    }

    /// Whether a record of this length fits, together with the largest snapshot. The node asks
    /// once, after it has opened empty storage, and does not start without room. A disk that wraps
    /// another one passes the call on.
    fn has_room(&mut self, _record_bytes: usize) -> bool {
        true
    }

    /// Offers to run `check` in the background, on the snapshot that was just saved. A disk that
    /// accepts returns `true`, and then [`poll_save`](Disk::poll_save) tells the result:
    /// [`Stored::Done`] if the check passed, and [`Stored::Full`] if not. Otherwise the node runs
    /// the check itself. A disk that wraps another one passes the call on.
    fn read_back(&mut self, _of: &Snapshot, _check: ReadBack<S, Self::Error>) -> bool {
        false
    }

    /// Lets the disk remove a complete snapshot that no record names or ever will. A disk that
    /// wraps another one passes the call on.
    fn discard(&mut self, _of: &Snapshot) {}

    /// Marks a clean stop, after which the disk can tell damage to its last record from a torn
    /// write. Nothing is appended afterwards. Leaving it out is as safe as a crash. A disk that
    /// wraps another one passes the call on.
    ///
    /// # Errors
    ///
    /// The storage failed. Data that was stored earlier is intact.
    fn close(&mut self) -> Result<(), Self::Error> {
        Ok(())
    }
}

/// Serializes a snapshot of the state to `out`, and returns its descriptor.
pub fn save<S: State>(state: &S, last: EntryId, mut out: impl FnMut(&[u8])) -> Snapshot {
    let mut size = 0;
    let mut checksum = S::checksum(None, &[]);
    let mut put = |bytes: &[u8]| {
        size += bytes.len() as u64;
        checksum = S::checksum(Some(checksum), bytes);
        out(bytes);
    };

    let mut sink = Sink::new(last, &mut put);
    state.save(&mut sink);
    sink.flush_gathered();
    Snapshot {
        last,
        size,
        checksum: low_half(checksum),
    }
}

/// Deserializes a snapshot, or returns `None` if the bytes are not one, or some stay unread. It is
/// for tests and tools: a node loads its snapshots itself.
pub fn load<S: State>(bytes: &[u8]) -> Option<S> {
    let mut rest = bytes;
    // Fills `into` with the next bytes, and returns whether there were enough.
    let mut read = |into: &mut [u8]| match rest.split_at_checked(into.len()) {
        Some((part, left)) => {
            into.copy_from_slice(part);
            rest = left;
            true
        }
        None => false,
    };
    let mut source = Source::new(bytes.len() as u64, &mut read);
    S::load(&mut source).filter(|_| source.left() == 0)
}

/// The low 32 bits of a value.
#[expect(clippy::cast_possible_truncation, reason = "the low half is the name")]
pub(crate) const fn low_half(value: u64) -> u32 {
    value as u32
}
