//! The outputs that every driver polls. A *frame* is one encoded message.

use clocks::Instant;

use super::Raft;
use crate::compiled;
use crate::durable::Write;
use crate::event::Event;
use crate::node::outbox::{Draft, Ready};
use crate::node::poll::Committed;
use crate::node::{Hint, Node};
use crate::read::ReadOutcome;
use crate::wire::EncodeError;

/// # Outputs
///
/// `poll_persist` and `poll_timeout` give the same answer until you act, so check them with
/// `if let`. The others return each output once, so drain them with `while let`.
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

    /// The next command to apply, or a snapshot that replaces the application's state.
    ///
    /// It returns only what is committed and durable on this node. Takes O(1) per command.
    #[cfg_attr(
        all(target_pointer_width = "64", not(debug_assertions)),
        inline(always)
    )]
    pub fn poll_committed(&mut self) -> Option<Committed<'_>> {
        let (node, memory) = (&mut self.node as &mut Node, self.memory.as_ref());
        node.poll_committed(memory)
    }

    /// The outcome of the next completed read. Takes O(members).
    ///
    /// Call it after [`poll_committed`](Raft::poll_committed), because reads wait for entries to be
    /// delivered. A completed read can unblock a message for other reads, so poll for messages
    /// again. Otherwise that message waits for the next heartbeat.
    pub fn poll_read(&mut self) -> Option<ReadOutcome> {
        let node: &mut Node = &mut self.node;
        let outcome = node.poll_read()?;
        node.sending.is_idle = Hint(false);
        Some(outcome)
    }

    /// The next event. Fetching events is optional.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.node.events.pop()
    }

    /// Everything that is not durable yet, as one write.
    ///
    /// It is offered until its ticket is taken, and the next write only after that ticket is
    /// returned. The write borrows the node, which cannot change meanwhile:
    ///
    /// ```compile_fail
    /// # fn f(raft: &mut raft_core::Raft<Vec<u8>, 3>, now: clocks::Instant) {
    /// let write = raft.poll_persist().unwrap();
    /// raft.handle_timeout(now);
    /// write.into_ticket();
    /// # }
    /// ```
    pub fn poll_persist(&mut self) -> Option<Write<'_>> {
        let (node, memory) = (&mut self.node as &mut Node, self.memory.as_ref());
        node.poll_persist(memory)
    }

    /// When to call [`handle_timeout`](Raft::handle_timeout) next.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.node.timers.next()
    }
}
