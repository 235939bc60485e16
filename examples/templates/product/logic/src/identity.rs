//! The page that makes a board a particular member of a particular group.
//!
//! ```text
//! "LID1" 4 | id 1 | first members, padded with zeros 7 | key 32 | CRC-32, little-endian 4
//! ```

use crate::{CRC, MEMBERS_MAX};

const MAGIC: &[u8; 4] = b"LID1";
/// The length of an encoded identity.
pub const BYTES: usize = 48;

/// A valid id, list of first members and key. It has no `Debug`, which would show the key.
pub struct Identity {
    id: u8,
    members: [u8; 7],
    key: [u8; 32],
}

impl Identity {
    /// A board that is not among `members` joins them. The error is a sentence for the operator.
    pub fn new(id: u8, members: &[u8], key: &[u8]) -> Result<Self, &'static str> {
        if !members.iter().chain([&id]).all(|id| (1..=254).contains(id)) {
            return Err("an id must be a number from 1 to 254");
        }
        // A sole first member would start a second group whenever it is erased.
        if !(2..=MEMBERS_MAX).contains(&members.len()) {
            return Err("list 2 to 5 first members, such as 1,2,3");
        }
        let mut padded = [0; 7];
        let sorted = &mut padded[..members.len()];
        for id in members {
            sorted[members.iter().filter(|other| *other < id).count()] = *id;
        }
        if sorted.contains(&0) {
            return Err("list each first member only once");
        }

        let is_random = |key: &[u8; 32]| !key.is_ascii() && *key != [key[0]; 32];
        let key = key.try_into().ok().filter(is_random);
        Ok(Self {
            id,
            members: padded,
            key: key.ok_or("the key must be 32 random bytes, as from `head -c 32 /dev/urandom`")?,
        })
    }

    pub fn id(&self) -> u8 {
        self.id
    }

    /// The first members, in ascending order.
    pub fn members(&self) -> &[u8] {
        without_padding(&self.members)
    }

    pub fn key(&self) -> &[u8; 32] {
        &self.key
    }

    pub fn encode(&self) -> [u8; BYTES] {
        let mut bytes = [0; BYTES];
        bytes[..4].copy_from_slice(MAGIC);
        bytes[4] = self.id;
        bytes[5..12].copy_from_slice(&self.members);
        bytes[12..44].copy_from_slice(&self.key);
        let checksum = CRC.checksum(&bytes[..44]);
        bytes[44..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Returns `None` if the page is blank, half written or damaged.
    pub fn decode(bytes: &[u8; BYTES]) -> Option<Self> {
        let identity = Self::new(bytes[4], without_padding(&bytes[5..12]), &bytes[12..44]).ok()?;
        (identity.encode() == *bytes).then_some(identity)
    }
}

fn without_padding(ids: &[u8]) -> &[u8] {
    ids.split(|id| *id == 0).next().unwrap_or_default()
}
