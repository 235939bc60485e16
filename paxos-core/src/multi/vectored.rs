//! Frames whose commands are not copied: they are sent from the window, and received as values.
//!
//! A *frame* is one encoded message, and the *window* holds the uncompacted log slots. A vectored
//! frame is built by the same code as any other, with a gap in the buffer in place of each payload.
//! So it obeys the same limits, waits for the same writes, and has the same bytes.

use core::{fmt, iter};

use clocks::{BufferTooSmall, Canonical, DecodeError, Instant};
use quorum::{Member, MemberSet, System};

use super::frame::{FrameError, Header};
use super::node::Multi;
use super::{Entry, Frame, Slot, SlotVote, WindowMemory};
use crate::Vectored;
use crate::durable::log::Log;

/// An outgoing frame that borrows its commands from the window, see
/// [`Multi::poll_frame_vectored`].
#[must_use = "a frame that is not sent is lost, as in the network"]
pub struct VectoredFrame<'a, V, const W: usize, M = [SlotVote<V>; W]> {
    to: Member,
    head: &'a [u8],
    /// The prefix of each entry, followed by a gap as long as its payload.
    body: &'a [u8],
    /// The slot of the first entry.
    first: Slot,
    entry_count: u64,
    log: &'a Log<V, W, M>,
}

impl<'a, V: Vectored + Clone + Eq, const W: usize, M: WindowMemory<V>> VectoredFrame<'a, V, W, M> {
    /// The recipient.
    #[inline]
    #[must_use]
    pub const fn to(&self) -> Member {
        self.to
    }

    /// The length of the whole frame, in bytes.
    #[inline]
    #[must_use]
    pub const fn len_bytes(&self) -> usize {
        self.head.len().saturating_add(self.body.len())
    }

    /// The frame's bytes, as 1 to 129 slices to be sent in order. None of them is empty.
    #[inline]
    pub fn slices(&self) -> impl Iterator<Item = &'a [u8]> + Clone + use<'a, V, W, M> {
        let mut body = self.body;
        let entries = self.entries().flat_map(move |entry| {
            let (prefix, rest) = (body.split_at_checked(entry.prefix_len())).unwrap_or_default();
            body = rest.get(entry.payload().len()..).unwrap_or_default();
            [prefix, entry.payload()]
        });
        iter::once(self.head).chain(entries.filter(|slice| !slice.is_empty()))
    }

    /// The bytes that precede the [`entries`](Self::entries). Without entries, that is the whole
    /// frame.
    #[inline]
    #[must_use]
    pub const fn head(&self) -> &'a [u8] {
        self.head
    }

    /// The entries of an accept request, at most 64. Other frames have none.
    ///
    /// A transport within one process can pass clones of them to [`Multi::handle_frame_parts`].
    #[inline]
    pub fn entries(&self) -> impl Iterator<Item = &'a Entry<V>> + Clone + use<'a, V, W, M> {
        let (log, first) = (self.log, self.first);
        (0..self.entry_count).map_while(move |offset| Some(log.vote(first.plus(offset))?.1))
    }
}

/// Leaves out the window, which may have megabytes.
impl<V, const W: usize, M> fmt::Debug for VectoredFrame<'_, V, W, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VectoredFrame")
            .field("to", &self.to)
            .field("head", &self.head)
            .field("entry_count", &self.entry_count)
            .finish_non_exhaustive()
    }
}

#[cfg(feature = "defmt")]
impl<V, const W: usize, M> defmt::Format for VectoredFrame<'_, V, W, M> {
    fn format(&self, f: defmt::Formatter<'_>) {
        let (to, head, entries) = (self.to, self.head, self.entry_count);
        defmt::write!(f, "to {}: {=[u8]} and {=u64} entries", to, head, entries);
    }
}

/// # Frames without copies
impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// Like [`poll_short_frame_to`](Self::poll_short_frame_to), but the commands of an accept
    /// request are borrowed from the window, for a vectored write. The frame has the same bytes.
    ///
    /// The length of `buffer` still bounds the whole frame, and
    /// [`FRAME_BYTES_MIN`](Self::FRAME_BYTES_MIN) is always enough. A command that does not fit a
    /// shorter buffer is never sent, and blocks the log. The votes in a promise, which only an
    /// election needs, are copied. Each command adds two slices, so copying is cheaper for short
    /// ones.
    ///
    /// ```
    /// use std::io::{IoSlice, Write};
    ///
    /// use paxos_core::HeapBytes;
    /// use paxos_core::multi::{ServerLog, SlotVote};
    /// use paxos_core::quorum::MemberSet;
    ///
    /// type Command = HeapBytes<Box<[u8]>, 4_096>;
    ///
    /// fn transmit(
    ///     node: &mut ServerLog<Command, Vec<SlotVote<Command>>>,
    ///     ready: MemberSet,
    ///     buffer: &mut [u8],
    ///     sockets: &mut [impl Write],
    /// ) -> Result<(), Box<dyn std::error::Error>> {
    ///     while let Some(frame) = node.poll_frame_vectored(ready, buffer)? {
    ///         let slices: Vec<_> = frame.slices().map(IoSlice::new).collect();
    ///         // On a stream, send `len_bytes` first, and keep what a short write leaves over.
    ///         let _written = sockets[frame.to().index()].write_vectored(&slices)?;
    ///     }
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// [`BufferTooSmall`] if `buffer` is shorter than 42 bytes.
    #[inline]
    pub fn poll_frame_vectored<'a>(
        &'a mut self,
        ready: MemberSet,
        buffer: &'a mut [u8],
    ) -> Result<Option<VectoredFrame<'a, V, W, M>>, BufferTooSmall>
    where
        V: Vectored,
    {
        let mut entry_count = 0_u64;
        let frame = self.next_frame(ready, buffer, |entry, buffer| {
            let gap = entry.put_prefix(buffer)?;
            let rest = gap.get_mut(entry.payload().len()..).ok_or(BufferTooSmall)?;
            entry_count = entry_count.saturating_add(1);
            Ok(rest)
        })?;
        let Some(Frame { to, bytes }) = frame else {
            return Ok(None);
        };
        let (first, body) = accept_request(bytes).unwrap_or_default();
        let head = bytes.get(..bytes.len().saturating_sub(body.len()));
        Ok(Some(VectoredFrame {
            to,
            head: head.unwrap_or_default(),
            body,
            first,
            entry_count,
            log: &self.log,
        }))
    }

    /// Like [`handle_frame`](Self::handle_frame), for a frame that arrives as its
    /// [head](VectoredFrame::head) and its [entries](VectoredFrame::entries).
    ///
    /// The entries move into the window without being decoded. So members in one process can share
    /// a command, such as a `HeapBytes<Arc<[u8]>, L>`.
    ///
    /// ```
    /// # use paxos_core::clocks::Instant;
    /// # use paxos_core::multi::{ServerLog, SlotVote};
    /// # use paxos_core::quorum::{Member, MemberSet};
    /// type Command = paxos_core::HeapBytes<std::sync::Arc<[u8]>, 4_096>;
    /// type Node = ServerLog<Command, Vec<SlotVote<Command>>>;
    ///
    /// fn pass_on(
    ///     (from, sender): (Member, &mut Node),
    ///     others: &mut std::collections::BTreeMap<Member, Node>,
    ///     now: Instant,
    ///     buffer: &mut [u8],
    /// ) -> Result<(), Box<dyn std::error::Error>> {
    ///     while let Some(frame) = sender.poll_frame_vectored(MemberSet::first(3), buffer)? {
    ///         if let Some(receiver) = others.get_mut(&frame.to()) {
    ///             receiver.handle_frame_parts(now, from, frame.head(), frame.entries().cloned())?;
    ///         }
    ///     }
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// As `handle_frame`. If there are entries, the frame is also malformed unless `head` is
    /// exactly the header of an accept request. The node's state is unchanged.
    #[inline]
    pub fn handle_frame_parts(
        &mut self,
        now: Instant,
        from: Member,
        head: &[u8],
        entries: impl IntoIterator<Item = Entry<V>>,
    ) -> Result<(), FrameError> {
        let mut entries = entries.into_iter().peekable();
        if entries.peek().is_some()
            && !matches!(Header::take(head)?, (Header::Accept { .. }, _, []))
        {
            return Err(DecodeError::TooLong.into());
        }
        self.on_frame(now, from, head, entries)?;
        self.read_clock(now);
        Ok(())
    }
}

/// The first slot and the bytes after the header, if the frame is an accept request.
#[inline]
fn accept_request(frame: &[u8]) -> Option<(Slot, &[u8])> {
    let Ok((Header::Accept { first, .. }, _, body)) = Header::take(frame) else {
        return None;
    };
    Some((first, body))
}
