//! The encoding of *hollow* entries: indexes and terms without payloads. They are sent to
//! witnesses, which vote but store no payloads.
//!
//! Sending each entry's header would cost eight bytes per entry. But indexes are consecutive and
//! terms rarely change, so the entries of one term are run-length encoded in eight bytes.
//! Configurations are sent in full, because they take effect when they are appended.
//!
//! ```text
//! 0..4   term, little endian
//! 4..8   28 low bits: how many entries, at least one; of a configuration, the length of its payload
//!        4 high bits: 3 for a run, 2 for a configuration (as in an entry's header)
//! 8..    payload of a configuration
//! ```
//!
//! The sender borrows full entries from its log and reads them as runs, without copying.

use core::hash::{Hash, Hasher};

use crate::entry::{ENTRY_HEADER_BYTES, Entries, EntryKind, Header, PAYLOAD_BYTES_MAX};
use crate::types::Term;

/// The maximum number of entries in one run.
pub(crate) const RUN_ENTRIES_MAX: u32 = (1 << 28) - 1;

// The count uses the bits that hold the payload length in an entry header.
const _: () = assert!(PAYLOAD_BYTES_MAX == (1 << 28) - 1);

/// Consecutive entries without their payloads, as a witness receives them.
#[doc(alias = "without_payload")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum HollowRun<'a> {
    /// Consecutive commands or no-ops of one term.
    Entries {
        /// Their term.
        term: Term,
        /// How many, at least one.
        count: u32,
    },
    /// One configuration.
    Configuration {
        /// Its term.
        term: Term,
        /// The encoded configuration.
        payload: &'a [u8],
    },
}

impl HollowRun<'_> {
    /// The term of its entries.
    pub const fn term(&self) -> Term {
        match self {
            HollowRun::Entries { term, .. } | HollowRun::Configuration { term, .. } => *term,
        }
    }

    /// The number of entries in the run.
    pub const fn count(&self) -> u32 {
        match self {
            HollowRun::Entries { count, .. } => *count,
            HollowRun::Configuration { .. } => 1,
        }
    }

    /// Its encoded size in bytes.
    pub(crate) const fn wire_len(&self) -> usize {
        match self {
            HollowRun::Entries { .. } => ENTRY_HEADER_BYTES,
            HollowRun::Configuration { payload, .. } => ENTRY_HEADER_BYTES + payload.len(),
        }
    }

    /// The run's encoded header. For a run of entries, `payload_len` holds their count.
    pub(crate) fn header(&self) -> Header {
        match self {
            HollowRun::Entries { term, count } => Header {
                term: *term,
                kind: EntryKind::Hollow,
                payload_len: *count as usize,
            },
            HollowRun::Configuration { term, payload } => Header {
                term: *term,
                kind: EntryKind::Configuration,
                payload_len: payload.len(),
            },
        }
    }
}

#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Source<'a> {
    /// Whole entries, borrowed from the sender's log and read as runs.
    #[cfg_attr(feature = "serde", serde(borrow))]
    Lent(Entries<'a>),
    /// Encoded runs of a frame.
    Runs(&'a [u8]),
}

/// A series of entries without their payloads. Equality compares the runs, whether they are
/// borrowed from the log or were received.
#[doc(alias = "without_payload")]
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct HollowEntries<'a>(#[cfg_attr(feature = "serde", serde(borrow))] Source<'a>);

impl<'a> HollowEntries<'a> {
    /// No entries.
    pub const EMPTY: HollowEntries<'static> = HollowEntries(Source::Runs(&[]));

    /// Wraps concatenated encoded runs. They are not checked here: the node validates each run
    /// before it accepts it.
    pub const fn from_bytes(bytes: &'a [u8]) -> Self {
        HollowEntries(Source::Runs(bytes))
    }

    /// Views full entries as runs without payloads.
    pub const fn of(entries: Entries<'a>) -> Self {
        HollowEntries(Source::Lent(entries))
    }

    /// Whether there are no entries.
    pub const fn is_empty(&self) -> bool {
        match &self.0 {
            Source::Lent(entries) => entries.is_empty(),
            Source::Runs(bytes) => bytes.is_empty(),
        }
    }

    /// The encoded size in bytes. Takes O(entries) on the sender.
    pub fn wire_len(&self) -> usize {
        match &self.0 {
            Source::Lent(_) => self.iter().map(|run| run.wire_len()).sum(),
            Source::Runs(bytes) => bytes.len(),
        }
    }

    /// The encoded runs, if these entries came from a frame.
    pub(crate) const fn received(&self) -> Option<&'a [u8]> {
        match &self.0 {
            Source::Lent(_) => None,
            Source::Runs(bytes) => Some(bytes),
        }
    }

    /// The number of entries.
    pub fn count(&self) -> u64 {
        self.iter().map(|run| u64::from(run.count())).sum()
    }

    /// Iterates over the runs. Stops at the first incomplete or invalid one.
    pub const fn iter(&self) -> HollowIter<'a> {
        HollowIter { rest: self.0 }
    }
}

impl PartialEq for HollowEntries<'_> {
    fn eq(&self, other: &Self) -> bool {
        let (mut mine, mut theirs) = (self.iter(), other.iter());
        mine.by_ref().eq(theirs.by_ref()) && mine.remainder() == theirs.remainder()
    }
}

impl Eq for HollowEntries<'_> {}

impl Hash for HollowEntries<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for run in self.iter() {
            run.hash(state);
        }
    }
}

/// Iterator over the runs of [`HollowEntries`].
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct HollowIter<'a> {
    rest: Source<'a>,
}

impl<'a> HollowIter<'a> {
    /// The number of bytes not read yet. For valid input it is zero after the last run.
    pub const fn remainder(&self) -> usize {
        match &self.rest {
            Source::Lent(entries) => entries.len(),
            Source::Runs(bytes) => bytes.len(),
        }
    }
}

impl<'a> Iterator for HollowIter<'a> {
    type Item = HollowRun<'a>;

    fn next(&mut self) -> Option<HollowRun<'a>> {
        match &mut self.rest {
            Source::Lent(entries) => take_run(entries),
            Source::Runs(bytes) => decode_run(bytes),
        }
    }
}

/// Decodes the next run of a frame, and advances `bytes` past it.
fn decode_run<'a>(bytes: &mut &'a [u8]) -> Option<HollowRun<'a>> {
    let header = Header::decode(bytes)?;
    let (_, after_header) = bytes.split_at_checked(ENTRY_HEADER_BYTES)?;
    let (run, rest) = match header.kind {
        EntryKind::Hollow => {
            let count = u32::try_from(header.payload_len).ok()?;
            let term = header.term;
            (
                (count > 0).then_some(HollowRun::Entries { term, count })?,
                after_header,
            )
        }
        EntryKind::Configuration => {
            let (payload, rest) = after_header.split_at_checked(header.payload_len)?;
            let term = header.term;
            (HollowRun::Configuration { term, payload }, rest)
        }
        EntryKind::Command | EntryKind::NoOp => return None,
    };
    *bytes = rest;
    Some(run)
}

/// Takes the next configuration, or the longest run of other entries with the same term.
fn take_run<'a>(entries: &mut Entries<'a>) -> Option<HollowRun<'a>> {
    let (first, bytes, rest) = entries.split_first()?;
    *entries = rest;
    let term = first.term;
    if first.kind == EntryKind::Configuration {
        let payload = bytes.get(ENTRY_HEADER_BYTES..)?;
        return Some(HollowRun::Configuration { term, payload });
    }
    let mut count = 1;
    while let Some((header, _, rest)) = entries.split_first() {
        if header.term != term
            || header.kind == EntryKind::Configuration
            || count == RUN_ENTRIES_MAX
        {
            break;
        }
        (*entries, count) = (rest, count.saturating_add(1));
    }
    Some(HollowRun::Entries { term, count })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(term: u32, kind: EntryKind, payload: &[u8]) -> Vec<u8> {
        let header = Header {
            term: Term::new(term),
            kind,
            payload_len: payload.len(),
        };
        [&header.encode()[..], payload].concat()
    }

    extern crate std;
    use std::vec::Vec;

    #[test]
    fn entries_of_one_term_are_one_run_and_a_configuration_stays_whole() {
        let log = [
            entry(1, EntryKind::NoOp, b""),
            entry(1, EntryKind::Command, b"a long payload"),
            entry(2, EntryKind::Command, b"x"),
            entry(2, EntryKind::Configuration, b"members"),
            entry(2, EntryKind::Command, b"y"),
        ];
        let bytes = log.concat();
        let (head, tail) = bytes.split_at(log[0].len());
        let hollow = HollowEntries::of(Entries::from_slices(head, tail));
        let (one, two) = (Term::new(1), Term::new(2));
        let payload = &b"members"[..];
        let runs = [
            HollowRun::Entries {
                term: one,
                count: 2,
            },
            HollowRun::Entries {
                term: two,
                count: 1,
            },
            HollowRun::Configuration { term: two, payload },
            HollowRun::Entries {
                term: two,
                count: 1,
            },
        ];
        assert!(hollow.iter().eq(runs));
        assert_eq!((hollow.count(), hollow.wire_len()), (5, 4 * 8 + 7));
    }

    #[test]
    fn empty_runs_commands_and_truncated_runs_are_invalid() {
        let none = HollowRun::Entries {
            term: Term::new(1),
            count: 0,
        };
        for bytes in [
            none.header().encode().to_vec(),
            entry(1, EntryKind::Command, b"x"),
            entry(1, EntryKind::Configuration, b"cut")[..9].to_vec(),
        ] {
            let mut runs = HollowEntries::from_bytes(&bytes).iter();
            assert_eq!(runs.next(), None);
            assert_eq!(runs.remainder(), bytes.len());
        }
    }
}
