//! Connects the node's blocking [`Disk`] to an async journal, one record at a time.
//!
//! The node *stages* a record by copying it to a buffer, and gets [`Stored::Later`].
//! [`Staged::write`] stores the record while the node keeps running. A snapshot stays in RAM until
//! the record that refers to it is stored together with it, so a power cut finds either the old
//! snapshot with its log or the new one.
//!
//! A *rewrite* replaces the whole journal. The records are those of [`Flash`](crate::Flash), and
//! one more: every rewrite starts with a [`StartRecord`].
//!
//! Until the log has a snapshot, the snapshot's record holds the *first state*, on which the log
//! builds. An update that changes `Default` therefore does not change what the log has done. The
//! log's descriptor has the size zero meanwhile, so earlier releases ignore those bytes.
//!
//! During the *trial* of a firmware update, the bootloader can still revert to the previous
//! firmware, so snapshots are *downgraded* to the format of that firmware.

use core::cell::{Cell, RefCell};

use raft_core::{EntryId, Snapshot};

use super::calls::{Maybe, Shared};
use super::starts::StartRecord;
use super::state::{EncodeError, StateRef, downgrade, encode, install, is_readable};
use super::storage::Records;
use super::{Event, StateMachine};
use crate::disk::low_half;
use crate::flash::{RECORD, SNAPSHOT};
use crate::state::fnv1a;
use crate::{Disk, Part, Stored};

/// A buffer with a length. Unlike a `heapless::Vec`, it exposes its whole capacity as a slice.
pub(super) struct Bytes<B: ?Sized = [u8]> {
    len: usize,
    pub(super) buffer: B,
}

impl<const CAPACITY: usize> Bytes<[u8; CAPACITY]> {
    pub(super) const fn new() -> Self {
        Self {
            len: 0,
            buffer: [0; CAPACITY],
        }
    }
}

impl Bytes {
    pub(super) fn as_slice(&self) -> &[u8] {
        self.buffer.get(..self.len).unwrap_or_default()
    }

    /// Replaces the content with a value in postcard's format.
    pub(super) fn encode(&mut self, value: &impl serde::Serialize) -> Result<(), EncodeError> {
        encode(value, &mut self.buffer).map(|len| self.len = len)
    }

    /// Replaces everything from `offset` on. Returns `None`, and changes nothing, unless `bytes`
    /// fit.
    #[inline(never)]
    pub(super) fn put(&mut self, offset: usize, bytes: &[u8]) -> Option<()> {
        let buffer = self.buffer.get_mut(offset..)?.get_mut(..bytes.len())?;
        buffer
            .iter_mut()
            .zip(bytes)
            .for_each(|(to, from)| *to = *from);
        self.len = offset + bytes.len();
        Some(())
    }
}

/// The descriptor of a snapshot with these bytes: its last entry, size and checksum.
fn describe(last: EntryId, bytes: &[u8]) -> Snapshot {
    Snapshot {
        last,
        size: bytes.len() as u64,
        checksum: low_half(fnv1a(None, bytes)),
    }
}

/// The journal operation that the staged record needs, or the result of that operation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Job {
    /// Append the record.
    Append,
    /// Replace the journal with the start number, the snapshot and the record.
    Rewrite,
    /// A rewrite with only the start number, for a node that has nothing else.
    StartOnly,
    /// No write is pending, and this is the result of the last one.
    Finished(Stored),
}

/// The write that is in flight.
pub(super) struct Staged<'a> {
    pub(super) job: Cell<Job>,
    /// Whether the write may not begin yet, because it would block frames that can leave before it.
    pub(super) is_deferred: Cell<bool>,
    /// The staged record, without its tag.
    pub(super) record: &'a RefCell<Bytes>,
    /// The snapshot that the log starts with. Every rewrite with a log stores it again.
    pub(super) base_snapshot: &'a RefCell<Bytes>,
}

impl Staged<'_> {
    /// Whether a write is staged, and has not finished.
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
        let (Ok(record), Ok(snapshot)) =
            (self.record.try_borrow(), self.base_snapshot.try_borrow())
        else {
            self.job.set(Job::Finished(Stored::Full));
            return Ok(());
        };

        let start = start.encode();
        let record = [RECORD, record.as_slice()];
        let records: [&[&[u8]]; 3] = [&[&start], &[SNAPSHOT, snapshot.as_slice()], &record];
        // The records that replace the journal, or `None` for an append.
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
    /// The descriptor of the snapshot in `staged.base_snapshot`.
    base_descriptor: Snapshot,
    /// A newer snapshot, taken or being received, to which no record refers yet.
    fresh: &'a mut Bytes,
    /// The descriptor of the snapshot in `fresh`, if it is complete and this firmware can read it.
    fresh_descriptor: Option<Snapshot>,
}

impl<'a, S: StateMachine> Staging<'a, S> {
    /// Creates the disk after a replay. Returns `None` unless the replayed snapshot matches
    /// `base_descriptor`, which comes from the records.
    pub(super) fn new(
        shared: &'a Shared<S>,
        staged: &'a Staged<'a>,
        fresh: &'a mut Bytes,
        base_descriptor: Snapshot,
    ) -> Option<Self> {
        let bytes = staged.base_snapshot.try_borrow().ok()?;
        let is_whole = base_descriptor.size == 0
            || describe(base_descriptor.last, bytes.as_slice()) == base_descriptor;
        is_whole.then_some(Self {
            shared,
            staged,
            base_descriptor,
            fresh,
            fresh_descriptor: None,
        })
    }

    /// Calls `look` with the bytes of this snapshot, if one of the buffers holds it.
    fn with_snapshot<R>(
        &self,
        descriptor: &Snapshot,
        look: impl FnOnce(&[u8]) -> Option<R>,
    ) -> Option<R> {
        let base = self.staged.base_snapshot.try_borrow().ok()?;
        look(match descriptor {
            _ if descriptor.size == 0 => &[],
            _ if *descriptor == self.base_descriptor => base.as_slice(),
            _ if Some(*descriptor) == self.fresh_descriptor => self.fresh.as_slice(),
            _ => return None,
        })
    }

    /// Replaces the shared state with that of a snapshot, and returns the node's reference to it.
    /// Returns `None` if the snapshot is missing or unreadable.
    pub(super) fn load(&mut self, descriptor: &Snapshot) -> Option<StateRef<'a, S>> {
        self.with_snapshot(descriptor, |bytes| install(self.shared, bytes))?;
        Some(StateRef(Some(self.shared)))
    }

    /// Like [`load`](Self::load), for the snapshot of the replayed log. Without one, it restores
    /// the stored first state if that is not the default state. If none is stored, the next rewrite
    /// stores the default state. Not inlined, to keep its frame off the event loop's stack.
    #[inline(never)]
    pub(super) fn load_base(&mut self) -> Option<StateRef<'a, S>> {
        let descriptor = self.base_descriptor;
        let state = self.load(&descriptor)?;
        if descriptor.size > 0 {
            return Some(state);
        }

        // This leaves no descriptor if the default state cannot be saved and read back.
        let _ = self.save(&state, descriptor.last);
        let saved = self.fresh_descriptor.take().map(|_| self.fresh.as_slice());
        let default = saved.unwrap_or_default();
        let mut first = self.staged.base_snapshot.try_borrow_mut().ok()?;
        match first.as_slice() {
            [] if default.first().is_some_and(|it| self.breaks_revert(*it)) => {}
            [] => first.put(0, default)?,
            // An equal state is not restored, which would reset the fields that serde skips.
            [_version, bytes @ ..] if default.get(1..) == Some(bytes) => {}
            snapshot => install(self.shared, snapshot)?,
        }
        Some(state)
    }

    /// Whether the bootloader can revert to firmware that cannot read this version.
    fn breaks_revert(&self, version: u8) -> bool {
        S::VERSION > 0 && matches!(self.shared.trial.get(), Maybe::Some(old) if old < version)
    }

    /// Copies a record to the buffer, and returns the job that stores it. For a full record,
    /// `rewrite` describes its snapshot. Returns `None` if the record does not fit, or its snapshot
    /// is in neither buffer.
    fn stage(&mut self, parts: &[&[u8]], rewrite: Option<&Snapshot>) -> Option<Job> {
        let mut record = self.staged.record.try_borrow_mut().ok()?;
        record.len = 0;
        for part in parts {
            let end = record.len;
            record.put(end, part)?;
        }
        // The record and its tag must fit the buffer at the next start.
        (record.len < record.buffer.len()).then_some(())?;

        let Some(descriptor) = rewrite else {
            return Some(Job::Append);
        };
        // The record refers to a new snapshot, which becomes the base of the log.
        if *descriptor != self.base_descriptor {
            let fresh =
                (self.fresh_descriptor == Some(*descriptor)).then_some(self.fresh.as_slice());
            let bytes = if descriptor.size == 0 { &[] } else { fresh? };
            self.staged
                .base_snapshot
                .try_borrow_mut()
                .ok()?
                .put(0, bytes)?;
            self.base_descriptor = *descriptor;
            // The first byte of a snapshot is its version.
            if bytes
                .first()
                .is_some_and(|version| self.breaks_revert(*version))
            {
                self.shared.report(Event::CannotRevert);
            }
        }
        Some(Job::Rewrite)
    }

    /// Marks the snapshot in `fresh` as complete. An unreadable snapshot gets no descriptor, so the
    /// node fails to read it back, and refuses it.
    fn complete(&mut self, descriptor: Snapshot) {
        self.fresh_descriptor = is_readable::<S>(self.fresh.as_slice()).then_some(descriptor);
    }
}

impl<'a, S: StateMachine> Disk<StateRef<'a, S>> for Staging<'a, S> {
    /// The only error is a failed downgrade during a firmware trial. The storage reports its own
    /// errors to the runner.
    type Error = ();

    /// Does nothing, because the runner has already replayed the records.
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

    fn save(&mut self, _: &StateRef<'a, S>, last: EntryId) -> Result<Stored<Snapshot>, ()> {
        self.fresh_descriptor = None;
        let state = self.shared.state.try_borrow();
        // A state that has skipped a command must never replace the log that holds the command.
        let (Ok(Maybe::Some(state)), None) = (state.as_deref(), self.shared.skipped()) else {
            return Ok(Stored::Full);
        };

        match self.fresh.encode(&(S::VERSION, state)) {
            Ok(()) => {}
            Err(EncodeError::PushError(_)) => return Ok(Stored::Full),
            // Postcard cannot encode the state. No buffer matches the descriptor that is returned
            // here, so the node fails to read the snapshot back, and stops.
            Err(_) => return Ok(Stored::Done(describe(last, &[S::VERSION]))),
        }

        // Keep the previous firmware's format until all members are updated. But once a node has
        // stored the new format, it never returns to the old one.
        if S::VERSION > 0
            && !self.shared.is_group_updated.get()
            && self.with_snapshot(&self.base_descriptor, |bytes| bytes.first().copied())
                != Some(S::VERSION)
        {
            let version = downgrade(state, self.fresh).unwrap_or(S::VERSION);
            if self.breaks_revert(version) {
                return Err(());
            }
        }

        let descriptor = describe(last, self.fresh.as_slice());
        self.complete(descriptor);
        Ok(Stored::Done(descriptor))
    }

    fn can_defer_compaction(&self) -> bool {
        true
    }

    fn keep(&mut self, part: &Part<'_>) -> Result<Stored, ()> {
        self.fresh_descriptor = None;
        let offset = usize::try_from(part.offset).unwrap_or(usize::MAX);
        if part.of.size > self.fresh.buffer.len() as u64
            || self.fresh.put(offset, part.bytes).is_none()
        {
            return Ok(Stored::Full);
        }
        if part.is_last() {
            self.complete(part.of);
        }
        // The snapshot becomes durable with the record that refers to it, and nothing depends on it
        // until then.
        Ok(Stored::Done(()))
    }

    fn read(&mut self, descriptor: &Snapshot, offset: u64, into: &mut [u8]) -> Result<bool, ()> {
        let copied = self.with_snapshot(descriptor, |bytes| {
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
