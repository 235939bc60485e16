//! Parses the input of an open connection.
//!
//! The program's frames are returned to the caller, as many at once as follow each other in the
//! buffer. The control messages between them are handled here: pings, the *pieces* into which a
//! long frame is split, and the *receipts* that acknowledge received bytes. `peer::wire` has their
//! format.

use std::time::Instant;

use super::{Connection, Phase};
use crate::peer::wire::{Kind, LENGTH_BYTES, PIECE_BYTES, PING_BYTES_MAX, Ping, read_head};
use crate::peer::{Closed, Refusal};

impl Connection {
    /// One or more whole frames that have arrived, each with its length prefix; see
    /// [`frames`](crate::peer::frames).
    pub fn poll_frames(&mut self, now: Instant) -> Option<&[u8]> {
        let len = self.ready_frames(now)?;
        Some(self.take_frames(len))
    }

    /// How many bytes [`poll_frames`](Self::poll_frames) would return, without taking them.
    pub(in crate::peer) fn ready_frames(&mut self, now: Instant) -> Option<usize> {
        if self.phase != Phase::Open {
            return None;
        }
        let found = self.find_frames();
        let len = *found.as_ref().unwrap_or(&0);
        self.close_on_error(now, found.map(drop));
        (len > 0).then_some(len)
    }

    /// Takes the `len` bytes that `ready_frames` has reported.
    pub(in crate::peer) fn take_frames(&mut self, len: usize) -> &[u8] {
        match self.receiving.complete_len() {
            Some(_) => self.receiving.joined.take(len),
            None => self.channel.input.take(len),
        }
    }

    /// Whether a part of a message has arrived and the rest has not.
    pub(in crate::peer) fn has_partial_input(&self) -> bool {
        !self.channel.input.front().is_empty() || self.receiving.piece_left > 0
    }

    /// Adds bytes from the socket to the input. Pieces at their front go straight to the joined
    /// frame, unless they are encrypted or earlier input waits.
    pub(super) fn receive(&mut self, mut bytes: &[u8]) -> Result<(), Refusal> {
        if self.receiving.expects_pieces()
            && self.channel.input.front().is_empty()
            && !self.channel.is_encrypted()
        {
            let bytes_max = self.peers.settings().frame_bytes_max;
            bytes = &bytes[self.receiving.join(bytes, bytes_max)?..];
        }
        self.channel.receive(bytes)
    }

    /// Moves the pieces at the front of the input to the joined frame.
    fn join_input(&mut self) -> Result<(), Refusal> {
        let bytes_max = self.peers.settings().frame_bytes_max;
        let len = self.receiving.join(self.channel.input.front(), bytes_max)?;
        self.channel.input.take(len);
        Ok(())
    }

    /// Handles the control messages at the front of the input. Returns the number of bytes that are
    /// ready for the caller: the frame that the pieces have completed, or else the whole frames at
    /// the front of the input. Zero means that there are none.
    fn find_frames(&mut self) -> Result<usize, Closed> {
        let frame_bytes_max = self.peers.settings().frame_bytes_max;
        let is_dialer = self.is_dialer();

        if self.receiving.piece_left > 0 {
            self.join_input()?;
        }

        // The length of the consecutive frames found so far. They stay in the input.
        let mut len = 0;
        while self.receiving.complete_len().is_none()
            && let Some((head, rest)) = self.channel.input.front()[len..].split_first_chunk()
        {
            let (kind, size) = read_head(*head);
            let is_valid = match kind {
                Kind::Frame => size <= frame_bytes_max && !is_dialer,
                Kind::Ping => size <= PING_BYTES_MAX,
                Kind::PieceOrReceipt => size <= PIECE_BYTES,
            };

            let body = match rest.get(..size) {
                // Deliver the frames before this message first. The next call handles it.
                _ if len > 0 && (kind != Kind::Frame || !is_valid) => break,
                _ if !is_valid => return Err(Refusal::Frame.into()),
                // A piece is joined as far as it has arrived.
                _ if kind == Kind::PieceOrReceipt && !is_dialer => {
                    self.join_input()?;
                    continue;
                }
                None => break,
                Some(body) => body,
            };

            match kind {
                Kind::Frame => {
                    len += LENGTH_BYTES + size;
                    continue;
                }
                Kind::Ping => {
                    let ping = Ping::decode(body).ok_or(Refusal::Frame)?;
                    self.note_activity(Some(ping))?;
                }
                Kind::PieceOrReceipt => {
                    let arrived = body.first_chunk().ok_or(Refusal::Frame)?;
                    self.handle_receipt(u64::from_le_bytes(*arrived));
                }
            }
            self.channel.input.take(LENGTH_BYTES + size);
        }

        let len = self.receiving.complete_len().unwrap_or(len);
        // The first frame after a tick stands in for a ping. So does the first after this node has
        // joined a cluster, because it has to remember the peer before it acts on a frame.
        if len > 0 && !(self.is_heard && self.check()?.cluster == self.last_cluster) {
            self.note_activity(None)?;
        }
        Ok(len)
    }
}
