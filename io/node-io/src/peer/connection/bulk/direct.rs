//! The calls with which the TCP reactor passes long frames on without copying them.
//!
//! An idle dialer lets the socket read a frame from the caller's memory, and keeps only what the
//! socket does not take. The bytes on the wire are those of `send_bulk`. An acceptor offers the
//! program the buffer in which it has joined a frame.

use std::io::IoSlice;
use std::ops::{Deref, Range};
use std::time::Instant;

use quorum::NodeId;

use crate::peer::wire::{LENGTH_BYTES, PIECE_BYTES, frame_head, piece_head};
use crate::peer::{Connection, Handler, frames};

impl Connection {
    /// Whether a frame of this length goes in pieces and without encryption, which
    /// [`write_bulk`](Self::write_bulk) requires.
    pub(in crate::peer) fn can_write_bulk(&self, len: usize) -> bool {
        len > PIECE_BYTES && self.sending.has_receipts && !self.channel.is_encrypted()
    }

    /// Like [`send_bulk`](Self::send_bulk) for one frame, which consists of these parts. Its pieces
    /// are offered to `write`, which returns how many bytes the socket has taken. Only the rest is
    /// copied. Returns `false`, and leaves the frame to the caller, if other output goes first.
    pub(in crate::peer) fn write_bulk(
        &mut self,
        now: Instant,
        parts: &[&[u8]],
        write: impl FnOnce(&[IoSlice<'_>]) -> usize,
    ) -> bool {
        // `refill` leaves the output empty only if no frame waits.
        if !self.prepare_to_send(now) || !self.poll_output().is_empty() {
            return false;
        }

        let prefix = frame_head(parts);
        let frame = [&[&prefix[..]], parts].concat();
        let len = frame.iter().map(|part| part.len()).sum::<usize>();
        let pieces = (0..len)
            .step_by(PIECE_BYTES)
            .map(|start| start..len.min(start + PIECE_BYTES));
        let heads = Vec::from_iter(pieces.clone().map(|piece| piece_head(piece.len())));
        let mut stream = Vec::new();
        for (head, piece) in heads.iter().zip(pieces.clone()) {
            stream.push(IoSlice::new(head));
            stream.extend(slices_in(&frame, piece).map(IoSlice::new));
        }
        let written = write(&stream);

        // The pieces that the socket has begun are in flight, and the rest of the last one is the
        // output. The others wait, so that urgent frames can overtake them.
        let sending = &mut self.sending;
        sending.frame_left = len;
        let mut end = 0;
        for piece in pieces.take(written.div_ceil(LENGTH_BYTES + PIECE_BYTES)) {
            end += LENGTH_BYTES + piece.len();
            sending.frame_left -= piece.len();
            let offset = sending.written + end as u64;
            sending.in_flight.push_back((offset, piece.len()));
        }
        slices_in(&stream, written..end).for_each(|slice| self.channel.send(slice));
        for slice in slices_in(&frame, len - sending.frame_left..len) {
            sending.waiting.back().extend_from_slice(slice);
        }

        sending.backlog += len;
        self.has_sent = true;
        self.note_written(written);
        true
    }

    /// Like `take_frames`, for a handler, which may keep the buffer of a joined frame.
    pub(in crate::peer) fn deliver_frames(
        &mut self,
        len: usize,
        from: NodeId,
        handler: &mut dyn Handler,
    ) {
        // A faulty peer may send a flood of short frames in pieces, which must not cost a buffer
        // each.
        if len > PIECE_BYTES && self.receiving.complete_len().is_some() {
            let joined = &mut self.receiving.joined;
            joined.take_buffer(|buffer| handler.handle_frames(from, buffer));
        } else {
            frames(self.take_frames(len)).for_each(|frame| handler.handle_frame(from, frame));
        }
    }
}

/// The slices that make up this range of the concatenation of `parts`.
fn slices_in(
    parts: &[impl Deref<Target = [u8]>],
    mut range: Range<usize>,
) -> impl Iterator<Item = &[u8]> {
    let slices = parts.iter().map(move |part| {
        let slice = &part[range.start.min(part.len())..range.end.min(part.len())];
        range = range.start.saturating_sub(part.len())..range.end.saturating_sub(part.len());
        slice
    });
    slices.filter(|slice| !slice.is_empty())
}

#[cfg(test)]
mod tests;
