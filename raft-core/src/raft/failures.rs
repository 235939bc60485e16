//! What a driver reports when its storage or its transport fails.

use clocks::Instant;
use quorum::NodeId;

use super::Raft;
use crate::durable::Ticket;
#[cfg(doc)]
use crate::durable::Write;
use crate::error::HandleError;
use crate::snapshot::Receipt;

/// # Failed writes and lost connections
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Reports that the write of this ticket failed, leaving storage in an unknown state.
    ///
    /// Everything since the last successful write is offered again, and nothing is acknowledged
    /// meanwhile.
    ///
    /// # Errors
    ///
    /// [`HandleError::ForeignTicket`]: nothing changed.
    pub fn handle_persist_failed(
        &mut self,
        now: Instant,
        ticket: Ticket,
    ) -> Result<(), HandleError> {
        self.node_and_memory().0.handle_persist_failed(now, &ticket)
    }

    /// Reports that the last write's ticket was dropped, for example with a cancelled future, and
    /// that the write has stopped.
    ///
    /// [`poll_persist`](Raft::poll_persist) offers the data again as a
    /// [full record](crate::Write::begins_anew), because storage may hold all, part or none of the
    /// dropped write. The call does nothing if no write is in flight, and returning the old ticket
    /// later has no effect.
    ///
    /// First make sure that no byte of the dropped write can still reach storage. If its record
    /// landed after a later one, it would bring back an old vote and old entries.
    pub fn handle_persist_abandoned(&mut self) {
        self.node_and_memory().0.storage.abandon();
    }

    /// Reports that the stored part of this receipt's snapshot is unusable, because its checksum is
    /// wrong or data was lost.
    ///
    /// The leader then sends the snapshot again from the start. If that fails every time, the
    /// leader's own copy is corrupt.
    ///
    /// # Errors
    ///
    /// [`HandleError::Faulted`] only; a receipt that is out of date changes nothing.
    pub fn handle_store_failed(
        &mut self,
        now: Instant,
        receipt: Receipt,
    ) -> Result<(), HandleError> {
        let (node, memory) = self.node_and_memory();
        Ok(node.handle_stored(memory, now, &receipt, None)?)
    }

    /// Makes the next write a [full record](Write::begins_anew), so that a full journal can drop
    /// its older records. That write holds at most the log window and one configuration.
    pub fn rewrite(&mut self) {
        self.node_and_memory().0.rewrite();
    }

    /// Reports that the transport could not reach `peer`, so unacknowledged messages may be lost.
    ///
    /// # Errors
    ///
    /// [`HandleError::Faulted`] only.
    pub fn handle_unreachable(&mut self, now: Instant, peer: NodeId) -> Result<(), HandleError> {
        Ok(self.node_and_memory().0.handle_unreachable(now, peer)?)
    }
}
