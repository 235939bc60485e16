//! Metadata queries for the servers' background tasks, and the command that evicts trash.
//!
//! The scrub and the garbage collector walk over all chunks page by page, and a [`Horizon`] gives
//! such a pass a fixed end. A server whose disk is nearly full asks how much space each entry of
//! the trash occupies there ([`TrashUsage`]), and *evicts* the oldest: drops them early. [`super`]
//! explains write sessions and listed chunks.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use serde::{Deserialize, Serialize};

use super::{Metadata, PAGE_MAX, refused};
use crate::Result;
use crate::chunk::{ChunkId, ServerId, SessionId};

/// The end of a pass over the chunks. It includes all chunks that were listed when it was taken.
///
/// Chunk ids sort by write session first. So each open session inserts its new chunks at its own
/// position in that order, and needs its own end.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Horizon {
    /// The newest write session. Chunks of later sessions are beyond the horizon.
    #[serde(rename = "last_shift")]
    last_session: SessionId,
    /// The number of the last listed chunk of each open write session.
    open: BTreeMap<SessionId, u64>,
}

impl Horizon {
    /// Whether the pass covers this chunk.
    pub fn includes(&self, ChunkId(session, number): ChunkId) -> bool {
        session <= self.last_session && self.open.get(&session).is_none_or(|last| number <= *last)
    }

    /// Returns the cursor after which the pass continues, or `None` if it is over. A cursor beyond
    /// its session's end is moved past all chunks of that session.
    pub fn skip(&self, cursor: ChunkId) -> Option<ChunkId> {
        let number = if self.includes(cursor) {
            cursor.1
        } else {
            u64::MAX
        };
        (cursor.0 <= self.last_session).then_some(ChunkId(cursor.0, number))
    }
}

/// An amount of space on one disk, in bytes and in files (inodes).
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Amount {
    pub bytes: u64,
    pub files: u64,
}

impl Amount {
    pub fn is_zero(self) -> bool {
        self == Self::default()
    }

    /// Subtracts `freed`, stopping at zero.
    pub fn reduce(&mut self, freed: Self) {
        self.bytes = self.bytes.saturating_sub(freed.bytes);
        self.files = self.files.saturating_sub(freed.files);
    }
}

/// The space that an entry of the trash occupies on one server.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct TrashUsage {
    /// The entry's number in the trash.
    pub entry: u64,
    pub amount: Amount,
    /// Whether one of its files belongs to an open write session, and so cannot be deleted yet.
    pub is_pinned: bool,
}

impl Metadata {
    /// Returns the end of a pass that starts now.
    pub(super) fn horizon(&self) -> Horizon {
        let last_chunk_of = |session| {
            let mut chunks = self
                .chunks
                .range(ChunkId(session, 0)..=ChunkId(session, u64::MAX));
            (session, chunks.next_back().map_or(0, |(id, _)| id.1))
        };
        Horizon {
            last_session: self.last_session,
            open: self.sessions.keys().copied().map(last_chunk_of).collect(),
        }
    }

    /// The total size of the objects in the trash. This visits all of them.
    pub fn trash_bytes(&self) -> u64 {
        self.trash
            .values()
            .map(|trashed| trashed.object.content.size)
            .sum()
    }

    /// Returns one page of the trash entries after `after` that have copies on `server`, oldest
    /// first, and the cursor for the next page. The cursor is `None` if no entry was left.
    pub(super) fn occupants(&self, server: ServerId, after: u64) -> (Vec<TrashUsage>, Option<u64>) {
        let mut page = Vec::new();
        let mut last = None;
        let mut work = 0;
        for (&entry, trashed) in self.trash.range((Excluded(after), Unbounded)) {
            let mut amount = Amount::default();
            let mut is_pinned = false;
            let chunks = &trashed.object.content.chunks;
            for (id, len) in chunks {
                if let Some(copy) = self.chunks.get(id).and_then(|chunk| chunk.copy_on(server)) {
                    amount.bytes += u64::from(*len);
                    amount.files += 1;
                    is_pinned |= self.sessions.contains_key(&copy.session);
                }
            }
            if amount.files > 0 {
                page.push(TrashUsage {
                    entry,
                    amount,
                    is_pinned,
                });
            }

            // Commands wait for this query, so the page is bounded by work and not by results.
            last = Some(entry);
            work += 1 + chunks.len();
            if work >= PAGE_MAX {
                break;
            }
        }
        (page, last)
    }

    /// Drops these entries of the trash early. Entries that are already gone are ignored.
    pub(super) fn evict(&mut self, entries: &[u64]) -> Result<()> {
        if self.view.is_restored {
            return refused("the names were restored, so dropping the trash would free nothing");
        }
        for entry in entries {
            self.drop_from_trash(*entry);
        }
        // Even with no entries, this makes the servers begin new write sessions.
        self.view.purged = self.view.index;
        Ok(())
    }
}
