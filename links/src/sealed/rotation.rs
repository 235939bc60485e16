//! Changes the key of a running group, without sending the new key.
//!
//! Each node gets the new key out of band, and keeps using the old one, so it works with nodes that
//! have no other. Once one node *retires* the old key and sends under the new one, each node that
//! hears it does the same. Only a holder of the new key can cause that, and it is never undone, so
//! a replay does no harm.
//!
//! The sessions above know only the new key, and a [`Rotation`] seals their frames again with the
//! same nonce. Start numbers, message numbers and replay windows therefore continue across the
//! change, and no nonce repeats under either key. A frame that arrives under the old key exists
//! under the new one only in RAM.

use quorum::NodeId;

use super::cipher::{Cipher, Kind, OVERHEAD_BYTES, Route, Trailer};

/// Translates the frames below a [`Sealed`](super::Sealed) link with the new key, while the group
/// may still use the old one. It is sans-IO: the caller knows and stores whether that is retired.
pub struct Rotation {
    node: NodeId,
    new: Cipher,
    old: Cipher,
}

opaque!([] Rotation, "Rotation");

impl Rotation {
    /// The rotation of `node` between two different keys.
    pub fn new(node: NodeId, new_key: &[u8; 32], old_key: &[u8; 32]) -> Self {
        let (new, old) = (Cipher::new(new_key), Cipher::new(old_key));
        Self { node, new, old }
    }

    /// Seals an outgoing frame with the old key in place of the new one. Returns `false`, and
    /// leaves the frame, if it is not authentic.
    pub fn translate_outgoing(&self, to: NodeId, frame: &mut [u8]) -> bool {
        reseal([self.node, to], [&self.new, &self.old], frame).is_some()
    }

    /// Seals an incoming frame with the new key, and returns `true`, if it has the old one. Never
    /// send the result, and drop it if the old key is retired.
    pub fn translate_incoming(&self, from: NodeId, frame: &mut [u8]) -> bool {
        reseal([from, self.node], [&self.old, &self.new], frame).is_some()
    }

    /// Whether an incoming frame has the new key, which proves that the old one is retired. The
    /// frame stays the same.
    pub fn has_new_key(&self, from: NodeId, frame: &mut [u8]) -> bool {
        reseal([from, self.node], [&self.new, &self.new], frame).is_some()
    }

    /// A frame with the new key that says nothing else, for a peer that still uses the old one: a
    /// welcome whose numbers are all zero. Returns `None` if an id does not fit 32 bits.
    pub fn notice(&self, to: NodeId) -> Option<[u8; OVERHEAD_BYTES]> {
        let trailer = Trailer {
            from_start: 0,
            to_start: 0,
            number: 0,
            kind: Kind::Welcome,
        };
        let (route, mut frame) = (route([self.node, to])?, [0; OVERHEAD_BYTES]);
        self.new.seal(route, &trailer, &mut frame).map(|()| frame)
    }
}

fn route(ends: [NodeId; 2]) -> Option<Route> {
    let [from, to] = ends.map(|id| u32::try_from(id.value()).ok());
    Some(Route {
        from: from?,
        to: to?,
    })
}

/// The cipher checks the tag before it decrypts, so a frame with another key stays unchanged.
fn reseal(ends: [NodeId; 2], [from, to]: [&Cipher; 2], frame: &mut [u8]) -> Option<()> {
    let route = route(ends)?;
    let (trailer, _) = from.open(route, frame)?;
    to.seal(route, &trailer, frame)
}
