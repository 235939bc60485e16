//! The hash slots of Redis Cluster.
//!
//! Redis Cluster hashes each key to one of 16,384 slots, and assigns slots to nodes. A client that
//! computes the slot can send its command straight to the right node.

use super::crc16::crc16;

/// The number of slots in every Redis Cluster.
pub const SLOTS: u16 = 16_384;

/// The slot of a key, below [`SLOTS`], as `CLUSTER KEYSLOT` gives it.
///
/// If the key has a [`hash_tag`], only the tag is hashed, so related keys can share a slot.
///
/// ```
/// use hashring::interop::redis::slot;
///
/// assert_eq!(slot(b"foo"), 12_182);
/// assert_eq!(slot(b"{user:7}:cart"), slot(b"{user:7}:orders"));
/// ```
#[doc(alias("keyslot", "crc16"))]
#[must_use]
pub fn slot(key: &[u8]) -> u16 {
    crc16(hash_tag(key).unwrap_or(key)) % SLOTS
}

/// The bytes between the key's first `{` and the next `}`, unless they are empty.
#[must_use]
pub fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    // Most keys have no tag, and `contains` compares whole words. A board saves that code.
    if cfg!(target_pointer_width = "64") && !key.contains(&b'{') {
        return None;
    }
    let mut bytes = key.iter();
    bytes.find(|byte| **byte == b'{')?;
    let rest = bytes.as_slice();
    let close = bytes.position(|byte| *byte == b'}')?;
    rest.get(..close).filter(|tag| !tag.is_empty())
}
