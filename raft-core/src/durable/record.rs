//! A stored record, read back without replaying it.

use core::fmt;

use super::{Beginning, RECORD_HEADER_BYTES_MAX, RECORD_VERSION, RecordHeader};
use crate::entry::{Entries, EntryIter, split_entry};
use crate::types::{LogIndex, Snapshot};

/// A read-only view of one stored record: the bytes that [`Write::record`](crate::Write::record)
/// gave. A driver uses it to index its journal, and to [lend](crate::Raft::lend) entries from it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Record<'a> {
    header: RecordHeader,
    configuration: &'a [u8],
    entries: &'a [u8],
}

impl<'a> Record<'a> {
    /// Returns `None` unless `bytes` are exactly one record of this version, with whole entries.
    /// Only [`Recovered::replay`](crate::Recovered::replay) checks that the contents fit together.
    /// Work: O(entries).
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (header, rest) = RecordHeader::decode(bytes)?;
        let configuration_len = header.beginning.map_or(0, |full| full.configuration_len);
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
        self.header.beginning.map(|full| full.snapshot)
    }

    /// The encoded configuration at the snapshot, as [`lend_chunk`](crate::Raft::lend_chunk) takes
    /// it. It is empty in an ordinary record.
    pub const fn configuration(&self) -> &'a [u8] {
        self.configuration
    }

    /// The entries, one by one.
    pub const fn entries(&self) -> EntryIter<'a> {
        Entries::from_bytes(self.entries).iter(self.header.after.next())
    }

    /// The same entries, encoded as [`lend`](crate::Raft::lend) takes them.
    pub const fn encoded_entries(&self) -> &'a [u8] {
        self.entries
    }

    /// Encodes a full record again, as three slices to be joined. `scratch` receives the header.
    ///
    /// With `Some`, the record names that snapshot, which must end with the same entry as its own:
    /// otherwise the result is refused as damaged when it is replayed. With `None` it becomes an
    /// ordinary record, which needs the records before it. An ordinary record stays as it is.
    pub fn with_snapshot<'s>(
        &self,
        snapshot: Option<Snapshot>,
        scratch: &'s mut [u8; RECORD_HEADER_BYTES_MAX],
    ) -> [&'s [u8]; 3]
    where
        'a: 's,
    {
        let mut header = self.header;
        let renamed = header.beginning.zip(snapshot);
        if renamed.is_some_and(|(full, snapshot)| full.snapshot.last != snapshot.last) {
            // Replay compares this length with the entries, and none are that long.
            header.entries_len = u32::MAX;
        }
        header.beginning = renamed.map(|(full, snapshot)| Beginning { snapshot, ..full });
        let configuration = renamed.map_or(&[][..], |_| self.configuration);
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
