//! The messages that wait for the link.
//!
//! The node emits messages from synchronous code, but sending is async. So one turn of the runner's
//! event loop pushes its messages here, and the loop then drains them into the link. Each message
//! is stored as its receiver (8 bytes), its length (2 bytes) and its bytes.

use quorum::NodeId;

/// The outgoing messages of one turn, each prefixed with its receiver and length. A message that
/// does not fit is dropped, and the node retransmits it.
pub(super) struct Outbox<'a> {
    buffer: &'a mut [u8],
    /// The number of bytes in use.
    pub(super) len: usize,
}

impl<'a> Outbox<'a> {
    pub(super) fn new(buffer: &'a mut [u8]) -> Self {
        Self { buffer, len: 0 }
    }

    /// Queues a message. Returns `None` if it does not fit.
    #[inline(never)]
    pub(super) fn push(&mut self, to: NodeId, message: &[u8]) -> Option<()> {
        let (receiver, rest) = self.buffer.get_mut(self.len..)?.split_first_chunk_mut()?;
        let (len, rest) = rest.split_first_chunk_mut()?;
        *receiver = to.value().to_le_bytes();
        *len = u16::try_from(message.len()).ok()?.to_le_bytes();
        let body = rest.get_mut(..message.len())?;
        body.iter_mut()
            .zip(message)
            .for_each(|(to, from)| *to = *from);
        self.len += receiver.len() + len.len() + message.len();
        Some(())
    }

    /// Whether the longest Raft frame still fits. The buffer has room for two encrypted frames, so
    /// an unencrypted one takes at most half of it, even with its prefix.
    pub(super) fn has_room_for_frame(&self) -> bool {
        self.len <= self.buffer.len() / 2
    }

    /// Empties the outbox, and returns each message with its receiver, oldest first.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = (NodeId, &[u8])> {
        let len = core::mem::take(&mut self.len);
        let mut rest = self.buffer.get(..len).unwrap_or_default();
        core::iter::from_fn(move || {
            let (to, later) = rest.split_first_chunk()?;
            let (len, later) = later.split_first_chunk()?;
            let (message, later) = later.split_at_checked(u16::from_le_bytes(*len).into())?;
            rest = later;
            Some((NodeId::new(u64::from_le_bytes(*to)), message))
        })
    }
}
