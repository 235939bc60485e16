//! A stored record, read back without replaying it.
//!
//! The *window* is the fixed-size buffer that holds the uncompacted log. A *full record* also holds
//! a snapshot's metadata and configuration, and replaces all earlier records. A driver *lends*
//! stored entries or snapshot chunks to a leader, which sends them to a lagging member.

use core::fmt;

use super::{FullRecord, RECORD_HEADER_BYTES_MAX, RECORD_VERSION, RecordHeader};
use crate::entry::{Entries, EntryIter, split_entry};
use crate::types::{LogIndex, Snapshot};

/// A read-only view of one stored record, as produced by [`Write::record`](crate::Write::record). A
/// driver uses it to index its journal, and to [serve old entries](crate::Raft::lend).
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Record<'a> {
    header: RecordHeader,
    configuration: &'a [u8],
    entries: &'a [u8],
}

impl<'a> Record<'a> {
    /// Decodes a record in O(entries). Returns `None` unless `bytes` is exactly one record of this
    /// version, with complete entries.
    ///
    /// Only [`Recovered::replay`](crate::Recovered::replay) checks that the contents are
    /// consistent.
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (header, rest) = RecordHeader::decode(bytes)?;
        let configuration_len = header.full_record.map_or(0, |full| full.configuration_len);
        let (configuration, entries) = rest.split_at_checked(usize::from(configuration_len))?;
        if header.version != RECORD_VERSION || entries.len() as u64 != u64::from(header.entries_len)
        {
            return None;
        }
        let mut unread = entries;
        while !unread.is_empty() {
            unread = split_entry(unread)?.2;
        }
        Some(Record {
            header,
            configuration,
            entries,
        })
    }

    /// The index that the entries follow. They replace whatever earlier records hold beyond it.
    pub const fn after(&self) -> LogIndex {
        self.header.after
    }

    /// The snapshot before the entries, if this is a [full record](crate::Write::begins_anew).
    pub fn snapshot(&self) -> Option<Snapshot> {
        self.header.full_record.map(|full| full.snapshot)
    }

    /// The encoded configuration at the snapshot, as [`lend_chunk`](crate::Raft::lend_chunk) takes
    /// it. It is empty in an ordinary record.
    pub const fn configuration(&self) -> &'a [u8] {
        self.configuration
    }

    /// Iterates over the entries.
    pub const fn entries(&self) -> EntryIter<'a> {
        Entries::from_bytes(self.entries).iter(self.header.after.next())
    }

    /// The same entries, encoded as [`lend`](crate::Raft::lend) takes them.
    pub const fn encoded_entries(&self) -> &'a [u8] {
        self.entries
    }

    /// Re-encodes a full record, as three slices to be concatenated. `scratch` receives the header.
    ///
    /// If `snapshot` is `Some`, it replaces the record's snapshot, and must end at the same entry.
    /// If it ends elsewhere, replay refuses the result as damaged. If `snapshot` is `None`, the
    /// result is an ordinary record, which needs the records before it. A record that is already
    /// ordinary is encoded unchanged.
    pub fn with_snapshot<'s>(
        &self,
        snapshot: Option<Snapshot>,
        scratch: &'s mut [u8; RECORD_HEADER_BYTES_MAX],
    ) -> [&'s [u8]; 3]
    where
        'a: 's,
    {
        let mut header = self.header;
        let replaced = header.full_record.zip(snapshot);
        if replaced.is_some_and(|(full, snapshot)| full.snapshot.last != snapshot.last) {
            // Make replay refuse the record: no entries have this length.
            header.entries_len = u32::MAX;
        }
        header.full_record = replaced.map(|(full, snapshot)| FullRecord { snapshot, ..full });
        let configuration = replaced.map_or(&[][..], |_| self.configuration);
        [header.encode(scratch), configuration, self.entries]
    }
}

impl fmt::Debug for Record<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Record")
            .field("after", &self.after())
            .field("snapshot", &self.snapshot())
            .finish_non_exhaustive()
    }
}
