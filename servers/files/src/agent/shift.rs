//! A server's shifts: leased write sessions, each kept open for as long as a request uses it.
//!
//! No file of an open shift is deleted. If the names close a shift all the same, because its server
//! was silent, its later changes fail. So no write lists a file that a sweep may have deleted.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use super::Agent;
use crate::chunk::{ChunkId, ShiftId};
use crate::names::{Answer, Change, Command};
use crate::wire::take;
use crate::{Error, Result, lock};

/// How often a change is sent before its outcome is reported as unknown.
const ATTEMPTS: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Shifts {
    current: Option<Lease>,
    in_use: Vec<Weak<Open>>,
}

struct Open {
    id: ShiftId,
    numbers: Mutex<Numbers>,
}

#[derive(Default)]
struct Numbers {
    last_chunk: u64,
    last_change: u64,
    in_flight: BTreeSet<u64>,
}

/// Keeps a shift open, and with it the files that are not listed yet.
#[derive(Clone)]
pub struct Lease(Arc<Open>);

impl Lease {
    pub fn shift(&self) -> ShiftId {
        self.0.id
    }

    pub(super) fn next_chunk(&self) -> ChunkId {
        let mut numbers = lock(&self.0.numbers);
        numbers.last_chunk += 1;
        ChunkId(self.0.id, numbers.last_chunk)
    }

    fn number(&self, change: Change) -> (Command, InFlight<'_>) {
        let mut numbers = lock(&self.0.numbers);
        numbers.last_change += 1;
        let (shift, number) = (self.0.id, numbers.last_change);
        let settled = numbers.in_flight.first().copied().unwrap_or(number);
        numbers.in_flight.insert(number);
        (
            Command::Change {
                shift,
                number,
                settled,
                change,
            },
            InFlight(&self.0, number),
        )
    }
}

/// Until it is dropped, the names remember the answer to this number.
struct InFlight<'a>(&'a Open, u64);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        lock(&self.0.numbers).in_flight.remove(&self.1);
    }
}

impl Agent {
    /// The current shift, which is opened if there is none.
    pub async fn lease(&self) -> Result<Lease> {
        let current = || lock(&self.shifts).current.clone();
        if let Some(lease) = current() {
            return Ok(lease);
        }
        let Some(_opening) = self.opening.try_lock() else {
            drop(self.opening.lock().await);
            return current().ok_or(Error::ShiftClosed);
        };
        let id = take!(Answer::Id, self.execute(Command::Open(self.id)).await?);
        let lease = Lease(Arc::new(Open {
            id,
            numbers: Mutex::default(),
        }));
        let mut shifts = lock(&self.shifts);
        shifts.in_use.push(Arc::downgrade(&lease.0));
        Ok(shifts.current.insert(lease).clone())
    }

    /// Later requests get a new shift.
    pub fn end_shift(&self) {
        lock(&self.shifts).current = None;
    }

    /// Renews the shifts in use, and closes the others, also those from before a restart.
    pub async fn renew(&self) -> Result<()> {
        let current = self.lease().await?.shift();
        let keep = {
            let in_use = &mut lock(&self.shifts).in_use;
            in_use.retain(|it| it.strong_count() > 0);
            in_use
                .iter()
                .filter_map(|it| Some(it.upgrade()?.id))
                .collect()
        };
        self.execute_in(
            current,
            Command::Renew {
                server: self.id,
                current,
                keep,
            },
        )
        .await
        .map(drop)
    }

    /// Makes a change at most once, however often it has to be sent.
    pub async fn commit(&self, lease: &Lease, change: Change) -> Result<Answer> {
        let (command, _in_flight) = lease.number(change);
        for _ in 1..ATTEMPTS {
            match self.execute_in(lease.shift(), command.clone()).await {
                Err(Error::Unavailable(_)) => self.host.sleep(RETRY_DELAY).await,
                answer => return answer,
            }
        }
        self.execute_in(lease.shift(), command).await
    }

    async fn execute_in(&self, shift: ShiftId, command: Command) -> Result<Answer> {
        let answer = self.execute(command).await;
        if answer == Err(Error::ShiftClosed) {
            lock(&self.shifts).current.take_if(|it| it.shift() == shift);
        }
        answer
    }
}
