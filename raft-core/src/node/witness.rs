//! Witnesses: voters that store only the index and term of each entry.
//!
//! Tolerating one failure takes three voters, but a third full copy may be too much for a site or a
//! microcontroller. Voting and commitment need only indexes and terms, so a witness can break the
//! tie. It stores configuration entries in full, because it must act on them.
//!
//! These rules keep an entry without payload from being mistaken for the real one:
//!
//! - The first entry or snapshot that an incarnation accepts decides permanently whether it is a
//!   witness, and the same record stores that. A witness drops messages with payloads, and a full
//!   member drops those without. To become a full member, a witness rejoins as a new, empty
//!   learner.
//! - A witness never campaigns and is never a transfer target, so no node gets entries from it.
//! - The leader sends a witness only entries that are durable on the leader. If a crash lost the
//!   only copy of an entry that a witness knew, the witness would refuse every vote forever.
//! - For the same reason, an entry is sent to witnesses only once the full members that store it
//!   would form a quorum together with all witnesses. The leader's copy alone may not be enough,
//!   for example when it is no longer a voter.
//! - Witnesses alone are never a majority, in either half of a joint configuration
//!   (`configuration.rs`), so every committed entry has its payload somewhere.
//!
//! An entry committed by the leader and a witness has *one* copy of its payload until another
//! member gets it. If that leader is lost for good, the witness refuses to elect the lagging
//! member, and the group stops rather than lose the entry. A commit that needs a witness also waits
//! for two writes in sequence.
//!
//! A witness has no state machine. It delivers nothing and its snapshots are empty, but its driver
//! still compacts to free space. No payload is copied for it.
//!
//! Voting with witnesses is from `[Paris86]`. Its integration with Raft is our own.
//!
//! Vocabulary:
//!
//! - A *round* is a numbered heartbeat, whose number followers echo.
//! - The *window* holds the uncompacted log in the buffer `memory`, and its *base* is the last
//!   compacted entry.
//! - *Hollow* means without payloads, and a *full member* is one that stores them.
//! - A *slot* is a member's row in the member table.

use quorum::Member;

use super::flow::SentAppend;
use super::handle::Refusal;
use super::{Node, Role};
use crate::compiled;
use crate::entry::{ENTRY_HEADER_BYTES, EntryKind};
use crate::error::Fault;
use crate::event::{DropReason, Event};
use crate::hollow::{HollowEntries, HollowIter, HollowRun};
use crate::message::{Body, Chunk, ChunkData, Hollow, Transmit};
use crate::read::ReadFailure;
use crate::slot::{Flow, Slot};
use crate::types::{EntryId, Identity, LogIndex, Snapshot};
use crate::wire::{APPEND_HEADER_BYTES, CHUNK_HEADER_BYTES};

impl Node {
    /// Whether this node is a witness, by its stored state or by the configuration.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(crate) fn is_witness(&self) -> bool {
        let own_slot = self.membership.me.and_then(|me| self.slot(me));
        self.storage.is_witness() || own_slot.is_some_and(|slot| slot.is_witness())
    }

    /// Whether this node is a witness, or is still empty and can become one.
    pub(super) fn can_be_witness(&self) -> bool {
        if !compiled::WITNESSES {
            return false;
        }
        let is_empty_node = self.window.last().index == LogIndex::ZERO && self.slots.is_empty();
        self.storage.is_witness() || is_empty_node
    }

    fn become_witness(&mut self) {
        if !self.storage.is_witness() {
            self.storage.become_witness();
            self.incoming = None;
            // Reads accepted while the node was empty would never complete.
            self.reads.fail_all(ReadFailure::Witness);
            self.mark_dirty();
        }
    }

    // ----- on a witness -----

    pub(super) fn on_hollow(
        &mut self,
        memory: &mut [u8],
        sender: Identity,
        hollow: &Hollow<'_>,
    ) -> Result<(), Refusal> {
        if !self.can_be_witness() {
            return Err(DropReason::IsNoWitness.into());
        }
        self.check_prev(memory, sender, hollow.prev, hollow.round)?;
        let (before, mut id) = (self.window.last(), hollow.prev);
        let result = self.accept_runs(memory, &mut id, hollow.entries.iter());
        let is_empty = hollow.entries.is_empty();
        self.finish_append(before, is_empty, id.index, hollow.commit);
        result
    }

    /// Appends the new entries, as many as fit, and advances `id` to the last accepted one. The
    /// work is bounded by the window's size, whatever count a run claims.
    fn accept_runs(
        &mut self,
        memory: &mut [u8],
        id: &mut EntryId,
        mut runs: HollowIter<'_>,
    ) -> Result<(), Refusal> {
        for run in runs.by_ref() {
            let (base, term) = (self.window.base(), run.term());
            if term < id.term || term > self.term() {
                return Err(DropReason::Malformed.into());
            }
            let end = id.index.plus(u64::from(run.count()));
            if id.index < base.index && base.index <= end && term != base.term {
                return Err(DropReason::ConflictBelowCommit.into());
            }
            let (kind, payload) = match run {
                HollowRun::Entries { .. } => (EntryKind::Hollow, &[][..]),
                HollowRun::Configuration { payload, .. } => {
                    self.check_configuration(payload)?;
                    (EntryKind::Configuration, payload)
                }
            };
            // The first entry always fits, and makes this incarnation a witness.
            self.become_witness();
            // Skip entries that are already compacted.
            *id = EntryId::new(id.index.max(base.index.min(end)), term);
            while id.index < end {
                let next = EntryId::new(id.index.next(), term);
                self.accept_entry(memory, next, kind, payload)?;
                *id = next;
            }
        }
        if runs.remainder() > 0 {
            return Err(DropReason::Malformed.into());
        }
        Ok(())
    }

    /// Restarts a witness's log at the leader's snapshot. There is no data to store, so this
    /// happens at once.
    pub(super) fn install_empty_snapshot(
        &mut self,
        memory: &mut [u8],
        chunk: &Chunk<'_>,
    ) -> Result<(), Fault> {
        self.become_witness();
        self.window
            .stage_configuration(memory, chunk.configuration)
            .map_err(|_| Fault::WindowDamaged)?;
        self.install(memory, empty_snapshot(chunk.snapshot.last))
    }

    // ----- on the leader -----

    /// The last index that may be sent to witnesses: durable here, and stored by enough full
    /// members to form a quorum with all witnesses.
    ///
    /// If the leader then died or stopped being a voter, a witness with a longer log would refuse
    /// to vote for every remaining candidate.
    fn witness_index_max(&self) -> LogIndex {
        let stored_index = |slot: &Slot| match slot.is_witness() {
            true => u64::MAX,
            false => slot.progress.matched.value(),
        };
        let quorum_index = LogIndex::new(self.quorum_max(&stored_index));
        let durable = self.storage.log_durable().get();
        quorum_index.max(self.commit).min(durable)
    }

    /// Builds the append for a witness, without payloads.
    pub(super) fn append_to_witness<'m>(
        &mut self,
        memory: &'m [u8],
        member: Member,
        frame_bytes: usize,
        out: &mut Transmit<'m>,
    ) -> Option<()> {
        let witness_index_max = self.witness_index_max();
        let Role::Leader(leader) = &mut self.role else {
            return None;
        };
        let round = leader.round;
        let slot = self.slots.get_mut(member.index())?;
        let progress = &mut slot.progress;
        progress.maybe_catch_up(self.window.base().index, false);
        let budget = match &progress.flow {
            Flow::Snapshot { .. } | Flow::Fetch { .. } => {
                return self.snapshot_to_witness(memory, member, out);
            }
            Flow::Probe { .. } | Flow::Replicate(_) => {
                progress.send_budget(slot.growth.limit(self.config.in_flight))?
            }
        };
        // Entries that were already sent cannot be taken back.
        let last_sent = match &progress.flow {
            Flow::Replicate(_) => progress.next.previous(),
            Flow::Probe { .. } | Flow::Fetch { .. } | Flow::Snapshot { .. } => progress.matched,
        };
        let last = witness_index_max.max(last_sent);
        // A new member is probed at the end of the log, which may be beyond `last`.
        progress.next = progress.next.min(last.next()).max(progress.matched.next());
        let prev = progress.next.previous();
        let prev = EntryId::new(prev, self.window.term(memory, prev)?);
        let frame = frame_bytes.saturating_sub(APPEND_HEADER_BYTES);
        let room = progress.room.min(budget) as usize;
        let sendable = self.window.entries(memory, prev.index, last)?;
        let fit = Fit::of(HollowEntries::of(sendable), frame, room);
        // If there is too little room, try one entry per round, as for full members.
        let is_trial = fit.count == 0
            && prev.index < last
            && room > 0
            && round > progress.round_sent
            && self
                .window
                .entries(memory, prev.index, prev.index.next())
                .is_some_and(|one| HollowEntries::of(one).wire_len() <= frame);
        let end = prev.index.plus(if is_trial { 1 } else { fit.count });
        let entries = self.window.entries(memory, prev.index, end)?;
        let commit = self.commit.min(end);
        progress.on_sent(&SentAppend {
            prev: prev.index,
            end,
            commit,
            round,
            bytes: (!is_trial).then_some(fit.window_bytes),
        })?;
        if end >= last {
            self.sending.append_due.remove(member);
        }
        leader.round_sent_max = round;
        out.message.body = Body::Hollow(Hollow {
            prev,
            commit,
            round,
            entries: HollowEntries::of(entries),
        });
        Some(())
    }

    /// Builds the snapshot message for a witness, which carries no data.
    fn snapshot_to_witness<'m>(
        &mut self,
        memory: &'m [u8],
        member: Member,
        out: &mut Transmit<'m>,
    ) -> Option<()> {
        let Role::Leader(leader) = &mut self.role else {
            return None;
        };
        let (round, base) = (leader.round, self.window.base());
        let configuration = self.window.base_configuration(memory);
        if CHUNK_HEADER_BYTES + configuration.len() > self.config.frame_bytes_max {
            self.events.push(Event::SnapshotFrameTooSmall);
            return None;
        }
        let progress = &mut self.slots.get_mut(member.index())?.progress;
        let Flow::Snapshot { index, sent, .. } = &mut progress.flow else {
            return None;
        };
        if *index != base.index {
            (*index, *sent) = (base.index, false);
        }
        // This chunk is as small as a heartbeat, so it is resent in every round.
        if core::mem::replace(sent, true) && round <= progress.round_sent {
            return None;
        }
        progress.round_sent = round;
        leader.round_sent_max = round;
        out.message.body = Body::Chunk(Chunk {
            snapshot: empty_snapshot(base),
            configuration,
            round,
            offset: 0,
            data: ChunkData::Hollow,
        });
        Some(())
    }

    /// Checks that a witness stores payloads only for configurations, and a full member for all
    /// entries.
    pub(super) fn check_payload(&self, kind: EntryKind) -> Result<(), &'static str> {
        match kind {
            EntryKind::Configuration => Ok(()),
            EntryKind::Hollow if self.storage.is_witness() => Ok(()),
            EntryKind::Command | EntryKind::NoOp if !self.storage.is_witness() => Ok(()),
            EntryKind::Hollow => Err("only a witness may store entries without payloads"),
            EntryKind::Command | EntryKind::NoOp => Err("a witness must not store payloads"),
        }
    }
}

/// The space that the entries in `(after, last]` take in a witness's window. Configurations take
/// more; the free space is then overestimated until the next acknowledgement.
#[inline(never)]
pub(super) fn witness_bytes(after: LogIndex, last: LogIndex) -> u32 {
    let bytes = last.since(after).saturating_mul(ENTRY_HEADER_BYTES as u64);
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

/// A witness's empty snapshot of the log up to `last`.
pub(super) const fn empty_snapshot(last: EntryId) -> Snapshot {
    Snapshot {
        last,
        size: 0,
        checksum: 0,
    }
}

/// How many entries fit in both a frame and a witness's window.
struct Fit {
    count: u64,
    /// The bytes that they take in the window.
    window_bytes: u32,
}

impl Fit {
    fn of(entries: HollowEntries<'_>, frame: usize, room: usize) -> Self {
        let (mut count, mut window_bytes, mut frame_bytes) = (0_u64, 0_usize, 0_usize);
        for run in entries.iter() {
            frame_bytes = frame_bytes.saturating_add(run.wire_len());
            if frame_bytes > frame {
                break;
            }
            let free = room.saturating_sub(window_bytes);
            // A run of entries can be split. A configuration fits entirely or not at all.
            let size = run.wire_len();
            let fits = free
                .checked_div(size)
                .unwrap_or(0)
                .min(usize::try_from(run.count()).unwrap_or(usize::MAX));
            count = count.saturating_add(fits as u64);
            window_bytes = window_bytes.saturating_add(fits.saturating_mul(size));
            if (fits as u64) < u64::from(run.count()) {
                break;
            }
        }
        let window_bytes = u32::try_from(window_bytes).unwrap_or(u32::MAX);
        Fit {
            count,
            window_bytes,
        }
    }
}
