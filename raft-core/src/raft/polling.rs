//! Other forms of the inputs and outputs, for drivers with needs of their own.

use core::mem::swap;

use clocks::Instant;
use quorum::NodeId;

use super::Raft;
use crate::entry::Entries;
use crate::error::HandleError;
#[cfg(doc)]
use crate::event::Event;
use crate::message::{Message, Transmit};
use crate::node::outbox::{Draft, Ready};
use crate::node::{Hint, Node};
use crate::read::ReadOutcome;
use crate::snapshot::Piece;
use crate::types::LogIndex;
use crate::wire::EncodeError;

/// # Other forms of inputs and outputs
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Handles a message from `from`, which the transport must have authenticated. Returns a
    /// snapshot chunk (a [`Piece`]) if the driver has to store one.
    ///
    /// Stale, duplicate and reordered messages are `Ok`. Invalid ones are dropped with
    /// [`Event::Dropped`]. Read `now` after receiving the frame, because
    /// [leases](crate::ConfigBuilder::lease) depend on it.
    ///
    /// Takes O(members + message size), plus O(log window) if the logs conflict or a configuration
    /// is overwritten.
    ///
    /// # Errors
    ///
    /// [`HandleError::Faulted`] only.
    #[doc(alias = "step")]
    pub fn handle_message<'m>(
        &mut self,
        now: Instant,
        from: NodeId,
        message: Message<'m>,
    ) -> Result<Option<Piece<'m>>, HandleError> {
        let (node, memory) = self.node_and_memory();
        let mut chunk = None;
        let result = node.handle_message(memory, now, from, &message, &mut chunk);
        result.map_err(|fault| node.fail(fault))?;
        Ok(chunk)
    }

    /// The next message to send, built from the current state. A message that depends on a write is
    /// held back until that write is durable. Takes O(members + log window).
    pub fn poll_transmit(&mut self, now: Instant, ready: Ready<'_>) -> Option<Transmit<'_>> {
        let (node, memory) = (&mut self.node as &mut Node, self.memory.as_ref());
        node.poll_transmit(memory, now, ready)
    }

    /// Like [`poll_draft`](Raft::poll_draft), but the entries of an append are borrowed from the
    /// log window, for a vectored write.
    ///
    /// The frame is the filled draft followed by the [slices](Entries::slices) of the entries, and
    /// has the same bytes as from `poll_draft`. **Send both**, because the draft alone is an append
    /// without entries. Other messages, snapshot chunks included, are whole in the draft. The
    /// length of `buffer` still bounds the whole frame.
    ///
    /// This call saves a copy of each entry for each follower, but has no fast path. So
    /// `poll_draft` is cheaper for short frames. A driver may use both.
    ///
    /// ```
    /// use std::io::{IoSlice, Write};
    ///
    /// # use raft_core::{Raft, Ready};
    /// fn transmit(
    ///     raft: &mut Raft<Vec<u8>, 3>,
    ///     now: clocks::Instant,
    ///     buffer: &mut [u8],
    ///     snapshot: &[u8],
    ///     sockets: &mut [impl Write],
    /// ) -> Result<(), Box<dyn std::error::Error>> {
    ///     while let Some((draft, entries)) = raft.poll_draft_vectored(now, Ready::All, buffer)? {
    ///         let Some(head) = draft.fill(0, snapshot) else { continue };
    ///         let [first, second] = entries.slices();
    ///         let slices = [head.bytes, first, second].map(IoSlice::new);
    ///         // On a stream, send the length first, and keep what a short write leaves over.
    ///         let _written = sockets[head.to.value() as usize].write_vectored(&slices)?;
    ///     }
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// As `poll_draft`. Without the fast path, it refuses a buffer that is too short for any frame
    /// that is due, even if the next one would fit.
    pub fn poll_draft_vectored<'f>(
        &mut self,
        now: Instant,
        ready: Ready<'_>,
        buffer: &'f mut [u8],
    ) -> Result<Option<(Draft<'f>, Entries<'_>)>, EncodeError> {
        let node: &mut Node = &mut self.node;
        if node.sending.is_idle.0 {
            return Ok(None);
        }
        let mut entries = Entries::EMPTY;
        let written = node.write_next_with(self.memory.as_ref(), now, ready, buffer, |unsent| {
            swap(unsent, &mut entries);
        })?;
        Ok(written.map(|written| (written.in_buffer(buffer), entries)))
    }

    /// Like [`poll_read`](Raft::poll_read), but a read is `Ready` as soon as the leader has
    /// confirmed it. **The caller must then wait until it has applied the read's `index`.**
    ///
    /// It suits a state machine that may lag by more than an election timeout. `poll_read` reports
    /// such a read as timed out, and a repeated read has to wait for a later index.
    pub fn poll_confirmed_read(&mut self) -> Option<ReadOutcome> {
        let node: &mut Node = &mut self.node;
        let outcome = node.poll_read_up_to(LogIndex::new(u64::MAX))?;
        node.sending.is_idle = Hint(false);
        Some(outcome)
    }
}
