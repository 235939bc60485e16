//! The header of an image, and the checksum that `cargo stage` appends to an update.
//!
//! The header is four little-endian words at [`HEADER`]: [`MAGIC`] and the fields of [`Header`].

use embedded_storage::nor_flash::ReadNorFlash;

use crate::CRC;
use crate::layout::HEADER;

/// Give each of your products its own, so that none takes the image of another.
pub const MAGIC: u32 = u32::from_le_bytes(*b"LAMP");

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// A board takes only an image with a higher release than its own.
    pub release: u32,
    /// `StateMachine::VERSION`.
    pub state_version: u8,
    /// The length of the image, without the checksum.
    pub bytes: u32,
}

impl Header {
    pub fn decode(header: &[u8]) -> Option<Self> {
        let words: [[u8; 4]; 4] = header.as_chunks().0.try_into().ok()?;
        let [MAGIC, release, state_version, bytes] = words.map(u32::from_le_bytes) else {
            return None;
        };
        Some(Self {
            release,
            state_version: state_version.try_into().ok()?,
            bytes,
        })
    }

    /// The header of the image that starts at this offset of a slot.
    pub(crate) fn read(slot: &mut impl ReadNorFlash, offset: u32) -> Option<Self> {
        let mut header = [0; 16];
        slot.read(offset + HEADER.start, &mut header).ok()?;
        Self::decode(&header)
    }

    /// Whether the slot holds all of this image, followed by its checksum.
    pub(crate) fn is_whole(&self, slot: &mut impl ReadNorFlash) -> bool {
        let mut digest = CRC.digest();
        let mut buffer = [0; 256];
        for offset in (0..self.bytes).step_by(buffer.len()) {
            let chunk = &mut buffer[..(self.bytes - offset).min(256) as usize];
            if slot.read(offset, chunk).is_err() {
                return false;
            }
            digest.update(chunk);
        }
        let mut stored = [0; 4];
        slot.read(self.bytes, &mut stored).is_ok() && stored == digest.finalize().to_le_bytes()
    }
}
