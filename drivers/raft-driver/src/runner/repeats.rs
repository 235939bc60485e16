//! Shortens the heartbeats and acknowledgements of an idle group from 40 and 36 bytes to 7. The
//! event loop passes outgoing messages through [`shorten`], and incoming ones through [`restore`].
//!
//! In an idle group, each such *idle frame* differs from the previous one only in its *round*, the
//! number of the heartbeat. A node caches the latest one from each peer. Once it has received the
//! same one three times, it sends an *offer* with its hash, and the peer then sends only that hash
//! and the low bits of the round. After the first byte, each field is followed by its size:
//!
//! ```text
//! 13  hash 4             an offer; the hash 0 withdraws it
//! 13  hash 4  round 2    a short frame
//! ```
//!
//! The hash is the low half of the frame's 64-bit FNV-1a, with zeros for the low 16 bits of the
//! round. The receiver restores the whole frame, so Raft sees what was sent, unless two successive
//! frames share a hash (about one change in 2³²). If the receiver holds another frame, as after a
//! restart, the short one is lost and it withdraws its offer.
//!
//! Release 3 drops offers and makes none, so it gets whole frames. If a node is reverted to that
//! release, its earlier offer ends with its first message that is not an idle frame, at the latest
//! with a pre-vote.

use quorum::NodeId;

use super::outbox::Outbox;
use crate::disk::low_half;
use crate::state::fnv1a;

/// The first byte of an offer, and of a short frame.
const REPEAT: u8 = 13;
/// The first byte and the length of an append without entries, and of a plain acknowledgement.
/// Both end with the low 32 bits of their round.
const HEARTBEAT: (u8, usize) = (0x15, 40);
const ACK: (u8, usize) = (0x16, 36);

/// The buffer for a short frame.
pub(super) type Short = [u8; 7];

/// An idle frame without the low 16 bits of its round.
#[derive(Clone, Copy)]
struct Idle {
    /// The frame, in a buffer as long as a heartbeat, which is the longer kind.
    bytes: [u8; HEARTBEAT.1],
    /// The length of the frame in `bytes`.
    len: u8,
    hash: u32,
}

impl Idle {
    const NONE: Self = Self {
        bytes: [0; HEARTBEAT.1],
        len: 0,
        hash: 0,
    };

    /// Splits a message into an idle frame and the low 16 bits of its round. Returns `None` for any
    /// other kind of message.
    #[inline(never)]
    fn split(message: &[u8]) -> Option<(Self, [u8; 2])> {
        let (HEARTBEAT | ACK) = (*message.first()?, message.len()) else {
            return None;
        };
        let mut idle = Self::NONE;
        let frame = idle.bytes.get_mut(..message.len())?;
        copy(message, frame);
        let round = core::mem::take(round_of(frame)?);
        idle.hash = low_half(fnv1a(None, frame));
        idle.len = u8::try_from(message.len()).ok()?;
        Some((idle, round))
    }
}

/// The two bytes of an idle frame that hold the low 16 bits of its round.
fn round_of(frame: &mut [u8]) -> Option<&mut [u8; 2]> {
    frame.last_chunk_mut::<4>()?.first_chunk_mut()
}

/// Copies as many bytes as both slices have. Unlike `copy_from_slice`, it cannot panic.
fn copy(from: &[u8], to: &mut [u8]) {
    to.iter_mut().zip(from).for_each(|(to, from)| *to = *from);
}

/// The idle frames that this node and one peer have cached of each other.
#[derive(Clone, Copy)]
pub(super) struct Peer {
    /// The peer's id, or `None` in an unused entry. A sealed link has ids of 32 bits.
    id: Option<u32>,
    /// The latest idle frame from the peer.
    cached: Idle,
    /// How often in a row `cached` has arrived again in full, modulo 256.
    repeats: u8,
    /// The hash of this node's frame that the peer has cached, or zero.
    offered: u32,
}

impl Peer {
    pub(super) const UNUSED: Self = Self {
        id: None,
        cached: Idle::NONE,
        repeats: 0,
        offered: 0,
    };
}

/// Finds or adds a peer, and returns `None` if the table is full. The table fills from the front,
/// and as in the encrypted link, entries stay until the node restarts.
#[inline(never)]
fn find(peers: &mut [Peer], node: NodeId) -> Option<&mut Peer> {
    let id = low_half(node.value());
    peers
        .iter_mut()
        .find_map(|peer| (*peer.id.get_or_insert(id) == id).then_some(peer))
}

/// Returns the short form of a message if the peer has offered it, or else the message itself.
#[inline(never)]
pub(super) fn shorten<'m>(
    peers: &mut [Peer],
    (to, message): (NodeId, &'m [u8]),
    short: &'m mut Short,
) -> &'m [u8] {
    if let Some((idle, [low, high])) = Idle::split(message)
        && let Some(peer) = find(peers, to)
    {
        if peer.offered != 0 && peer.offered == idle.hash {
            let [a, b, c, d] = idle.hash.to_le_bytes();
            *short = [REPEAT, a, b, c, d, low, high];
            return short;
        }
        // The whole frame replaces the peer's cached one, which ends the offer.
        peer.offered = 0;
    }
    message
}

/// Returns the message for the node, expanding the `len` bytes in `inbox` if they are a short
/// frame. Returns `None` for an offer, and for a short frame that cannot be expanded.
#[inline(never)]
pub(super) fn restore<'m>(
    peers: &mut [Peer],
    (from, len): (NodeId, usize),
    inbox: &'m mut [u8],
    outbox: &mut Outbox<'_>,
) -> Option<&'m [u8]> {
    let Some(peer) = find(peers, from) else {
        return inbox.get(..len);
    };
    let mut offer = |hash: u32| {
        let [a, b, c, d] = hash.to_le_bytes();
        let _ = outbox.push(from, &[REPEAT, a, b, c, d]);
    };

    match *inbox.get(..len)? {
        // An offer, or its withdrawal.
        [REPEAT, a, b, c, d] => {
            peer.offered = u32::from_le_bytes([a, b, c, d]);
            return None;
        }
        // A short frame.
        [REPEAT, a, b, c, d, low, high] => {
            if peer.cached.hash != u32::from_le_bytes([a, b, c, d]) {
                // This node has cached another frame, so it withdraws its offer.
                offer(0);
                return None;
            }
            peer.repeats = 0;
            let frame = inbox.get_mut(..peer.cached.len.into())?;
            copy(&peer.cached.bytes, frame);
            *round_of(frame)? = [low, high];
            return Some(frame);
        }
        ref message => match Idle::split(message) {
            Some((idle, _)) => {
                let is_repeat = idle.hash == peer.cached.hash;
                // Count a repeat, or start again from zero for a different frame.
                peer.repeats = peer.repeats.wrapping_add(1) * u8::from(is_repeat);
                peer.cached = idle;
                // Offers may be lost, so repeat them with backoff. A peer that ignores them gets
                // only 7 in 256 rounds.
                if peer.repeats > 1 && peer.repeats.is_power_of_two() {
                    offer(idle.hash);
                }
            }
            // The peer may have been reverted to firmware that cannot expand short frames.
            None => peer.offered = 0,
        },
    }
    inbox.get(..len)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::DriverMessage;

    const PEER: NodeId = NodeId::new(2);

    /// The heartbeat of docs/WIRE.md, in another round.
    fn heartbeat(round: u32) -> Vec<u8> {
        let header = b"\x15\0\x01\0\xd4\xc3\xb2\xa1\xef\xcd\xab\x89\x67\x45\x23\x01\x06\0\0\0";
        let body = b"\x05\0\0\0\xe8\x03\0\0\0\0\0\0\xfe\xff\xff\xff";
        [&header[..], body, &round.to_le_bytes()].concat()
    }

    fn send(peers: &mut [Peer], message: &[u8]) -> Vec<u8> {
        shorten(peers, (PEER, message), &mut [0; 7]).to_vec()
    }

    /// Returns the message that the node gets, and the reply to the sender.
    fn receive(peers: &mut [Peer], bytes: &[u8]) -> (Option<Vec<u8>>, Option<Vec<u8>>) {
        let mut inbox = [0; 128];
        let mut buffer = [0; 128];
        let mut outbox = Outbox::new(&mut buffer);
        copy(bytes, &mut inbox);
        let message = restore(peers, (PEER, bytes.len()), &mut inbox, &mut outbox);
        let answer = outbox.drain().next().map(|(_, reply)| reply.to_vec());
        (message.map(<[u8]>::to_vec), answer)
    }

    /// Returns the length on the link, and whether the frame has arrived.
    fn pass(sender: &mut [Peer], receiver: &mut [Peer], frame: &[u8]) -> (usize, bool) {
        let sent = send(sender, frame);
        let (message, answer) = receive(receiver, &sent);
        assert!(message.as_ref().is_none_or(|message| message == frame));
        if let Some(answer) = answer {
            assert_eq!(receive(sender, &answer), (None, None));
        }
        (sent.len(), message.is_some())
    }

    /// A sender and a receiver that have agreed on short frames.
    fn idle_pair() -> ([Peer; 1], [Peer; 1]) {
        let mut sender = [Peer::UNUSED];
        let mut receiver = [Peer::UNUSED];
        let passed = [1, 2, 3, 4].map(|round| pass(&mut sender, &mut receiver, &heartbeat(round)));
        assert_eq!(passed, [40, 40, 40, 7].map(|len| (len, true)));
        (sender, receiver)
    }

    #[test]
    fn short_frame_keeps_its_bytes_and_is_no_message_of_the_node() {
        let short = send(&mut idle_pair().0, &heartbeat(0x0107));
        assert_eq!(short, *b"\x0d\xda\x22\x24\x91\x07\x01");
        assert_eq!(DriverMessage::read(&short), None);
        assert_eq!(DriverMessage::read(&short[..5]), None);
    }

    #[test]
    fn offer_keeps_its_bytes() {
        let mut receiver = [Peer::UNUSED];
        let offer = (1..4).find_map(|round| receive(&mut receiver, &heartbeat(round)).1);
        assert_eq!(offer.unwrap(), b"\x0d\xda\x22\x24\x91");
    }

    #[test]
    fn frame_that_differs_in_any_other_bit_is_sent_whole() {
        for bit in (0..36 * 8).chain(38 * 8..40 * 8) {
            let (mut sender, mut receiver) = idle_pair();
            let mut frame = heartbeat(5);
            frame[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(pass(&mut sender, &mut receiver, &frame), (40, true));
        }
    }

    #[test]
    fn receiver_that_holds_no_frame_or_another_loses_one_short_frame() {
        for held in [None, Some(heartbeat(1 << 16))] {
            let mut sender = idle_pair().0;
            let mut receiver = [Peer::UNUSED];
            held.inspect(|frame| drop(receive(&mut receiver, frame)));
            let passed = [5, 6].map(|round| pass(&mut sender, &mut receiver, &heartbeat(round)));
            assert_eq!(passed, [(7, false), (40, true)]);
        }
    }

    #[test]
    fn reverted_board_gets_whole_frames_after_its_pre_vote() {
        let mut sender = idle_pair().0;
        receive(&mut sender, &[0x11; 36]);
        assert_eq!(send(&mut sender, &heartbeat(5)), heartbeat(5));
    }

    #[test]
    fn peer_that_ignores_offers_gets_few() {
        let mut receiver = [Peer::UNUSED];
        let offers = (0..512).filter_map(|round| receive(&mut receiver, &heartbeat(round)).1);
        assert_eq!(offers.count(), 14);
    }
}
