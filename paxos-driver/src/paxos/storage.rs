//! Builds journal records, and delivers committed entries once they can survive a restart.

use raft_core::{Committed, EntryKind, LogIndex, Ticket, adapter};
use raft_driver::protocol::{CUT_SIZE, Record, Store};

use super::{Acceptor, Paxos};
use crate::Value;
use crate::log::value_bytes;
use crate::record::{self, HEAD_BYTES_MAX};
use crate::value::VOTE_OVERHEAD_BYTES;
use crate::wire::Writer;

/// The record in flight.
#[derive(Clone, Debug)]
struct Writing {
    votes: Option<paxos_core::Ticket>,
    last: LogIndex,
    epoch: u16,
    is_full: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Storage {
    writing: Option<Writing>,
    pub(super) is_full_record_due: bool,
    /// The end of the committed log on the disk, and the epoch there.
    pub(super) stored: LogIndex,
    pub(super) epoch: u16,
    /// Entries up to the first index survive a restart, if only as votes. Later ones, up to the
    /// second index, were fetched from another member and are not stored yet.
    fetched: (LogIndex, LogIndex),
    /// The snapshot before the log has come from another member, and was not delivered yet.
    pub(super) is_snapshot_due: bool,
    pub(super) delivered: LogIndex,
}

impl Storage {
    /// Forgets the ticket of the votes in flight, which belongs to the previous epoch's acceptor.
    pub(super) fn enter_epoch(&mut self) {
        self.writing.iter_mut().for_each(|it| it.votes = None);
    }

    pub(super) fn deliverable(&self, commit: LogIndex) -> LogIndex {
        // Later entries may use space that only this record frees, and would not fit after a
        // restart.
        let full = self.writing.as_ref().filter(|it| it.is_full);
        let commit = full.map_or(commit, |it| it.last.min(commit));
        match self.fetched {
            (safe, last) if self.stored < last => safe.max(self.stored),
            _ => commit,
        }
    }

    /// The log has grown from `before` to `commit`, and no vote of this node has those entries.
    pub(super) fn note_fetched(&mut self, before: LogIndex, commit: LogIndex) {
        self.fetched = (self.deliverable(before), commit);
    }
}

impl<B, V, const N: usize, const W: usize> Paxos<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    pub(super) fn write(&mut self, store: &mut Store<'_>) -> Option<Ticket> {
        let (log, storage) = (&mut self.log, &mut self.storage);
        if storage.writing.is_some() {
            return None;
        }
        // Without a snapshot, the entries before the base have to be on the disk themselves.
        let is_covered = log.snapshot.size != CUT_SIZE || log.written.id.index >= log.base.id.index;
        let is_full = storage.is_full_record_due && is_covered;
        let votes = (self.acceptor.as_mut()).and_then(|it| match is_full {
            true => it.multi.persist_everything(),
            false => it.multi.poll_persist(),
        });
        let is_due = storage.stored < storage.fetched.1 || storage.epoch < log.configuration.epoch;
        if votes.is_none() && !is_due && !storage.is_full_record_due {
            return None;
        }
        let (start, configuration) = match is_full {
            true => (log.base, Some(log.base_configuration.encode())),
            false => (log.written, None),
        };
        let entries = log.bytes_after(start);
        let record = Record {
            after: start.id.index,
            last: log.end.id.index,
            entries: [entries, &[]],
            snapshot: is_full.then_some(log.snapshot),
            configuration: configuration.as_ref().map_or(&[], AsRef::as_ref),
        };
        let mut head = [0; HEAD_BYTES_MAX];
        let head = record::head(self.owner, &record, &mut head)?;
        let len = u32::try_from(entries.len()).ok()?.to_le_bytes();
        // A record has at most four parts. A row has room for one member, the epoch and the length.
        let mut rows = [[0; 19]; N];
        let mut out = Writer::new(rows.as_flattened_mut());
        out.put(record.configuration).put(len);
        let end = out.finish()?;
        let middle = rows.as_flattened().get(..end)?;
        let mut store = |votes: &[u8]| store(&[head, middle, entries, votes], record);
        let votes = match votes {
            None => {
                store(&[]);
                None
            }
            Some(write) => {
                let values = write.slots().map(|(_, _, it)| value_bytes(it));
                let add = |sum: usize, len: usize| {
                    sum.saturating_add(len).saturating_add(VOTE_OVERHEAD_BYTES)
                };
                let mut is_stored = false;
                V::with_buffer::<W>(values.fold(VOTE_OVERHEAD_BYTES, add), |buffer| {
                    is_stored = write.record(buffer).map(&mut store).is_ok();
                });
                Some(is_stored.then(|| write.into_ticket())?)
            }
        };
        let (last, epoch) = (record.last, log.configuration.epoch);
        storage.writing = Some(Writing {
            votes,
            last,
            epoch,
            is_full,
        });
        log.written = log.end;
        if is_full {
            storage.is_full_record_due = false;
            log.reclaim();
        }
        Some(adapter::TICKET)
    }

    pub(super) fn note_persisted(&mut self) -> Option<()> {
        let Writing {
            votes, last, epoch, ..
        } = self.storage.writing.take()?;
        if let (Some(ticket), Some(Acceptor { multi, .. })) = (votes, &mut self.acceptor) {
            multi.handle_persisted(self.clock.now(), &ticket).ok()?;
        }
        self.storage.stored = last;
        if core::mem::replace(&mut self.storage.epoch, epoch) != epoch {
            self.tell_all();
        }
        self.advance();
        Some(())
    }

    pub(super) fn note_persist_failed(&mut self) -> Option<()> {
        let Writing { votes, .. } = self.storage.writing.take()?;
        self.storage.is_full_record_due = true;
        if let (Some(ticket), Some(Acceptor { multi, .. })) = (votes, &mut self.acceptor) {
            multi.handle_persist_failed(&ticket).ok()?;
        }
        Some(())
    }

    pub(super) fn deliver(&mut self) -> Option<Committed<'_>> {
        let last = self.storage.deliverable(self.commit_index());
        if self.storage.is_snapshot_due {
            let snapshot = Some(self.log.snapshot).filter(|it| it.last.index <= last)?;
            (self.storage.is_snapshot_due, self.storage.delivered) = (false, snapshot.last.index);
            return Some(Committed::Snapshot(snapshot));
        }
        while self.storage.delivered < last {
            let before = self.log.delivered;
            let (kind, cursor) = self.log.after(before).next().map(|it| (it.0.kind, it.1))?;
            (self.log.delivered, self.storage.delivered) = (cursor, cursor.id.index);
            if kind == EntryKind::Command {
                return self
                    .log
                    .after(before)
                    .next()
                    .map(|it| Committed::Command(it.0));
            }
        }
        None
    }
}
