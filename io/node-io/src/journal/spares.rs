//! When a journal prepares and releases disk space. The file operations are in `segments`.
//!
//! *Spares* are dropped segments that wait to be reused. Without a spare, the next segment is
//! zeroed in the background. The *reserve* is a file that is removed when the disk is full, to make
//! room for a compaction.

use super::{BLOCK_BYTES, Journal, Position, SEGMENT_BYTES_MIN, State, segments};
use crate::{Directory, Error};

impl<D: Directory> Journal<D> {
    /// Tells a clone that the journal now begins at `first`, the position that the writer's
    /// [`replace`](Self::replace) returned. The clone's [`release_space`](Self::release_space) then
    /// frees the earlier segments.
    pub fn note_first(&mut self, first: Position) {
        self.manifest.first = self.manifest.first.max(first);
    }

    /// Creates the reserve if it is missing and the disk has room, and logs nothing. Returns
    /// whether it exists now, or [is not wanted](super::Options::reserve_bytes).
    pub fn restore_reserve(&mut self) -> bool {
        segments::restore_reserve(&mut self.directory, self.options.reserve_bytes).is_ok()
    }

    /// The length for a new segment if the journal holds `bytes`: twice as much, up to the
    /// configured size.
    pub(super) fn segment_bytes_after(&self, bytes: u64) -> u64 {
        let grown = bytes.max(SEGMENT_BYTES_MIN).saturating_mul(2);
        let wanted = grown.min(self.options.segment_bytes);
        wanted.next_multiple_of(BLOCK_BYTES)
    }

    /// Requests the zeroing of the next segment, once, when the current one is half full.
    pub(super) fn look_ahead(&mut self) {
        let len = self.segments.last().copied().unwrap_or(0);
        if self.has_looked_ahead || self.end.offset <= len / 2 || self.state != State::Open {
            return;
        }
        self.has_looked_ahead = true;

        // A missing reserve means that the disk is full. The last space is needed for a compaction.
        if self.options.reserve_bytes == 0 || matches!(self.has(segments::RESERVE), Ok(true)) {
            // Size it for the journal as it will be when the current segment is full.
            let wanted = self.segment_bytes_after(self.bytes() + len - self.end.offset);
            segments::request_next(&mut self.directory, self.manifest.first.generation, wanted);
        }
    }

    /// Removes the spares beyond the limit, and restores the reserve if it is missing.
    pub(super) fn tidy(&mut self) {
        let first = self.manifest.first.generation;
        segments::trim_spares(&mut self.directory, first, self.options.spare_bytes);

        let reserve_bytes = self.options.reserve_bytes;
        let mut restored = segments::restore_reserve(&mut self.directory, reserve_bytes);
        if restored.as_ref().is_err_and(Error::is_full) {
            // The reserve takes priority: appends would use up the spares, and leave no room for
            // the next compaction.
            segments::release_spares(&mut self.directory, first);
            restored = segments::restore_reserve(&mut self.directory, reserve_bytes);
        }
        if let Err(error) = restored {
            crate::log!(warn, "the journal has no reserve: {error}");
        }
    }
}
