//! Connects the node's blocking [`Disk`] to an async journal, one record at a time.
//!
//! The node copies a record to a buffer and is told [`Stored::Later`]. [`Staged::write`] stores it
//! while the node goes on. A snapshot stays in RAM until the record that names it is stored together
//! with it, so a power cut finds either the old snapshot with its log or the new one.
//!
//! The records are those of [`Flash`](crate::Flash), and one more: every rewrite starts with a
//! [`StartRecord`].

use core::cell::{Cell, RefCell};

use raft_core::{EntryId, Snapshot};

use super::calls::{Maybe, Shared};
use super::starts::StartRecord;
use super::state::{Lent, downgrade, encode, install, is_readable};
use super::storage::Records;
use super::{Event, StateMachine};
use crate::disk::low_half;
use crate::flash::{RECORD, SNAPSHOT};
use crate::state::fnv1a;
use crate::{Disk, Part, Stored};

/// A buffer with a length. Unlike a `heapless::Vec`, it exposes its whole capacity as a slice.
pub(super) struct Bytes<B: ?Sized = [u8]> {
    len: usize,
    pub(super) room: B,
}

impl<const CAPACITY: usize> Bytes<[u8; CAPACITY]> {
    pub(super) const fn new() -> Self {
        Self {
            len: 0,
            room: [0; CAPACITY],
        }
    }
}

impl Bytes {
    pub(super) fn as_slice(&self) -> &[u8] {
        self.room.get(..self.len).unwrap_or_default()
    }

    /// Replaces everything with a value in postcard's format.
    pub(super) fn encode(&mut self, value: &impl serde::Serialize) -> postcard::Result<()> {
        encode(value, &mut self.room).map(|len| self.len = len)
    }

    /// Replaces everything from `offset` on. Nothing changes unless `bytes` fit.
    #[inline(never)]
    pub(super) fn put(&mut self, offset: usize, bytes: &[u8]) -> Option<()> {
        let room = self.room.get_mut(offset..)?.get_mut(..bytes.len())?;
        room.iter_mut()
            .zip(bytes)
            .for_each(|(to, from)| *to = *from);
        self.len = offset + bytes.len();
        Some(())
    }
}

/// The descriptor of a snapshot with these bytes: its last entry, size and checksum.
fn name(last: EntryId, bytes: &[u8]) -> Snapshot {
    Snapshot {
        last,
        size: bytes.len() as u64,
        checksum: low_half(fnv1a(None, bytes)),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Job {
    Append,
    Rewrite,
    /// A rewrite with only the start number, for a node that has nothing else.
    StartOnly,
    Finished(Stored),
}

/// The write that is in flight.
pub(super) struct Staged<'a> {
    pub(super) job: Cell<Job>,
    pub(super) record: &'a RefCell<Bytes>,
    pub(super) named: &'a RefCell<Bytes>,
}

impl Staged<'_> {
    pub(super) fn is_due(&self) -> bool {
        !matches!(self.job.get(), Job::Finished(_))
    }

    /// Stores the staged record, if any. The node touches neither buffer until it has seen the
    /// result.
    #[expect(
        clippy::await_holding_refcell_ref,
        reason = "the borrows protect the write"
    )]
    pub(super) async fn write<E>(
        &self,
        journal: &mut impl Records<E>,
        start: StartRecord,
    ) -> Result<(), E> {
        let (Ok(record), Ok(named)) = (self.record.try_borrow(), self.named.try_borrow()) else {
            self.job.set(Job::Finished(Stored::Full));
            return Ok(());
        };
        let (start, record) = (start.encode(), [RECORD, record.as_slice()]);
        let records: [&[&[u8]]; 3] = [&[&start], &[SNAPSHOT, named.as_slice()], &record];
        let records = match self.job.get() {
            Job::Finished(_) => return Ok(()),
            Job::Append => None,
            Job::Rewrite => Some(records.as_slice()),
            Job::StartOnly => records.get(..1),
        };
        let stored = match records {
            Some(records) => journal.rewrite(records).await?,
            None => journal.append(&record).await?,
        };
        self.job.set(Job::Finished(stored));
        Ok(())
    }
}

/// The blocking disk that the node writes to.
pub(super) struct Staging<'a, S> {
    shared: &'a Shared<S>,
    staged: &'a Staged<'a>,
    /// The descriptor of the snapshot in `staged.named`.
    named: Snapshot,
    fresh: &'a mut Bytes,
    /// The descriptor of the snapshot in `fresh`, if it is complete and this firmware can read it.
    fresh_name: Option<Snapshot>,
}

impl<'a, S: StateMachine> Staging<'a, S> {
    /// Returns `None` unless the replayed snapshot is the one that the records name.
    pub(super) fn new(
        shared: &'a Shared<S>,
        staged: &'a Staged<'a>,
        fresh: &'a mut Bytes,
        named: Snapshot,
    ) -> Option<Self> {
        let bytes = staged.named.try_borrow().ok()?;
        let is_whole = named.size == 0 || name(named.last, bytes.as_slice()) == named;
        is_whole.then_some(Self {
            shared,
            staged,
            named,
            fresh,
            fresh_name: None,
        })
    }

    /// Calls `look` with the bytes of this snapshot, if one of the buffers holds it.
    fn with<R>(&self, of: &Snapshot, look: impl FnOnce(&[u8]) -> Option<R>) -> Option<R> {
        let named = self.staged.named.try_borrow().ok()?;
        look(match of {
            _ if of.size == 0 => &[],
            _ if *of == self.named => named.as_slice(),
            _ if Some(*of) == self.fresh_name => self.fresh.as_slice(),
            _ => return None,
        })
    }

    /// Replaces the shared state with that of a snapshot.
    pub(super) fn load(&mut self, of: &Snapshot) -> Option<Lent<'a, S>> {
        self.with(of, |bytes| install(self.shared, bytes))?;
        Some(Lent(Some(self.shared)))
    }

    /// Whether the bootloader can revert to firmware that cannot read this version.
    fn breaks_revert(&self, version: u8) -> bool {
        S::VERSION > 0 && matches!(self.shared.trial.get(), Maybe::Some(old) if old < version)
    }

    fn stage(&mut self, parts: &[&[u8]], rewrite: Option<&Snapshot>) -> Option<Job> {
        let mut record = self.staged.record.try_borrow_mut().ok()?;
        record.len = 0;
        for part in parts {
            let end = record.len;
            record.put(end, part)?;
        }
        // The record and its tag must fit the buffer at the next start.
        (record.len < record.room.len()).then_some(())?;
        let Some(of) = rewrite else {
            return Some(Job::Append);
        };
        if *of != self.named {
            let fresh = (self.fresh_name == Some(*of)).then_some(self.fresh.as_slice());
            let bytes = if of.size == 0 { &[] } else { fresh? };
            self.staged.named.try_borrow_mut().ok()?.put(0, bytes)?;
            self.named = *of;
            if bytes.first().is_some_and(|it| self.breaks_revert(*it)) {
                self.shared.report(Event::CannotRevert);
            }
        }
        Some(Job::Rewrite)
    }

    /// An unreadable snapshot gets no descriptor, so the node fails to read it back, and refuses
    /// it.
    fn complete(&mut self, of: Snapshot) {
        self.fresh_name = is_readable::<S>(self.fresh.as_slice()).then_some(of);
    }
}

impl<'a, S: StateMachine> Disk<Lent<'a, S>> for Staging<'a, S> {
    /// A failed downgrade on trial. The storage reports its own errors to the runner.
    type Error = ();

    /// The runner has replayed the records.
    fn open(&mut self, _: &mut dyn FnMut(&[u8])) -> Result<(), ()> {
        Ok(())
    }

    fn append(&mut self, record: &[&[u8]], rewrite: Option<&Snapshot>) -> Result<Stored, ()> {
        let job = self.stage(record, rewrite);
        self.staged
            .job
            .set(job.unwrap_or(Job::Finished(Stored::Full)));
        self.poll_append()
    }

    fn poll_append(&mut self) -> Result<Stored, ()> {
        Ok(match self.staged.job.get() {
            Job::Finished(stored) => stored,
            Job::Append | Job::Rewrite | Job::StartOnly => Stored::Later,
        })
    }

    fn save(&mut self, _: &Lent<'a, S>, last: EntryId) -> Result<Stored<Snapshot>, ()> {
        self.fresh_name = None;
        let state = self.shared.state.try_borrow();
        // A state that has skipped a command must never replace the log that holds the command.
        let (Ok(Maybe::Some(state)), None) = (state.as_deref(), self.shared.skipped()) else {
            return Ok(Stored::Full);
        };
        match self.fresh.encode(&(S::VERSION, state)) {
            Ok(()) => {}
            Err(postcard::Error::SerializeBufferFull) => return Ok(Stored::Full),
            // No buffer matches this descriptor, so reading the snapshot back fails.
            Err(_) => return Ok(Stored::Done(name(last, &[S::VERSION]))),
        }
        // Once a node has stored the new format, it never returns to the old one.
        if S::VERSION > 0
            && !self.shared.is_group_updated.get()
            && self.with(&self.named, |bytes| bytes.first().copied()) != Some(S::VERSION)
        {
            let version = downgrade(state, self.fresh).unwrap_or(S::VERSION);
            if self.breaks_revert(version) {
                return Err(());
            }
        }
        let of = name(last, self.fresh.as_slice());
        self.complete(of);
        Ok(Stored::Done(of))
    }

    fn keep(&mut self, part: &Part<'_>) -> Result<Stored, ()> {
        self.fresh_name = None;
        let offset = usize::try_from(part.offset).unwrap_or(usize::MAX);
        if part.of.size > self.fresh.room.len() as u64
            || self.fresh.put(offset, part.bytes).is_none()
        {
            return Ok(Stored::Full);
        }
        if part.is_last() {
            self.complete(part.of);
        }
        // It becomes durable with the record that names it, and nothing depends on it until then.
        Ok(Stored::Done(()))
    }

    fn read(&mut self, of: &Snapshot, offset: u64, into: &mut [u8]) -> Result<bool, ()> {
        let copied = self.with(of, |bytes| {
            let bytes = bytes
                .get(usize::try_from(offset).ok()?..)?
                .get(..into.len())?;
            into.iter_mut()
                .zip(bytes)
                .for_each(|(to, from)| *to = *from);
            Some(())
        });
        Ok(copied.is_some())
    }
}
