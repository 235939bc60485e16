//! The journal's record format, and recovery from it.
//!
//! A record holds the slots (the states of single sequence numbers) that have changed. If the view
//! or the stable checkpoint has changed, it is a *full record*, which supersedes all earlier ones.
//! That has all slots, and before them a *head*: the journal's identity, the view, the stable
//! checkpoint, and the *basis*, which is the quorum of view changes that established the view. The
//! local disk is trusted, given the driver's checksum, so signatures are not verified again.

use core::fmt;

use super::Replica;
use super::checkpoint::Certified;
use super::slot::{Slot, Stance};
use super::view::Change;
use crate::bytes::{Reader, Writer};
use crate::members::Set;
use crate::proof::Certificate;
use crate::request::OwnedRequest;
use crate::{
    Checkpoint, Config, ConfigError, Instant, Keys, Prepared, Quorum, Replicated, Request, Service,
    ViewChange,
};

/// Restores a replica from storage: read all records, load the snapshot that they refer to, and
/// finish.
#[derive(Clone, Debug)]
pub struct Recovery<K, const F: usize, const W: usize, const C: usize, const B: usize> {
    replica: Replica<K, F, W, C, B>,
    progress: Progress,
}

/// A [`Recovery`] that fills a [vacant](Replica::vacant) replica in place, and so needs no stack
/// for copies of it.
#[derive(Debug)]
#[must_use = "read the records, and finish"]
pub struct Replay<'a, K, const F: usize, const W: usize, const C: usize, const B: usize> {
    replica: &'a mut Replica<K, F, W, C, B>,
    progress: Progress,
}

/// The state of a recovery. `Ok` says whether a full record has been read. `Err` is the first
/// error, which fails the whole recovery.
type Progress = Result<bool, RestoreError>;

/// Why a replica cannot be restored from storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RestoreError {
    /// The journal is that of another member or group, or was written with another `W`, `C` or `B`.
    /// Use the right disk and settings.
    Foreign,
    /// A record is damaged, or the first one is missing.
    Damaged,
    /// The state is not that of the checkpoint: the snapshot is damaged, or [`Service::load`] does
    /// not undo [`Service::save`].
    Snapshot,
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Foreign => "the journal is of another member or group, or of other capacities",
            Self::Damaged => "the journal is damaged",
            Self::Snapshot => "the snapshot is damaged, or the service cannot load what it saves",
        })
    }
}

impl core::error::Error for RestoreError {}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Recovery<K, F, W, C, B>
{
    /// Starts a recovery. The seed must differ at each start. Without any record, the result is the
    /// same as from [`Replica::found`].
    ///
    /// # Errors
    ///
    /// See [`ConfigError`].
    pub fn new(config: Config, keys: K, seed: u64) -> Result<Self, ConfigError> {
        config.check(F)?;
        Ok(Recovery {
            replica: Replica::vacant(config, keys, seed),
            progress: Ok(false),
        })
    }

    /// Reads the next record, oldest first. [`finish`](Recovery::finish) reports any error.
    ///
    /// Records have no checksum. The caller must add one, and must not start from a damaged record.
    pub fn read(&mut self, record: &[u8]) {
        self.progress = self.replica.read_record(self.progress, record);
    }

    /// The snapshot to load. With `None` the state is the default one.
    pub fn stable(&self) -> Option<Checkpoint> {
        self.replica.stable().filter(|_| self.progress.is_ok())
    }

    /// Returns the restored replica, given the state loaded from its snapshot.
    ///
    /// # Errors
    ///
    /// See [`RestoreError`].
    pub fn finish<S: Service>(
        mut self,
        now: Instant,
        state: &Replicated<S, C, B>,
    ) -> Result<Replica<K, F, W, C, B>, RestoreError> {
        self.progress?;
        if !self.replica.is_stable_state(state) {
            return Err(RestoreError::Snapshot);
        }
        self.replica.resume(now, state);
        Ok(self.replica)
    }

    /// As [`finish`](Recovery::finish), but a missing or damaged snapshot is fetched from the other
    /// members. Pass the default state if the snapshot cannot be loaded.
    ///
    /// If `state` is not that of the stable checkpoint, it is reset to the default. The replica
    /// remembers all its votes, and executes nothing while [`Replica::lag`] names a checkpoint.
    ///
    /// # Errors
    ///
    /// See [`RestoreError`]. [`RestoreError::Snapshot`] only in a group of one.
    pub fn finish_or_fetch<S: Service>(
        mut self,
        now: Instant,
        state: &mut Replicated<S, C, B>,
    ) -> Result<Replica<K, F, W, C, B>, RestoreError> {
        let replica = &mut self.replica;
        let progress = self.progress;
        Replay { replica, progress }.finish_or_fetch(now, state)?;
        Ok(self.replica)
    }
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replay<'_, K, F, W, C, B>
{
    /// As [`Recovery::read`].
    pub fn read(&mut self, record: &[u8]) {
        self.progress = self.replica.read_record(self.progress, record);
    }

    /// As [`Recovery::stable`].
    #[must_use]
    pub fn stable(&self) -> Option<Checkpoint> {
        self.replica.stable().filter(|_| self.progress.is_ok())
    }

    /// Starts the replica, as [`Recovery::finish_or_fetch`] does.
    ///
    /// # Errors
    ///
    /// As for [`Recovery::finish_or_fetch`]. Do not use the replica after an error.
    pub fn finish_or_fetch<S: Service>(
        self,
        now: Instant,
        state: &mut Replicated<S, C, B>,
    ) -> Result<(), RestoreError> {
        self.progress?;

        let is_damaged = !self.replica.is_stable_state(state);
        if is_damaged {
            // A group of one has no member to fetch the snapshot from.
            if self.replica.peers.is_empty() {
                return Err(RestoreError::Snapshot);
            }
            *state = Replicated::default();
        }

        self.replica.resume(now, state);
        if is_damaged {
            self.replica.fetch_stable();
        }
        Ok(())
    }
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// Starts the recovery of a [vacant](Replica::vacant) replica. Never call it on one that has
    /// read a record or has run: its state would be mixed with that of the records.
    ///
    /// # Errors
    ///
    /// See [`ConfigError`]. Do not use the replica after an error.
    pub fn replay(&mut self) -> Result<Replay<'_, K, F, W, C, B>, ConfigError> {
        self.config.check(F)?;
        Ok(Replay {
            replica: self,
            progress: Ok(false),
        })
    }

    /// Whether `state` hashes to the stable checkpoint. Always true before the first checkpoint.
    fn is_stable_state<S: Service>(&self, state: &Replicated<S, C, B>) -> bool {
        let is_state = |stable: Checkpoint| stable == state.checkpoint(stable.sequence, &self.keys);
        self.stable().is_none_or(is_state)
    }

    /// Applies one record: a flag that says whether it is a full one, the head if so, and then
    /// slots up to its end.
    fn read_record(&mut self, progress: Progress, record: &[u8]) -> Progress {
        let mut has_head = progress?;
        let from = &mut Reader(record);

        if from.flag().ok_or(RestoreError::Damaged)? {
            let stored = from.array().ok_or(RestoreError::Damaged)?;
            if *stored != self.identity() {
                return Err(RestoreError::Foreign);
            }
            self.read_head(from).ok_or(RestoreError::Damaged)?;
            has_head = true;
        }

        while !from.0.is_empty() {
            self.read_slot(from).ok_or(RestoreError::Damaged)?;
        }

        // A journal must begin with a full record.
        has_head.then_some(true).ok_or(RestoreError::Damaged)
    }

    /// The journal's identity: the group (14 bytes), the member (1), and the capacities `W` (1),
    /// `C` (2) and `B` (2).
    fn identity(&self) -> [u8; 20] {
        let mut bytes = [0; 20];
        let mut out = Writer::new(&mut bytes);
        // The fields add up to the length of the array, and `vacant` has checked the capacities.
        out.put(self.config.group.name());
        out.put(&[self.config.me, u8::try_from(W).unwrap_or(0)]);
        out.u16(u16::try_from(C).unwrap_or(0));
        out.u16(u16::try_from(B).unwrap_or(0));
        bytes
    }

    /// Writes the head: the journal's identity, the view, the stable checkpoint and the new-view
    /// message.
    pub(super) fn write_head(&self, out: &mut Writer<'_>) -> Option<()> {
        out.put(&self.identity())?;
        out.view(self.view)?;
        out.flag(self.is_established)?;
        out.option(self.stable.unless_initial(), |stable, out| {
            stable.checkpoint.write(out)?;
            stable.certificate.quorum().write(out)
        })?;

        // An incomplete basis is not stored. It is collected again after a restart.
        let basis = if self.is_established {
            self.basis
        } else {
            Set::EMPTY
        };
        out.u8(u8::try_from(basis.len()).ok()?)?;
        basis
            .iter()
            .try_for_each(|member| self.changes.get(member)?.get(self.view, member).write(out))
    }

    /// Reads the head after its identity, and empties all slots, because a full record replaces
    /// them.
    fn read_head(&mut self, from: &mut Reader<'_>) -> Option<()> {
        (self.view, self.is_established) = (from.view()?, from.flag()?);
        let stable = from.option(|from| {
            let checkpoint = Checkpoint::read(from)?;
            Some(Certified {
                checkpoint,
                certificate: Certificate::new(Quorum::read(from)?),
            })
        })?;
        self.stable = stable.unwrap_or(Certified::INITIAL);
        self.slots.fill(Slot::EMPTY);

        self.basis = Set::EMPTY;
        for _ in 0..from.u8()? {
            let change = ViewChange::read(from)?;
            let is_valid = change.view == self.view && change.claims.len() == W;
            (is_valid && change.vote.signer < self.config.group.members()).then_some(())?;
            self.changes.set(change.vote.signer, Change::new(&change));
            self.basis.insert(change.vote.signer);
        }

        // An established view rests on exactly a quorum of view changes, except for view 0, which
        // needs none.
        let has_new_view = self.is_established && self.view > 0;
        let expected = if has_new_view {
            self.config.group.quorum()
        } else {
            0
        };
        (self.basis.len() == expected).then_some(())
    }

    /// Writes the slots in the bit set `slots`.
    pub(super) fn write_slots(&self, slots: u64, out: &mut Writer<'_>) -> Option<()> {
        for sequence in self
            .window()
            .filter(|sequence| slots & Self::bit(*sequence) != 0)
        {
            let slot = self.slot(sequence)?;
            // A slot without a vote, a certificate or a decision has nothing to remember.
            if slot.stance == Stance::Open && slot.prepared.is_none() && !slot.is_decided {
                continue;
            }

            out.u64(sequence)?;
            out.u8(slot.stance as u8)?;
            out.flag(slot.is_decided)?;
            out.option(slot.request.get().as_ref(), Request::write)?;
            out.option(slot.certificate().as_ref(), Prepared::write)?;
        }
        Some(())
    }

    /// Reads one slot, and replaces the slot with its sequence number. Returns `None` if it is
    /// malformed or outside the window.
    fn read_slot(&mut self, from: &mut Reader<'_>) -> Option<()> {
        let sequence = from.sequence()?;
        // The list is in the order of the discriminants that `write_slots` stores.
        let stance =
            *[Stance::Open, Stance::Voted, Stance::Overruled].get(usize::from(from.u8()?))?;
        let is_decided = from.flag()?;
        let (request, prepared) = (from.option(Request::read)?, from.option(Prepared::read)?);

        // Refuse a slot that this replica cannot have written: it votes only in an established
        // view, and has a certificate from the current view only after its own vote.
        let is_valid = request.as_ref().is_none_or(Self::has_room_for)
            && (self.is_established || stance == Stance::Open)
            && prepared.is_none_or(|prepared| {
                prepared.view < self.view || (prepared.view == self.view && stance == Stance::Voted)
            });
        *self.slot_mut(sequence).filter(|_| is_valid)? = Slot {
            request: OwnedRequest::new(request.as_ref()),
            prepared: prepared.map(|prepared| (prepared.view, Certificate::new(prepared.quorum))),
            is_decided,
            stance,
            ..Slot::EMPTY
        };
        Some(())
    }

    /// Rebuilds the state that is not stored: digests, this replica's signatures, and the queue.
    fn resume<S: Service>(&mut self, now: Instant, state: &Replicated<S, C, B>) {
        self.begin(now);
        self.restore_sessions(state);
        self.executed = self.low();
        self.decided = self.low();

        for sequence in self.window() {
            let Some(&Slot {
                request: held,
                stance,
                ref prepared,
                ..
            }) = self.slot(sequence)
            else {
                continue;
            };
            let is_prepared = prepared
                .as_ref()
                .is_some_and(|(view, _)| *view == self.view);
            let request = held.get();

            // Queue the slot's request again. It has a slot in this view only if this replica has
            // voted for it.
            match (&request, stance) {
                (Some(request), Stance::Voted) => self.mark_ordered(request),
                (Some(request), Stance::Open | Stance::Overruled) => self.enqueue(request),
                (None, _) => {}
            }

            // A certificate from this view already has the votes. Without one, this replica signs
            // its prepare again, for the same request as before the restart.
            let digest = Request::digest(request.as_ref(), &self.keys);
            if let Some(slot) = self.slot_mut(sequence).filter(|_| is_prepared) {
                slot.digest = Some(digest);
            } else if stance == Stance::Voted {
                self.vote(sequence, &digest);
            }
        }

        self.advance_decided();
        if !self.is_established {
            self.begin_change();
        }
        self.maybe_propose();
    }
}

#[cfg(feature = "defmt")]
impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize> defmt::Format
    for Recovery<K, F, W, C, B>
{
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(
            f,
            "Recovery {{ replica: {}, error: {}, .. }}",
            self.replica,
            self.progress.err()
        );
    }
}

#[cfg(feature = "defmt")]
impl<K, const F: usize, const W: usize, const C: usize, const B: usize> defmt::Format
    for Replay<'_, K, F, W, C, B>
{
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Replay {{ error: {}, .. }}", self.progress.err());
    }
}
