//! What arrives on an open connection: frames, and the messages between them.

use std::time::Instant;

use super::{Connection, Phase};
use crate::peer::wire::{Kind, LENGTH_BYTES, PIECE_BYTES, PING_BYTES_MAX, Ping, read_head};
use crate::peer::{Closed, Refusal};

impl Connection {
    /// One or more whole frames that have arrived, each behind its length; see
    /// [`frames`](crate::peer::frames).
    pub fn poll_frames(&mut self, now: Instant) -> Option<&[u8]> {
        let len = self.ready_frames(now)?;
        Some(self.take_frames(len))
    }

    /// How many bytes [`poll_frames`](Self::poll_frames) would return. They stay where they are.
    pub(in crate::peer) fn ready_frames(&mut self, now: Instant) -> Option<usize> {
        if self.phase != Phase::Open {
            return None;
        }
        let found = self.find_frames();
        let len = *found.as_ref().unwrap_or(&0);
        self.conclude(now, found.map(drop));
        (len > 0).then_some(len)
    }

    pub(in crate::peer) fn take_frames(&mut self, len: usize) -> &[u8] {
        match self.receiving.whole() {
            Some(_) => self.receiving.joined.take(len),
            None => self.channel.input.take(len),
        }
    }

    /// Whether a part of a message has arrived and the rest has not.
    pub(in crate::peer) fn has_partial_input(&self) -> bool {
        !self.channel.input.front().is_empty()
    }

    /// Handles the pings, pieces and receipts at the front of the input. Measures the frame that the
    /// pieces make, or else the frames that follow.
    fn find_frames(&mut self) -> Result<usize, Closed> {
        let frame_bytes_max = self.peers.settings().frame_bytes_max;
        let (is_legacy, is_dialer) = (self.legacy.is_some(), self.is_dialer());
        let mut len = 0;
        while self.receiving.whole().is_none()
            && let Some((head, rest)) = self.channel.input.front()[len..].split_first_chunk()
        {
            let (kind, size) = read_head(*head);
            let is_skipped = kind != Kind::Frame || (is_legacy && size == 0);
            let is_valid = match kind {
                Kind::Frame => size <= frame_bytes_max && !is_dialer,
                Kind::Ping => size <= PING_BYTES_MAX && !is_legacy,
                Kind::PieceOrReceipt => size <= PIECE_BYTES && !is_legacy,
            };
            let body = match rest.get(..size) {
                _ if len > 0 && (is_skipped || !is_valid) => break,
                _ if !is_valid => return Err(Refusal::Frame.into()),
                None => break,
                Some(body) => body,
            };
            match kind {
                Kind::Frame if !is_skipped => {
                    len += LENGTH_BYTES + size;
                    continue;
                }
                Kind::Frame => self.hear(None)?,
                Kind::Ping => self.hear(Some(Ping::decode(body).ok_or(Refusal::Frame)?))?,
                Kind::PieceOrReceipt if is_dialer => {
                    let arrived = body.first_chunk().ok_or(Refusal::Frame)?;
                    self.confirm(u64::from_le_bytes(*arrived));
                }
                Kind::PieceOrReceipt => self.receiving.handle_piece(body, frame_bytes_max)?,
            }
            self.channel.input.take(LENGTH_BYTES + size);
        }
        let len = self.receiving.whole().unwrap_or(len);
        // A node that has just joined a cluster has to remember this peer before it acts on a frame.
        if len > 0 && !(self.is_heard && self.check()?.cluster == self.heard_in) {
            self.hear(None)?;
        }
        Ok(len)
    }
}
