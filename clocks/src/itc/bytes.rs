//! The bit-level [`Canonical`] encoding of interval tree clocks. A [`Stamp`] has two binary trees:
//! an id tree with a `bool` in each leaf, and an event tree with a `u64` counter in each.
//!
//! A tree is encoded in preorder: a 1 bit for an inner node, and a 0 bit and a value for a leaf. In
//! the code, a leaf's `opens` is the number of inner nodes directly before it in that order. The
//! shape shows where a tree ends, so it needs no length. The last byte is padded with zeros.
//!
//! In an id tree, a value is one bit. In an event tree it is the zigzag-encoded difference from the
//! previous leaf, as a varint: groups of four bits, least significant first, each after a
//! continuation bit.

use core::mem;

use super::tree::{Decoder, Tree};
use super::{Events, Stamp};
use crate::{BufferTooSmall, Canonical, DecodeError};

/// The number of value bits in each group of a varint.
const GROUP_BITS: u32 = 4;
/// The bit of a group that says that another group follows.
const CONTINUATION: u8 = 1 << GROUP_BITS;

/// The value of a leaf, which is encoded relative to that of the `previous` leaf.
trait Value: Copy + Default + PartialEq {
    /// The maximum length of an encoded value, in bits.
    const BITS_MAX: usize;

    fn put(self, previous: Self, bits: &mut Writer<'_>) -> Result<(), BufferTooSmall>;
    fn take(previous: Self, bits: &mut Reader<'_>) -> Result<Self, DecodeError>;
}

impl Value for bool {
    const BITS_MAX: usize = 1;

    fn put(self, _: Self, bits: &mut Writer<'_>) -> Result<(), BufferTooSmall> {
        bits.put(u8::from(self), 1)
    }

    fn take(_: Self, bits: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(bits.take(1)? == 1)
    }
}

/// Counters are delta-encoded, because members that communicate have similar counters.
impl Value for u64 {
    /// 16 groups of 5 bits.
    const BITS_MAX: usize = 80;

    fn put(self, previous: Self, bits: &mut Writer<'_>) -> Result<(), BufferTooSmall> {
        // Zigzag-encode the wrapping difference: 0, -1, 1, -2, 2, ... become 0, 1, 2, 3, 4, ...
        let difference = self.wrapping_sub(previous);
        let mut number = (difference << 1) ^ 0_u64.wrapping_sub(difference >> 63);
        loop {
            let [.., lowest] = number.to_be_bytes();
            let group = lowest & (CONTINUATION - 1);
            number >>= GROUP_BITS;
            if number == 0 {
                return bits.put(group, GROUP_BITS + 1);
            }
            bits.put(group | CONTINUATION, GROUP_BITS + 1)?;
        }
    }

    fn take(previous: Self, bits: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut number = 0_u64;
        let mut shift = 0;
        loop {
            let group = bits.take(GROUP_BITS + 1)?;
            let digit = u64::from(group & (CONTINUATION - 1));
            number |= digit.checked_shl(shift).ok_or(DecodeError::NotCanonical)?;
            if group & CONTINUATION == 0 {
                // A leading zero group is an overlong encoding.
                if digit == 0 && shift > 0 {
                    return Err(DecodeError::NotCanonical);
                }
                // Undo the zigzag encoding.
                let difference = (number >> 1) ^ 0_u64.wrapping_sub(number & 1);
                return Ok(previous.wrapping_add(difference));
            }
            shift = shift.saturating_add(GROUP_BITS);
        }
    }
}

impl<V: Value, const LEAVES: usize> Canonical for Tree<V, LEAVES> {
    /// Each leaf takes a 0 bit and its value, and each of the `LEAVES - 1` inner nodes a 1 bit.
    const LEN_MAX: usize = (LEAVES * (2 + V::BITS_MAX) - 1).div_ceil(8);

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let mut bits = Writer::new(buffer);
        let mut previous = V::default();
        for (opens, value) in self.leaves() {
            for _ in 0..opens {
                bits.put(1, 1)?;
            }
            bits.put(0, 1)?;
            value.put(previous, &mut bits)?;
            previous = value;
        }
        bits.finish()
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let mut bits = Reader::new(bytes);
        let mut tree = Decoder::new();
        let mut previous = V::default();
        while !tree.is_complete() {
            let mut opens = 0_u8;
            while bits.take(1)? == 1 {
                opens = opens.checked_add(1).ok_or(DecodeError::Capacity)?;
            }
            previous = V::take(previous, &mut bits)?;
            tree.push(opens, previous)?;
        }
        Ok((tree.finish()?, bits.finish()?))
    }
}

/// The encoding takes two bytes for a member that has heard from no other, and usually one or two
/// more per leaf.
impl<const LEAVES: usize> Canonical for Events<LEAVES> {
    const LEN_MAX: usize = Tree::<u64, LEAVES>::LEN_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.0.put(buffer)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (events, rest) = Canonical::take(bytes)?;
        Ok((Self(events), rest))
    }
}

/// Encodes the id tree and then the event tree.
impl<const LEAVES: usize> Canonical for Stamp<LEAVES> {
    const LEN_MAX: usize = Tree::<bool, LEAVES>::LEN_MAX + Events::<LEAVES>::LEN_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.events.put(self.id.put(buffer)?)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (id, rest) = Canonical::take(bytes)?;
        let (events, rest) = Canonical::take(rest)?;
        let stamp = Self::from_parts(id, events).ok_or(DecodeError::NotCanonical)?;
        Ok((stamp, rest))
    }
}

/// Writes bits, starting at the most significant bit of each byte.
struct Writer<'a> {
    rest: &'a mut [u8],
    /// A bit buffer. Its low `pending_bits` bits, fewer than eight, are not written yet.
    pending: u16,
    pending_bits: u32,
}

impl<'a> Writer<'a> {
    fn new(rest: &'a mut [u8]) -> Self {
        Self {
            rest,
            pending: 0,
            pending_bits: 0,
        }
    }

    /// Writes the low `count` bits of `bits`, at most eight. Its other bits must be zero.
    #[inline]
    fn put(&mut self, bits: u8, count: u32) -> Result<(), BufferTooSmall> {
        self.pending = (self.pending << count) | u16::from(bits);
        self.pending_bits = self.pending_bits.saturating_add(count);

        // Write out a complete byte, if there is one. `left_over` bits then remain in the buffer.
        if let Some(left_over) = self.pending_bits.checked_sub(8) {
            let (slot, rest) = mem::take(&mut self.rest)
                .split_first_mut()
                .ok_or(BufferTooSmall)?;
            [_, *slot] = (self.pending >> left_over).to_be_bytes();
            self.rest = rest;
            self.pending_bits = left_over;
        }
        Ok(())
    }

    /// Pads the last byte with zeros, and returns the unused rest of the buffer.
    fn finish(mut self) -> Result<&'a mut [u8], BufferTooSmall> {
        if self.pending_bits > 0 {
            self.put(0, 8_u32.saturating_sub(self.pending_bits))?;
        }
        Ok(self.rest)
    }
}

/// Reads the bits that a [`Writer`] wrote.
struct Reader<'a> {
    rest: &'a [u8],
    /// A bit buffer. Its low `pending_bits` bits have not been returned yet.
    pending: u16,
    pending_bits: u32,
}

impl<'a> Reader<'a> {
    fn new(rest: &'a [u8]) -> Self {
        Self {
            rest,
            pending: 0,
            pending_bits: 0,
        }
    }

    /// The next `count` bits, at most eight.
    #[inline]
    fn take(&mut self, count: u32) -> Result<u8, DecodeError> {
        if self.pending_bits < count {
            let (byte, rest) = self.rest.split_first().ok_or(DecodeError::TooShort)?;
            self.pending = (self.pending << 8) | u16::from(*byte);
            self.pending_bits = self.pending_bits.saturating_add(8);
            self.rest = rest;
        }
        self.pending_bits = self.pending_bits.saturating_sub(count);
        let [_, bits] = (self.pending >> self.pending_bits).to_be_bytes();
        Ok(bits & !(u8::MAX << count))
    }

    /// Checks that the padding is zero, and returns the remaining bytes.
    fn finish(mut self) -> Result<&'a [u8], DecodeError> {
        match self.take(self.pending_bits)? {
            0 => Ok(self.rest),
            _ => Err(DecodeError::NotCanonical),
        }
    }
}
