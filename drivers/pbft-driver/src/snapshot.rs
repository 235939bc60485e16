//! Names, writes and reads `pbft-core` snapshots on a storage backend of `raft-driver`.
//!
//! Those backends identify a snapshot by a Raft log position, a size and a checksum. A PBFT
//! checkpoint is mapped to that: its sequence number is the index, and the term and the checksum
//! are zero. The replica verifies the contents itself, against the checkpoint's digest.

use pbft_core::{Checkpoint, Replicated, RestoreError, Service};
use raft_core::{LogIndex, Term};
use raft_driver::{Disk, Entry, EntryId, Sink, Snapshot, Source, State};

use crate::Failure;

/// Adapts a node's state to the disks of `raft-driver`. A disk only saves the state; the node
/// itself executes the requests.
#[derive(Clone, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Saved<S, const C: usize, const B: usize>(pub Replicated<S, C, B>);

impl<S: Service, const C: usize, const B: usize> State for Saved<S, C, B> {
    type Answer = ();

    /// Does nothing. Only signed requests change the state, and the node executes those itself.
    fn apply(&mut self, _: &Entry<'_>) {}

    fn save(&self, out: &mut Sink<'_>) {
        self.0.save(&mut |bytes| out.put(bytes));
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        Replicated::load(&mut |into| from.take(into)).map(Saved)
    }

    /// Always zero, because a fetched snapshot needs its id before its bytes arrive. The
    /// checkpoint's digest protects it instead.
    fn checksum(_: Option<u64>, _: &[u8]) -> u64 {
        0
    }
}

/// The id under which the disk stores the snapshot of a checkpoint.
pub(crate) fn snapshot_id(checkpoint: &Checkpoint) -> Snapshot {
    let last = EntryId::new(LogIndex::new(checkpoint.sequence), Term::ZERO);
    Snapshot {
        last,
        size: checkpoint.size,
        checksum: 0,
    }
}

/// Loads the snapshot of `checkpoint`, reading it from the disk one buffer at a time.
pub(crate) fn load<S: Service, D: Disk<Saved<S, C, B>>, const C: usize, const B: usize>(
    disk: &mut D,
    checkpoint: &Checkpoint,
    buffer: &mut [u8],
) -> Result<Saved<S, C, B>, Failure<D::Error>> {
    let id = snapshot_id(checkpoint);
    // The callback below can only return `None`, so it leaves a disk error here. Any other failure
    // means that the snapshot is missing or malformed.
    let mut failure = Failure::Restore(RestoreError::Snapshot);
    // The offset of the next read from the disk, and the part of `buffer` not yet consumed.
    let mut offset = 0;
    let mut unread = 0..0;

    let state = Replicated::load(&mut |into: &mut [u8]| {
        for byte in into {
            if unread.is_empty() {
                let left = usize::try_from(id.size - offset).unwrap_or(usize::MAX);
                unread = 0..left.min(buffer.len());
                // An empty chunk means that the loader wants more bytes than the snapshot has.
                let chunk = buffer
                    .get_mut(unread.clone())
                    .filter(|chunk| !chunk.is_empty())?;
                let read = disk.read(&id, offset, chunk);
                let exists = read.map_err(|error| failure = Failure::Disk(error)).ok()?;
                exists.then_some(())?;
                offset += chunk.len() as u64;
            }
            *byte = *buffer.get(unread.next()?)?;
        }
        Some(())
    });
    state.map(Saved).ok_or(failure)
}
