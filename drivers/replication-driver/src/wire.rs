//! Version 1 of the messages and the stored records. `WIRE.md` specifies them.
//!
//! An *entry* is one write to one key. A *request* asks a peer for the entries that the sender's
//! version vector does not cover, and a *delta* answers it with as many as fit. A stored *record*
//! holds entries in the same encoding, or the start number of the sealed link. Fixed-size numbers
//! are little-endian, and Lamport times are in LEB128.

use core::iter;

use crate::RestoreError;

/// The length of the longest message. A buffer for receiving needs that many bytes.
pub const MESSAGE_BYTES_MAX: usize = 128;
/// The largest `VALUE`: one entry must fit into a message.
pub const VALUE_BYTES_MAX: usize = MESSAGE_BYTES_MAX - HEADER_BYTES - ENTRY_OVERHEAD_BYTES_MAX;

/// A message's header: the version (1), the kind (1), the group (4), the digest (8) and the serial
/// number (1).
pub(crate) const HEADER_BYTES: usize = 15;
/// The bytes of an entry besides its value: the key, the writer, the longest time and the length.
pub(crate) const ENTRY_OVERHEAD_BYTES_MAX: usize = 13;
/// The header of a record of settings: `RECORD_MARK` (1), the version (1) and the group (4).
const RECORD_HEADER_BYTES: usize = 6;
const VERSION: u8 = 1;
/// The first byte of a record of settings.
const RECORD_MARK: u8 = b'S';
/// The first byte of the record of a start number.
const START_MARK: u8 = b'N';
/// The record of a start number: `START_MARK` (1), the version (1) and the number (4).
pub(crate) const START_RECORD_BYTES: usize = 6;

/// The length of the buffer that a [`Runner`](crate::Runner) or
/// [`Replica::snapshot`](crate::Replica::snapshot) needs for these `KEYS` and `VALUE`.
#[must_use]
pub const fn buffer_bytes(keys: usize, value_bytes: usize) -> usize {
    let entry = value_bytes.saturating_add(ENTRY_OVERHEAD_BYTES_MAX);
    let snapshot = entry
        .saturating_mul(keys)
        .saturating_add(RECORD_HEADER_BYTES);
    if snapshot > MESSAGE_BYTES_MAX {
        snapshot
    } else {
        MESSAGE_BYTES_MAX
    }
}

/// One write. The value of a removal is `None`.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    pub(crate) key: u8,
    /// The id of the device that made the write.
    pub(crate) writer: u8,
    /// The Lamport time of the write, at least 1.
    pub(crate) time: u64,
    pub(crate) value: Option<&'a [u8]>,
}

/// The position of an entry in the order in which entries are sent: by time, and then by key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Cursor {
    /// The time as big-endian bytes, which compare like the number and need no alignment.
    time: [u8; 8],
    key: u8,
}

impl Cursor {
    /// Precedes every entry, because times start at 1.
    pub(crate) const START: Self = Self::new(0, 0);

    const fn new(time: u64, key: u8) -> Self {
        let time = time.to_be_bytes();
        Self { time, key }
    }
}

impl Entry<'_> {
    pub(crate) fn cursor(&self) -> Cursor {
        Cursor::new(self.time, self.key)
    }
}

/// The type of a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Asks for the entries that the sender lacks.
    Request = 0,
    /// Answers a request with some of those entries. The sender has more.
    Delta = 1,
    /// Answers a request with all remaining entries.
    LastDelta = 2,
}

/// The fields with which every message begins, after the version.
#[derive(Clone, Copy)]
pub(crate) struct Header {
    pub(crate) kind: Kind,
    pub(crate) group: u32,
    /// The digest of the sender's map.
    pub(crate) digest: u64,
    /// Matches a delta with its request.
    pub(crate) serial: u8,
}

/// The part of a message after the header. A request asks for the entries beyond `after` that its
/// version vector does not cover.
#[derive(Clone, Copy)]
pub(crate) enum Body<'a> {
    Request { after: Cursor, vector: Reader<'a> },
    Delta { entries: Reader<'a> },
}

/// Decodes a message. Returns `None` if any part of it is malformed.
pub(crate) fn decode(message: &[u8]) -> Option<(Header, Body<'_>)> {
    let mut reader = Reader(message);
    let kind = match reader.array()? {
        [VERSION, 0] => Kind::Request,
        [VERSION, 1] => Kind::Delta,
        [VERSION, 2] => Kind::LastDelta,
        _ => return None,
    };
    let header = Header {
        kind,
        group: u32::from_le_bytes(reader.array()?),
        digest: u64::from_le_bytes(reader.array()?),
        serial: reader.byte()?,
    };

    let body = if kind == Kind::Request {
        let (key, time) = reader.byte_and_time()?;
        let after = Cursor::new(time, key);
        let vector = reader.validated(Reader::byte_and_time)?;
        Body::Request { after, vector }
    } else {
        let entries = reader.validated(Reader::entry)?;
        Body::Delta { entries }
    };
    (message.len() <= MESSAGE_BYTES_MAX).then_some((header, body))
}

/// Validates a stored record of settings, and returns a reader of its entries.
pub(crate) fn decode_record(record: &[u8], own_group: u32) -> Result<Reader<'_>, RestoreError> {
    let mut reader = Reader(record);
    let Some([RECORD_MARK, VERSION, group @ ..]) = reader.array::<RECORD_HEADER_BYTES>() else {
        return Err(RestoreError::Unreadable);
    };
    let entries = reader
        .validated(Reader::entry)
        .ok_or(RestoreError::Unreadable)?;
    let group = u32::from_le_bytes(group);
    if group != own_group {
        return Err(RestoreError::ForeignGroup { group });
    }
    Ok(entries)
}

/// Encodes the record of a sealed link's start number.
pub(crate) fn encode_start(number: u32) -> [u8; START_RECORD_BYTES] {
    let [a, b, c, d] = number.to_le_bytes();
    [START_MARK, VERSION, a, b, c, d]
}

/// Decodes the record of a start number. Returns `None` for any other record.
pub(crate) fn decode_start(record: &[u8]) -> Option<u32> {
    let [START_MARK, VERSION, a, b, c, d] = *record else {
        return None;
    };
    Some(u32::from_le_bytes([a, b, c, d]))
}

/// A cursor over the bytes that are left to read. One that `decode` or `decode_record` returns
/// holds a validated list: either entries, or the elements of a version vector.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*array)
    }

    fn byte(&mut self) -> Option<u8> {
        self.array().map(u8::from_le_bytes)
    }

    /// Reads one byte, which is a key or a writer, and then a time in LEB128.
    fn byte_and_time(&mut self) -> Option<(u8, u64)> {
        let first = self.byte()?;
        let mut time = 0;
        for position in 0..10 {
            // Nine bytes hold 63 bits, so the tenth may have only its lowest bit set.
            let byte = self.byte().filter(|byte| position < 9 || *byte <= 1)?;
            time |= u64::from(byte & 0x7f).wrapping_shl(7 * position);
            if byte < 0x80 {
                return Some((first, time));
            }
        }
        None
    }

    fn entry(&mut self) -> Option<Entry<'a>> {
        let key = self.byte()?;
        let (writer, time) = self.byte_and_time().filter(|(_, time)| *time > 0)?;

        // The next byte is 0 for a removal, and otherwise the value's length plus 1.
        let mut value = None;
        if let Some(len) = self.byte()?.checked_sub(1) {
            let (bytes, rest) = self.0.split_at_checked(len.into())?;
            value = Some(bytes);
            self.0 = rest;
        }
        Some(Entry {
            key,
            writer,
            time,
            value,
        })
    }

    /// Returns this reader unchanged, if `item` can parse its bytes with nothing left over.
    fn validated<T>(self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Self> {
        let mut rest = self;
        while !rest.0.is_empty() {
            item(&mut rest)?;
        }
        Some(self)
    }

    pub(crate) fn entries(mut self) -> impl Iterator<Item = Entry<'a>> {
        iter::from_fn(move || self.entry())
    }

    /// Whether this version vector includes the entry.
    pub(crate) fn covers(mut self, entry: &Entry<'_>) -> bool {
        let mut versions = iter::from_fn(|| self.byte_and_time());
        versions.any(|(writer, time)| writer == entry.writer && time >= entry.time)
    }
}

/// Fills a buffer. An item that does not fit is left out whole.
pub(crate) struct Writer<'a> {
    buffer: &'a mut [u8],
    len: usize,
}

impl<'a> Writer<'a> {
    /// Starts a message of at most `bytes_max`, with room for its header.
    pub(crate) fn message(buffer: &'a mut [u8], bytes_max: usize) -> Self {
        let end = bytes_max.min(buffer.len());
        let buffer = buffer.get_mut(..end).unwrap_or_default();
        let len = HEADER_BYTES;
        Self { buffer, len }
    }

    /// Starts a record. The buffer has room for its header.
    pub(crate) fn record(buffer: &'a mut [u8], group: u32) -> Self {
        let mut writer = Self { buffer, len: 0 };
        writer.put(&[&[RECORD_MARK, VERSION], &group.to_le_bytes()]);
        writer
    }

    /// The number of bytes written so far.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Writes the header of a message, and returns the message's length.
    pub(crate) fn finish(mut self, header: Header) -> usize {
        // Rewind to the front, where `message` has left room for the header.
        let len = core::mem::take(&mut self.len);
        self.put(&[
            &[VERSION, header.kind as u8],
            &header.group.to_le_bytes(),
            &header.digest.to_le_bytes(),
            &[header.serial],
        ]);
        len
    }

    /// Adds the cursor of a request, which is encoded like an element of a version vector.
    pub(crate) fn cursor(&mut self, cursor: Cursor) {
        self.version(cursor.key, u64::from_be_bytes(cursor.time));
    }

    /// Adds an element of a version vector, if it fits.
    pub(crate) fn version(&mut self, writer: u8, time: u64) {
        self.put(&[&[writer], leb128(time, &mut [0; 10])]);
    }

    /// Adds an entry, and returns whether it fits.
    pub(crate) fn entry(&mut self, entry: &Entry<'_>) -> bool {
        let Ok(len) = u8::try_from(entry.value.map_or(0, |value| value.len() + 1)) else {
            return false;
        };
        self.put(&[
            &[entry.key, entry.writer],
            leb128(entry.time, &mut [0; 10]),
            &[len],
            entry.value.unwrap_or_default(),
        ])
    }

    /// Appends all `parts`, and returns whether they fit. If not, `len` does not advance.
    fn put(&mut self, parts: &[&[u8]]) -> bool {
        let mut len = self.len;
        for byte in parts.iter().copied().flatten() {
            let Some(slot) = self.buffer.get_mut(len) else {
                return false;
            };
            *slot = *byte;
            len += 1;
        }
        self.len = len;
        true
    }
}

/// Encodes `number` in unsigned LEB128, and returns the part of `bytes` that it takes.
fn leb128(mut number: u64, bytes: &mut [u8; 10]) -> &[u8] {
    let mut len = 0;
    for byte in bytes.iter_mut() {
        let [low, ..] = number.to_le_bytes();
        number >>= 7;
        len += 1;
        // The top bit says that more bytes follow.
        *byte = if number == 0 { low } else { low | 0x80 };
        if number == 0 {
            break;
        }
    }
    bytes.get(..len).unwrap_or_default()
}
