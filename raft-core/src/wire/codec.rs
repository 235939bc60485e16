//! A two-way codec: a message's layout is written once, and the same code encodes and decodes it.
//!
//! Errors are recorded and checked at the end, so that no field needs its own error branch.
//!
//! A *round* is a numbered heartbeat, whose number followers echo.

use super::*;
use crate::message::Sender;
use crate::slices::copy;
use crate::types::{EntryId, GroupId, Incarnation, LogIndex, Round, Term, low_half};

/// The size of a frame's first fields: version and kind, flags, and the round's high bits. They are
/// written last, once they are known.
const TAG_BYTES: usize = 4;

/// Encodes or decodes one frame. Each method takes a field by `&mut`: it reads the field when
/// encoding, and overwrites it when decoding.
pub(super) struct Codec<'f, 'b> {
    pub(super) is_reading: bool,
    /// When decoding: the remaining input.
    input: &'f [u8],
    /// When encoding: the output buffer.
    output: &'b mut [u8],
    /// The frame's length so far, including bytes that did not fit.
    len: usize,
    /// The input ended early.
    pub(super) is_truncated: bool,
    /// When decoding, the flags not consumed yet. When encoding, the flags set so far.
    pub(super) flags: u8,
    /// Bits 32 to 47 of the round, which are stored in the header.
    round_high: u32,
}

/// Encodes a frame. `fields` writes everything after the header.
#[inline(always)]
pub(super) fn write<'f, 'b>(
    output: &'b mut [u8],
    version_kind: u8,
    mut sender: Sender,
    fields: impl FnOnce(&mut Codec<'f, 'b>),
) -> Result<&'b mut [u8], EncodeError> {
    let mut codec = Codec {
        is_reading: false,
        input: &[],
        output,
        len: TAG_BYTES,
        is_truncated: false,
        flags: 0,
        round_high: 0,
    };
    codec.sender(&mut sender);
    fields(&mut codec);
    let needed = codec.len;
    let too_small = EncodeError::BufferTooSmall { needed };
    let frame = codec.output.get_mut(..needed).ok_or(too_small)?;
    let [low, high, ..] = codec.round_high.to_le_bytes();
    let tag = frame.first_chunk_mut().ok_or(too_small)?;
    *tag = [version_kind, codec.flags, low, high];
    Ok(frame)
}

/// Decodes a frame's header. Returns version and kind, the sender, and a codec for the rest.
pub(super) fn read(frame: &[u8]) -> Result<(u8, Sender, Codec<'_, '_>), DecodeError> {
    if frame.len() < HEADER_BYTES {
        return Err(DecodeError::Truncated);
    }
    let (tag, input) = frame.split_first_chunk().ok_or(DecodeError::Truncated)?;
    let [version_kind, flags, low, high] = *tag;
    let mut codec = Codec {
        is_reading: true,
        input,
        output: &mut [],
        len: TAG_BYTES,
        is_truncated: false,
        flags,
        round_high: u32::from(u16::from_le_bytes([low, high])),
    };
    let mut sender = Sender::default();
    codec.sender(&mut sender);
    Ok((version_kind, sender, codec))
}

impl<'f> Codec<'f, '_> {
    /// Checks that decoding consumed exactly the frame and all its flags.
    pub(super) fn finish(&self, version_kind: u8) -> Result<(), DecodeError> {
        if self.flags != 0 {
            Err(DecodeError::UnknownKind(version_kind))
        } else if self.is_truncated {
            Err(DecodeError::Truncated)
        } else if !self.input.is_empty() {
            Err(DecodeError::TrailingBytes)
        } else {
            Ok(())
        }
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn bytes(&mut self, field: &mut [u8]) {
        if self.is_reading {
            match self.input.split_at_checked(field.len()) {
                Some((bytes, rest)) => {
                    self.input = rest;
                    // Cannot fail: the lengths are equal.
                    let _ = copy(field, bytes);
                }
                None => self.is_truncated = true,
            }
        } else {
            self.put(field);
        }
    }

    /// Encodes raw bytes. The decoder reads them with `take_bytes` or `rest`.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn put(&mut self, bytes: &[u8]) {
        let dest = self.output.get_mut(self.len..);
        if let Some(dest) = dest.and_then(|dest| dest.get_mut(..bytes.len())) {
            let _ = copy(dest, bytes);
        }
        self.skip(bytes.len());
    }

    /// Skips bytes that the caller fills in later.
    pub(super) const fn skip(&mut self, bytes: usize) {
        self.len = self.len.saturating_add(bytes);
    }

    /// Borrows the next `len` bytes of the input.
    pub(super) fn take_bytes(&mut self, len: usize) -> &'f [u8] {
        let (part, rest) = self.input.split_at_checked(len).unwrap_or_else(|| {
            self.is_truncated = true;
            (&[], &[])
        });
        self.input = rest;
        part
    }

    /// Borrows the remaining input.
    pub(super) fn rest(&mut self) -> &'f [u8] {
        core::mem::take(&mut self.input)
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn u32(&mut self, number: &mut u32) {
        let mut bytes = number.to_le_bytes();
        self.bytes(&mut bytes);
        *number = u32::from_le_bytes(bytes);
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn u64(&mut self, number: &mut u64) {
        let mut bytes = number.to_le_bytes();
        self.bytes(&mut bytes);
        *number = u64::from_le_bytes(bytes);
    }

    pub(super) fn index(&mut self, index: &mut LogIndex) {
        let mut number = index.value();
        self.u64(&mut number);
        *index = LogIndex::new(number);
    }

    fn term(&mut self, term: &mut Term) {
        let mut number = term.value();
        self.u32(&mut number);
        *term = Term::new(number);
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline(always))]
    pub(super) fn entry_id(&mut self, id: &mut EntryId) {
        self.term(&mut id.term);
        self.index(&mut id.index);
    }

    /// A round's low 32 bits go here, and the rest in the header.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline(always))]
    pub(super) fn round(&mut self, round: &mut Round) {
        let number = round.value();
        self.round_high |= low_half(number >> 32);
        let mut low = low_half(number);
        self.u32(&mut low);
        *round = Round::new((u64::from(self.round_high) << 32) | u64::from(low));
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn flag(&mut self, is_set: &mut bool, mask: u8) {
        if self.is_reading {
            *is_set = self.flags & mask != 0;
            self.flags &= !mask;
        } else if *is_set {
            self.flags |= mask;
        }
    }

    /// An optional field, marked by a flag. `initial` is the value to decode into.
    pub(super) fn option<'v, T>(
        &mut self,
        value: &'v mut Option<T>,
        mask: u8,
        initial: T,
    ) -> Option<&'v mut T> {
        let mut is_some = value.is_some();
        self.flag(&mut is_some, mask);
        is_some.then(|| value.get_or_insert(initial))
    }

    fn sender(&mut self, sender: &mut Sender) {
        let mut incarnation = sender.incarnation.value();
        self.u32(&mut incarnation);
        sender.incarnation = Incarnation::new(incarnation);
        let mut group = sender.group.value();
        self.u64(&mut group);
        sender.group = GroupId::new(group);
        self.term(&mut sender.term);
    }
}
