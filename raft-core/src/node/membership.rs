//! Membership changes by joint consensus, `[Ongaro14 §4.3]`.
//!
//! A configuration takes effect when its entry is appended, committed or not, `[Ongaro14 §4.1]`. If
//! the entry is overwritten, the previous configuration applies again. A change of voters goes
//! through a joint configuration, which needs both majorities, and the leader leaves it as soon as
//! it commits.
//!
//! A leader proposes no configuration until it has committed an entry of its own term,
//! `[Ongaro15]`. Otherwise uncommitted configurations from two leaders could both reach a quorum.
//!
//! Vocabulary:
//!
//! - The *stickiness period* is how long a node refuses votes after it has heard from a leader.
//! - A *slot* is a member's row in the member table.
//! - The *window* holds the uncompacted log, in the buffer `memory`.
//! - A `Seat` is a member of a configuration, and its `Standing` is its role, such as voter or
//!   learner.
//! - A member's `Capacity` is its capabilities: its versions and size limits.

use clocks::Duration;
use quorum::{Joint, Member, MemberSet};

use super::change::ResultingGroup;
use super::election::push_non_member;
use super::next_members::NextMembers;
use super::quiescence::WakeReason;
use super::{Hint, Membership, Node, NonMember, Role, Timer};
use crate::capacity::Capacity;
use crate::compiled;
use crate::configuration::{Change, Encoded, Seat, Standing, configuration_bytes_max, encode};
use crate::entry::{ENTRY_HEADER_BYTES, EntryKind};
use crate::error::{Fault, ReconfigureError};
use crate::event::Event;
use crate::flight::Growth;
use crate::slot::{Progress, Replies, Slot, find_identity};
use crate::types::{EntryId, LogIndex};
use crate::wire::APPEND_HEADER_BYTES;

impl Node {
    /// Activates the configuration in the entry at `index`.
    pub(super) fn adopt_configuration(
        &mut self,
        memory: &[u8],
        index: LogIndex,
    ) -> Result<(), Fault> {
        let was_voter = self.is_voter() && !self.is_witness();
        let entry = self
            .window
            .entry(memory, index)
            .ok_or(Fault::WindowDamaged)?;
        self.rebuild_member_table(entry.payload, index)?;
        self.membership.was_voter = was_voter;
        self.events.push(Event::ConfigurationChanged { index });
        if !self.is_leader() {
            // The leader was just heard from, so restart the stickiness period with this
            // configuration's length.
            self.mark_leader_heard();
            self.arm_election();
        } else if !self.timers.is_set(Timer::Heartbeat) {
            // A leader that had no peers now needs heartbeats.
            self.arm_heartbeat();
        }
        self.handshake_with_unknown();
        Ok(())
    }

    /// Activates the latest configuration in the snapshot and log, committed or not, and sets
    /// `was_voter` from the one before it.
    pub(super) fn restore_configuration(&mut self, memory: &[u8]) -> Result<(), Fault> {
        let latest = self
            .window
            .last_configuration(memory, self.window.last().index);
        let previous = latest.and_then(|at| self.window.last_configuration(memory, at.previous()));
        let was_voter = match latest {
            Some(_) => {
                let bytes = match previous {
                    Some(at) => self.window.entry(memory, at).map(|entry| entry.payload),
                    None => Some(self.window.base_configuration(memory)),
                };
                self.is_full_voter_in(bytes.ok_or(Fault::WindowDamaged)?)?
            }
            None => false,
        };
        match latest {
            Some(at) => {
                let entry = self.window.entry(memory, at).ok_or(Fault::WindowDamaged)?;
                self.rebuild_member_table(entry.payload, at)?;
            }
            None => {
                let base = self.window.base().index;
                self.rebuild_member_table(self.window.base_configuration(memory), base)?;
            }
        }
        self.membership.was_voter = was_voter;
        self.events.push(Event::ConfigurationChanged {
            index: self.membership.index,
        });
        if !self.is_leader() {
            self.arm_election();
        }
        Ok(())
    }

    /// Whether this node is a voter, and not a witness, in the encoded configuration.
    fn is_full_voter_in(&self, bytes: &[u8]) -> Result<bool, Fault> {
        let encoded =
            Encoded::decode(bytes, self.slots.capacity()).map_err(|_| Fault::WindowDamaged)?;
        let me = self.storage.identity;
        let votes = |standing: Standing| {
            !standing.is_witness() && (standing.is_in_incoming() || standing.is_in_outgoing())
        };
        Ok(encoded
            .members()
            .any(|seat| seat.identity == me && votes(seat.standing)))
    }

    /// Rebuilds the member table from an encoded configuration. Remaining members keep their
    /// progress.
    fn rebuild_member_table(&mut self, bytes: &[u8], index: LogIndex) -> Result<(), Fault> {
        let encoded =
            Encoded::decode(bytes, self.slots.capacity()).map_err(|_| Fault::WindowDamaged)?;
        let (me, is_leader) = (self.storage.identity, self.is_leader());
        // The table and the configuration are both sorted by node id, so one pass compares them.
        let mut seats = encoded.members();
        let mut next = seats.next();
        self.slots.retain(|slot| {
            let identity = slot.identity;
            while next.is_some_and(|seat| seat.identity.node < identity.node) {
                next = seats.next();
            }
            let stays = next.is_some_and(|seat| seat.identity == identity);
            if !stays && is_leader && identity != me {
                // Tell the node that it was removed.
                let replies = Replies::REMOVAL_NOTICE;
                push_non_member(&mut self.non_members, NonMember { identity, replies });
            }
            stays
        });
        let initial_progress = Progress::unknown(self.window.last().index, self.now);
        let capacity = Capacity::unknown(self.frame_entry_bytes_max());
        // The remaining members are in the order of their seats, and new ones are pushed after them.
        let mut next_remaining = 0;
        for seat in encoded.members() {
            if let Some(slot) = self.slots.get_mut(next_remaining)
                && slot.identity == seat.identity
            {
                slot.standing = seat.standing;
                next_remaining += 1;
                continue;
            }
            let Seat { identity, standing } = seat;
            // Keep any replies that were queued for this node before it became a member. Drop those
            // for its other incarnations: it would take their removal notice for its own.
            let mut replies = Replies::default();
            self.non_members.retain(|non_member| {
                if non_member.identity == identity {
                    replies = non_member.replies;
                }
                non_member.identity.node != identity.node
            });
            let slot = Slot {
                identity,
                standing,
                replies,
                progress: initial_progress,
                capacity,
                overtaken: Hint(0),
                rechecks_left: 0,
                growth: Growth::default(),
            };
            self.slots.push(slot).map_err(|_| Fault::WindowDamaged)?;
        }
        sort_by_node_id(&mut self.slots);
        let members_where = |is_in: fn(Standing) -> bool| -> MemberSet {
            let members = (0..).zip(self.slots.iter());
            members
                .filter(|(_, slot)| is_in(slot.standing))
                .filter_map(|(position, _)| Member::new(position))
                .collect()
        };
        let incoming = members_where(Standing::is_in_incoming);
        let is_joint = self
            .slots
            .iter()
            .any(|slot| slot.standing.is_transitional());
        let outgoing = is_joint.then(|| members_where(Standing::is_in_outgoing));
        self.membership = Membership {
            index,
            voters: Joint::new(incoming, outgoing),
            stickiness: encoded.stickiness,
            me: find_identity(&self.slots, self.storage.identity),
            was_voter: false,
            removal_entry: EntryId::ZERO,
            witnesses: members_where(Standing::is_witness),
        };
        self.update_entry_limits();
        self.sending.vote_request_due = MemberSet::EMPTY;
        self.sending.reply_due = MemberSet::first(self.slots.len());
        self.sending.append_due = if self.is_leader() {
            self.peers()
        } else {
            MemberSet::EMPTY
        };
        Ok(())
    }

    /// Checks that this node may start a membership change now.
    pub(super) fn check_may_change(&self) -> Result<(), ReconfigureError> {
        self.check_alive().map_err(ReconfigureError::Faulted)?;
        let Role::Leader(leader) = &self.role else {
            return Err(ReconfigureError::NotLeader {
                leader: self.leader,
            });
        };
        if let Some(to) = self.transferring_to() {
            return Err(ReconfigureError::Transferring { to });
        }
        if self.commit < leader.term_start {
            return Err(ReconfigureError::NotEstablished);
        }
        if self.commit < self.membership.index || self.membership.voters.is_joint() {
            return Err(ReconfigureError::Pending);
        }
        Ok(())
    }

    /// Validates the changes against the group and its voters' known limits. Returns the length of
    /// the encoded configuration.
    pub(super) fn check_changes(
        &self,
        changes: &[Change],
        after: &ResultingGroup,
    ) -> Result<usize, ReconfigureError> {
        self.check_each(changes)?;
        let members_max = usize::from(after.common.members_max);
        if after.members > members_max {
            return Err(ReconfigureError::TooManyMembers { members_max });
        }
        if after.voters == 0 {
            return Err(ReconfigureError::NoVoters);
        }
        // Witnesses alone must not form a majority.
        if after.witnesses * 2 > after.voters {
            return Err(ReconfigureError::WitnessQuorum);
        }
        if after.witnesses > 0 && !after.common.has_witnesses {
            return Err(ReconfigureError::WitnessesLeftOut);
        }
        let members_after = NextMembers::new(&self.slots, changes);
        let len = encode(
            &mut [],
            self.membership.stickiness,
            after.members,
            members_after,
        )
        .needed();
        if ENTRY_HEADER_BYTES + len > after.common.entry_bytes_max as usize {
            let needed = APPEND_HEADER_BYTES + ENTRY_HEADER_BYTES + len;
            return Err(ReconfigureError::FrameTooSmall { needed });
        }
        Ok(len)
    }

    /// Appends the configuration that results from `changes`, if the window has room.
    pub(super) fn append_change(
        &mut self,
        memory: &mut [u8],
        stickiness: Duration,
        changes: &[Change],
    ) -> Result<EntryId, ReconfigureError> {
        let members = NextMembers::new(&self.slots, changes).count();
        let entry_bytes = ENTRY_HEADER_BYTES + configuration_bytes_max(members);
        if !self.window.has_room_for_proposal(entry_bytes) {
            return Err(ReconfigureError::Full);
        }
        self.append_configuration(memory, stickiness, changes)
            .map_err(|fault| ReconfigureError::Faulted(self.fail(fault)))?
            .ok_or(ReconfigureError::Full)
    }

    /// Checks each change against the current role of the node that it names.
    fn check_each(&self, changes: &[Change]) -> Result<(), ReconfigureError> {
        if changes.is_empty() {
            return Err(ReconfigureError::Malformed);
        }
        for (position, change) in changes.iter().enumerate() {
            let node = change.node();
            if changes
                .iter()
                .skip(position + 1)
                .any(|other| other.node() == node)
            {
                return Err(ReconfigureError::Malformed);
            }
            let slot = self.slots.iter().find(|slot| slot.identity.node == node);
            match (change, slot.map(|slot| slot.standing)) {
                (Change::AddWitness(_), _) if !compiled::WITNESSES => {
                    return Err(ReconfigureError::WitnessesLeftOut);
                }
                (Change::AddLearner(_) | Change::AddVoter(_) | Change::AddWitness(_), Some(_)) => {
                    return Err(ReconfigureError::AlreadyMember(node));
                }
                (Change::Promote(_) | Change::Demote(_) | Change::Remove(_), None) => {
                    return Err(ReconfigureError::NotAMember(node));
                }
                (Change::Promote(_) | Change::Demote(_), Some(standing))
                    if standing.is_witness() =>
                {
                    return Err(ReconfigureError::Witness(node));
                }
                (Change::Promote(_), Some(standing)) if standing != Standing::Learner => {
                    return Err(ReconfigureError::AlreadyVoter(node));
                }
                (Change::Demote(_), Some(Standing::Learner)) => {
                    return Err(ReconfigureError::AlreadyLearner(node));
                }
                (Change::AddLearner(_) | Change::AddVoter(_) | Change::AddWitness(_), None)
                | (Change::Promote(_) | Change::Demote(_) | Change::Remove(_), Some(_)) => {}
            }
        }
        Ok(())
    }

    /// Called when the active configuration is committed. Leaves joint consensus, or prepares to
    /// step down if this leader is no longer a voter.
    pub(super) fn on_configuration_committed(&mut self, memory: &mut [u8]) -> Result<(), Fault> {
        if self.membership.voters.is_joint() {
            // Proposals leave room for this entry. If it still does not fit, the next commit
            // retries.
            self.append_non_joint(memory)?;
        } else if !self.is_voter() {
            self.begin_step_down();
        }
        Ok(())
    }

    /// Appends the final, non-joint form of the active configuration.
    pub(super) fn append_non_joint(&mut self, memory: &mut [u8]) -> Result<Option<EntryId>, Fault> {
        self.append_configuration(memory, self.membership.stickiness, &[])
    }

    /// Appends the active configuration with `changes` applied. With no changes, appends its
    /// non-joint form.
    fn append_configuration(
        &mut self,
        memory: &mut [u8],
        stickiness: Duration,
        changes: &[Change],
    ) -> Result<Option<EntryId>, Fault> {
        let term = self.term();
        let members_after = NextMembers::new(&self.slots, changes);
        let count = members_after.clone().count();
        let len = encode(&mut [], stickiness, count, members_after.clone()).needed();
        let fill = |bytes: &mut [u8]| {
            encode(bytes, stickiness, count, members_after);
        };
        let kind = EntryKind::Configuration;
        if self
            .window
            .append_with(memory, term, kind, len, fill)
            .is_err()
        {
            return Ok(None);
        }
        self.mark_dirty_without_now();
        if self.is_quiet() {
            self.wake_up(WakeReason::UntimedCall);
        }
        let id = self.window.last();
        self.adopt_configuration(memory, id.index)?;
        Ok(Some(id))
    }
}

/// Sorts by node id. Insertion sort, because the table is small and nearly sorted.
fn sort_by_node_id(slots: &mut [Slot]) {
    for end in 1..slots.len() {
        let mut position = end;
        while let Some(pair) = position
            .checked_sub(1)
            .and_then(|at| slots.get_mut(at..=position))
        {
            let [left, right] = pair else { break };
            if left.identity.node <= right.identity.node {
                break;
            }
            core::mem::swap(left, right);
            position -= 1;
        }
    }
}
