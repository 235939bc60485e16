//! The settings of a journal.
//!
//! They size the *segments*, which are the files that hold the batches; the *spares*, which are
//! dropped segments kept for reuse; and the *reserve*, a file that is removed when the disk is
//! full.

use super::Journal;

/// How a journal uses the disk. Options may differ from one start to the next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Segments grow to this size, or to that of a larger batch. The default is 8 MiB.
    pub segment_bytes: u64,
    /// The total size of the dropped segments that are kept for reuse. The default is 64 MiB.
    pub spare_bytes: u64,
    /// The size of the file that [`release_space`](super::Journal::release_space) removes. The
    /// default is 4 MiB.
    pub reserve_bytes: u64,
}

impl Options {
    /// The defaults.
    pub const fn new() -> Self {
        Self {
            segment_bytes: 8 << 20,
            spare_bytes: 64 << 20,
            reserve_bytes: 4 << 20,
        }
    }
}

impl Default for Options {
    fn default() -> Self {
        Self::new()
    }
}

impl<D> Journal<D> {
    /// Changes [`Options::spare_bytes`], from the next time that batches are dropped. If it is at
    /// least the size of the segments that are dropped at once, all are reused, and no new segment
    /// has to be zeroed.
    pub const fn set_spare_bytes(&mut self, bytes: u64) {
        self.options.spare_bytes = bytes;
    }
}
