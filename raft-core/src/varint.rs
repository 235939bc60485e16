//! Varints in postcard's format, for record headers and configurations.
//!
//! This is written by hand because it takes a tenth of postcard's instructions and half of its
//! code, and the compiler can see that it never panics. A varint holds seven bits per byte, low
//! bits first.

use quorum::NodeId;

use crate::types::{EntryId, Identity, Incarnation, LogIndex, Term};

/// Writes into a buffer. Bytes that do not fit are still counted.
pub(crate) struct VarintWriter<'s> {
    bytes: &'s mut [u8],
    len: usize,
}

impl<'s> VarintWriter<'s> {
    pub(crate) const fn new(bytes: &'s mut [u8]) -> Self {
        VarintWriter { bytes, len: 0 }
    }

    /// The total length, including bytes that did not fit.
    pub(crate) const fn needed(&self) -> usize {
        self.len
    }

    /// The bytes written, or `None` if they did not all fit.
    pub(crate) fn into_bytes(self) -> Option<&'s [u8]> {
        self.bytes.get(..self.len)
    }

    pub(crate) fn byte(&mut self, byte: u8) {
        if let Some(dest) = self.bytes.get_mut(self.len) {
            *dest = byte;
        }
        self.len += 1;
    }

    pub(crate) fn number(&mut self, number: u64) {
        let [low, ..] = number.to_le_bytes();
        match number {
            0..0x80 => self.byte(low),
            0x80.. => self.multi_byte(number),
        }
    }

    /// Writes a number that needs more than one byte.
    fn multi_byte(&mut self, mut number: u64) {
        while number >= 0x80 {
            let [low, ..] = number.to_le_bytes();
            self.byte(low | 0x80);
            number >>= 7;
        }
        let [low, ..] = number.to_le_bytes();
        self.byte(low);
    }

    pub(crate) fn identity(&mut self, identity: Identity) {
        self.number(identity.node.value());
        self.number(u64::from(identity.incarnation.value()));
    }

    pub(crate) fn entry_id(&mut self, id: EntryId) {
        self.number(id.index.value());
        self.number(u64::from(id.term.value()));
    }
}

/// Reads from a buffer. Methods return `None` if the input ends early or a value overflows its
/// type.
pub(crate) struct VarintReader<'s>(pub(crate) &'s [u8]);

impl<'s> VarintReader<'s> {
    pub(crate) fn byte(&mut self) -> Option<u8> {
        let (byte, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*byte)
    }

    pub(crate) fn flag(&mut self) -> Option<bool> {
        match self.byte()? {
            0 => Some(false),
            1 => Some(true),
            2.. => None,
        }
    }

    pub(crate) fn number(&mut self) -> Option<u64> {
        let mut byte = self.byte()?;
        let (mut number, mut shift) = (u64::from(byte & 0x7f), 0);
        while byte >= 0x80 {
            byte = self.byte()?;
            shift += 7;
            let low_bits = u64::from(byte & 0x7f);
            let shifted = low_bits.checked_shl(shift)?;
            // Bits were shifted out, so the value does not fit in a `u64`.
            if shifted >> shift != low_bits {
                return None;
            }
            number |= shifted;
        }
        Some(number)
    }

    /// Reads a varint that must fit in a `u32`.
    pub(crate) fn u32(&mut self) -> Option<u32> {
        u32::try_from(self.number()?).ok()
    }

    pub(crate) fn identity(&mut self) -> Option<Identity> {
        let node = NodeId::new(self.number()?);
        Some(Identity::new(node, Incarnation::new(self.u32()?)))
    }

    pub(crate) fn index(&mut self) -> Option<LogIndex> {
        self.number().map(LogIndex::new)
    }

    pub(crate) fn term(&mut self) -> Option<Term> {
        self.u32().map(Term::new)
    }
}
