//! Metadata queries for background work: the end of a pass, and the space that the trash occupies.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use serde::{Deserialize, Serialize};

use super::{Metadata, PAGE_MAX, refused};
use crate::Result;
use crate::chunk::{ChunkId, ServerId, SessionId};

/// The end of a pass over the chunks. It includes all chunks that were listed when it was taken.
///
/// Each open write session adds chunks at its own position in the order of ids, so each needs its
/// own end.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Horizon {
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

    /// Moves a cursor that is beyond its session's end past all chunks of that session. Returns
    /// `None` if the pass is over.
    pub fn skip(&self, cursor: ChunkId) -> Option<ChunkId> {
        let number = if self.includes(cursor) {
            cursor.1
        } else {
            u64::MAX
        };
        (cursor.0 <= self.last_session).then_some(ChunkId(cursor.0, number))
    }
}

/// Space on one disk.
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
    pub entry: u64,
    pub amount: Amount,
    /// One of its files belongs to an open write session, and so could not be deleted yet.
    pub is_pinned: bool,
}

impl Metadata {
    pub(super) fn horizon(&self) -> Horizon {
        let last = |session| {
            let mut chunks = self
                .chunks
                .range(ChunkId(session, 0)..=ChunkId(session, u64::MAX));
            (session, chunks.next_back().map_or(0, |(id, _)| id.1))
        };
        Horizon {
            last_session: self.last_session,
            open: self.sessions.keys().copied().map(last).collect(),
        }
    }

    /// The total size of the objects in the trash. This visits all of them.
    pub fn trash_bytes(&self) -> u64 {
        self.trash
            .values()
            .map(|trashed| trashed.object.content.size)
            .sum()
    }

    /// One page of the trash entries with copies on `server`, oldest first, and the cursor for the
    /// next page.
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
            let object = self.take_from_trash(*entry).unwrap_or_default();
            self.unlist_chunks(&object.content);
        }
        // Even with no entries, this makes the servers begin new write sessions.
        self.view.purged = self.view.index;
        Ok(())
    }
}
