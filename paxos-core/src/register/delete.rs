//! Deleting registers without leaving tombstones.
//!
//! A node with thousands of registers needs to reclaim the space of deleted ones. A tombstone does
//! not do that, because it must be kept like a value. But an acceptor that simply drops a register
//! also forgets its promise. A late message could then resurrect an old value, and so could a
//! member that missed the deletion.
//!
//! Deletion therefore takes two writes. The first, *deleted*, is retransmitted until **all**
//! members, not just a quorum, have accepted it in one ballot. The second, *gone*, announces that
//! fact. It uses the next ballot, which all members promised by accepting the first. A member that
//! has accepted *gone* in the ballot in which it was first proposed may *forget* the register
//! (remove it from storage) at any time, independently of the others.
//!
//! For all its forgotten registers a member keeps one ballot, the *floor*, which is the highest
//! that it had promised in any of them. A register that is created or recreated on that member
//! starts with the floor as its promise.
//!
//! # Why it is safe
//!
//! A forgotten register and one that holds *gone* must be equivalent to any proposer. Let all
//! members accept *deleted* in ballot `b`, and let *gone* be proposed in `g`, the same member's
//! next ballot.
//!
//! 1. A member that accepted in `b` holds no earlier vote, and accepts nothing between `b` and `g`.
//!    With only a quorum, another member could still hold a value, and those that have forgotten
//!    would not contradict it.
//! 2. So all votes below `g` are for *deleted*. An attempt above `g` that finds only such votes, or
//!    none, finds no value. If it finds a vote above `g`, that vote wins, with or without *gone*.
//! 3. An attempt below `g` fails, because all members have promised `g`, and the floor of those
//!    that have forgotten is at least `g`. So late messages of both phases are refused. The floor
//!    also covers the ballot that the last vote promised for a one-round-trip write.
//! 4. If *gone* is found and proposed again in a higher ballot, it proves nothing, because a value
//!    may have been accepted in between. There it counts as *deleted*.
//! 5. The floor is durable before the register's state is removed. A crash between the two leaves
//!    both, and the register is forgotten again.
//! 6. Learners are acceptors too and must also accept, because they may have started changes of
//!    their own.
//! 7. A learner's vote is never taken as evidence of a value. So a learner that the deleting member
//!    did not know about cannot resurrect one.
//!
//! `[Rystsov18 §3.1]` instead gives each proposer an age, which acceptors store and which grows
//! with each deletion. Ballots are already ordered, so one ballot above everything forgotten serves
//! for all proposers.
//!
//! A member with a change in flight also accepts *deleted*. Its change may have preceded the
//! deletion, and version numbers restart afterwards, so the outcome of that change is unknown.
//!
//! An *epoch* is a period of fixed membership. `config.patience` is the retransmission timeout, and
//! `rule.read()` gives the phase 1 quorums.

use clocks::{BufferTooSmall, Canonical, DecodeError, Instant};
use quorum::System;

use super::node::{OwnWrite, Phase, Register};
use super::turn::{Kind, State};
use crate::synod::{Learner, Memory, Vote};
use crate::{Ballot, Epoch};

/// The promise that replaces all registers that a member has forgotten in an epoch: the highest
/// result of [`Memory::forget`].
///
/// If registers change epoch one by one, keep a floor for each epoch. A promise in a later epoch
/// would exclude the member from all earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Floor(Option<Ballot>);

impl<V> Memory<State<V>> {
    /// The initial state for a register of `epoch` that this member has never stored or has
    /// forgotten.
    ///
    /// Returns `None` if the floor is of a later epoch, because the member could then not take
    /// part.
    #[inline]
    #[must_use]
    pub fn above_in(epoch: Epoch, floor: Floor) -> Option<Self> {
        let is_later = floor.0.is_some_and(|floor| floor.epoch() > epoch);
        (!is_later).then_some(Self::new(floor.0, None))
    }

    /// The floor to keep instead of this state, if the register is deleted on all members or has no
    /// vote here. Returns `None` while the state is still needed.
    ///
    /// **First** durably store the higher of this floor and the member's current one. Only then
    /// remove the register from storage.
    #[inline]
    #[must_use]
    pub fn forget(&self) -> Option<Floor> {
        let is_needed = self.vote().is_some_and(|vote| !is_gone(vote));
        (!is_needed).then_some(Floor(self.promised()))
    }
}

/// The ballot, or 8 zero bytes. Encoded floors sort in the order of the floors.
impl Canonical for Floor {
    const LEN_MAX: usize = Ballot::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.0.map_or(0, Ballot::to_u64).put(buffer)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        match u64::take(bytes)? {
            (0, rest) => Ok((Self(None), rest)),
            _ => Ballot::take(bytes).map(|(ballot, rest)| (Self(Some(ballot)), rest)),
        }
    }
}

/// Whether the vote proves that all members accepted the deletion: it is *gone*, in its original
/// ballot.
fn is_gone<V>(vote: &Vote<State<V>>) -> bool {
    vote.value.kind == Kind::Gone && vote.value.origin == vote.ballot
}

impl<V: Clone + Eq, P: System, A: System> Register<V, P, A> {
    /// Proposes *gone* once all members have accepted *deleted*.
    pub(super) fn maybe_propose_gone(&mut self, now: Instant) {
        let Phase::Written(learner) = &self.phase else {
            return;
        };
        let vote = learner.vote();
        if !vote.value.is_deleted() || !self.config.others().is_subset(learner.accepted()) {
            return;
        }
        self.backoff.reset();
        // A group with witnesses (voters that store no values) never forgets a register: a witness
        // would be left with a vote whose value no member has.
        if is_gone(vote) || !self.witnesses.is_empty() {
            return;
        }
        // All members have promised the next ballot, so phase 1 can be skipped, unless the local
        // acceptor has promised a higher one since.
        let permit = learner.next_permit(self.config.me, self.config.rule.read());
        let promised = self.acceptor.memory().promised();
        let Some(permit) = permit.filter(|permit| promised == Some(permit.ballot())) else {
            return;
        };
        let origin = permit.ballot();
        let gone = State {
            origin,
            kind: Kind::Gone,
            ..vote.value.clone()
        };
        let vote = permit.replace(gone);
        self.proposer.observe(origin);
        let next = origin.next(self.config.me).unwrap_or(origin);
        // Cannot fail: nothing higher is promised, and the ballot is new.
        let _ = self.acceptor.accept(vote.clone(), next);
        self.phase = Phase::Written(Learner::new(vote));
        self.unsent = self.config.others();
        self.backoff.schedule_retransmit(now, self.config.patience);
    }

    /// Called after each accept request, with the version of its state if that is a deletion. A
    /// deletion may erase the last trace of this member's write in flight. That write's version is
    /// then set to 0, so that its outcome is reported as unknown.
    pub(super) fn note_deleted(&mut self, deleted_version: Option<u32>) {
        // With an equal version, the deletion may be that change itself.
        let may_be_erased = |own_write: &OwnWrite| deleted_version >= Some(own_write.version);
        if let Some(own_write) = self
            .own_write
            .as_mut()
            .filter(|own_write| may_be_erased(own_write))
        {
            own_write.version = 0;
        }
    }
}
