//! What one server does to write, read and repair. All I/O and time go through a [`Host`], so the
//! simulation runs this same code.
//!
//! The invariants between writes, repair and garbage collection:
//!
//! 1. A file is stored under an open shift, and synced, before a command of that shift lists it.
//!    A [`Lease`] is held from the one to the other. Only a recovery lists files of closed shifts.
//! 2. A sweep deletes only unlisted files of closed shifts, which by 1 can never be listed.
//! 3. A repair stores only bytes that match the checksum in the names. It also obeys 1.
//! 4. A sweep keeps an unlisted copy while its chunk lacks copies.

mod read;
mod shift;
mod upkeep;
mod write;

use std::pin::pin;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, Either, select};

use crate::chunk::{ChunkId, File, FileId, ServerId};
use crate::names::{Answer, Change, Command, Found, Query, View};
use crate::wire::{Reply, Request, take};
use crate::{Error, Result, lock};
pub use read::{Reader, SEGMENT_BYTES};
pub use shift::Lease;

/// After this time without an answer, the next server is asked as well.
pub const HEDGE_DELAY: Duration = Duration::from_secs(2);

/// The agent's I/O and clock. Every call completes, at the latest with a timeout.
pub trait Host: Send + Sync {
    /// Executes a command or answers a query, linearizably.
    fn ask_names(&self, request: Request) -> BoxFuture<'_, Result<Reply>>;
    /// Stores or reads a copy on a server, which may be this one.
    fn call(
        &self,
        to: ServerId,
        request: Request,
        data: Bytes,
    ) -> BoxFuture<'_, Result<(Reply, Bytes)>>;
    fn sleep(&self, time: Duration) -> BoxFuture<'_, ()>;
}

pub struct Agent {
    pub id: ServerId,
    /// How many bad copies it has reported, on any server.
    pub bad_copies: AtomicU64,
    host: Arc<dyn Host>,
    view: Mutex<Arc<View>>,
    shifts: Mutex<shift::Shifts>,
    /// Held while a shift is opened, so that many waiting requests open only one.
    opening: futures::lock::Mutex<()>,
}

impl Agent {
    pub fn new(id: ServerId, host: Arc<dyn Host>) -> Self {
        Self {
            id,
            bad_copies: AtomicU64::new(0),
            host,
            view: Mutex::default(),
            shifts: Mutex::default(),
            opening: Default::default(),
        }
    }

    /// As of the last [`refresh`](Self::refresh).
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&lock(&self.view))
    }

    pub async fn refresh(&self) -> Result<Arc<View>> {
        let new = take!(Found::View, self.query(Query::View).await?);
        let mut view = lock(&self.view);
        if new.index >= view.index {
            *view = Arc::new(new);
        }
        Ok(Arc::clone(&view))
    }

    pub async fn query(&self, query: Query) -> Result<Found> {
        Ok(take!(
            Reply::Found,
            self.host.ask_names(Request::Query(query)).await?
        ))
    }

    pub async fn execute(&self, command: Command) -> Result<Answer> {
        let request = Request::Execute(Box::new(command));
        Ok(take!(Reply::Answer, self.host.ask_names(request).await?))
    }

    /// Makes a change that lists no file.
    pub async fn change(&self, change: Change) -> Result<Answer> {
        self.commit(&self.lease().await?, change).await
    }

    /// Gets a verified copy of a chunk onto this server, and lists it. `late` is a file on this
    /// disk that may have arrived after its write had ended; if intact, it saves the transfer.
    pub async fn repair(&self, id: ChunkId, late: Option<FileId>) -> Result<()> {
        let located = take!(Found::Chunks, self.query(Query::Chunks(vec![id])).await?);
        let Some((_, chunk)) = located.first().cloned() else {
            return Ok(());
        };
        if let Some(file) = late.map(|it| chunk.file(id, it.1)) {
            let read = Request::Read(file, 0..file.len as usize);
            if let Ok((_, data)) = self.host.call(self.id, read, Bytes::new()).await {
                return self.keep(file, data).await;
            }
        }
        let mut reader = Reader::new(&[(id, chunk.len)], 0..chunk.len.into(), located);
        let mut data = Vec::with_capacity(chunk.len as usize);
        while let Some(bytes) = reader.next(self).await? {
            data.extend_from_slice(&bytes);
        }
        self.keep(chunk.file(id, id.0), data.into()).await
    }

    /// Stores the data of a file here under the current shift, and lists that copy.
    async fn keep(&self, mut file: File, data: Bytes) -> Result<()> {
        let lease = self.lease().await?;
        file.id.1 = lease.shift();
        self.host.call(self.id, Request::Store(file), data).await?;
        self.commit(&lease, Change::Copied(file.id.0))
            .await
            .map(drop)
    }

    /// Returns those of this server's files that are to be deleted. One whose chunk lacks copies
    /// is listed instead: in place after a restore, and otherwise as a new file of an open shift.
    ///
    /// After a restore it fails if an intact file may be left unlisted, so the sweep does not count.
    pub async fn sweep(&self, files: Vec<FileId>) -> Result<Vec<FileId>> {
        let sweep = take!(
            Found::Sweep,
            self.query(Query::Sweep(self.id, files)).await?
        );
        let is_restored = !sweep.strays.is_empty() && self.refresh().await?.is_restored;
        let (mut intact, mut result) = (Vec::new(), Ok(sweep.garbage));
        for file in sweep.strays {
            let read = Request::Read(file, 0..file.len as usize);
            match self.host.call(self.id, read, Bytes::new()).await {
                Ok(_) if is_restored => intact.push(file.id),
                // The file stays for the next sweep. On a full disk the garbage has to go first.
                Ok((_, data)) => drop(self.keep(file, data).await),
                Err(error) if is_restored && error != Error::Damaged => result = Err(error),
                Err(_) => {}
            }
        }
        if !intact.is_empty() {
            self.change(Change::Adopt(intact)).await?;
        }
        result
    }

    async fn unless_slow<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        match select(pin!(work), self.host.sleep(HEDGE_DELAY)).await {
            Either::Left((done, _)) => Some(done),
            Either::Right(_) => None,
        }
    }
}
