//! Calls that guard against two mistakes in a driver, the code that does a node's I/O. One is to
//! send a snapshot chunk without its data. The other is to lose the ticket with which a write is
//! reported as complete.

use core::mem::swap;

use clocks::Instant;

use super::Raft;
use crate::compiled;
use crate::entry::Entries;
use crate::node::Node;
use crate::node::outbox::{Draft, Ready};
use crate::wire::EncodeError;

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Encodes the next message into `buffer`, for one of the members that `ready` selects. Call
    /// [`Draft::fill`] to add any snapshot data and get the frame.
    ///
    /// This combines [`poll_transmit`](Raft::poll_transmit) and
    /// [`encode_chunk`](crate::wire::encode_chunk), and also sends the handshakes in which members
    /// exchange their [capabilities](crate::Capacity).
    ///
    /// `buffer` may be shorter than [`frame_bytes_max`](crate::Config::frame_bytes_max). Frames
    /// then carry fewer entries, or smaller snapshot chunks.
    ///
    /// ```
    /// # use raft_core::{Raft, Ready, wire::EncodeError};
    /// # fn send(_: quorum::NodeId, _: &[u8]) {}
    /// fn transmit(
    ///     raft: &mut Raft<Vec<u8>, 3>,
    ///     now: clocks::Instant,
    ///     buffer: &mut [u8],
    ///     snapshot: &[u8],
    /// ) -> Result<(), EncodeError> {
    ///     while let Some(draft) = raft.poll_draft(now, Ready::All, buffer)? {
    ///         if let Some(frame) = draft.fill(0, snapshot) {
    ///             send(frame.to, frame.bytes);
    ///         }
    ///     }
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// [`EncodeError::BufferTooSmall`] if `buffer` may be too short for the next message to any
    /// ready member, even an unresponsive one. Nothing changed, and no member is sent anything
    /// until you retry with the size in the error, or without that member in `ready`.
    ///
    /// A buffer of `frame_bytes_max` bytes is never refused. Neither is a shorter one of at least
    /// [`FRAME_BYTES_MIN`](crate::wire::FRAME_BYTES_MIN) that can hold an append with the longest
    /// entry, and a chunk with the longest configuration.
    #[cfg_attr(
        all(target_pointer_width = "64", not(debug_assertions)),
        inline(always)
    )]
    pub fn poll_draft<'f>(
        &mut self,
        now: Instant,
        ready: Ready<'_>,
        buffer: &'f mut [u8],
    ) -> Result<Option<Draft<'f>>, EncodeError> {
        let node: &mut Node = &mut self.node;
        // A cached flag says that nothing has become pending since the last poll.
        if node.sending.is_idle.0 {
            return Ok(None);
        }
        let memory = self.memory.as_mut();
        let written = if compiled::FAST_PATH
            && let Some(written) = node.try_fast_send(memory, now, ready, buffer)
        {
            Some(written)
        } else {
            node.write_next(memory, now, ready, buffer)?
        };
        Ok(written.map(|written| written.in_buffer(buffer)))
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
}
