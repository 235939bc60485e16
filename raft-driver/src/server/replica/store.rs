//! The log on disk and the snapshots: when to cut the window, to save the state, and to drop the log.
//!
//! The log before a snapshot is dropped only when the snapshot's file is checked and durable, and the
//! record of its [cut](crate::server::storage::index) is durable too.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::mem;
use std::sync::atomic::Ordering;

use clocks::Instant;
use raft_core::error::{CompactError, HandleError};
use raft_core::{EntryId, LogIndex, Snapshot};

use super::env::{Backoff, Env};
use super::quota::Quota;
use crate::protocol::CUT_SIZE;
use crate::server::Machine;
use crate::server::applier::{Batch, Content, Item, Output};
use crate::server::call::{Reply, answer};
use crate::server::job::Work;
use crate::server::prelude::*;
use crate::server::roster::Roster;
use crate::server::storage::Storage;
use crate::server::storage::index::Index;
use crate::server::storage::log::{Chores, Log};
use crate::server::storage::saver::{Saver, Task};
use crate::server::{Error, Event, Stop};

/// The log before a snapshot is kept for members that lag, up to four times the state or this much.
const RETAINED_BYTES_MIN: u64 = 32 << 20;
/// The same while the size of a state on disk is unknown.
const RETAINED_BYTES_UNSIZED: u64 = 1 << 30;

/// A snapshot whose file exists.
#[derive(Clone, Copy)]
pub(super) struct Kept {
    pub(super) name: Snapshot,
    /// The file holds the state, and is not known to be damaged.
    pub(super) is_sendable: bool,
}

enum Saving {
    Idle,
    Freezing(EntryId, Content, Roster),
    Writing(Content),
    /// It waits for the record of its cut.
    Saved(Kept),
}

pub(super) struct Store {
    pub(super) log: Option<Box<Log>>,
    /// When the running journal job was started.
    log_left: Instant,
    chores: Chores,
    pub(super) index: Index,
    /// The clone through which all jobs but the journal's are cancelled.
    storage: Storage,
    saver: Option<Box<Saver>>,
    tasks: VecDeque<Task>,
    pub(super) snapshot: Option<Kept>,
    saving: Saving,
    backoff: Backoff,
    /// The next cut, and when it stops waiting for followers.
    planned: Option<(LogIndex, Instant)>,
    /// The files that the last pruning has left.
    pruned: Vec<Snapshot>,
    pub(super) quota: Quota,
    log_bytes_min: u64,
    /// For a state on disk: what it contained at the start. No earlier entry describes it.
    contained: Option<LogIndex>,
    /// A member needs a snapshot, and none that exists will do.
    pub(super) is_wanted: bool,
    /// A host of many groups lets only a few of them make such a snapshot at a time.
    pub(super) may_export: bool,
    /// The snapshot was being sent at the last review.
    is_sending: bool,
    /// On a host of many groups: a checkpoint replaces the snapshot of a state on disk at once.
    pub(super) replaces_copies: bool,
    /// Callers that wait for a snapshot at or after an index.
    requests: Vec<(LogIndex, Reply)>,
    /// An entry has found no room in the window.
    pub(super) is_cramped: bool,
    is_disk_full: bool,
    /// The host's journal is too long, so the log is to be dropped even if a member needs it.
    pub(super) is_shedding: bool,
}

impl Store {
    pub(super) fn new(
        (log, index): (Log, Index),
        (storage, saver): (Storage, Saver),
        snapshot: Option<Kept>,
        log_bytes_min: u64,
        contained: Option<LogIndex>,
        mut quota: Quota,
    ) -> Self {
        if let Some(kept) = snapshot.filter(|kept| kept.is_sendable) {
            quota.note_snapshot(kept.name.size, Instant::ZERO);
        }
        Store {
            log: Some(Box::new(log)),
            log_left: Instant::ZERO,
            chores: Chores::default(),
            index,
            storage,
            saver: Some(Box::new(saver)),
            tasks: VecDeque::new(),
            snapshot,
            saving: Saving::Idle,
            backoff: Backoff::default(),
            planned: None,
            pruned: Vec::new(),
            quota,
            log_bytes_min,
            contained,
            is_wanted: false,
            may_export: true,
            is_sending: false,
            replaces_copies: false,
            requests: Vec::new(),
            is_cramped: false,
            is_disk_full: false,
            is_shedding: false,
        }
    }

    pub(super) fn cancel(&self) {
        self.storage.cancel();
    }

    /// Frees the buffers if no job runs or waits, and says whether that is so.
    pub(super) fn trim(&mut self) -> bool {
        let is_idle = matches!(self.saving, Saving::Idle)
            && self.saver.is_some()
            && (self.planned, self.chores) == Default::default()
            && !(self.is_exporting() || self.is_shedding);
        let idle = self.log.as_mut().filter(|_| is_idle);
        idle.map(|log| log.batch = Default::default()).is_some()
    }

    /// Whether a snapshot holds a second copy of a state on disk, and is to be replaced.
    fn has_copy(&self) -> bool {
        self.replaces_copies
            && self.contained.is_some()
            && self.snapshot.is_some_and(|kept| kept.is_sendable)
    }

    /// Whether a snapshot for a member is wanted, or still takes extra room.
    pub(super) fn is_exporting(&self) -> bool {
        self.is_wanted || self.has_copy() || (self.is_sending && self.contained.is_some())
    }

    pub(super) const fn is_writing(&self) -> bool {
        matches!(self.saving, Saving::Writing(_))
    }

    /// Whether the leader has to append an entry, because a checkpoint needs a later index than
    /// the copy that it replaces. That entry serves the member that has received the copy too.
    pub(super) fn needs_entry(&self, env: &Env, raft: &Machine) -> bool {
        self.has_copy()
            && !self.is_sending
            && self.backoff.is_over(env)
            && raft.is_established()
            && raft.last().index <= self.snapshot_index()
    }

    pub(super) fn is_stalled(&self, env: &Env) -> bool {
        self.log.is_none() && env.since(self.log_left) > env.election_min
    }

    pub(super) fn snapshot_index(&self) -> LogIndex {
        (self.snapshot).map_or(LogIndex::ZERO, |kept| kept.name.last.index)
    }

    /// The snapshot, if it can be sent and reaches at least this far.
    pub(super) fn sendable(&self, index: LogIndex) -> Option<Snapshot> {
        let kept = self.snapshot.filter(|kept| kept.is_sendable)?;
        Some(kept.name).filter(|name| name.last.index >= index)
    }

    /// Tells the handles whether the state may be full, and returns that.
    pub(super) fn enforce_quota(&self, env: &Env) -> bool {
        let log_bytes = || self.index.bytes_since(self.snapshot_index());
        let may_be_full = self.quota.may_be_full(log_bytes);
        env.shared.may_be_full.store(may_be_full, Ordering::Relaxed);
        may_be_full
    }

    /// Gives out the jobs that have work.
    pub(super) fn start(&mut self, env: &mut Env, raft: &mut Machine) {
        self.enforce_quota(env);
        if let Some(log) = &mut self.log {
            log.take(raft);
            log.chores = mem::take(&mut self.chores);
        }
        let has_work = |log: &mut Box<Log>| log.append.is_some() || log.chores != Chores::default();
        if let Some(log) = self.log.take_if(has_work) {
            self.log_left = env.now;
            env.start(Work::Journal(log));
        }
        if let Some(mut saver) = self.saver.take_if(|_| !self.tasks.is_empty()) {
            saver.task = self.tasks.pop_front();
            env.start(Work::Save(saver));
        }
    }

    pub(super) fn handle_written(
        &mut self,
        env: &mut Env,
        raft: &mut Machine,
        mut log: Box<Log>,
    ) -> Result<(), Stop> {
        let append = log.append.take();
        if log.was_full && !mem::replace(&mut self.is_disk_full, true) {
            env.report(Event::StorageFull);
        }
        self.log = Some(log);
        let Some((Some(position), append)) = append.map(|it| (it.position, it)) else {
            return Ok(());
        };
        env.counters.journal_writes += 1;
        env.counters.journal_bytes += append.bytes;
        let is_full = append.summary.full.is_some();
        if let Some(name) = append.summary.replaces() {
            (self.chores.drop_before, self.is_shedding) = (None, false);
            if self.snapshot.is_none_or(|kept| kept.name.last != name.last) {
                // A snapshot without bytes is the initial state, and need not have a file.
                let is_sendable = true;
                self.quota.note_snapshot(name.size, env.now);
                self.snapshot = (name.size > 0).then_some(Kept { name, is_sendable });
            }
        }
        self.index.push(position, 0, append.bytes, append.summary);
        if is_full {
            self.adopt(env);
        }
        Ok(raft.handle_persisted(env.now, append.ticket)?)
    }

    pub(super) fn request(&mut self, delivered: LogIndex, reply: Reply) {
        self.requests.push((delivered, reply));
    }

    /// Call it after the status was published, so that callers see their snapshot there.
    pub(super) fn answer_requests(&mut self) {
        let last = self.snapshot_index();
        let done = self.requests.extract_if(.., |(index, _)| *index <= last);
        done.for_each(|(_, reply)| answer(&reply, ()));
    }

    fn due(&self, env: &Env, delivered: LogIndex) -> Option<Content> {
        let (last, size) = (self.snapshot).map_or((LogIndex::ZERO, 0), |kept| {
            let counts = self.contained.is_none() || !kept.is_sendable;
            (
                kept.name.last.index,
                if counts { kept.name.size } else { 0 },
            )
        });
        let is_requested = !self.requests.is_empty();
        let log_bytes = self.index.bytes_since(last);
        let is_long =
            log_bytes >= size.max(self.log_bytes_min) || self.quota.wants_snapshot(env, log_bytes);
        let is_long = is_long || self.is_shedding || (self.has_copy() && !self.is_sending);
        let content = match self.contained {
            _ if self.is_wanted && self.may_export => Content::Full,
            _ if !(is_long || is_requested || self.is_disk_full) || delivered <= last => {
                return None;
            }
            Some(_) => Content::Checkpoint,
            None => Content::Full,
        };
        let is_described = self.contained.unwrap_or_default() <= delivered;
        let is_paused = !self.backoff.is_over(env) && (self.is_wanted || !is_requested);
        let is_idle = matches!(self.saving, Saving::Idle) && !is_paused;
        (is_idle && is_described && delivered > LogIndex::ZERO).then_some(content)
    }

    /// Makes room in the window, and freezes the state if a snapshot is due.
    pub(super) fn compact(
        &mut self,
        env: &mut Env,
        raft: &mut Machine,
        roster: &Roster,
        batch: &mut Batch,
    ) -> Result<(), Stop> {
        let (base, delivered) = (raft.base(), raft.delivered());
        if self.planned.is_none() && delivered >= base.index {
            let due = self.due(env, delivered);
            if let Some(content) = due.filter(|_| !raft.is_witness()) {
                let last = raft.last_delivered();
                self.saving = Saving::Freezing(last, content, roster.clone());
                batch.push(Item::Freeze(content));
            }
            // A cut writes the entries after it again, so it waits while most of them could follow.
            let is_worthwhile = || {
                let left = raft.deliverable().since(delivered);
                left <= delivered.since(base.index)
            };
            let is_filled = || self.is_cramped || raft.is_log_filled(50);
            if delivered > base.index && (due.is_some() || (is_filled() && is_worthwhile())) {
                self.planned = Some((delivered, env.now.saturating_add(env.heartbeat)));
            }
        }
        let Some((index, until)) = self.planned else {
            return Ok(());
        };
        // A follower that is just behind would have to be served from the disk.
        let is_behind = |matched| (base.index..index).contains(&matched);
        let waits =
            Env::followers(raft).any(|(it, at)| is_behind(at.matched) && env.is_heard(raft, it));
        if waits && env.now < until && !self.is_cramped && !raft.is_log_filled(75) {
            return Ok(());
        }
        (self.planned, self.is_cramped) = (None, false);
        match raft.compact(index, CUT_SIZE, 0) {
            Err(CompactError::Faulted(fault)) => Err(HandleError::Faulted(fault).into()),
            // A leader's snapshot has replaced the log meanwhile.
            Ok(()) | Err(_) => Ok(()),
        }
    }

    pub(super) fn handle_frozen(&mut self, output: Output) {
        match (output, mem::replace(&mut self.saving, Saving::Idle)) {
            (Output::Snapshot(export), Saving::Freezing(last, content, roster)) => {
                self.tasks.push_back(Task::Snapshot(export, roster, last));
                self.saving = Saving::Writing(content);
            }
            (Output::Backup(export, backup, reply), saving) => {
                self.tasks.push_back(Task::Backup(export, backup, reply));
                self.saving = saving;
            }
            (Output::Digest(hash, index), saving) => {
                self.tasks.retain(|task| !matches!(task, Task::Digest(..)));
                self.tasks.push_back(Task::Digest(hash, index));
                self.saving = saving;
            }
            (Output::Snapshot(_), saving) => self.saving = saving,
        }
    }

    pub(super) fn handle_saved(&mut self, env: &mut Env, mut saver: Box<Saver>) {
        let saved = saver.saved.take();
        self.saver = Some(saver);
        match (saved, &self.saving) {
            (Some(Ok(name)), &Saving::Writing(content)) => {
                let is_sendable = content == Content::Full;
                self.saving = Saving::Saved(Kept { name, is_sendable });
                self.adopt(env);
            }
            (Some(Err(error)), _) => {
                self.saving = Saving::Idle;
                self.chores.release_space |= error.kind() == ErrorKind::StorageFull;
                self.backoff.fail(env);
                env.counters.snapshots_failed += 1;
                env.report(Event::SnapshotFailed(error.to_string()));
                for (_, reply) in self.requests.drain(..) {
                    reply.fail(Error::Snapshot(error.to_string()));
                }
            }
            (Some(Ok(_)) | None, _) => {}
        }
    }

    /// Makes a saved snapshot the node's own, once its cut is durable.
    fn adopt(&mut self, env: &mut Env) {
        let Saving::Saved(kept) = self.saving else {
            return;
        };
        let index = kept.name.last.index;
        if self.index.cut(index).is_none() {
            // If a later cut is there, this one was never written.
            if self.index.cuts().any(|cut| cut.name.last.index > index) {
                self.saving = Saving::Idle;
                self.pruned.clear();
            }
            return;
        }
        (self.snapshot, self.saving) = (Some(kept), Saving::Idle);
        self.backoff = Backoff::default();
        if self.contained.is_some() && kept.is_sendable {
            // The member asks again with the next heartbeat. No checkpoint may come before that.
            self.backoff.fail(env);
        }
        if kept.is_sendable {
            self.is_wanted = false;
            let next = env.now.saturating_add(env.election_max);
            self.quota.note_snapshot(kept.name.size, next);
        }
        if mem::take(&mut self.is_disk_full) | mem::take(&mut self.is_shedding) {
            self.drop_until(index);
        }
        env.counters.snapshots_saved += 1;
        env.report(Event::SnapshotSaved {
            index: index.value(),
            bytes: kept.name.size,
        });
    }

    /// Drops the log before the snapshot, and asks for a snapshot if there is more to drop.
    pub(super) fn shed(&mut self, delivered: LogIndex) {
        self.drop_until(self.snapshot_index());
        self.is_shedding = delivered > self.snapshot_index();
    }

    /// A host's journal may still have records that were dropped before the start.
    pub(super) fn drop_unindexed(&mut self) {
        self.chores.drop_before = self.index.cuts().next().map(|cut| cut.position);
    }

    fn drop_until(&mut self, index: LogIndex) {
        if let Some(position) = self.index.drop_until(index) {
            self.chores.drop_before = Some(position);
            // A state on disk is due for a checkpoint long before its log is that large.
            let snapshot = self.snapshot.filter(|_| self.contained.is_none());
            self.chores.cycle_bytes = snapshot.map_or(0, |kept| kept.name.size);
        }
    }

    /// Drops what neither this node nor a member needs: the log up to `needed`, and all snapshots
    /// but those that are being `sent`.
    pub(super) fn review(&mut self, needed: LogIndex, sent: impl Iterator<Item = Snapshot>) {
        let Some(Kept { name, .. }) = self.snapshot else {
            return;
        };
        let (index, last) = (&self.index, name.last.index);
        let retained = |first| {
            index
                .bytes_since(first)
                .saturating_sub(index.bytes_since(last))
        };
        let kept: Vec<Snapshot> = sent.chain([name]).collect();
        self.is_sending = kept.len() > 1;
        if self.is_sending && self.has_copy() {
            // The pause after `adopt` has served its purpose.
            self.backoff = Backoff::default();
        }
        let sizes = kept.iter().map(|name| name.size);
        let retained_max = match self.quota.state_bytes() {
            0 if self.contained.is_some() => RETAINED_BYTES_UNSIZED,
            // Beyond this a snapshot is much cheaper to send, and the log would only fill the disk.
            bytes => (sizes.fold(bytes, u64::max).saturating_mul(4)).max(RETAINED_BYTES_MIN),
        };
        let needed = Some(needed.min(last)).filter(|it| retained(*it) <= retained_max);
        self.drop_until(needed.unwrap_or(last));
        // A file that is being saved may have the index of the current one.
        if kept != self.pruned && matches!(self.saving, Saving::Idle) {
            self.tasks.push_back(Task::Prune(last, kept.clone()));
            self.pruned = kept;
        }
    }
}
