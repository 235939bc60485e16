//! The wire format of range-based set reconciliation; `docs/WIRE.md` has the table.
//!
//! The initiating `Session` sends a *question*, and the responder returns an *answer*. Both frames
//! have a header, a first key and a sequence of adjacent key ranges. Each range is encoded as a
//! *claim* (the sender's statement about its keys there) and the key at which the range ends. So a
//! frame can stop after any range, and a full buffer needs no special case.

use super::key::{Key, Range, is_before, shared_len};
use super::{Malformed, Summary};

/// The first byte of a question. It has the format's version in its high four bits, and the kind in
/// its low four.
pub(super) const QUESTION: u8 = 0x10;
/// The first byte of an answer.
pub(super) const ANSWER: u8 = 0x11;
/// Set in the tag byte of a range without an upper bound. No end key follows then.
const ENDLESS: u8 = 0x80;
/// The kind (1 byte), the ticket (4) and the room (1).
const HEADER_LEN: usize = 6;

/// The size of the smallest usable frame buffer: the header, two keys with two length bytes each,
/// and one summary (16 bytes) with its tag.
pub(super) const fn len_min(key_len: usize) -> usize {
    HEADER_LEN + 2 * (2 + key_len) + 17
}

/// Whether a frame is for [`answer`](super::answer()). Any other is for
/// [`Session::handle_frame`](super::Session::handle_frame).
#[must_use]
pub fn is_question(frame: &[u8]) -> bool {
    frame.first() == Some(&QUESTION)
}

/// The fixed-size start of a frame.
#[derive(Clone, Copy)]
pub(super) struct Header {
    /// `QUESTION` or `ANSWER`.
    pub(super) kind: u8,
    /// The request id, which an answer echoes.
    pub(super) ticket: u32,
    /// How many keys the initiator has room for in one list.
    pub(super) room: u8,
}

/// The sender's statement about one range of a frame.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Claim {
    /// No information. It bridges a gap between ranges, or marks a range that was not answered.
    Open,
    /// The sender has no key in the range.
    Empty,
    /// The summary of the sender's keys.
    Summary(Summary),
    /// The sender has only the range's first key, with this digest.
    Only(u64),
    /// Both sides have the same keys and digests.
    Same,
    /// Both sides agree, except that the initiator lacks the first key.
    Missing,
    /// Both sides agree, except for the digest of the first key.
    Changed,
}

impl Claim {
    /// The claim for a range with this summary. An empty range has a shorter encoding.
    pub(super) fn of(summary: Summary) -> Self {
        if summary == Summary::EMPTY {
            Self::Empty
        } else {
            Self::Summary(summary)
        }
    }
}

/// Encodes a frame, one range at a time.
pub(super) struct Writer<'a, const KEY: usize> {
    buffer: &'a mut [u8],
    /// The length of the frame so far. It may run past the buffer while a range is written.
    len: usize,
    /// Where the next range begins.
    at: Key<KEY>,
    /// A range did not fit, so no later one may follow.
    pub(super) is_full: bool,
}

impl<'a, const KEY: usize> Writer<'a, KEY> {
    /// Writes the header, and the key `from` at which the first range begins. `buffer` must have at
    /// least [`len_min`] bytes, so that the first range always fits.
    pub(super) fn new(buffer: &'a mut [u8], header: Header, from: &Key<KEY>) -> Self {
        let mut writer = Self {
            buffer,
            len: 0,
            at: Key::FIRST,
            is_full: false,
        };
        let [a, b, c, d] = header.ticket.to_be_bytes();
        writer.put(&[header.kind, a, b, c, d, header.room]);
        writer.put_key(from);
        writer
    }

    /// Appends the range from the end of the previous one up to `until`, or sets `is_full` if it
    /// does not fit. A range of zero width is left out.
    pub(super) fn push(&mut self, claim: &Claim, until: Option<&Key<KEY>>) {
        if self.is_full || !is_before(&self.at, until.map(|until| &**until)) {
            return;
        }
        let (tag, numbers): (u8, &[u64]) = match claim {
            Claim::Open => (0, &[]),
            Claim::Empty => (1, &[]),
            Claim::Summary(summary) => (2, &[summary.sum, summary.weighted]),
            Claim::Only(digest) => (3, &[*digest]),
            Claim::Same => (4, &[]),
            Claim::Missing => (5, &[]),
            Claim::Changed => (6, &[]),
        };

        // Write the whole range, and roll it back if it has run past the buffer.
        let len_before = self.len;
        self.put(&[if until.is_some() { tag } else { tag | ENDLESS }]);
        for number in numbers {
            self.put(&number.to_be_bytes());
        }
        if let Some(until) = until {
            self.put_key(until);
        }
        if self.len > self.buffer.len() {
            self.len = len_before;
            self.is_full = true;
        }
    }

    /// How many bytes are free.
    pub(super) fn room(&self) -> usize {
        self.buffer.len().saturating_sub(self.len)
    }

    pub(super) fn finish(self) -> &'a [u8] {
        self.buffer.get(..self.len).unwrap_or(&[])
    }

    /// Writes a key with prefix compression: the number of bytes shared with the previous key, the
    /// number of remaining bytes, and those bytes.
    fn put_key(&mut self, key: &Key<KEY>) {
        let shared = shared_len(&self.at, key);
        let rest = key.get(shared..).unwrap_or(&[]);
        self.put(&[shared, rest.len()].map(|len| u8::try_from(len).unwrap_or(u8::MAX)));
        self.put(rest);
        self.at = *key;
    }

    /// Appends bytes. Those beyond the buffer are dropped, but still counted in `len`.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    fn put(&mut self, bytes: &[u8]) {
        for byte in bytes {
            if let Some(target) = self.buffer.get_mut(self.len) {
                *target = *byte;
            }
            self.len = self.len.saturating_add(1);
        }
    }
}

/// Validates a whole frame of the `expected` kind, and returns its header. Callers check before
/// they read, so that a damaged frame is never partly applied.
pub(super) fn check<const KEY: usize>(frame: &[u8], expected: u8) -> Result<Header, Malformed> {
    let &[kind, a, b, c, d, room] = frame.first_chunk().ok_or(Malformed)?;
    let mut reader = Reader::<KEY>::new(frame);
    loop {
        let claim = reader.next().ok_or(Malformed)?;
        let is_valid_in_question = matches!(claim, Claim::Open | Claim::Empty | Claim::Summary(_));
        if kind != expected || (kind == QUESTION && !is_valid_in_question) {
            return Err(Malformed);
        }
        if reader.rest.is_empty() {
            let ticket = u32::from_be_bytes([a, b, c, d]);
            return Ok(Header { kind, ticket, room });
        }
    }
}

/// Decodes a frame, one range at a time.
pub(super) struct Reader<'a, const KEY: usize> {
    /// The bytes that have not been read yet.
    rest: &'a [u8],
    /// The latest range read. Initially it is an empty range at the first key.
    pub(super) range: Range<KEY>,
}

impl<'a, const KEY: usize> Reader<'a, KEY> {
    /// Skips the header and reads the first key. If that key is damaged, the reader yields no
    /// ranges.
    pub(super) fn new(frame: &'a [u8]) -> Self {
        let mut reader = Self {
            rest: frame.get(HEADER_LEN..).unwrap_or(&[]),
            range: Range::ALL,
        };
        reader.range.until = reader.take_key();
        reader.range.from = reader.range.until.unwrap_or(Key::FIRST);
        reader
    }

    /// Advances `range` and returns its claim, or `None` at the end of the frame or if it is
    /// damaged.
    pub(super) fn next(&mut self) -> Option<Claim> {
        self.range.from = self.range.until?;
        let (tag, rest) = self.rest.split_first()?;
        self.rest = rest;
        let claim = match tag & !ENDLESS {
            0 => Claim::Open,
            1 => Claim::Empty,
            2 => Claim::Summary(Summary {
                sum: self.take_number()?,
                weighted: self.take_number()?,
            }),
            3 => Claim::Only(self.take_number()?),
            4 => Claim::Same,
            5 => Claim::Missing,
            6 => Claim::Changed,
            _ => return None,
        };
        self.range.until = match tag & ENDLESS {
            0 => Some(self.take_key()?),
            _ => None,
        };
        // A valid frame has no empty or reversed range.
        is_before(&self.range.from, self.range.end()).then_some(claim)
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    fn take_number(&mut self) -> Option<u64> {
        let (bytes, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(u64::from_be_bytes(*bytes))
    }

    /// Reads a key that is prefix-compressed against the start of the current range.
    fn take_key(&mut self) -> Option<Key<KEY>> {
        let (&[shared, len], rest) = self.rest.split_first_chunk()?;
        let (suffix, rest) = rest.split_at_checked(usize::from(len))?;
        self.rest = rest;
        Key::joined(self.range.from.get(..usize::from(shared))?, suffix)
    }
}
