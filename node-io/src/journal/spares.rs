//! The space that a journal keeps ready: dropped segments, the next segment, and the reserve.

use super::{BLOCK_BYTES, Journal, SEGMENT_BYTES_MIN, State, segments};
use crate::{Directory, Error};

impl<D: Directory> Journal<D> {
    /// The length of a new segment that follows this many bytes of journal.
    pub(super) fn segment_bytes_after(&self, bytes: u64) -> u64 {
        let grown = bytes.max(SEGMENT_BYTES_MIN).saturating_mul(2);
        let wanted = grown.min(self.options.segment_bytes);
        wanted.next_multiple_of(BLOCK_BYTES)
    }

    /// Asks for the next segment, once, when the current one is half full.
    pub(super) fn look_ahead(&mut self) {
        let len = self.segments.last().copied().unwrap_or(0);
        if self.has_looked_ahead || self.end.offset <= len / 2 || self.state != State::Open {
            return;
        }
        self.has_looked_ahead = true;
        // Without the reserve the disk is full, and what is left is needed to compact.
        if self.options.reserve_bytes == 0 || matches!(self.has(segments::RESERVE), Ok(true)) {
            let wanted = self.segment_bytes_after(self.bytes() + len - self.end.offset);
            segments::request_next(&mut self.directory, self.manifest.first.generation, wanted);
        }
    }

    pub(super) fn tidy(&mut self) {
        let first = self.manifest.first.generation;
        segments::trim_spares(&mut self.directory, first, self.options.spare_bytes);
        let reserve_bytes = self.options.reserve_bytes;
        let mut restored = segments::restore_reserve(&mut self.directory, reserve_bytes);
        if restored.as_ref().is_err_and(Error::is_full) {
            // Appends would use up the spares, and leave no room for the next compaction.
            segments::release_spares(&mut self.directory, first);
            restored = segments::restore_reserve(&mut self.directory, reserve_bytes);
        }
        if let Err(error) = restored {
            tracing::warn!("the journal has no reserve: {error}");
        }
    }
}
