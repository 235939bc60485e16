//! The state machine of a sealed link: handshakes, replay protection, and the detection of a reused
//! start number. `WIRE.md` has the rules.
//!
//! A frame is *current* if it has the latest start numbers of both ends. Only current data is
//! delivered, and only a current handshake frame connects a peer.
//!
//! - A *start* is one run of a node's link. Its number is stored, and grows at each restart.
//! - An *incarnation* identifies a node's storage, so a replacement board has a new one. A
//!   handshake frame can *name* the sender's incarnation, which means that it carries it.
//! - A *challenge* is a random number that a node sends when a peer claims a higher start number
//!   for the node's id. The peer answers with an *objection*: the challenge, the start number that
//!   it remembers, and the incarnation that had it.
//! - A node is *outnumbered* if that incarnation was another one. It needs a higher start number to
//!   be heard. If the incarnation was its own, its storage was rolled back, and it stops.

use core::num::{NonZeroU32, NonZeroU64};

use quorum::NodeId;

use super::cipher::{Cipher, Kind, NUMBER_MAX, OVERHEAD_BYTES, Route, Trailer};
use super::window::Window;
use crate::Error;
use crate::link::copy;
use crate::start::Start;

/// If a frame claims a start number at most this far above the node's own, the node assumes without
/// a challenge that its storage was rolled back. Another board's random number is that near once in
/// 2²⁰.
const NEAR: u32 = 1 << 10;
/// Marks the `number` of a handshake frame as an incarnation, which is in the low 32 bits. It is
/// above every challenge.
const NAMED: u64 = 0xff << 32;

/// Counts the frames that [`Sessions`] has refused or could not send. The counts saturate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Counters {
    /// Frames that were forged or damaged, or sealed with another key or format version.
    pub unauthentic: u32,
    /// Messages that were delivered before, or overtaken by 64 or more.
    pub replayed: u32,
    /// Frames from an earlier start of the peer, and messages for another start of this node.
    pub stale: u32,
    /// Handshake frames that the link below did not take.
    pub handshakes_failed: u32,
}

/// The sans-IO core of a sealed link: one node's sessions with up to `PEERS` others.
///
/// After each call of [`seal`](Self::seal), [`open`](Self::open) or [`connect`](Self::connect),
/// send what [`poll_handshake`](Self::poll_handshake) returns. It has no timers: a lost handshake
/// frame is repeated with the next message.
///
/// It is not `Clone`, because two copies would use the same nonces.
pub struct Sessions<const PEERS: usize> {
    cipher: Cipher,
    /// This node's id.
    id: u32,
    /// This node's start number.
    start: NonZeroU32,
    /// The number of the first message to each peer.
    first: u64,
    peers: [Option<Peer>; PEERS],
    /// The lowest safe start number, once a peer has proved that `start` was used before. The link
    /// has then stopped.
    start_min: Option<NonZeroU32>,
    incarnation: Option<u32>,
    /// The storage was blank when this node began to run, so it cannot be an older copy.
    is_new: bool,
    /// The highest start number that a frame has attributed to this node's id. That frame may be a
    /// replay.
    start_named: u32,
    /// A peer remembers a higher start number, which is not one of `incarnation`.
    pub(super) is_outnumbered: bool,
    counters: Counters,
}

opaque!([const PEERS: usize] Sessions<PEERS>, "Sessions");

/// The session with one peer.
#[derive(Clone, Copy)]
struct Peer {
    id: u32,
    /// The peer's highest start number seen so far, or zero.
    start: u32,
    /// The number of messages that were sealed for the peer.
    sent: u64,
    /// The replay window for the messages of the peer's `start`.
    window: Window,
    /// The peer has reported which messages it remembers of this node's current start, and this
    /// node has really sent them.
    is_connected: bool,
    /// Whether the entry is in use, and so must never be evicted, because then `sent` could repeat
    /// or `window` accept a replay.
    is_pinned: bool,
    is_handshake_due: bool,
    /// `(incarnation, start number)` of the peer's latest start that has named an incarnation or
    /// has sent a current frame. The incarnation is zero if it is unknown. An objection reports
    /// both.
    noted: (u32, u32),
    /// This node has not sent its incarnation to the peer since it learned of `start`.
    is_name_due: bool,
    /// The peer's challenge, which the next handshake frame answers with an objection.
    challenge: Option<NonZeroU64>,
    /// The next handshake frame is this node's challenge.
    is_challenge_due: bool,
    /// The peer was challenged since the last message for it. A peer of release 3 answers a
    /// challenge with an ordinary handshake frame, which must not cause another challenge.
    was_challenged: bool,
}

impl<const PEERS: usize> Sessions<PEERS> {
    /// Creates the sessions of `node` for one of its starts.
    ///
    /// All nodes of a group share `key`, which is random and used for nothing else. The number of
    /// `start` **must be durable before this call**; see [`Start::next`].
    ///
    /// # Errors
    ///
    /// [`Error::IdOutOfRange`] if the id does not fit 32 bits.
    pub fn new(node: NodeId, key: &[u8; 32], start: Start) -> Result<Self, Error> {
        Ok(Self {
            cipher: Cipher::new(key),
            id: id_as_u32(node)?,
            start: start.number(),
            first: start.first_message,
            peers: [None; PEERS],
            start_min: None,
            incarnation: None,
            is_new: false,
            start_named: 0,
            is_outnumbered: false,
            counters: Counters::default(),
        })
    }

    /// Names this node's incarnation: a number that its storage keeps, and that a replacement with
    /// the same id does not share.
    ///
    /// Without one, every frame that names a higher start number of this id causes
    /// [`Error::StartReused`], even a recorded frame for another board. With one, that error means
    /// that this incarnation has had a later start, so its storage is an older copy. Another
    /// board's number shows in [`outnumbered`](Self::outnumbered) instead.
    ///
    /// `is_new` says that the caller has found the storage blank and has run ever since. It cannot
    /// be an older copy then, so the node is outnumbered even if no peer answers its challenge.
    pub fn set_incarnation(&mut self, incarnation: u32, is_new: bool) {
        self.incarnation = Some(incarnation);
        self.is_new = is_new;
    }

    /// Notes that the message which was just opened came from this incarnation of `peer`. A peer of
    /// release 3 does not name it in its handshake.
    pub fn note_incarnation(&mut self, peer: NodeId, incarnation: u32) {
        let mut peers = self.peers.iter_mut().flatten();
        if let Some(peer) = peers.find(|entry| u64::from(entry.id) == peer.value()) {
            peer.noted = (incarnation, peer.start);
        }
    }

    /// Returns the `start_min` for [`Start::next`], if a peer ignores this node because it
    /// remembers another board's higher start number. Keep sending for a few round trips before you
    /// create the new link, because another peer may yet prove an older copy.
    pub fn outnumbered(&self) -> Option<NonZeroU32> {
        let is_outnumbered = self.is_outnumbered && self.start_min.is_none();
        is_outnumbered.then_some(NonZeroU32::MIN.saturating_add(self.start_named))
    }

    /// Starts a handshake with `peer`, unless one is complete.
    ///
    /// # Errors
    ///
    /// [`Error::IdOutOfRange`], [`Error::TooManyPeers`], [`Error::StartReused`].
    pub fn connect(&mut self, peer: NodeId) -> Result<(), Error> {
        self.check_running()?;
        let peer = entry(&mut self.peers, id_as_u32(peer)?)?;
        peer.is_handshake_due |= !peer.is_connected;
        Ok(())
    }

    /// Whether a handshake with `peer` is complete. It may have stopped or restarted since.
    pub fn is_connected(&self, peer: NodeId) -> bool {
        let mut peers = self.peers.iter().flatten();
        peers.any(|entry| u64::from(entry.id) == peer.value() && entry.is_connected)
    }

    /// The latest start number of `peer`, or 0 if it was not heard. A restart changes it.
    pub fn peer_start(&self, peer: NodeId) -> u32 {
        let mut peers = self.peers.iter().flatten();
        let found = peers.find(|entry| u64::from(entry.id) == peer.value());
        found.map_or(0, |entry| entry.start)
    }

    /// Seals a message into the front of `frame`, and returns the length.
    ///
    /// # Errors
    ///
    /// [`Error::NotConnected`] starts a handshake. [`Error::TooLong`], [`Error::StartExhausted`],
    /// and those of [`connect`](Self::connect).
    pub fn seal(&mut self, to: NodeId, message: &[u8], frame: &mut [u8]) -> Result<usize, Error> {
        self.check_running()?;
        let bytes_max = frame.len().saturating_sub(OVERHEAD_BYTES);
        let too_long = Error::TooLong { bytes_max };
        let frame = frame.get_mut(..message.len().saturating_add(OVERHEAD_BYTES));
        let frame = frame.ok_or(too_long)?;

        let peer = entry(&mut self.peers, id_as_u32(to)?)?;
        peer.was_challenged = false;
        if !peer.is_connected {
            peer.is_handshake_due = true;
            return Err(Error::NotConnected);
        }

        // The number is part of the nonce, so it must never wrap.
        let number = self.first + peer.sent;
        if number >= NUMBER_MAX {
            return Err(Error::StartExhausted);
        }
        let trailer = Trailer {
            from_start: self.start.get(),
            to_start: peer.start,
            number,
            kind: Kind::Data,
        };
        peer.sent += 1;
        copy(message, frame);
        let route = Route {
            from: self.id,
            to: peer.id,
        };
        let sealed = self.cipher.seal(route, &trailer, frame);
        sealed.map(|()| frame.len()).ok_or(too_long)
    }

    /// Decrypts a frame in place, and returns its message. It returns `None` for a handshake frame,
    /// and for a frame that it refuses and [counts](Self::counters).
    ///
    /// # Errors
    ///
    /// [`Error::StartReused`], [`Error::TooManyPeers`]. Only an authentic frame can cause them.
    pub fn open<'f>(
        &mut self,
        from: NodeId,
        frame: &'f mut [u8],
    ) -> Result<Option<&'f [u8]>, Error> {
        self.check_running()?;
        let to = self.id;
        let route = id_as_u32(from).ok().map(|from| Route { from, to });
        let opened = route.and_then(|route| Some((route, self.cipher.open(route, frame)?)));
        let Some((route, (trailer, message))) = opened else {
            count(&mut self.counters.unauthentic);
            return Ok(None);
        };
        Ok(self.accept(route.from, &trailer)?.then_some(message))
    }

    /// Acts on an authentic trailer. Returns whether its message is to be delivered.
    fn accept(&mut self, from: u32, trailer: &Trailer) -> Result<bool, Error> {
        if trailer.kind == Kind::Objection || trailer.to_start > self.start.get() {
            return self.dispute(from, trailer).map(|()| false);
        }

        let is_for_this_start = trailer.to_start == self.start.get();
        let peer = entry(&mut self.peers, from)?;
        // The peer is new or has restarted, so its message numbers begin again.
        if trailer.from_start > peer.start {
            peer.start = trailer.from_start;
            peer.window = Window::EMPTY;
            peer.is_name_due = true;
        }
        let is_from_latest_start = trailer.from_start == peer.start;
        let is_current = is_for_this_start && is_from_latest_start;

        // Remember which incarnation has this start number, for the answer to a later challenge.
        let is_named = trailer.to_start == 0 && trailer.number >= NAMED;
        if is_named && is_from_latest_start {
            let [a, b, c, d, ..] = trailer.number.to_le_bytes();
            peer.noted = (u32::from_le_bytes([a, b, c, d]), peer.start);
        } else if is_current && peer.noted.1 != peer.start {
            peer.noted = (0, peer.start);
        }

        if trailer.kind == Kind::Data {
            // A handshake frame tells the peer both start numbers, whichever of them it has wrong.
            peer.is_handshake_due |= !is_current || !peer.is_connected;
            if !is_current {
                count(&mut self.counters.stale);
                return Ok(false);
            }
            peer.is_pinned = true;
            let is_new = peer.window.accept(trailer.number);
            if !is_new {
                count(&mut self.counters.replayed);
            }
            return Ok(is_new);
        }

        // A handshake frame reports the highest message that the peer has accepted from this start.
        // If this node has not sent that message, its start number was used before.
        let was_sent = trailer.number > self.first && trailer.number - self.first <= peer.sent;
        if is_for_this_start && trailer.number != 0 && !was_sent {
            return Err(self.stop(trailer.to_start));
        }
        peer.is_handshake_due |= trailer.kind == Kind::Hello;
        peer.is_connected |= is_current;
        peer.is_pinned |= is_current;
        if !is_from_latest_start {
            // The sender has a lower start number than this node remembers for its id. If the frame
            // is a challenge, an objection tells it so.
            count(&mut self.counters.stale);
            let is_challenge = trailer.to_start == 0 && !is_named;
            peer.challenge = NonZeroU64::new(trailer.number).filter(|_| is_challenge);
        }
        Ok(false)
    }

    /// Acts on an objection, or on a frame that names a higher start number of this id. Such a
    /// frame may be a recorded one, or meant for another board, so its sender is challenged.
    fn dispute(&mut self, from: u32, trailer: &Trailer) -> Result<(), Error> {
        let ahead = trailer.to_start.saturating_sub(self.start.get());
        if trailer.kind != Kind::Objection {
            // A node without an incarnation cannot ask whose number it is, and a near number is
            // almost certainly its own.
            if self.incarnation.is_none() || ahead <= NEAR {
                return Err(self.stop(trailer.to_start));
            }

            self.start_named = self.start_named.max(trailer.to_start);
            self.is_outnumbered |= self.is_new;
            let peer = entry(&mut self.peers, from)?;
            // Challenge once for each message to the peer, and for each data frame from it.
            peer.is_challenge_due |= !peer.was_challenged || trailer.kind == Kind::Data;
            peer.is_handshake_due |= peer.is_challenge_due;
            peer.was_challenged = true;
        } else if trailer.number == self.challenge() && self.start_named > 0 {
            // This answers the node's own challenge, so it is no replay. A later start of the same
            // incarnation proves that the storage is an older copy.
            if ahead > 0 && self.incarnation == Some(trailer.from_start) {
                return Err(self.stop(trailer.to_start));
            }
            // Otherwise the number is another board's, unless it is a later start of an unknown
            // incarnation (zero), which may have been this node's own.
            self.is_outnumbered |= ahead == 0 || trailer.from_start != 0;
            return Ok(());
        }
        count(&mut self.counters.stale);
        Ok(())
    }

    /// This node's challenge. It is random for each start and not zero, so only a fresh objection
    /// can repeat it.
    fn challenge(&self) -> u64 {
        self.first + 1
    }

    /// The next handshake frame and its receiver. It stays due until it is reported as
    /// [sent](Self::handle_handshake_sent) or [failed](Self::handle_handshake_failed).
    pub fn poll_handshake(&self) -> Option<(NodeId, [u8; OVERHEAD_BYTES])> {
        self.check_running().ok()?;
        // The `number` that names this node's incarnation, or zero if it has none.
        let name = self
            .incarnation
            .map_or(0, |incarnation| NAMED | u64::from(incarnation));
        let mut peers = self.peers.iter().flatten();
        let peer = peers.find(|peer| peer.is_handshake_due || peer.is_name_due && name != 0)?;

        let starts = (self.start.get(), peer.start);
        let next = peer.window.next();
        let (kind, (from_start, to_start), number) = match peer.challenge {
            // Only the incarnation is due. It goes in an extra welcome, which needs no answer.
            _ if !peer.is_handshake_due => (Kind::Welcome, (starts.0, 0), name),
            Some(challenge) => (Kind::Objection, peer.noted, challenge.get()),
            None if peer.is_challenge_due => (Kind::Hello, (starts.0, 0), self.challenge()),
            None if peer.is_connected => (Kind::Welcome, starts, next),
            None if peer.start == 0 => (Kind::Hello, starts, name),
            None => (Kind::Hello, starts, next),
        };

        let trailer = Trailer {
            from_start,
            to_start,
            number,
            kind,
        };
        let from = self.id;
        let to = peer.id;
        let mut frame = [0; OVERHEAD_BYTES];
        self.cipher.seal(Route { from, to }, &trailer, &mut frame)?;
        Some((NodeId::new(to.into()), frame))
    }

    /// Reports that the handshake frame for `to` was sent.
    pub fn handle_handshake_sent(&mut self, to: NodeId) {
        let mut peers = self.peers.iter_mut().flatten();
        if let Some(peer) = peers.find(|peer| u64::from(peer.id) == to.value()) {
            // The extra welcome with the incarnation is sent only when no other frame is due.
            peer.is_name_due &= peer.is_handshake_due;
            peer.is_handshake_due = false;
            peer.is_challenge_due = false;
            peer.challenge = None;
        }
    }

    /// Reports that the handshake frame for `to` could not be sent. It counts as lost.
    pub fn handle_handshake_failed(&mut self, to: NodeId) {
        count(&mut self.counters.handshakes_failed);
        self.handle_handshake_sent(to);
    }

    /// The counters of refused frames.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Fails if the link has stopped because its start number was used before.
    pub(super) fn check_running(&self) -> Result<(), Error> {
        match self.start_min {
            Some(start_min) => Err(Error::StartReused { start_min }),
            None => Ok(()),
        }
    }

    /// Stops the link for good, because a peer has seen `start_seen` from this node's id.
    fn stop(&mut self, start_seen: u32) -> Error {
        let start_min = NonZeroU32::MIN.saturating_add(start_seen);
        self.start_min = Some(start_min);
        Error::StartReused { start_min }
    }
}

/// Finds or creates the entry of a peer. A new peer takes a free entry, or else one that is not
/// pinned, so that recorded frames of retired nodes cannot fill the table.
fn entry(peers: &mut [Option<Peer>], id: u32) -> Result<&mut Peer, Error> {
    let is_own = |entry: &Option<Peer>| entry.is_some_and(|peer| peer.id == id);
    let is_pinned = |entry: &Option<Peer>| entry.is_some_and(|peer| peer.is_pinned);
    let usable = peers
        .iter_mut()
        .filter(|entry| is_own(entry) || !is_pinned(entry));
    // Prefer the peer's own entry (rank 2), then a free one (1), then one that is not pinned (0).
    let entry = usable.max_by_key(|entry| 2 * u8::from(is_own(entry)) + u8::from(entry.is_none()));
    let entry = entry.ok_or(Error::TooManyPeers)?;
    if !is_own(entry) {
        *entry = None;
    }
    Ok(entry.get_or_insert(Peer {
        id,
        start: 0,
        sent: 0,
        window: Window::EMPTY,
        is_connected: false,
        is_pinned: false,
        is_handshake_due: false,
        noted: (0, 0),
        is_name_due: false,
        challenge: None,
        is_challenge_due: false,
        was_challenged: false,
    }))
}

fn id_as_u32(node: NodeId) -> Result<u32, Error> {
    u32::try_from(node.value()).map_err(|_| Error::IdOutOfRange { id_max: u32::MAX })
}

/// Increments a counter, which saturates.
fn count(counter: &mut u32) {
    *counter = counter.saturating_add(1);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_numbers_end_before_they_wrap() {
        let peer = NodeId::new(2);
        let mut frame = [0; OVERHEAD_BYTES];
        let start = Start::new(NonZeroU32::MIN, 5);
        let mut sessions = Sessions::<1>::new(NodeId::new(1), &[7; 32], start).unwrap();
        let entry = entry(&mut sessions.peers, 2).unwrap();
        entry.is_connected = true;
        entry.sent = NUMBER_MAX - 6;
        assert_eq!(sessions.seal(peer, &[], &mut frame), Ok(OVERHEAD_BYTES));
        assert_eq!(frame[8..13], [0xfe, 0xff, 0xff, 0xff, 0xff]);
        let exhausted = Err(Error::StartExhausted);
        assert_eq!(sessions.seal(peer, &[], &mut frame), exhausted);
    }
}
