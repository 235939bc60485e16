//! Decides when to begin a snapshot, and when to cut the log window. The replica calls
//! [`Store::compact`] in each turn.
//!
//! The *window* is the part of the log that is in memory, and a *cut* frees its delivered entries,
//! which stay in the journal on disk. A snapshot always comes with a cut, but most cuts have no
//! snapshot. The [parent module](super) explains *checkpoints* and *exports* of a state on disk.
//!
//! The record of a cut holds all entries after it, and so repeats those that are in the journal
//! already. With a deep pipeline they can be as many as the cut frees. So a cut waits until it is
//! *cheap*, for as long as the window has room for the pipeline. Waiting for the pipeline to drain
//! instead would cost a round trip.

use std::mem;

use raft_core::error::{CompactError, HandleError};
use raft_core::{LogIndex, MemberProgress};

use super::{Saving, Store};
use crate::protocol::CUT_SIZE;
use crate::server::apply::applier::{Batch, Content, Item};
use crate::server::format::roster::Roster;
use crate::server::replica::env::Env;
use crate::server::replica::explain::explain;
use crate::server::replica::verify::{Hold, Verifier};
use crate::server::{Consensus, Stop};

/// A cheap cut frees at least this many entries for each one that it writes again.
const FREED_PER_REWRITTEN: u64 = 6;
/// A follower stops waiting for a cheap cut when this percentage of its window is used. It
/// offers its leader only contiguous room, so with more a distant leader would often wait for it.
const FOLLOWER_PERCENT_MAX: u8 = 60;

impl Store {
    /// Whether it is cheap to move the start of the window from `base` to `index`.
    fn is_cheap(&self, base: LogIndex, index: LogIndex) -> bool {
        let rewritten = self.last_written.since(index);
        !self.defers_cuts || rewritten <= index.since(base) / FREED_PER_REWRITTEN
    }

    /// Whether a cut at the delivered index is cheap, or cannot wait any longer. A leader can wait
    /// until a command finds no room.
    fn may_cut(&self, raft: &Consensus) -> bool {
        self.is_window_full
            || self.is_cheap(raft.base().index, raft.delivered())
            || (!raft.is_leader() && raft.is_log_filled(FOLLOWER_PERCENT_MAX))
    }

    /// Whether the current snapshot may hold a state on disk that has applied no command. A
    /// checkpoint must not replace it, because an empty database would match that checkpoint.
    fn holds_only_first_state(&self, env: &Env) -> bool {
        self.applied_at_start == Some(LogIndex::ZERO)
            && env.counters.commands_committed == 0
            && self.snapshot.is_some_and(|stored| stored.is_sendable)
            && !self.replaces_copies
    }

    /// The kind of snapshot to begin at the delivered index, if one is due and can be made now.
    fn due_snapshot(&self, env: &Env, raft: &Consensus) -> Option<Content> {
        let delivered = raft.delivered();
        let (last, size) = self.snapshot.map_or((LogIndex::ZERO, 0), |stored| {
            // The size of an export says nothing about the cost of the next checkpoint.
            let is_export = self.applied_at_start.is_some() && stored.is_sendable;
            let size = if is_export { 0 } else { stored.name.size };
            (stored.name.last.index, size)
        });

        // Waiting until the log is as large as the last snapshot keeps the cost per command
        // independent of the size of the state.
        let is_requested = !self.requests.is_empty();
        let log_bytes = self.index.bytes_since(last);
        let is_long = log_bytes >= size.max(env.settings.snapshot_log_bytes_min);
        // A long log is the only reason for a snapshot that can wait for a cheap cut.
        let is_needed = (is_long && self.may_cut(raft))
            || self.quota.wants_snapshot(env, log_bytes)
            || self.is_shedding
            || (self.has_copy() && !self.is_sending);

        // A member needs the whole state. Otherwise a checkpoint is enough for a state on disk.
        let content = match self.applied_at_start {
            _ if self.wanted.is_some() && self.may_export => Content::Full,
            _ if !(is_needed || is_requested || self.is_disk_full) || delivered <= last => {
                return None;
            }
            Some(_) if !self.holds_only_first_state(env) => Content::Checkpoint,
            Some(_) | None => Content::Full,
        };

        // After a restart, a state on disk can be ahead of the delivered entries.
        let has_reached_state = self.applied_at_start.unwrap_or_default() <= delivered;
        // A caller's request skips the backoff, unless a member is waiting for a snapshot too.
        let is_paused = !self.backoff.is_over(env) && (self.wanted.is_some() || !is_requested);
        let is_idle = matches!(self.saving, Saving::Idle) && !is_paused;
        (is_idle && has_reached_state && delivered > LogIndex::ZERO).then_some(content)
    }

    /// Whether a backup may freeze the state now. It yields to snapshots and comparisons.
    pub(in crate::server::replica) fn may_back_up(
        &mut self,
        env: &Env,
        verifier: &Verifier,
    ) -> bool {
        let hold = verifier.hold(env, self.is_backup_held_up);
        self.is_backup_held_up = hold == Hold::All;
        self.has_backup_waited |= matches!(self.saving, Saving::Writing(Content::Full));
        hold == Hold::None && !self.is_held_up && !self.has_frozen_state() && self.planned.is_none()
    }

    /// Whether the snapshot that is due waits for a backup, or for a comparison of states.
    fn yields_to(&mut self, hold: Hold) -> bool {
        self.is_held_up = hold == Hold::All;
        let is_awaited = self.wanted.is_some()
            || !self.requests.is_empty()
            || self.is_disk_full
            || self.is_shedding
            || self.quota.is_holding();
        match hold {
            _ if self.is_backing_up() => true,
            Hold::None if !self.has_backup_waited => false,
            Hold::None | Hold::Routine => !is_awaited,
            Hold::All => true,
        }
    }

    /// Why a snapshot is due, for the debug log.
    fn motive(&self) -> &'static str {
        if self.wanted.is_some() && self.may_export {
            "a member needs one"
        } else if !self.requests.is_empty() {
            "a caller has asked for one"
        } else if self.is_disk_full {
            "the disk is full"
        } else if self.is_shedding {
            "the host's logs exceed `log_bytes_max`"
        } else if self.has_copy() && !self.is_sending {
            "a checkpoint can replace the last one"
        } else {
            "the log has grown, or the state has to be measured"
        }
    }

    /// Makes room in the window, and freezes the state if a snapshot is due.
    pub(in crate::server::replica) fn compact(
        &mut self,
        env: &mut Env,
        raft: &mut Consensus,
        roster: &Roster,
        verifier: &Verifier,
        batch: &mut Batch,
    ) -> Result<(), Stop> {
        let base = raft.base();
        let delivered = raft.delivered();
        if self.planned.is_none() && delivered >= base.index {
            let mut due = self.due_snapshot(env, raft);
            let has_waited = mem::take(&mut self.is_held_up);
            if due == Some(Content::Full) && self.yields_to(verifier.hold(env, has_waited)) {
                due = None;
            }
            if let Some(content) = due {
                let last = raft.last_delivered();
                explain!(env, index = %last.index, "saving a snapshot, because {}", self.motive());
                self.saving = Saving::Freezing(last, content, roster.clone());
                batch.push(Item::Freeze(content));
            }

            // Even in a full window, a cut is put off while more entries are ready for delivery
            // than it would free.
            let is_worthwhile = || {
                let left = raft.deliverable().since(delivered);
                left <= delivered.since(base.index) && self.may_cut(raft)
            };
            // The argument is a percentage of the window.
            let is_filled = || self.is_window_full || raft.is_log_filled(50);
            // A snapshot always needs a cut at its index.
            if delivered > base.index && (due.is_some() || (is_filled() && is_worthwhile())) {
                self.planned = Some((delivered, env.now.saturating_add(env.heartbeat)));
            }
        }

        let Some((index, until)) = self.planned else {
            return Ok(());
        };
        // After the cut, a follower that is slightly behind would have to be served from the disk.
        // So wait up to one heartbeat interval for it, unless the window is running out of room.
        // The cut grows more costly meanwhile. Once it is not cheap, a leader waits at most until
        // it has sent the entries.
        let is_costly = raft.is_leader() && !self.is_cheap(base.index, index);
        let is_behind = |progress: MemberProgress| {
            let is_sent = progress.next > index;
            (base.index..index).contains(&progress.matched) && !(is_costly && is_sent)
        };
        let has_lagging_follower = raft
            .followers()
            .any(|(node, progress)| is_behind(progress) && env.is_heard(raft, node));
        if has_lagging_follower
            && env.now < until
            && !self.is_window_full
            && !raft.is_log_filled(75)
        {
            return Ok(());
        }

        self.planned = None;
        self.is_window_full = false;
        // `CUT_SIZE` in place of a snapshot's size marks a cut, which has no checksum either.
        match raft.compact(index, CUT_SIZE, 0) {
            Err(CompactError::Faulted(fault)) => Err(HandleError::Faulted(fault).into()),
            // The cut can fail because a leader's snapshot has replaced the log meanwhile.
            Ok(()) | Err(_) => Ok(()),
        }
    }
}
