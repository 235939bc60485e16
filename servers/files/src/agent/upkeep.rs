//! The metadata queries and changes of a server's background tasks, which do the disk I/O
//! themselves in `server::scrub` and `server::background`. The *scrub* reads a server's copies to
//! find damage, the *sweep* deletes its garbage, and *eviction* drops deleted objects from the
//! trash early when its disk is full.
//!
//! A copy is *listed* while the metadata records it. A pass over a server's listed copies ends at a
//! fixed [`Horizon`], however fast new chunks are written. A report of damage only marks a copy,
//! which stays listed, and so on disk, until it is replaced.

use std::sync::atomic::Ordering;

use super::Agent;
use crate::Result;
use crate::chunk::{ChunkId, File, FileId, ServerId};
use crate::metadata::{Amount, Change, Horizon, Query, QueryResult, TrashUsage};
use crate::wire::take;

impl Agent {
    /// Returns the end of a pass that starts now.
    pub async fn horizon(&self) -> Result<Horizon> {
        Ok(take!(
            QueryResult::Horizon,
            self.query(Query::Horizon).await?
        ))
    }

    /// Returns the next page of this server's good copies, and the value of `after` for the
    /// following call. The page may be empty. Returns `None` at the end of the pass.
    pub async fn next_copies(
        &self,
        horizon: &Horizon,
        after: ChunkId,
    ) -> Result<Option<(Vec<File>, ChunkId)>> {
        let Some(after) = horizon.skip(after) else {
            return Ok(None);
        };
        let (mut files, last) = take!(
            QueryResult::Held,
            self.query(Query::Held(self.id, after)).await?
        );
        files.retain(|file| horizon.includes(file.id.0));
        Ok(last.map(|last| (files, last)))
    }

    /// Reports a copy that could not be read, unless it has been unlisted or reported meanwhile.
    /// Returns whether it was reported.
    pub async fn report(&self, server: ServerId, file: FileId) -> Result<bool> {
        let located = self.locate(vec![file.0]).await?;
        let copy = located.first().and_then(|(_, chunk)| chunk.copy_on(server));
        let is_listed_as_good = copy.is_some_and(|copy| copy.session == file.1 && copy.is_good);
        if is_listed_as_good {
            self.mark_damaged(server, vec![file]).await?;
        }
        Ok(is_listed_as_good)
    }

    /// Records in the metadata that these files of `server` are missing or damaged.
    pub async fn mark_damaged(&self, server: ServerId, files: Vec<FileId>) -> Result<()> {
        self.bad_copies
            .fetch_add(files.len() as u64, Ordering::Relaxed);
        self.change(Change::Damaged(server, files)).await.map(drop)
    }

    /// Returns the oldest eligible entries of the trash that together occupy `wanted` space on this
    /// server, or all eligible entries if they occupy less.
    pub async fn oldest_trash(
        &self,
        mut wanted: Amount,
        is_eligible: fn(&TrashUsage) -> bool,
    ) -> Result<Vec<TrashUsage>> {
        let mut oldest = Vec::new();
        let mut cursor = Some(0);
        while let Some(after) = cursor.filter(|_| !wanted.is_zero()) {
            let found = self.query(Query::Occupants(self.id, after)).await?;
            let (page, last) = take!(QueryResult::Occupants, found);
            for usage in page.into_iter().filter(is_eligible) {
                if !wanted.is_zero() {
                    wanted.reduce(usage.amount);
                    oldest.push(usage);
                }
            }
            cursor = last;
        }
        Ok(oldest)
    }
}
