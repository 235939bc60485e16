//! Changes the key of a running group, without sending the new key.
//!
//! Each node gets the new key out of band, and keeps using the old one, so it can still talk to
//! nodes that have only the old key. Once one node *retires* the old key and sends under the new
//! one, each node that receives such a frame does the same. Only a holder of the new key can cause
//! the retirement, and it is never undone, so a replay does no harm.
//!
//! The sealed link knows only the new key. A [`Rotation`] sits below it, and seals its frames again
//! under the other key with the same nonce. Start numbers, message numbers and replay windows
//! therefore continue across the change, and no nonce repeats under either key. A frame that
//! arrives under the old key exists under the new one only in RAM.

use quorum::NodeId;

use super::cipher::{Cipher, Kind, OVERHEAD_BYTES, Route, Trailer};

/// Translates frames between the two keys. It sits below a [`Sealed`](super::Sealed) link that has
/// the new key, while the group may still use the old one. It is sans-IO: the caller knows and
/// stores whether the old key is retired.
pub struct Rotation {
    node: NodeId,
    new: Cipher,
    old: Cipher,
}

opaque!([] Rotation, "Rotation");

impl Rotation {
    /// Creates the rotation for `node`. The two keys must differ.
    pub fn new(node: NodeId, new_key: &[u8; 32], old_key: &[u8; 32]) -> Self {
        let new = Cipher::new(new_key);
        let old = Cipher::new(old_key);
        Self { node, new, old }
    }

    /// Seals an outgoing frame with the old key in place of the new one. Returns `false`, and
    /// leaves the frame unchanged, if it is not authentic.
    pub fn translate_outgoing(&self, to: NodeId, frame: &mut [u8]) -> bool {
        reseal([self.node, to], [&self.new, &self.old], frame).is_some()
    }

    /// If an incoming frame is sealed with the old key, seals it with the new one and returns
    /// `true`. Never send the result, and drop it if the old key is retired.
    pub fn translate_incoming(&self, from: NodeId, frame: &mut [u8]) -> bool {
        reseal([from, self.node], [&self.old, &self.new], frame).is_some()
    }

    /// Whether an incoming frame has the new key, which proves that the old one is retired. The
    /// frame stays the same.
    pub fn has_new_key(&self, from: NodeId, frame: &mut [u8]) -> bool {
        reseal([from, self.node], [&self.new, &self.new], frame).is_some()
    }

    /// Returns a frame that only tells a peer that the old key is retired, or `None` if an id does
    /// not fit 32 bits. It is a handshake frame under the new key whose numbers are all zero, so it
    /// changes no session.
    pub fn notice(&self, to: NodeId) -> Option<[u8; OVERHEAD_BYTES]> {
        let trailer = Trailer {
            from_start: 0,
            to_start: 0,
            number: 0,
            kind: Kind::Welcome,
        };
        let route = route([self.node, to])?;
        let mut frame = [0; OVERHEAD_BYTES];
        self.new.seal(route, &trailer, &mut frame).map(|()| frame)
    }
}

/// Converts the ids of the sender and the receiver. Returns `None` if one does not fit 32 bits.
fn route(ends: [NodeId; 2]) -> Option<Route> {
    let [from, to] = ends.map(|id| u32::try_from(id.value()).ok());
    Some(Route {
        from: from?,
        to: to?,
    })
}

/// Opens a frame with one cipher, and seals it with the other. Returns `None` if it does not open.
/// The tag is checked before anything is decrypted, so a frame with another key stays unchanged.
fn reseal(ends: [NodeId; 2], [opener, sealer]: [&Cipher; 2], frame: &mut [u8]) -> Option<()> {
    let route = route(ends)?;
    let (trailer, _) = opener.open(route, frame)?;
    sealer.seal(route, &trailer, frame)
}
