//! Authenticated encryption with a shared key, and replay protection across restarts.
//!
//! # The problem
//!
//! A nonce must never repeat and a recorded message must never be accepted again, but a board can
//! lose power at any moment and cannot write to flash for each message.
//!
//! # The idea
//!
//! Each node stores one number, its *start number*, and increments it once for each start. The
//! nonce of a message has the ids and start numbers of both ends, and a message number. So the
//! sender's restart changes the nonce, and the receiver's restart invalidates all frames that were
//! sealed for it before. Within one start, a sliding window in RAM refuses replays, as in IPsec.
//!
//! A handshake of three frames tells two nodes each other's start numbers. It also tells a node
//! what its peer remembers of it, so a node whose counter was erased stops with
//! [`Error::StartReused`] before it encrypts anything for that peer. If no peer can tell it, the
//! random parts of its [`Start`] keep the nonces apart.
//!
//! When a board (a microcontroller with its flash) is replaced, its peers still remember its start
//! number, which says nothing about the new board with the same id. A node can therefore have an
//! [*incarnation*](Sessions::set_incarnation): a stored number that its replacement does not share.
//! If a peer claims a much higher start number for the node's id, the node sends it a random
//! challenge. The answer tells which incarnation had that start number, and cannot be a replay.
//!
//! [`Sessions`] is the sans-IO core, and [`Sealed`] runs it over a [`Link`]. The cipher is
//! XChaCha20-Poly1305. `WIRE.md` has the format and the rules.

mod cipher;
mod rotation;
mod sessions;
mod window;

use quorum::NodeId;

use crate::link::deliver;
pub use crate::start::Start;
use crate::{Error, Link};
pub use cipher::OVERHEAD_BYTES;
pub use rotation::Rotation;
pub use sessions::{Counters, Sessions};

/// A [`Link`] that encrypts and authenticates, and delivers each message at most once.
///
/// `PEERS` is the number of nodes that it can talk to in one start. `BYTES` is the length of the
/// longest message plus [`OVERHEAD_BYTES`].
///
/// Until the handshake with a peer is complete, [`send`](Link::send) starts it and returns
/// [`Error::NotConnected`]. [`connect`](Self::connect) starts it earlier. Messages that were sealed
/// for a peer's previous start are lost, and the first of them starts a new handshake.
pub struct Sealed<L, const PEERS: usize, const BYTES: usize> {
    link: L,
    sessions: Sessions<PEERS>,
    /// The buffer in which a frame is sealed or opened.
    frame: [u8; BYTES],
    reports_unauthentic: bool,
}

opaque!([L, const PEERS: usize, const BYTES: usize] Sealed<L, PEERS, BYTES>, "Sealed");

impl<L: Link, const PEERS: usize, const BYTES: usize> Sealed<L, PEERS, BYTES> {
    /// Creates a sealed link on top of `link`. [`Sessions::new`] says what the key and the start
    /// must be.
    ///
    /// # Errors
    ///
    /// [`Error::IdOutOfRange`], or [`Error::TooLong`] if `link` cannot carry `BYTES`.
    pub fn new(
        link: L,
        node: NodeId,
        key: &[u8; 32],
        start: Start,
    ) -> Result<Self, Error<L::DriverError>> {
        const { assert!(BYTES > OVERHEAD_BYTES, "BYTES has no room for a message") };
        let bytes_max = link.message_bytes_max();
        if BYTES > bytes_max {
            return Err(Error::TooLong { bytes_max });
        }
        Ok(Self {
            link,
            sessions: Sessions::new(node, key, start).map_err(Error::widen)?,
            frame: [0; BYTES],
            reports_unauthentic: false,
        })
    }

    /// Starts a handshake with `peer` at the next `send` or `receive`, unless one is complete.
    ///
    /// # Errors
    ///
    /// As [`Sessions::connect`].
    pub fn connect(&mut self, peer: NodeId) -> Result<(), Error<L::DriverError>> {
        self.sessions.connect(peer).map_err(Error::widen)
    }

    /// Lets [`receive`](Link::receive) return [`Error::Unauthentic`] for each frame that fails
    /// authentication, which it otherwise only counts. Anyone can send such frames, so limit the
    /// rate at which you log them.
    pub fn report_unauthentic(&mut self) {
        self.reports_unauthentic = true;
    }

    /// Sets this node's incarnation, as [`Sessions::set_incarnation`] does.
    /// [`receive`](Link::receive) then returns [`Error::NotConnected`] once when this node turns
    /// out to be [outnumbered](Sessions::outnumbered), to wake a caller that has no timer running.
    pub fn set_incarnation(&mut self, incarnation: u32, is_new: bool) {
        self.sessions.set_incarnation(incarnation, is_new);
    }

    /// Records the sender's incarnation for the message that was just received, as
    /// [`Sessions::note_incarnation`] does.
    pub fn note_incarnation(&mut self, peer: NodeId, incarnation: u32) {
        self.sessions.note_incarnation(peer, incarnation);
    }

    /// The sessions, for their state and counters.
    pub fn sessions(&self) -> &Sessions<PEERS> {
        &self.sessions
    }

    /// The link below, for its counters.
    pub fn inner(&self) -> &L {
        &self.link
    }

    /// Sends the handshake frames that are due. If this future is dropped, the frame that it was
    /// sending stays due.
    ///
    /// Returns an error if it is fatal, or if the frame was for `report_for`. Other errors are only
    /// counted, because they say nothing about the caller's message.
    async fn send_handshakes(
        &mut self,
        report_for: Option<NodeId>,
    ) -> Result<(), Error<L::DriverError>> {
        while let Some((to, frame)) = self.sessions.poll_handshake() {
            match self.link.send(to, &frame).await {
                Ok(()) => self.sessions.handle_handshake_sent(to),
                Err(error) => {
                    self.sessions.handle_handshake_failed(to);
                    if error.is_fatal() || report_for == Some(to) {
                        return Err(error);
                    }
                }
            }
        }
        Ok(())
    }
}

impl<L: Link, const PEERS: usize, const BYTES: usize> Link for Sealed<L, PEERS, BYTES> {
    type DriverError = L::DriverError;

    fn message_bytes_max(&self) -> usize {
        BYTES - OVERHEAD_BYTES
    }

    async fn send(&mut self, to: NodeId, message: &[u8]) -> Result<(), Error<L::DriverError>> {
        // If the peer is not connected, `seal` fails and makes a handshake frame due. So its error
        // is returned only after the handshakes are sent.
        let sealed = self.sessions.seal(to, message, &mut self.frame);
        self.send_handshakes(Some(to)).await?;
        let frame = self.frame.get(..sealed.map_err(Error::widen)?);
        self.link.send(to, frame.unwrap_or_default()).await
    }

    async fn receive(
        &mut self,
        buffer: &mut [u8],
    ) -> Result<(NodeId, usize), Error<L::DriverError>> {
        self.sessions.check_running().map_err(Error::widen)?;
        loop {
            self.send_handshakes(None).await?;
            let (from, len) = self.link.receive(&mut self.frame).await?;
            // There is no `await` from here to the return, so cancellation loses no message.
            let frame = self.frame.get_mut(..len).unwrap_or_default();
            let unauthentic_before = self.sessions.counters().unauthentic;
            let was_outnumbered = self.sessions.is_outnumbered;
            if let Some(message) = self.sessions.open(from, frame).map_err(Error::widen)? {
                return Ok((from, deliver(message, buffer)?));
            }

            // The frame had no message to deliver. Report its side effects, if the caller needs to
            // know of them.
            if self.reports_unauthentic
                && self.sessions.counters().unauthentic != unauthentic_before
            {
                return Err(Error::Unauthentic { from });
            }
            if self.sessions.is_outnumbered != was_outnumbered {
                return Err(Error::NotConnected);
            }
        }
    }
}
