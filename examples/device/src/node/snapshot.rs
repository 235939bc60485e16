//! Snapshots: created when the log window fills, sent to lagging members, installed from a leader.
//!
//! A snapshot and the log that follows it are stored atomically: the old journal stays valid until
//! the new one is complete. Storing the snapshot first and referencing it later would leave
//! intermediate states to clean up. The drawback is that the state must fit in memory twice.

use clocks::Instant;
use embedded_storage::nor_flash::NorFlash;
use hashring::hash::fnv1a64;
use heapless::Vec;
use raft_core::{Piece, Snapshot};

use super::{Failure, Node};
use crate::State;

impl<B, F, S, const N: usize, const BYTES: usize> Node<B, F, S, N, BYTES>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    F: NorFlash,
    S: State,
{
    /// Takes a snapshot to free the log window, and returns whether any entry was dropped.
    /// [`serve`](Node::serve) does this when the window is half full.
    pub fn compact(&mut self) -> bool {
        let raft = &mut self.raft;
        let index = raft.delivered();
        let Some(last) = raft.entry(index).map(|entry| entry.id) else {
            return false;
        };
        let mut snapshot = Vec::<u8, BYTES>::new();
        // Give `save` the buffer's whole capacity.
        let _ = snapshot.resize(BYTES, 0);
        let len = self.state.save(last, &mut snapshot);
        snapshot.truncate(len);
        let compacted = raft.compact(index, snapshot.len() as u64, checksum(&snapshot));
        if compacted.is_ok() {
            // The next write stores it together with what follows it in the log.
            self.snapshot = snapshot;
        }
        compacted.is_ok()
    }

    /// Handles a chunk of the leader's snapshot. The snapshot stays in memory until it is stored
    /// together with the log that follows it, so an earlier power cut leaves the old log intact.
    pub(super) fn take_piece(
        &mut self,
        now: Instant,
        piece: Piece<'_>,
    ) -> Result<(), Failure<F::Error>> {
        #[expect(
            clippy::cast_possible_truncation,
            reason = "a wrong offset fails the checksum"
        )]
        let (name, offset) = (piece.snapshot(), piece.offset() as usize);
        if offset > self.incoming.len() {
            return Ok(());
        }
        self.incoming.truncate(offset);
        let is_taken = self.incoming.extend_from_slice(piece.data()).is_ok();
        let is_last = piece.is_last();
        if !is_taken {
            return Ok(());
        }
        let receipt = piece.into_receipt();
        if is_last && load::<S>(&name, &self.incoming).is_none() {
            // A chunk is corrupt, and the checksum cannot tell which one.
            self.raft.handle_store_failed(now, receipt)?;
            return Ok(());
        }
        self.raft.handle_stored(now, receipt)?;
        if is_last && self.raft.snapshot() == name {
            self.snapshot = core::mem::take(&mut self.incoming);
        }
        Ok(())
    }
}

/// Decodes a snapshot, if its size and checksum match `name`.
pub(super) fn load<S: State>(name: &Snapshot, bytes: &[u8]) -> Option<S> {
    let is_it = bytes.len() as u64 == name.size && checksum(bytes) == name.checksum;
    is_it.then(|| S::load(bytes)).flatten()
}

/// The checksum of a snapshot. All members must use the same function.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the checksum is the low half"
)]
fn checksum(bytes: &[u8]) -> u32 {
    fnv1a64(bytes) as u32
}
