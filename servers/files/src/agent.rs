//! The logic by which one server writes, reads and repairs chunks. The S3 handlers and the
//! background tasks call the server's [`Agent`]. All its I/O and time go through a [`Host`], so the
//! simulation runs this same code.
//!
//! A file is *listed* if the metadata records it as a copy of a chunk. A *sweep* is a garbage
//! collection pass over one server's files. A *write session* is a lease from the metadata, under
//! which a server stores and lists files; see [`crate::metadata`].
//!
//! These invariants keep writes, repair and garbage collection from interfering:
//!
//! 1. A file is stored and synced in an open write session before a command of that session lists
//!    it. A [`Lease`] is held in between. Only a recovery lists files of closed sessions.
//! 2. A sweep deletes only unlisted files of closed sessions, which by 1 can never be listed.
//! 3. A repair stores only bytes that match the checksum in the metadata. It also obeys 1.
//! 4. A sweep keeps an unlisted copy while its chunk lacks copies.

mod read;
mod session;
mod upkeep;
mod write;

use std::pin::pin;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, Either, select};

use crate::chunk::{ChunkId, File, FileId, ServerId};
use crate::metadata::{Answer, Change, Command, Located, Query, QueryResult, View};
use crate::wire::{Reply, Request, take};
use crate::{Error, Result, lock};
pub use read::{Reader, SEGMENT_BYTES};
pub use session::Lease;

/// If a server has not answered a read or a store after this time, the next one is asked as well.
pub const HEDGE_DELAY: Duration = Duration::from_secs(2);

/// The agent's I/O and clock. Every call completes, at the latest with a timeout.
pub trait Host: Send + Sync {
    /// Executes a command or answers a query on the metadata, linearizably.
    fn ask_metadata(&self, request: Request) -> BoxFuture<'_, Result<Reply>>;

    /// Sends a request to store or read a copy to the server `to`, which may be this one. `data` is
    /// the chunk to store, and the returned bytes are the data that was read.
    fn call(
        &self,
        to: ServerId,
        request: Request,
        data: Bytes,
    ) -> BoxFuture<'_, Result<(Reply, Bytes)>>;

    /// Completes after `time`.
    fn sleep(&self, time: Duration) -> BoxFuture<'_, ()>;
}

/// One server's client of the metadata and of the other servers' disks.
pub struct Agent {
    pub id: ServerId,
    /// The number of bad copies that this agent has reported, on any server.
    pub bad_copies: AtomicU64,
    host: Arc<dyn Host>,
    /// The cached list of servers and access keys.
    view: Mutex<Arc<View>>,
    sessions: Mutex<session::Sessions>,
    /// Held while a write session is being opened, so that concurrent requests open only one.
    opening: futures::lock::Mutex<()>,
    /// The server that alone has stored a chunk, if no write has succeeded since; see `write`.
    lone_server: Mutex<Option<ServerId>>,
}

impl Agent {
    pub fn new(id: ServerId, host: Arc<dyn Host>) -> Self {
        Self {
            id,
            bad_copies: AtomicU64::new(0),
            host,
            view: Mutex::default(),
            sessions: Mutex::default(),
            opening: Default::default(),
            lone_server: Mutex::default(),
        }
    }

    /// The cached view, as of the last [`refresh`](Self::refresh).
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&lock(&self.view))
    }

    /// Fetches the current view, caches it and returns it.
    pub async fn refresh(&self) -> Result<Arc<View>> {
        Ok(self.cache(take!(QueryResult::View, self.query(Query::View).await?)))
    }

    /// Caches a view, and returns the newest one.
    pub fn cache(&self, new: View) -> Arc<View> {
        let mut view = lock(&self.view);
        // Concurrent refreshes may finish out of order, and the cache must not go back.
        if new.index >= view.index {
            *view = Arc::new(new);
        }
        Arc::clone(&view)
    }

    /// Reads the metadata linearizably.
    pub async fn query(&self, query: Query) -> Result<QueryResult> {
        let request = Request::Query(query);
        Ok(take!(Reply::Found, self.host.ask_metadata(request).await?))
    }

    /// Looks up the copies of these chunks.
    async fn locate(&self, ids: Vec<ChunkId>) -> Result<Located> {
        Ok(take!(
            QueryResult::Chunks,
            self.query(Query::Chunks(ids)).await?
        ))
    }

    /// Sends a command once. A change that must be retried goes through [`commit`](Self::commit).
    pub async fn execute(&self, command: Command) -> Result<Answer> {
        let request = Request::Execute(Box::new(command));
        Ok(take!(Reply::Answer, self.host.ask_metadata(request).await?))
    }

    /// Commits a change that lists no new file, and so can use any write session.
    pub async fn change(&self, change: Change) -> Result<Answer> {
        self.commit(&self.lease().await?, change).await
    }

    /// Stores a verified copy of a chunk on this server, and lists it.
    ///
    /// `late` is an unlisted file of that chunk on this disk: the original write may have succeeded
    /// without waiting for it. If that file is intact, the chunk need not be fetched.
    pub async fn repair(&self, id: ChunkId, late: Option<FileId>) -> Result<()> {
        let located = self.locate(vec![id]).await?;
        let Some((_, chunk)) = located.first().cloned() else {
            // The chunk has been removed since the repair was planned.
            return Ok(());
        };

        if let Some(file) = late.map(|FileId(_, session)| chunk.file(id, session)) {
            let read = Request::Read(file, 0..file.len as usize);
            if let Ok((_, data)) = self.host.call(self.id, read, Bytes::new()).await {
                return self.store_and_list(file, data).await;
            }
        }

        // Otherwise fetch the chunk from its listed copies.
        let mut reader = Reader::new(&[(id, chunk.len)], 0..chunk.len.into(), located);
        let mut data = Vec::with_capacity(chunk.len as usize);
        while let Some(bytes) = reader.next(self).await? {
            data.extend_from_slice(&bytes);
        }
        self.store_and_list(chunk.file(id, id.0), data.into()).await
    }

    /// Stores `data` on this server, and lists that copy. The session in `file` is replaced by the
    /// current one, because only files of an open write session can be listed.
    async fn store_and_list(&self, mut file: File, data: Bytes) -> Result<()> {
        let lease = self.lease().await?;
        file.id.1 = lease.session();
        self.host.call(self.id, Request::Store(file), data).await?;
        self.commit(&lease, Change::Copied(file.id.0))
            .await
            .map(drop)
    }

    /// Asks the metadata about this server's `files`, and returns the ones to delete.
    ///
    /// A *stray*, an unlisted file whose chunk lacks copies, is listed instead if it is intact.
    /// After a restore of the metadata it keeps its file name. Otherwise it is written again in an
    /// open write session.
    ///
    /// After a restore, this fails if an intact stray may be left unlisted, so that the server does
    /// not report its sweep as complete.
    pub async fn sweep(&self, files: Vec<FileId>) -> Result<Vec<FileId>> {
        let sweep = take!(
            QueryResult::Sweep,
            self.query(Query::Sweep(self.id, files)).await?
        );
        let is_restored = !sweep.strays.is_empty() && self.refresh().await?.is_restored;

        let mut intact = Vec::new();
        let mut result = Ok(sweep.garbage);
        // Reading a stray in full verifies its checksums.
        for file in sweep.strays {
            let read = Request::Read(file, 0..file.len as usize);
            match self.host.call(self.id, read, Bytes::new()).await {
                Ok(_) if is_restored => intact.push(file.id),
                // A failure is ignored, and the file stays for the next sweep: on a full disk, the
                // garbage has to be deleted first.
                Ok((_, data)) => drop(self.store_and_list(file, data).await),
                // The file could not be read, but it may be intact.
                Err(error) if is_restored && error != Error::Damaged => result = Err(error),
                Err(_) => {}
            }
        }

        if !intact.is_empty() {
            self.change(Change::Adopt(intact)).await?;
        }
        result
    }

    /// Awaits `work`, or drops it and returns `None` after `HEDGE_DELAY`.
    async fn unless_slow<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        match select(pin!(work), self.host.sleep(HEDGE_DELAY)).await {
            Either::Left((done, _)) => Some(done),
            Either::Right(_) => None,
        }
    }
}
