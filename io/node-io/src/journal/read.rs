//! Reads single batches from an open journal, or from a clone of it.
//!
//! A driver uses this to send old entries to a member that lags. A clone lets another thread read
//! while the writer appends.

use super::manifest::Manifest;
use super::{Batch, Journal, Position, recovery};
use crate::{Directory, Error};

impl<D: Directory> Journal<D> {
    /// Reads and verifies the batch at a position that an append or the recovery has reported.
    ///
    /// # Errors
    ///
    /// The batch was dropped or is damaged, or the disk failed.
    pub fn read(&mut self, position: Position) -> Result<Batch, Error> {
        let dropped = Error::Misuse("the batch at this position was dropped");
        let is_dropped = |manifest: Manifest| position.sequence < manifest.first.sequence;
        if is_dropped(self.manifest) {
            return Err(dropped);
        }
        match recovery::read(&mut self.directory, self.manifest.salt, position) {
            // A clone does not know which batches the writer has dropped since, so it consults the
            // manifest on disk before it reports damage.
            Err(_) if Manifest::load(&mut self.directory).is_ok_and(is_dropped) => Err(dropped),
            read => read,
        }
    }
}
