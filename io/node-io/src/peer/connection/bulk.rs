//! The part of `Connection` that keeps long frames from delaying urgent ones, such as heartbeats.
//!
//! Frames from `send_bulk` are *bulk frames*. The dialer holds them back until its output is nearly
//! empty, and splits long ones into *pieces* of 64 KiB. So an urgent frame, from `send`, waits for
//! little more than one piece. The acceptor joins the pieces, and sends *receipts* with the number
//! of bytes that have arrived. From those the dialer knows its backlog.
//!
//! Pieces are joined as their bytes arrive, and do not wait in the input until they are whole.

#[cfg(all(feature = "tcp", not(target_family = "wasm")))]
mod direct;

use std::collections::VecDeque;
use std::mem::take;
use std::time::Instant;

use super::channel::Queue;
use super::{Connection, Phase, Role};
use crate::peer::wire::{Kind, LENGTH_BYTES, PIECE_BYTES, piece_head, read_head};
use crate::peer::{Contact, Refusal};

/// The acceptor sends a receipt after this many bytes, and with each tick for the rest.
const RECEIPT_BYTES: u64 = 32 << 10;
/// A backlog up to this size may be only heartbeats, so its receipts are not reported as contact.
const IDLE_BYTES_MAX: usize = 1 << 10;

/// The dialer's state for bulk frames.
#[derive(Debug, Default)]
pub(super) struct Sending {
    /// The frames that are not in the output yet.
    waiting: Queue,
    /// The bytes left of the first waiting frame while it is sent in pieces, and zero otherwise.
    frame_left: usize,
    /// Whether the acceptor was asked for receipts.
    has_receipts: bool,
    /// The number of bytes that the socket has taken since the connection began.
    written: u64,
    /// One item for each piece or run of whole frames in flight: the offset in the stream at which
    /// it ends, and its share of `backlog`.
    in_flight: VecDeque<(u64, usize)>,
    /// The bytes of bulk frames that are waiting or in flight.
    backlog: usize,
}

/// The acceptor's state for bulk frames.
#[derive(Debug, Default)]
pub(super) struct Receiving {
    /// The frame that is being joined from its pieces, with its length prefix.
    pub(super) joined: Queue,
    /// The bytes of the current piece that have not arrived yet.
    pub(super) piece_left: usize,
    /// The number of bytes that have arrived since the connection began.
    pub(super) arrived: u64,
    /// The value of `arrived` in the last receipt. `None` until the dialer asks for receipts.
    confirmed: Option<u64>,
}

/// The length of the first frame in a queue, including its length prefix. `None` if the prefix
/// itself is incomplete.
fn first_frame_len(frames: &[u8]) -> Option<usize> {
    let head = u32::from_le_bytes(*frames.first_chunk()?);
    Some(LENGTH_BYTES.saturating_add(head as usize))
}

impl Receiving {
    /// The length of the joined frame, if it is whole.
    pub(super) fn complete_len(&self) -> Option<usize> {
        let joined = self.joined.front();
        first_frame_len(joined).filter(|len| *len == joined.len())
    }

    /// Appends the pieces at the front of `bytes` to the joined frame, until that frame is whole.
    /// The first and the last may be parts of pieces. Returns the number of bytes that it has used.
    /// It fails if the frame is longer than `bytes_max`, or if a piece goes beyond its end.
    pub(super) fn join(&mut self, bytes: &[u8], bytes_max: usize) -> Result<usize, Refusal> {
        let mut rest = bytes;
        while !rest.is_empty() && self.complete_len().is_none() {
            if self.piece_left == 0 {
                let head = rest.first_chunk().copied().map(read_head);
                let Some((Kind::PieceOrReceipt, size @ ..=PIECE_BYTES)) = head else {
                    break;
                };
                rest = &rest[LENGTH_BYTES..];
                self.piece_left = size;
                // The first piece, which is empty, asks for receipts.
                self.confirmed.get_or_insert(0);
            }

            let (part, after) = rest.split_at(self.piece_left.min(rest.len()));
            rest = after;
            self.piece_left -= part.len();
            self.joined.back().extend_from_slice(part);

            let joined = self.joined.front();
            if let Some(len) = first_frame_len(joined)
                && (len < joined.len() + self.piece_left || len - LENGTH_BYTES > bytes_max)
            {
                return Err(Refusal::Frame);
            }
        }
        Ok(bytes.len() - rest.len())
    }

    /// Whether the dialer has sent a piece, and so may send more.
    pub(super) fn expects_pieces(&self) -> bool {
        self.confirmed.is_some()
    }
}

impl Connection {
    /// Like [`send`](Self::send), for a transport that loses nothing and has large frames. These
    /// frames keep their order, but those of later calls to `send` overtake them.
    /// [`poll_output`](Self::poll_output) shows them a part at a time.
    pub fn send_bulk(&mut self, now: Instant, frames: &mut Vec<u8>) {
        if self.prepare_to_send(now) && !frames.is_empty() {
            if !self.sending.has_receipts {
                // An empty piece asks the acceptor for receipts.
                self.sending.has_receipts = true;
                self.channel.send(&piece_head(0));
            }
            self.has_sent = true;
            self.sending.backlog += frames.len();
            self.sending.waiting.append(frames);
            self.refill();
        }
        frames.clear();
    }

    /// Gives back the memory that long frames no longer need.
    pub(super) fn trim_buffers(&mut self) {
        self.channel.input.trim();
        self.channel.output.trim();
        self.sending.waiting.trim();
        self.receiving.joined.trim();
    }

    /// How many bytes of [`send_bulk`](Self::send_bulk) are not known to have arrived. The receipt
    /// for the last 32 KiB can take up to an eighth of the
    /// [timeout](crate::peer::Settings::timeout).
    pub fn backlog(&self) -> usize {
        self.sending.backlog
    }

    /// Returns a [`Contact`] if a long transfer has advanced since the last call. Call it after
    /// [`poll_frames`](Self::poll_frames).
    pub fn poll_contact(&mut self) -> Option<Contact> {
        if !take(&mut self.has_advanced) || self.phase != Phase::Open {
            return None;
        }
        match self.role {
            Role::Dialer { .. } => (self.backlog() > IDLE_BYTES_MAX).then_some(Contact::Receiving),
            Role::Acceptor { .. } => {
                let is_joining = !self.receiving.joined.front().is_empty();
                (is_joining || self.has_partial_input()).then_some(Contact::Sending)
            }
        }
    }

    /// Records that the socket has taken `len` more bytes, and refills the output.
    pub(super) fn note_written(&mut self, len: usize) {
        self.sending.written += len as u64;
        self.refill();
    }

    /// Handles a receipt: the peer has received the first `arrived` bytes of the stream.
    pub(super) fn handle_receipt(&mut self, arrived: u64) {
        let sending = &mut self.sending;
        self.has_advanced |= !sending.in_flight.is_empty();
        while let Some(&(end, len)) = sending.in_flight.front()
            && end <= arrived
        {
            sending.in_flight.pop_front();
            sending.backlog -= len;
        }
    }

    /// Sends a receipt if at least `RECEIPT_BYTES` have arrived since the last.
    pub(super) fn send_receipt_if_due(&mut self) {
        self.send_receipt(RECEIPT_BYTES);
    }

    /// Sends a receipt if any bytes have arrived since the last.
    pub(super) fn flush_receipt(&mut self) {
        self.send_receipt(1);
    }

    /// Sends a receipt if the dialer has asked for them, and `bytes_min` bytes are unconfirmed.
    fn send_receipt(&mut self, bytes_min: u64) {
        let arrived = self.receiving.arrived;
        if let Some(confirmed) = &mut self.receiving.confirmed
            && arrived - *confirmed >= bytes_min
            // Receipts must not pile up for a dialer that does not read.
            && self.channel.output.front().is_empty()
        {
            *confirmed = arrived;
            let body = arrived.to_le_bytes();
            self.channel
                .send(&[&piece_head(body.len())[..], &body].concat());
        }
    }

    /// Moves waiting frames to the output until it holds at least a quarter of a piece. An urgent
    /// frame cannot overtake bytes that are in the output, so the output is kept short.
    fn refill(&mut self) {
        let sending = &mut self.sending;
        let channel = &mut self.channel;
        while self.phase == Phase::Open
            && channel.output.front().len() < PIECE_BYTES / 4
            && let waiting @ [_, ..] = sending.waiting.front()
        {
            let mut len = 0;
            if sending.frame_left == 0 {
                len = whole_frames(waiting);
                // Only a single frame can be this long, and it is split.
                if len > PIECE_BYTES {
                    sending.frame_left = len;
                }
            }
            if sending.frame_left > 0 {
                len = sending.frame_left.min(PIECE_BYTES);
                sending.frame_left -= len;
                channel.send(&piece_head(len));
            }
            channel.send(sending.waiting.take(len));

            // Receipts count bytes on the wire, so the offset is taken after encryption.
            let end = sending.written + channel.output.front().len() as u64;
            sending.in_flight.push_back((end, len));
        }
    }
}

/// The total length of the frames at the front of `queue` that fit into one piece. If the first
/// frame alone is longer, this returns its length.
fn whole_frames(queue: &[u8]) -> usize {
    let mut len = 0;
    while len < queue.len() {
        let end =
            first_frame_len(&queue[len..]).map_or(queue.len(), |next| len.saturating_add(next));
        if len > 0 && end > PIECE_BYTES {
            break;
        }
        len = end.min(queue.len());
    }
    len
}
