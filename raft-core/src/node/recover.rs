//! Forced recovery after the permanent loss of a majority.
//!
//! Only an operator can decide that the lost voters will not return. Overwriting the old group's
//! configuration would be unsafe: a majority that was merely switched off could come back, form a
//! quorum under the old configuration, and commit in parallel under the same group id.
//!
//! So one survivor bootstraps a *new group*. It keeps its log, appends a configuration with itself
//! as the only voter, and picks a new group id, so that all messages from the old group are
//! dropped. The other survivors join as new members, with empty storage. Recovery is a single
//! write, a full record. Nothing is sent, delivered or decided until it is durable, and a crash
//! before then leaves the node in the old group.
//!
//! Committed entries that the survivor lacks are lost, even if they were acknowledged to clients.
//! Every entry in its log becomes committed, even one that the old group had overwritten. The
//! survivor with the most up-to-date log ([`Survivor::is_better_than`]) has every committed entry
//! that any survivor has, by Leader Completeness, `[Ongaro14 §3.6.3]`.
//!
//! This procedure is not from a paper. Other implementations overwrite the configuration by hand,
//! which bypasses the safety rules of `[Ongaro14 §4]`.
//!
//! Vocabulary:
//!
//! - A *full record* is a stored record that replaces all earlier ones.
//! - The *window* holds the uncompacted log, in the buffer `memory`.
//! - A `Seat` is a member of a configuration, and its `Standing` is its role, such as voter or
//!   learner.
//! - The *stickiness period* is how long a node refuses votes after it has heard from a leader.

use super::restore::{Recovered, Scratch, single_voter_configuration};
use super::snapshot::SNAPSHOT_INDEX_MAX;
use super::{Node, Timer};
use crate::configuration::{Encoded, Standing};
use crate::durable::StorageState;
use crate::entry::EntryKind;
use crate::error::{RecoverError, RestoreError};
use crate::event::Events;
use crate::types::{EntryId, GroupId, Identity, LogIndex, Snapshot, Term};

/// A summary of a surviving node's state, for choosing which node to recover a group from.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Survivor {
    /// The group to be abandoned. Only survivors of the same group can be compared.
    pub group: GroupId,
    /// The node's id and incarnation.
    pub identity: Identity,
    /// Its membership role. `None` if its last configuration, which is not known to be committed,
    /// removes it.
    pub standing: Option<Standing>,
    /// The last entry of its log.
    pub last: EntryId,
    /// Its commit index. The group may have committed more.
    pub commit: LogIndex,
    /// The latest term that it has seen.
    pub term: Term,
}

impl Survivor {
    /// Whether this survivor's log is more up to date than `other`'s, and so has every committed
    /// entry that the other has.
    ///
    /// The commit index is not compared: it shows what a node was told, not what it stores.
    pub const fn is_better_than(&self, other: &Survivor) -> bool {
        !other.last.is_up_to_date_with(self.last)
    }
}

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Recovered<B, N> {
    /// Summarises what this node could contribute to [`Raft::recover`](crate::Raft::recover).
    /// Changes nothing.
    ///
    /// # Errors
    ///
    /// As [`Raft::recover`](crate::Raft::recover), except for errors about its other arguments.
    pub fn survivor(&self) -> Result<Survivor, RecoverError> {
        let stored = &self.stored;
        let (group, identity) = stored.group_and_identity.ok_or(RestoreError::NoBeginning)?;
        let (memory, window) = (self.memory.as_ref(), &stored.window);
        let last = window.last();
        if last == EntryId::ZERO {
            return Err(RecoverError::NothingToKeep);
        }
        if stored.is_witness {
            return Err(RecoverError::Witness);
        }
        let standing_at = |at: Option<LogIndex>| -> Option<Standing> {
            let bytes = match at {
                Some(at) => window.entry(memory, at)?.payload,
                None => window.base_configuration(memory),
            };
            let mut members = Encoded::decode(bytes, N).ok()?.members();
            let seat = members.find(|seat| seat.identity == identity)?;
            Some(seat.standing)
        };
        let latest = window.last_configuration(memory, last.index);
        let standing = standing_at(latest);
        // An uncommitted removal may never have taken effect.
        let uncommitted = latest.filter(|at| *at > stored.commit);
        let previous = uncommitted.map(|at| window.last_configuration(memory, at.previous()));
        if standing
            .or_else(|| previous.and_then(standing_at))
            .is_none()
        {
            return Err(RecoverError::NotAMember);
        }
        Ok(Survivor {
            group,
            identity,
            standing,
            last,
            commit: stored.commit.max(window.base().index).min(last.index),
            term: stored.hard.term.max(last.term),
        })
    }
}

impl Node {
    /// Makes the empty log of a newly bootstrapped group start after a snapshot.
    pub(crate) fn continue_after(
        &mut self,
        memory: &mut [u8],
        snapshot: Snapshot,
    ) -> Result<(), RestoreError> {
        let (last, damaged) = (snapshot.last, RestoreError::DamagedRecord);
        // No member accepts a snapshot at index zero, so its data would stay on this node alone.
        let is_index_valid = last.index > LogIndex::ZERO || snapshot == Snapshot::default();
        let has_next_term = last.term.next().is_some_and(|next| next < Term::MAX);
        if !is_index_valid || !has_next_term || last.index > SNAPSHOT_INDEX_MAX {
            return Err(damaged);
        }
        let mut scratch = Scratch::default();
        let bytes = single_voter_configuration(
            &mut scratch,
            self.storage.identity,
            self.membership.stickiness,
        );
        self.window.reset(last);
        self.window
            .set_base_configuration(memory, bytes.ok_or(damaged)?)
            .map_err(|_| damaged)?;
        self.storage.enter_term(last.term);
        self.snapshot = snapshot;
        (self.commit, self.delivered) = (last.index, last.index);
        self.membership.index = last.index;
        Ok(())
    }

    /// Turns a just-restored survivor into the only member of a new group, keeping its log.
    pub(crate) fn force_new_group(
        &mut self,
        memory: &mut [u8],
        survivor: &Survivor,
    ) -> Result<(), RecoverError> {
        let me = survivor.identity;
        let term = survivor.term.next().ok_or(RecoverError::TermsExhausted)?;
        // The election in the new group needs one more term.
        if term.next().is_none_or(|next| next == Term::MAX) {
            return Err(RecoverError::TermsExhausted);
        }
        let group = GroupId::new(self.election.jitter.next_u64());
        let nonce = self.election.jitter.next_u64();
        let stickiness = match self.membership.stickiness {
            clocks::Duration::ZERO => self.config.election_timeout_min,
            period => period,
        };
        let needed = memory.len().saturating_mul(2);
        let too_small = RestoreError::WindowTooSmall { needed };
        let mut scratch = Scratch::default();
        let bytes = single_voter_configuration(&mut scratch, me, stickiness).ok_or(too_small)?;
        // Nothing of the new group is durable yet, and no vote has been cast in it.
        self.storage = StorageState::fresh(me, group, nonce);
        self.storage.enter_term(term);
        let kind = EntryKind::Configuration;
        self.window
            .append(memory, term, kind, bytes)
            .map_err(|_| too_small)?;
        if !self.window.has_room_to_lead() {
            return Err(too_small.into());
        }
        let index = self.window.last().index;
        self.adopt_configuration(memory, index)
            .map_err(|_| RestoreError::DamagedRecord)?;
        self.mark_dirty();
        // The only voter can campaign at once.
        self.election.sticky_until = self.now;
        self.election.timeout = clocks::Duration::ZERO;
        self.timers.set(Timer::Election, self.now);
        self.events = Events::default();
        Ok(())
    }
}
