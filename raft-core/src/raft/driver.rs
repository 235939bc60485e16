//! The public calls that keep a driver from losing something: the piece that a frame lacks, the ticket of a write.

use clocks::Instant;

use super::Raft;
use crate::node::Node;
use crate::node::outlet::{Draft, Ready};
use crate::parts;
use crate::wire::EncodeError;

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// The next message as a frame, written into `buffer`; one that carries a piece of the
    /// snapshot can be sent only after [`Draft::fill`] has put that in. It is what
    /// [`poll_transmit`](Raft::poll_transmit) followed by [`encode_chunk`](crate::wire::encode_chunk)
    /// gives, in one step; and besides what members tell each other about [what they can hold](crate::Capacity).
    ///
    /// `buffer` may be shorter than [`frame_bytes_max`](crate::Config::frame_bytes_max). Then a frame
    /// carries fewer entries, or a shorter piece of the snapshot.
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
    /// [`EncodeError::BufferTooSmall`] if `buffer` may be too short for what a member that is ready needs next, even
    /// one that does not answer at the moment. Nothing changed, and nothing leaves for anybody until you call again with
    /// as many bytes as the error names, or without that member in `ready`.
    ///
    /// A buffer is never refused if it has `frame_bytes_max` bytes. Nor if it has [`FRAME_BYTES_MIN`](crate::wire::FRAME_BYTES_MIN),
    /// holds an append with the longest entry, and holds a piece of the snapshot with the longest configuration.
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
        if node.nothing_to_send.0 {
            return Ok(None);
        }
        let memory = self.memory.as_mut();
        let written = if parts::LANES
            && let Some(written) = node.say_usual(memory, now, ready, buffer)
        {
            Some(written)
        } else {
            node.write_next(memory, now, ready, buffer)?
        };
        Ok(written.map(|written| Draft(written.in_buffer(buffer))))
    }

    /// The ticket of the last write was dropped, for example with a future that was cancelled, and
    /// the write is not under way any more. [`poll_persist`](Raft::poll_persist) offers it again, together
    /// with what is new. That write [begins anew](crate::Write::begins_anew), because the medium may hold the
    /// dropped one whole, in part or not at all. If no write is outstanding nothing changes.
    ///
    /// First make sure that no byte of the dropped write can still reach the medium: its record after a
    /// later one would bring back an earlier vote and earlier entries. If its ticket turns up after all,
    /// handing it back changes nothing.
    pub fn handle_persist_abandoned(&mut self) {
        self.parts().0.vault.abandon();
    }
}
