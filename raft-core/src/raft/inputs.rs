//! The inputs that every driver passes in. A *frame* is one encoded message.

use clocks::Instant;
use quorum::NodeId;

use super::Raft;
use crate::compiled;
use crate::durable::Ticket;
use crate::error::{FrameError, HandleError};
use crate::node::Node;
use crate::snapshot::{Piece, Receipt};

/// # Inputs
///
/// Late, duplicated and reordered input is no error.
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Decodes and handles a received frame, as [`handle_message`](Raft::handle_message) does.
    ///
    /// This is faster than decoding it yourself, because the common messages are read in place.
    ///
    /// # Errors
    ///
    /// - [`FrameError::Malformed`]: nothing changed. Count the frame and drop it.
    /// - [`FrameError::Faulted`].
    #[cfg_attr(
        all(target_pointer_width = "64", not(debug_assertions)),
        inline(always)
    )]
    pub fn handle_frame<'f>(
        &mut self,
        now: Instant,
        from: NodeId,
        frame: &'f [u8],
    ) -> Result<Option<Piece<'f>>, FrameError> {
        let node: &mut Node = &mut self.node;
        if compiled::FAST_PATH
            && node
                .try_fast_receive(self.memory.as_mut(), now, from, frame)
                .is_some()
        {
            return Ok(None);
        }
        let mut chunk = None;
        self.handle_frame_slow_path(now, from, frame, &mut chunk)?;
        Ok(chunk)
    }

    #[inline(never)]
    pub(crate) fn handle_frame_slow_path<'f>(
        &mut self,
        now: Instant,
        from: NodeId,
        frame: &'f [u8],
        chunk: &mut Option<Piece<'f>>,
    ) -> Result<(), FrameError> {
        let (node, memory) = self.node_and_memory();
        let result = node.handle_frame(memory, now, from, frame, chunk);
        result.map_err(|error| match error {
            FrameError::Faulted(fault) => node.fail(fault).into(),
            FrameError::Malformed(_) => error,
        })
    }

    /// Fires the timers that have expired. Early and late calls are both safe. Takes O(members).
    ///
    /// # Errors
    ///
    /// [`HandleError::Faulted`] only.
    #[doc(alias = "tick")]
    pub fn handle_timeout(&mut self, now: Instant) -> Result<(), HandleError> {
        let node: &mut Node = &mut self.node;
        node.handle_timeout(now)
            .map_err(|fault| node.fail(fault).into())
    }

    /// Reports that the write of this ticket is durable. A second use of a ticket has no effect.
    ///
    /// # Errors
    ///
    /// [`HandleError::ForeignTicket`]: nothing changed.
    #[cfg_attr(
        all(target_pointer_width = "64", not(debug_assertions)),
        inline(always)
    )]
    pub fn handle_persisted(&mut self, now: Instant, ticket: Ticket) -> Result<(), HandleError> {
        let (node, memory) = self.node_and_memory();
        let result = node.handle_persisted(memory, now, &ticket);
        result.map_err(|error| match error {
            HandleError::Faulted(fault) => node.fail(fault).into(),
            HandleError::ForeignTicket => error,
        })
    }

    /// Reports that a snapshot chunk is durable.
    ///
    /// After the last chunk the snapshot replaces the log, and the next write records that, unless
    /// the log has caught up meanwhile. Check [`snapshot`](Raft::snapshot): if it returns this
    /// snapshot, it was installed. Otherwise delete its data and keep the previous snapshot.
    ///
    /// # Errors
    ///
    /// [`HandleError::Faulted`] only; a receipt that is out of date changes nothing.
    pub fn handle_stored(&mut self, now: Instant, receipt: Receipt) -> Result<(), HandleError> {
        let (node, memory) = self.node_and_memory();
        let stored = receipt.offset.saturating_add(receipt.len);
        let result = node.handle_stored(memory, now, &receipt, Some(stored));
        result.map_err(|fault| node.fail(fault).into())
    }
}
