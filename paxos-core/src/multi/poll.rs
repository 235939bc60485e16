//! Builds outgoing frames from the node's state.
//!
//! A *frame* is one encoded message. Frames are not queued: the node notes which members need one,
//! and builds it when the caller polls. The *window* holds the uncompacted log slots, and an
//! *epoch* is a period of fixed membership.

use clocks::{BufferTooSmall, Canonical};
use quorum::{Member, MemberSet, System};

use super::frame::{HEADER_BYTES_MAX, Header, put_vote};
use super::node::Multi;
use super::phase::Phase;
use super::{Entry, Slot, WindowMemory};
use crate::{Ballot, elect};

/// An outgoing frame and its recipient.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Frame<'a> {
    /// The recipient.
    pub to: Member,
    /// The encoded frame.
    pub bytes: &'a [u8],
}

/// # Sending
impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// The minimum buffer length, enough for any frame with a single entry.
    pub const FRAME_BYTES_MIN: usize = HEADER_BYTES_MAX + 8 + Entry::<V>::LEN_MAX;

    /// Writes the next frame into `buffer`. A longer buffer batches more entries into one frame, up
    /// to 64.
    ///
    /// # Errors
    ///
    /// [`BufferTooSmall`] if `buffer` is shorter than [`FRAME_BYTES_MIN`](Self::FRAME_BYTES_MIN).
    #[inline]
    pub fn poll_frame<'a>(
        &mut self,
        buffer: &'a mut [u8],
    ) -> Result<Option<Frame<'a>>, BufferTooSmall> {
        if buffer.len() < Self::FRAME_BYTES_MIN {
            return Err(BufferTooSmall);
        }
        self.poll_short_frame_to(self.others, buffer)
    }

    /// Like [`poll_frame`](Self::poll_frame), but sends entries only to the `ready` members, and
    /// accepts a buffer that is shorter than the longest value of the type.
    ///
    /// Use it for backpressure. Frames for a member that is unreachable or has a full send queue
    /// are not built, and stay pending.
    ///
    /// The buffer must be 42 bytes longer than the encoding of the longest value that any member
    /// proposes. A longer value is never sent, and blocks the log.
    /// [`FRAME_BYTES_MIN`](Self::FRAME_BYTES_MIN) is always enough.
    ///
    /// # Errors
    ///
    /// [`BufferTooSmall`] if `buffer` is shorter than 42 bytes.
    #[inline]
    pub fn poll_short_frame_to<'a>(
        &mut self,
        ready: MemberSet,
        buffer: &'a mut [u8],
    ) -> Result<Option<Frame<'a>>, BufferTooSmall> {
        self.next_frame(ready, buffer, Entry::put)
    }

    /// Builds the next frame. `put_entry` writes each entry of an accept request.
    #[inline]
    pub(super) fn next_frame<'a>(
        &mut self,
        ready: MemberSet,
        buffer: &'a mut [u8],
        put_entry: impl for<'b> FnMut(&Entry<V>, &'b mut [u8]) -> Result<&'b mut [u8], BufferTooSmall>,
    ) -> Result<Option<Frame<'a>>, BufferTooSmall> {
        // The header, and the ballot and tag of one vote: 42 bytes.
        if buffer.len() < HEADER_BYTES_MAX + 9 {
            return Err(BufferTooSmall);
        }
        if let Some(elect::Transmit { to, message }) = self.elector.poll_transmit() {
            let bytes = message.to_bytes(buffer)?;
            return Ok(Some(Frame { to, bytes }));
        }
        let size = buffer.len();
        if let Some((to, round)) = self.quorum_reads.pop() {
            // Tell a member that reads from a quorum where this log ends. The end may include votes
            // that are not durable or acknowledged yet, which is harmless.
            let (own, end) = (self.sender_ballot(), self.log.end());
            let unused = Header::ReadReply { round, end }.put(own, buffer)?.len();
            let bytes = buffer.get(..size.saturating_sub(unused));
            return Ok(bytes.map(|bytes| Frame { to, bytes }));
        }
        let (to, unused) = match self.phase {
            Phase::Following => match self.put_reply(buffer)? {
                Some(reply) => reply,
                None => match self.put_resignation(ready, buffer)? {
                    Some(resignation) => resignation,
                    None => return Ok(None),
                },
            },
            Phase::Preparing { ballot, .. } | Phase::Leading { ballot, .. } => {
                if self.pending.refusals.is_empty() {
                    match self.put_request(ballot, ready, buffer, put_entry)? {
                        Some(request) => request,
                        None => return Ok(None),
                    }
                } else if let Some(refusal) = self.put_reply(buffer)? {
                    refusal
                } else {
                    return Ok(None);
                }
            }
        };
        let used = size.saturating_sub(unused);
        let bytes = buffer.get(..used).ok_or(BufferTooSmall)?;
        Ok(Some(Frame { to, bytes }))
    }

    /// Encodes the next frame that tells a follower that this former leader has given up its lease.
    /// It is sent once: if it is lost, the follower waits for the lease to expire.
    fn put_resignation(
        &mut self,
        ready: MemberSet,
        buffer: &mut [u8],
    ) -> Result<Option<(Member, usize)>, BufferTooSmall> {
        let to = self.request_due.intersection(ready).iter().next();
        let (Some(to), Some(ballot)) = (to, self.log.promised()) else {
            return Ok(None);
        };
        self.request_due.remove(to);
        let unused = Header::Resigned.put(ballot, buffer)?.len();
        Ok(Some((to, unused)))
    }

    /// Encodes the next reply. Returns its recipient and the unused length of the buffer.
    #[inline]
    fn put_reply(&mut self, buffer: &mut [u8]) -> Result<Option<(Member, usize)>, BufferTooSmall> {
        let Some(promised) = self.log.promised() else {
            return Ok(None);
        };
        if let Some(rejected) = self.pending.refusals.iter().next() {
            // A nack commits this member to nothing, so it need not wait for storage.
            self.pending.refusals.remove(rejected);
            let rest = Header::Refused.put(promised, buffer)?;
            return Ok(Some((rejected, rest.len())));
        }
        if !self.pending.promise && !self.pending.accepted {
            return Ok(None);
        }
        // Every other reply implies a promise, which must be durable first.
        let Some(ballot) = self.log.durable_promise().map(|ballot| *ballot.get()) else {
            return Ok(None);
        };
        if ballot.member() == self.config.me {
            // The promise is to this member's own abandoned ballot, so there is no one to reply to.
            return Ok(None);
        }
        if core::mem::take(&mut self.pending.promise) {
            let unused = self.put_promise(ballot, self.first_requested_slot(), buffer)?;
            return Ok(Some((ballot.member(), unused)));
        }
        self.pending.accepted = false;
        let (end, ack_bitmap) = (self.log.durable_end(), self.log.accepted_bitmap());
        let round = self.pending.round;
        let rest = Header::Accepted {
            end,
            ack_bitmap,
            round,
        }
        .put(ballot, buffer)?;
        Ok(Some((ballot.member(), rest.len())))
    }

    /// Encodes a promise with as many votes from `first` on as fit. Returns the unused length of
    /// the buffer.
    fn put_promise(
        &self,
        ballot: Ballot,
        first: Slot,
        buffer: &mut [u8],
    ) -> Result<usize, BufferTooSmall> {
        let (base, end) = (self.log.base(), self.log.end());
        let header = Header::Promise {
            from: first,
            base,
            end,
        };
        let mut unused = header.put(ballot, buffer)?.len();
        let mut slot = first;
        while slot < end
            && let Some(rest) = unused_tail(buffer, unused)
            && let Ok(rest) = put_vote(self.log.vote(slot), rest)
        {
            (unused, slot) = (rest.len(), slot.plus(1));
        }
        Ok(unused)
    }

    /// Encodes the next request. Returns its recipient and the unused length of the buffer.
    #[inline]
    fn put_request(
        &mut self,
        ballot: Ballot,
        ready: MemberSet,
        buffer: &mut [u8],
        put_entry: impl for<'b> FnMut(&Entry<V>, &'b mut [u8]) -> Result<&'b mut [u8], BufferTooSmall>,
    ) -> Result<Option<(Member, usize)>, BufferTooSmall> {
        let waiting = self.request_due.intersection(ready);
        if waiting.is_empty() || self.must_stop_sending() {
            return Ok(None);
        }
        // A ballot is sent only after it is stored, so that a restart cannot reuse it.
        if self.log.durable_promise().map(|ballot| *ballot.get()) != Some(ballot) {
            return Ok(None);
        }
        // Round-robin, so that members with high indexes do not starve.
        let had_turn = MemberSet::first(self.last_recipient.index() + 1);
        let next = waiting.difference(had_turn).iter().next();
        let Some(to) = next.or_else(|| waiting.iter().next()) else {
            return Ok(None);
        };
        self.request_due.remove(to);
        self.last_recipient = to;
        let unused = match self.phase {
            Phase::Leading { .. } => self.put_accept(to, ballot, buffer, put_entry)?,
            Phase::Preparing { .. } | Phase::Following => {
                let from = self.peer(to).map_or(Slot::ZERO, |peer| peer.next);
                Header::Prepare { from }.put(ballot, buffer)?.len()
            }
        };
        Ok(Some((to, unused)))
    }

    /// Encodes an accept request with the end of the chosen prefix, and as many of the entries that
    /// `to` lacks as fit. Returns the unused length of the buffer.
    #[inline]
    fn put_accept(
        &mut self,
        to: Member,
        ballot: Ballot,
        buffer: &mut [u8],
        mut put_entry: impl for<'b> FnMut(
            &Entry<V>,
            &'b mut [u8],
        ) -> Result<&'b mut [u8], BufferTooSmall>,
    ) -> Result<usize, BufferTooSmall> {
        let chosen = self.log.chosen();
        let (base, end) = (self.log.base(), self.log.end());
        let peer = self.peers.get(to.index());
        let wants_reply = peer.is_some_and(|peer| peer.asks_for_reply);
        let slots = peer.map_or(end..end, |peer| peer.next_slots(base, end));
        let (first, mut slot) = (slots.start, slots.start);
        let header = Header::Accept {
            first,
            chosen,
            round: self.round,
            wants_reply,
        };
        self.is_round_unsent = false;
        let mut unused = header.put(ballot, buffer)?.len();
        while slot < slots.end
            && let Some((_, entry)) = self.log.vote(slot)
            && let Some(rest) = unused_tail(buffer, unused)
            && let Ok(rest) = put_entry(entry, rest)
        {
            (unused, slot) = (rest.len(), slot.plus(1));
        }
        if let Some(peer) = self.peer(to) {
            peer.record_sent(slot, end);
            peer.asks_for_reply = false;
            if first < slot && peer.has_unsent(base, end) {
                self.request_due.insert(to);
            }
        }
        Ok(unused)
    }
}

/// The last `len` bytes of `buffer`. Callers track the unused length instead of the slice, because
/// a failed `put` does not give the slice back.
#[inline]
fn unused_tail(buffer: &mut [u8], len: usize) -> Option<&mut [u8]> {
    let used = buffer.len().checked_sub(len)?;
    buffer.get_mut(used..)
}
