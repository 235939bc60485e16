//! Snapshots: saving one when the log window is half full or the disk asks for it, receiving one
//! from the leader, and verifying both.
//!
//! The snapshot that the durable log names must always exist. So a new snapshot is stored beside
//! the old one, the next record names it, and only then may the old one be deleted. Until then, no
//! other snapshot is saved or received.
//!
//! A saved snapshot replaces the log only when the members have the entries that it covers, or
//! room runs out. Otherwise one lost frame could cost a member the whole state.
//!
//! A snapshot replaces a log that is known to work, so it is first loaded as a check. Every
//! received snapshot is checked, and the node's own if [`SnapshotState::needs_read_back`] says so.
//! The check also fails if bytes stay unread, because a field would be lost with them.
//!
//! The type `Snapshot` is only a *descriptor*: last entry, size and checksum. A record *names* a
//! snapshot by containing its descriptor. The *log window* is the part of the log that is in RAM.

use core::mem;

use clocks::{Duration, Instant};
use raft_core::{EntryId, LogIndex, Piece, Receipt, Snapshot};

use super::heap::Loaded;
use super::{MaybeMember, Node, Out};
use crate::disk::low_half;
use crate::protocol::Start;
use crate::{Disk, Failure, Notice, Output, Part, Place, Source, State, Stored};

/// How full the log window is, in percent, when a snapshot is made.
const FILLED_PERCENT: u8 = 50;
/// Up to this size, every saved snapshot is read back, and the members compare their states.
pub(super) const SMALL_BYTES: u64 = 1 << 20;
/// How many times the pause after a refused snapshot doubles: up to 128 election timeouts.
const DOUBLINGS_MAX: u8 = 9;

/// The progress of saving or receiving a snapshot.
#[derive(Clone, Debug, Default)]
pub(super) struct SnapshotState {
    /// The unfinished step of the latest snapshot.
    step: Option<Step>,
    received: Received,
    /// The index whose snapshot did not fit on the disk. Zero if the last snapshot did fit.
    refused: LogIndex,
    /// The size of the last snapshot that was read back since the start.
    read_back_bytes: u64,
    /// The time until which chunks are ignored, after a refused snapshot.
    paused_until: Instant,
    /// How many received snapshots were refused in a row, up to `DOUBLINGS_MAX`.
    refusals: u8,
    /// An entry did not fit into the log window. That can happen to a long entry even if the window
    /// is less than half full.
    lacks_room: bool,
    /// The next compaction does not wait for members that lack its entries.
    is_urgent: bool,
}

/// The step that must finish before another snapshot is saved or received.
#[derive(Clone, Debug)]
enum Step {
    /// The disk is storing the state.
    Saving,
    /// The disk is reading the saved snapshot back, to check it.
    ReadingBack(Snapshot),
    /// The saved snapshot is good, but a member still lacks entries that it covers.
    AwaitingMembers(Snapshot),
    /// The disk is storing a received chunk. The receipt reports the result to the protocol.
    StoringChunk(Receipt),
    /// The protocol has adopted the snapshot, but no durable record names it yet.
    AwaitingRecord,
}

/// The progress of receiving the leader's snapshot.
#[derive(Clone, Debug)]
struct Received {
    descriptor: Snapshot,
    /// The bytes received so far. Zero if no snapshot is being received.
    len: u64,
    /// The running checksum of those bytes.
    checksum: u64,
}

impl Default for Received {
    fn default() -> Self {
        Received {
            descriptor: Snapshot {
                last: EntryId::ZERO,
                size: 0,
                checksum: 0,
            },
            len: 0,
            checksum: 0,
        }
    }
}

impl SnapshotState {
    /// Whether the next record is the first to name a snapshot.
    pub(super) const fn awaits_record(&self) -> bool {
        matches!(self.step, Some(Step::AwaitingRecord))
    }

    /// Notes that the first record that names the snapshot is durable.
    pub(super) fn note_recorded(&mut self) {
        self.step = None;
    }

    /// Requests a compaction, because an entry did not fit into the log window.
    pub(super) const fn note_lack_of_room(&mut self) {
        self.lacks_room = true;
    }

    /// Requests the log's first snapshot, unless one is under way.
    pub(super) const fn request_first(&mut self) {
        self.lacks_room |= self.step.is_none();
    }

    /// Whether the disk is saving or checking a snapshot in the background.
    pub(super) const fn is_saving(&self) -> bool {
        matches!(self.step, Some(Step::Saving | Step::ReadingBack(_)))
    }

    /// After a clock correction, ends the pause, which may count from a wrong time.
    pub(super) const fn restart_waits(&mut self, now: Instant) {
        self.paused_until = now;
    }

    /// Whether to check a saved snapshot by loading it. Loading a large state takes much longer
    /// than saving it. So a large snapshot is read back only if it is the first since the start, or
    /// twice the size of the last one that was read back.
    const fn needs_read_back(&self, descriptor: &Snapshot) -> bool {
        descriptor.size <= SMALL_BYTES || descriptor.size / 2 >= self.read_back_bytes
    }
}

/// Loads a snapshot, or returns `None` if it is missing or damaged. `unread` gets the number of
/// bytes that [`State::load`] has left.
///
/// A log without a snapshot builds on the default state. So does an empty snapshot that the state
/// refuses, such as that of a witness.
pub(crate) fn load<S: State, D: Disk<S> + ?Sized>(
    disk: &mut D,
    descriptor: &Snapshot,
    unread: &mut u64,
) -> Result<Option<S>, D::Error> {
    if descriptor.size == 0 && descriptor.last.index == LogIndex::ZERO {
        return Ok(Some(S::default()));
    }

    let mut checksum = S::checksum(None, &[]);
    let mut offset = 0;
    // A `Source` cannot carry the disk's error, so it is kept here.
    let mut disk_error = None;
    let mut read = |into: &mut [u8]| match disk.read(descriptor, offset, into) {
        Ok(exists) => {
            checksum = S::checksum(Some(checksum), into);
            offset += into.len() as u64;
            exists
        }
        Err(error) => {
            disk_error = Some(error);
            false
        }
    };

    let mut source = Source::new(descriptor.size, &mut read);
    let state = S::load(&mut source);
    if descriptor.size == 0 {
        return Ok(Some(state.unwrap_or_default()));
    }
    *unread = source.left();
    // The checksum covers all bytes, including those that `load` did not read.
    source.skip_rest();
    let is_intact = offset == descriptor.size && low_half(checksum) == descriptor.checksum;
    match disk_error {
        Some(error) => Err(error),
        None => Ok(state.filter(|_| is_intact)),
    }
}

/// Whether a snapshot can be loaded, with all its bytes. Not inlined, so that the loaded state
/// takes stack space only during this call.
#[inline(never)]
pub(super) fn is_loadable<S: State, D: Disk<S> + ?Sized>(
    disk: &mut D,
    descriptor: &Snapshot,
) -> Result<bool, D::Error> {
    let mut unread = 0;
    Ok(load(disk, descriptor, &mut unread)?.is_some() && unread == 0)
}

impl<S, D, C, B, W, const N: usize, const F: usize, P> Node<S, D, C, B, W, N, F, P>
where
    S: State,
    D: Disk<S>,
    C: AsRef<[u8]>,
    B: AsRef<[u8]> + AsMut<[u8]>,
    W: AsMut<[Place<C>]>,
    P: Start<B>,
{
    /// Compacts the log when the window is half full, an entry does not fit, or the disk asks for
    /// it. Returns whether there is now more to store.
    pub(super) fn compact(&mut self, out: &mut Out<'_, S, C>) -> Result<bool, Failure<D::Error>> {
        if let Some(Step::AwaitingMembers(descriptor)) = self.snapshots.step {
            self.snapshots.is_urgent |= mem::take(&mut self.snapshots.lacks_room);
            return self.adopt(&descriptor, true);
        }
        let is_due = |raft: &P| self.snapshots.lacks_room || raft.is_log_filled(FILLED_PERCENT);
        if !self.raft().is_some_and(is_due) && !self.disk.wants_snapshot() {
            return Ok(false);
        }

        let refused_before = self.snapshots.refused;
        self.snapshots.is_urgent |= self.snapshots.lacks_room;
        let is_compacted = self.save_snapshot()?;
        // Of several snapshots in a row that do not fit, only the first is reported.
        if self.snapshots.refused > LogIndex::ZERO && refused_before == LogIndex::ZERO {
            out(Output::Overgrown);
        }
        Ok(is_compacted)
    }

    /// Replaces the applied part of the log with a snapshot of the state, and returns whether it
    /// did.
    ///
    /// It does nothing while another snapshot is being stored, or while a member catches up from
    /// the current one. [`serve`](Node::serve) compacts by itself when the log window is half full,
    /// but first waits for members that lack entries. This call ends that wait, and the next
    /// `serve` then compacts what was applied meanwhile.
    ///
    /// # Errors
    ///
    /// [`Failure`]: start again. After [`Failure::Snapshot`], [`State::load`] has not read what
    /// [`State::save`] wrote. The log is still there, so a corrected program loses nothing.
    pub fn checkpoint(&mut self) -> Result<bool, Failure<D::Error>> {
        self.snapshots.is_urgent = true;
        if let Some(Step::AwaitingMembers(descriptor)) = self.snapshots.step {
            let has_applied_more = |raft: &P| raft.delivered() > descriptor.last.index;
            self.snapshots.lacks_room = self.raft().is_some_and(has_applied_more);
            return self.adopt(&descriptor, true);
        }

        let result = self.save_snapshot();
        // The request lasts only if it has a snapshot in progress.
        self.snapshots.is_urgent = self.snapshots.is_saving();
        result
    }

    /// Saves the state, if that is useful and possible now. Returns whether the log was compacted.
    fn save_snapshot(&mut self) -> Result<bool, Failure<D::Error>> {
        let MaybeMember::Member(raft) = &mut self.machine else {
            return Ok(false);
        };

        let index = raft.delivered();
        // There is nothing to compact, or a lagging member still needs the entries.
        let is_useless = index <= raft.base().index || raft.is_held(index);
        // Another snapshot is unfinished, or a snapshot at this index has already failed to fit.
        let is_blocked = self.snapshots.step.is_some() || self.snapshots.refused == index;
        let last = raft.entry(index).map(|entry| entry.id);
        let Some(last) = last.filter(|_| !is_useless && !is_blocked) else {
            return Ok(false);
        };

        self.snapshots.lacks_room = false;
        if raft.is_witness() {
            // A witness has no state to save, and compacts only to get room.
            return Ok(raft.compact(index, 0, 0).is_ok());
        }

        // A disk may use the same buffer for received and saved snapshots, so a transfer in
        // progress has to start over.
        self.snapshots.received.len = 0;
        let saved = self.disk.save(&self.state, last).map_err(Failure::Disk)?;
        if saved == Stored::Later {
            self.snapshots.step = Some(Step::Saving);
        }
        self.verify_saved(saved, index)
    }

    /// Verifies a saved snapshot once it is durable. Returns whether the log was compacted.
    fn verify_saved(
        &mut self,
        saved: Stored<Snapshot>,
        index: LogIndex,
    ) -> Result<bool, Failure<D::Error>> {
        self.snapshots.refused = match saved {
            Stored::Full => index,
            Stored::Done(_) | Stored::Later => LogIndex::ZERO,
        };
        let Stored::Done(descriptor) = saved else {
            return Ok(false);
        };
        if !self.snapshots.needs_read_back(&descriptor) {
            return self.adopt(&descriptor, true);
        }

        // Let the disk run the check in the background if it can. Otherwise run it here.
        self.snapshots.read_back_bytes = descriptor.size;
        if self.disk.read_back(&descriptor, |disk, descriptor| {
            is_loadable(disk, descriptor)
        }) {
            self.snapshots.step = Some(Step::ReadingBack(descriptor));
            return Ok(false);
        }
        let is_valid = is_loadable(&mut self.disk, &descriptor).map_err(Failure::Disk)?;
        self.adopt(&descriptor, is_valid)
    }

    /// Compacts the log up to a saved snapshot, and returns whether it did. A snapshot that has
    /// failed its check stops the node, which could otherwise only go on until its window is full.
    fn adopt(&mut self, descriptor: &Snapshot, is_valid: bool) -> Result<bool, Failure<D::Error>> {
        if !is_valid {
            self.disk.discard(descriptor);
            return Err(Failure::Snapshot);
        }

        if self.should_await_members(descriptor.last.index) {
            self.snapshots.step = Some(Step::AwaitingMembers(*descriptor));
            return Ok(false);
        }

        self.snapshots.is_urgent = false;
        let compact = |raft: &mut P| {
            raft.compact(descriptor.last.index, descriptor.size, descriptor.checksum)
                .ok()
        };
        self.snapshots.step = self
            .raft_mut()
            .and_then(compact)
            .map(|()| Step::AwaitingRecord);
        Ok(self.snapshots.step.is_some())
    }

    /// Whether a snapshot of `index` should wait until the members have the entries up to there.
    fn should_await_members(&self, index: LogIndex) -> bool {
        let Some(raft) = self.raft() else {
            return false;
        };
        let is_needed = !self.snapshots.is_urgent && !raft.is_ready_to_compact(index);
        // During a hold, the protocol would refuse even an urgent compaction.
        self.disk.can_defer_compaction() && (is_needed || raft.is_held(index))
    }

    /// Handles a chunk of the leader's snapshot. The leader resends one that is ignored now.
    pub(super) fn handle_chunk(
        &mut self,
        now: Instant,
        chunk: Piece<'_>,
    ) -> Result<(), Failure<D::Error>> {
        // A node that needs a snapshot gets no more entries, so its own wait might never end.
        self.snapshots.is_urgent |= matches!(self.snapshots.step, Some(Step::AwaitingMembers(_)));
        if self.snapshots.step.is_some() || self.latest.now() < self.snapshots.paused_until {
            return Ok(());
        }

        let of = chunk.snapshot();
        let offset = chunk.offset();
        let bytes = chunk.data();
        let received = &mut self.snapshots.received;
        if offset > 0 && (received.len != offset || received.descriptor != of) {
            // The preceding chunks are missing.
            received.len = 0;
            return self.reject_chunks(now, chunk.into_receipt());
        }

        let stored = self.disk.keep(&Part { of, offset, bytes });
        let stored = stored.map_err(Failure::Disk)?;
        if stored == Stored::Full {
            self.pause(Notice::SnapshotTooLarge { bytes: of.size });
            return Ok(());
        }

        if offset == 0 {
            received.descriptor = of;
            received.checksum = S::checksum(None, &[]);
        }
        received.len = offset + bytes.len() as u64;
        received.checksum = S::checksum(Some(received.checksum), bytes);
        self.snapshots.step = Some(Step::StoringChunk(chunk.into_receipt()));
        match stored {
            Stored::Done(()) => self.handle_chunk_stored(now),
            Stored::Later | Stored::Full => Ok(()),
        }
    }

    /// Polls the snapshot operation that is in flight on the disk.
    pub(super) fn finish_snapshot(&mut self, now: Instant) -> Result<(), Failure<D::Error>> {
        match self.snapshots.step {
            None | Some(Step::AwaitingMembers(_) | Step::AwaitingRecord) => Ok(()),
            Some(Step::Saving) => {
                let saved = self.disk.poll_save().map_err(Failure::Disk)?;
                if saved != Stored::Later {
                    self.snapshots.step = None;
                    let delivered = self.raft().map_or(LogIndex::ZERO, P::delivered);
                    self.verify_saved(saved, delivered)?;
                }
                Ok(())
            }
            Some(Step::ReadingBack(descriptor)) => {
                match self.disk.poll_save().map_err(Failure::Disk)? {
                    Stored::Later => Ok(()),
                    // After a read-back, `Full` means that the check has failed.
                    read => self.adopt(&descriptor, read != Stored::Full).map(drop),
                }
            }
            Some(Step::StoringChunk(_)) => {
                match self.disk.poll_keep().map_err(Failure::Disk)? {
                    Stored::Done(()) => self.handle_chunk_stored(now),
                    Stored::Later => Ok(()),
                    Stored::Full => {
                        // The leader resends this chunk, and then the whole snapshot.
                        self.snapshots.step = None;
                        self.snapshots.received.len = 0;
                        let bytes = self.snapshots.received.descriptor.size;
                        self.pause(Notice::SnapshotTooLarge { bytes });
                        Ok(())
                    }
                }
            }
        }
    }

    /// Acknowledges the chunk that the disk has stored. After the last chunk, it first verifies the
    /// whole snapshot.
    fn handle_chunk_stored(&mut self, now: Instant) -> Result<(), Failure<D::Error>> {
        let Some(Step::StoringChunk(receipt)) = self.snapshots.step.take() else {
            return Ok(());
        };
        let received = &mut self.snapshots.received;
        let descriptor = received.descriptor;
        if received.len < descriptor.size {
            return self.acknowledge_chunk(now, receipt);
        }
        received.len = 0;

        // Verify the snapshot before it replaces a good log.
        let is_intact = low_half(received.checksum) == descriptor.checksum;
        if !is_intact
            || !self
                .loaded
                .check(&mut self.disk, &descriptor)
                .map_err(Failure::Disk)?
        {
            self.disk.discard(&descriptor);
            self.pause(if is_intact {
                Notice::SnapshotUnreadable
            } else {
                Notice::SnapshotDamaged
            });
            return self.reject_chunks(now, receipt);
        }

        self.snapshots.refusals = 0;
        self.acknowledge_chunk(now, receipt)?;
        if self
            .raft()
            .is_some_and(|raft| raft.snapshot() == descriptor)
        {
            self.snapshots.step = Some(Step::AwaitingRecord);
            // This snapshot meets any request for a compaction.
            self.snapshots.lacks_room = false;
            self.snapshots.is_urgent = false;
        } else {
            // The protocol has not adopted the snapshot, so its loaded state is not needed.
            self.loaded = Loaded::default();
        }
        Ok(())
    }

    /// Reports a refused snapshot, and ignores chunks for a time that doubles with each refusal:
    /// the next snapshot most likely has the same format and size.
    #[inline(never)]
    fn pause(&mut self, notice: Notice) {
        let micros = self
            .retry_interval()
            .as_micros()
            .saturating_mul(1 << self.snapshots.refusals);
        self.snapshots.paused_until = self
            .latest
            .now()
            .saturating_add(Duration::from_micros(micros));
        self.snapshots.refusals = DOUBLINGS_MAX.min(self.snapshots.refusals + 1);
        self.report(notice);
    }

    /// Tells the protocol that a chunk is stored.
    fn acknowledge_chunk(
        &mut self,
        now: Instant,
        receipt: Receipt,
    ) -> Result<(), Failure<D::Error>> {
        match &mut self.machine {
            MaybeMember::Member(raft) => Ok(raft.handle_stored(now, receipt)?),
            MaybeMember::Blank(..) => Ok(()),
        }
    }

    /// Rejects the chunks stored so far, so that the leader resends the snapshot from its start.
    fn reject_chunks(&mut self, now: Instant, receipt: Receipt) -> Result<(), Failure<D::Error>> {
        match &mut self.machine {
            MaybeMember::Member(raft) => Ok(raft.handle_store_failed(now, receipt)?),
            MaybeMember::Blank(..) => Ok(()),
        }
    }
}
