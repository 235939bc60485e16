//! The encoding of a log entry. The same bytes are used in memory, on the wire and in storage.
//!
//! ```text
//! 0..4   term, little endian
//! 4..8   length of the payload (28 low bits) and kind (4 high bits), little endian
//! 8..    payload
//! ```
//!
//! The index is not stored, because it follows from the entry's position. A payload has at most
//! [`PAYLOAD_BYTES_MAX`] bytes, and the header has [`ENTRY_HEADER_BYTES`].

use crate::types::{EntryId, LogIndex, Term, low_half};

/// The size of an encoded entry's header.
pub const ENTRY_HEADER_BYTES: usize = 8;
/// The longest payload that the format can express: 256 MiB less one byte.
pub const PAYLOAD_BYTES_MAX: usize = (1 << 28) - 1;

const LENGTH_MASK: u32 = (1 << 28) - 1;

/// The type of a log entry.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum EntryKind {
    /// An application command.
    Command,
    /// The empty entry by which a new leader learns what is committed, `[Ongaro14 §6.4]`.
    NoOp,
    /// A configuration; takes effect when it is appended, `[Ongaro14 §4.1]`.
    Configuration,
    /// An entry without its payload. A witness, which only votes, stores commands and no-ops in
    /// this form.
    #[doc(alias = "without_payload")]
    Hollow,
}

impl EntryKind {
    const fn code(self) -> u32 {
        match self {
            EntryKind::Command => 0,
            EntryKind::NoOp => 1,
            EntryKind::Configuration => 2,
            EntryKind::Hollow => 3,
        }
    }

    const fn from_code(code: u32) -> Option<Self> {
        match code {
            0 => Some(EntryKind::Command),
            1 => Some(EntryKind::NoOp),
            2 => Some(EntryKind::Configuration),
            3 => Some(EntryKind::Hollow),
            _ => None,
        }
    }
}

/// A log entry that borrows its payload.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Entry<'a> {
    /// Its index and term.
    pub id: EntryId,
    /// Its type.
    pub kind: EntryKind,
    /// The application's bytes, or the encoded configuration.
    pub payload: &'a [u8],
}

/// The decoded first eight bytes of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Header {
    pub(crate) term: Term,
    pub(crate) kind: EntryKind,
    pub(crate) payload_len: usize,
}

impl Header {
    /// The encoded size of the whole entry.
    pub(crate) const fn size(self) -> usize {
        ENTRY_HEADER_BYTES + self.payload_len
    }

    /// Encodes the header. The caller has checked that `payload_len` is at most
    /// [`PAYLOAD_BYTES_MAX`].
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) fn encode(self) -> [u8; ENTRY_HEADER_BYTES] {
        let kind_and_len =
            (low_half(self.payload_len as u64) & LENGTH_MASK) | (self.kind.code() << 28);
        let header_bits = u64::from(self.term.value()) | (u64::from(kind_and_len) << 32);
        header_bits.to_le_bytes()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let header_bits = u64::from_le_bytes(*bytes.first_chunk::<ENTRY_HEADER_BYTES>()?);
        let kind_and_len = low_half(header_bits >> 32);
        Some(Header {
            term: Term::new(low_half(header_bits)),
            kind: EntryKind::from_code(kind_and_len >> 28)?,
            payload_len: (kind_and_len & LENGTH_MASK) as usize,
        })
    }
}

/// Consecutive encoded entries, borrowed from a log window or a frame.
///
/// The log window is the ring buffer that holds the uncompacted log, so the entries take at most
/// two slices. No entry is split between them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Entries<'a> {
    head: &'a [u8],
    tail: &'a [u8],
}

impl<'a> Entries<'a> {
    /// No entries.
    pub const EMPTY: Entries<'static> = Entries {
        head: &[],
        tail: &[],
    };

    /// Wraps concatenated encoded entries. They are not checked here: the node validates each entry
    /// before it accepts it.
    pub const fn from_bytes(bytes: &'a [u8]) -> Self {
        Entries {
            head: bytes,
            tail: &[],
        }
    }

    pub(crate) const fn from_slices(head: &'a [u8], tail: &'a [u8]) -> Self {
        Entries { head, tail }
    }

    /// The encoded bytes, as two slices to be written in order.
    pub const fn slices(&self) -> [&'a [u8]; 2] {
        [self.head, self.tail]
    }

    /// The encoded size in bytes.
    pub const fn len(&self) -> usize {
        self.head.len() + self.tail.len()
    }

    /// Whether there are no entries.
    pub const fn is_empty(&self) -> bool {
        self.head.is_empty() && self.tail.is_empty()
    }

    /// Iterates over the entries, numbering them from `first`. Stops at the first incomplete or
    /// invalid entry.
    pub const fn iter(&self, first: LogIndex) -> EntryIter<'a> {
        EntryIter {
            head: self.head,
            tail: self.tail,
            index: first,
        }
    }

    /// Splits off the first entry, like [`split_entry`].
    pub(crate) fn split_first(self) -> Option<(Header, &'a [u8], Entries<'a>)> {
        let (head, tail) = if self.head.is_empty() {
            (self.tail, self.head)
        } else {
            (self.head, self.tail)
        };
        let (header, entry, rest) = split_entry(head)?;
        Some((header, entry, Entries { head: rest, tail }))
    }
}

/// The term and encoded size of a command or no-op. `None` for other kinds of entry, which the
/// replication fast path does not handle.
#[cfg_attr(target_pointer_width = "64", inline)]
pub(crate) fn fast_entry_header(head: [u8; ENTRY_HEADER_BYTES]) -> Option<(Term, u32)> {
    let header_bits = u64::from_le_bytes(head);
    let kind_and_len = low_half(header_bits >> 32);
    let size = (kind_and_len & LENGTH_MASK) + low_half(ENTRY_HEADER_BYTES as u64);
    (kind_and_len >> 28 <= EntryKind::NoOp.code())
        .then_some((Term::new(low_half(header_bits)), size))
}

/// The term and the payload's length, if this is the header of a command.
#[inline]
pub(crate) fn command_in(head: [u8; ENTRY_HEADER_BYTES]) -> Option<(Term, usize)> {
    let [term @ .., _, _, _, _] = head;
    let [_, _, _, _, kind_and_len @ ..] = head;
    let kind_and_len = u32::from_le_bytes(kind_and_len);
    (kind_and_len >> 28 == EntryKind::Command.code())
        .then_some((Term::new(u32::from_le_bytes(term)), kind_and_len as usize))
}

/// Splits off the first entry. Returns its header, its encoded bytes and the rest.
pub(crate) fn split_entry(bytes: &[u8]) -> Option<(Header, &[u8], &[u8])> {
    let header = Header::decode(bytes)?;
    let (entry, rest) = bytes.split_at_checked(header.size())?;
    Some((header, entry, rest))
}

/// Iterator over a run of encoded entries.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct EntryIter<'a> {
    head: &'a [u8],
    tail: &'a [u8],
    index: LogIndex,
}

impl<'a> Iterator for EntryIter<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        let run = Entries {
            head: self.head,
            tail: self.tail,
        };
        let (header, bytes, rest) = run.split_first()?;
        (self.head, self.tail) = (rest.head, rest.tail);
        let id = EntryId::new(self.index, header.term);
        self.index = self.index.next();
        Some(Entry {
            id,
            kind: header.kind,
            payload: bytes.get(ENTRY_HEADER_BYTES..)?,
        })
    }
}
