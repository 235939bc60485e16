//! The server's side of write sessions. A write session is a lease from the metadata, under which a
//! server stores chunk files and sends changes (see [`crate::metadata`]). It stays open for as long
//! as a request holds a [`Lease`] on it. It also numbers the changes, so that a retried change is
//! applied only once.
//!
//! Garbage collection deletes no file of an open session. If the metadata closes a session that is
//! still in use, because its server was silent, the later changes of that session fail. So the
//! metadata never records a file that may have been deleted.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use super::Agent;
use crate::chunk::{ChunkId, SessionId};
use crate::metadata::{Answer, Change, Command};
use crate::wire::take;
use crate::{Error, Result, lock};

/// How often a change is sent before its outcome is reported as unknown.
const ATTEMPTS: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The write sessions of this server.
#[derive(Default)]
pub(super) struct Sessions {
    /// The session that new requests use.
    current: Option<Lease>,
    /// The sessions to renew. Each stays in use until its last `Lease` is dropped.
    in_use: Vec<Weak<OpenSession>>,
}

/// An open write session, shared by its leases.
struct OpenSession {
    id: SessionId,
    numbers: Mutex<Numbers>,
}

/// The sequence numbers that a write session has given out.
#[derive(Default)]
struct Numbers {
    last_chunk: u64,
    last_change: u64,
    /// The numbers of the changes whose answers are still awaited.
    in_flight: BTreeSet<u64>,
}

/// Keeps a write session open. That protects the session's files from garbage collection until a
/// change has recorded them in the metadata.
#[derive(Clone)]
pub struct Lease(Arc<OpenSession>);

impl Lease {
    pub fn session(&self) -> SessionId {
        self.0.id
    }

    /// Allocates a chunk id in this session.
    pub(super) fn next_chunk(&self) -> ChunkId {
        let mut numbers = lock(&self.0.numbers);
        numbers.last_chunk += 1;
        ChunkId(self.0.id, numbers.last_chunk)
    }

    /// Wraps a change in a command with the session's next sequence number. Keep the returned guard
    /// until the last retry has ended.
    fn next_command(&self, change: Change) -> (Command, InFlight<'_>) {
        let mut numbers = lock(&self.0.numbers);
        numbers.last_change += 1;
        let number = numbers.last_change;
        // The metadata may forget the answers before the oldest one that is still awaited.
        let settled = numbers.in_flight.first().copied().unwrap_or(number);
        numbers.in_flight.insert(number);

        let command = Command::Change {
            session: self.0.id,
            number,
            settled,
            change,
        };
        (command, InFlight(&self.0, number))
    }
}

/// A guard that marks a change's number as awaited. The metadata remembers the answer to that
/// change at least until the guard is dropped.
struct InFlight<'a>(&'a OpenSession, u64);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        lock(&self.0.numbers).in_flight.remove(&self.1);
    }
}

impl Agent {
    /// Returns a lease on the current write session, which is opened if there is none.
    pub async fn lease(&self) -> Result<Lease> {
        let current = || lock(&self.sessions).current.clone();
        if let Some(lease) = current() {
            return Ok(lease);
        }

        let Some(_opening) = self.opening.try_lock() else {
            // Another request is opening a session. Wait for it, and share its success or failure.
            drop(self.opening.lock().await);
            return current().ok_or(Error::SessionClosed);
        };

        let id = take!(Answer::Id, self.execute(Command::Open(self.id)).await?);
        let lease = Lease(Arc::new(OpenSession {
            id,
            numbers: Mutex::default(),
        }));
        let mut sessions = lock(&self.sessions);
        sessions.in_use.push(Arc::downgrade(&lease.0));
        Ok(sessions.current.insert(lease).clone())
    }

    /// Makes later requests open a new write session. The old one stays open while it is in use.
    pub fn end_session(&self) {
        lock(&self.sessions).current = None;
    }

    /// Renews the write sessions in use, and closes the others, including those from before a
    /// restart.
    pub async fn renew(&self) -> Result<()> {
        let current = self.lease().await?.session();
        let keep = {
            let in_use = &mut lock(&self.sessions).in_use;
            in_use.retain(|session| session.strong_count() > 0);
            in_use
                .iter()
                .filter_map(|session| Some(session.upgrade()?.id))
                .collect()
        };

        let command = Command::Renew {
            server: self.id,
            current,
            keep,
        };
        self.execute_in(current, command).await.map(drop)
    }

    /// Commits a change in the lease's session. It takes effect at most once, however often it has
    /// to be sent.
    pub async fn commit(&self, lease: &Lease, change: Change) -> Result<Answer> {
        let (command, _in_flight) = lease.next_command(change);
        for _ in 1..ATTEMPTS {
            match self.execute_in(lease.session(), command.clone()).await {
                Err(Error::Unavailable(_)) => self.host.sleep(RETRY_DELAY).await,
                answer => return answer,
            }
        }
        self.execute_in(lease.session(), command).await
    }

    /// Executes a command of `session`. If that session turns out to be closed, later
    /// requests no longer use it.
    async fn execute_in(&self, session: SessionId, command: Command) -> Result<Answer> {
        let answer = self.execute(command).await;
        if answer == Err(Error::SessionClosed) {
            lock(&self.sessions)
                .current
                .take_if(|lease| lease.session() == session);
        }
        answer
    }
}
