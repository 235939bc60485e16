//! Builds journal records, and delivers committed entries once they can survive a restart.
//!
//! One record is in flight at a time; `crate::record` has the format. A *full* record needs no
//! earlier one, and an *incremental* record continues the previous one.
//!
//! A *vote* is a value that this node has accepted in Multi-Paxos. An entry that this node has
//! voted for is already on its disk as that vote, so the entry itself can wait for the next record.
//! An entry that was *fetched* from another member has no such vote, and is delivered only after a
//! record has stored it.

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
    /// The acceptor's ticket, if the record has votes.
    votes: Option<paxos_core::Ticket>,
    /// The end of the committed log in the record.
    last: LogIndex,
    /// The epoch (the number of the configuration) at `last`.
    epoch: u16,
    /// Whether this is a full record.
    is_full: bool,
}

/// How far the committed log is stored and delivered.
#[derive(Clone, Debug, Default)]
pub(super) struct Storage {
    writing: Option<Writing>,
    /// The journal is to be rewritten with a full record, which needs no earlier one.
    pub(super) is_full_record_due: bool,
    /// The end of the committed log on the disk.
    pub(super) stored: LogIndex,
    /// The epoch at `stored`.
    pub(super) epoch: u16,
    /// Entries up to the first index survive a restart, if only as votes. Later ones, up to the
    /// second index, were fetched from another member and are not stored yet.
    fetched: (LogIndex, LogIndex),
    /// The state machine has to load the log's snapshot before it gets further entries.
    pub(super) is_snapshot_due: bool,
    /// The last index that was delivered to the state machine.
    pub(super) delivered: LogIndex,
}

impl Storage {
    /// Forgets the ticket of the votes in flight, which belongs to the previous epoch's acceptor.
    pub(super) fn enter_epoch(&mut self) {
        self.writing
            .iter_mut()
            .for_each(|writing| writing.votes = None);
    }

    /// The last index up to `commit` that would survive a restart, and so can be delivered.
    pub(super) fn deliverable(&self, commit: LogIndex) -> LogIndex {
        // Entries after a full record in flight may use window space that only that record frees.
        // If it is lost, they would not fit after a restart.
        let full = self.writing.as_ref().filter(|writing| writing.is_full);
        let commit = full.map_or(commit, |writing| writing.last.min(commit));

        // Delivery stops before fetched entries until they are stored.
        match self.fetched {
            (safe, last) if self.stored < last => safe.max(self.stored),
            _ => commit,
        }
    }

    /// Notes that the log has grown from `before` to `commit` by entries that are in none of this
    /// node's votes.
    pub(super) fn note_fetched(&mut self, before: LogIndex, commit: LogIndex) {
        self.fetched = (self.deliverable(before), commit);
    }
}

impl<B, V, const N: usize, const W: usize> Paxos<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    /// Passes the next record to `store`, if one is due and none is in flight. Returns the ticket
    /// with which the driver reports the outcome, or `None` if there is no record.
    pub(super) fn write(&mut self, store: &mut Store<'_>) -> Option<Ticket> {
        let log = &mut self.log;
        let storage = &mut self.storage;
        if storage.writing.is_some() {
            return None;
        }

        // A full record omits the entries before the base. If the log was compacted without a
        // snapshot, which `CUT_SIZE` marks, an incremental record has to store those entries first.
        let is_covered = log.snapshot.size != CUT_SIZE || log.written.id.index >= log.base.id.index;
        let is_full = storage.is_full_record_due && is_covered;
        let votes = self.acceptor.as_mut().and_then(|acceptor| {
            if is_full {
                acceptor.multi.persist_everything()
            } else {
                acceptor.multi.poll_persist()
            }
        });

        // Committed entries usually wait for the next vote. Fetched entries cannot, because their
        // delivery waits for the record. Nor can a new epoch, because the joint phase ends only
        // when a majority has stored it.
        let is_due = storage.stored < storage.fetched.1 || storage.epoch < log.configuration.epoch;
        if votes.is_none() && !is_due && !storage.is_full_record_due {
            return None;
        }

        let (start, configuration) = if is_full {
            (log.base, Some(log.base_configuration.encode()))
        } else {
            (log.written, None)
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

        // `store` takes at most four parts, so the configuration and the length of the entries are
        // joined into one. An array's length cannot be computed from `N`, so the buffer has `N`
        // rows, each with room for a member (13 bytes), the epoch (2) and the length (4).
        let mut rows = [[0; 19]; N];
        let mut out = Writer::new(rows.as_flattened_mut());
        out.put(record.configuration).put(len);
        let end = out.finish()?;
        let middle = rows.as_flattened().get(..end)?;

        // The votes are the last part. Encode them in a temporary buffer, and keep their ticket.
        let mut store = |votes: &[u8]| store(&[head, middle, entries, votes], record);
        let votes = match votes {
            None => {
                store(&[]);
                None
            }
            Some(write) => {
                let values = write.slots().map(|(_, _, decision)| value_bytes(decision));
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

        let last = record.last;
        let epoch = log.configuration.epoch;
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

    /// Notes that the record in flight is durable. Returns `None` if there is none, or if the
    /// acceptor refuses its ticket.
    pub(super) fn note_persisted(&mut self) -> Option<()> {
        let Writing {
            votes, last, epoch, ..
        } = self.storage.writing.take()?;
        if let (Some(ticket), Some(Acceptor { multi, .. })) = (votes, &mut self.acceptor) {
            multi.handle_persisted(self.clock.now(), &ticket).ok()?;
        }

        self.storage.stored = last;
        // The other members wait for the stored epoch, to end the joint phase.
        if core::mem::replace(&mut self.storage.epoch, epoch) != epoch {
            self.schedule_statuses();
        }
        self.advance();
        Some(())
    }

    /// Notes that the record in flight was not stored. Returns `None` as `note_persisted` does.
    pub(super) fn note_persist_failed(&mut self) -> Option<()> {
        let Writing { votes, .. } = self.storage.writing.take()?;
        // The log counts the record's entries as written, so an incremental record would leave a
        // gap.
        self.storage.is_full_record_due = true;
        if let (Some(ticket), Some(Acceptor { multi, .. })) = (votes, &mut self.acceptor) {
            multi.handle_persist_failed(&ticket).ok()?;
        }
        Some(())
    }

    /// The next snapshot or command for the state machine. Other kinds of entries are skipped.
    pub(super) fn deliver(&mut self) -> Option<Committed<'_>> {
        let last = self.storage.deliverable(self.commit_index());
        if self.storage.is_snapshot_due {
            let snapshot =
                Some(self.log.snapshot).filter(|snapshot| snapshot.last.index <= last)?;
            self.storage.is_snapshot_due = false;
            self.storage.delivered = snapshot.last.index;
            return Some(Committed::Snapshot(snapshot));
        }

        while self.storage.delivered < last {
            let before = self.log.delivered;
            let (kind, cursor) = self
                .log
                .after(before)
                .next()
                .map(|(entry, cursor)| (entry.kind, cursor))?;
            self.log.delivered = cursor;
            self.storage.delivered = cursor.id.index;
            if kind == EntryKind::Command {
                // The entry borrows the log, so it is read again after the cursor has moved.
                return self
                    .log
                    .after(before)
                    .next()
                    .map(|(entry, _)| Committed::Command(entry));
            }
        }
        None
    }
}
