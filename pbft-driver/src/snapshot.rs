//! Names, writes and reads `pbft-core` snapshots on a storage backend of `raft-driver`.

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

    /// An entry of a Raft log has no client's signature, so it changes nothing.
    fn apply(&mut self, _: &Entry<'_>) {}

    fn save(&self, out: &mut Sink<'_>) {
        self.0.save(&mut |bytes| out.put(bytes));
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        Replicated::load(&mut |into| from.take(into)).map(Saved)
    }

    /// A snapshot is named before its bytes arrive, so the checkpoint's digest replaces the
    /// checksum.
    fn checksum(_: Option<u64>, _: &[u8]) -> u64 {
        0
    }
}

/// The name under which the disk stores the snapshot of a checkpoint.
pub(crate) fn name(checkpoint: &Checkpoint) -> Snapshot {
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
    let name = name(checkpoint);
    // The callback below can only return `None`, so it leaves a disk error here. Any other failure
    // means that the snapshot is missing or malformed.
    let mut failure = Failure::Restore(RestoreError::Snapshot);
    // The offset of the next read from the disk, and the part of `buffer` not yet consumed.
    let mut offset = 0;
    let mut unread = 0..0;

    let state = Replicated::load(&mut |into: &mut [u8]| {
        for byte in into {
            if unread.is_empty() {
                let left = usize::try_from(name.size - offset).unwrap_or(usize::MAX);
                unread = 0..left.min(buffer.len());
                // An empty chunk means that the loader wants more bytes than the snapshot has.
                let chunk = buffer
                    .get_mut(unread.clone())
                    .filter(|chunk| !chunk.is_empty())?;
                let read = disk.read(&name, offset, chunk);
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
