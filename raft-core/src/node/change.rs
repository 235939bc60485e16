//! The checks that a leader makes before a membership change, to keep the group available.
//!
//! A configuration takes effect when it is appended, and only its own majority can undo it.
//! Removing a healthy member while another is down, or adding one that never responds, leaves a
//! group that cannot elect a leader. So the leader first counts the future voters that have
//! responded recently.
//!
//! The members' [capabilities](super::capabilities) are checked even for a forced change, because a
//! change that exceeds them would never commit.
//!
//! Vocabulary:
//!
//! - The *window* holds the uncompacted log, in the fixed-size buffer `memory`.
//! - A *slot* is a member's row in the member table.
//! - A `Seat` is a member of a configuration, and its `Standing` is its role, such as voter or
//!   learner.
//! - A member's `Capacity` is its capabilities: its versions and size limits.
//! - The *stickiness period* is how long a node refuses votes after it has heard from a leader.

use clocks::{Duration, Instant};
use quorum::NodeId;

use super::Node;
use super::next_members::NextMembers;
use crate::capacity::Capacity;
use crate::configuration::{Change, Seat, Standing};
use crate::entry::ENTRY_HEADER_BYTES;
use crate::error::{ChangeError, ReconfigureError};
use crate::types::{EntryId, LogIndex, Round};
use crate::wire::{APPEND_HEADER_BYTES, CHUNK_HEADER_BYTES};

/// The group that would result from a change, and what the leader knows about its voters.
pub(super) struct ResultingGroup {
    pub(super) members: usize,
    pub(super) voters: usize,
    /// The number of voters that are witnesses.
    pub(super) witnesses: usize,
    /// The number of voters that have responded recently, including this node.
    heard: usize,
    /// A voter that blocks the change. Either it is new and has not caught up or responded, or the
    /// group grows and that voter has not reported how many members it can hold.
    unready_voter: Option<NodeId>,
    /// The capabilities common to all voters, as far as they are known.
    pub(super) common: Capacity,
    /// The lowest match index among the voters that store payloads.
    matched_min: LogIndex,
    /// The longest entry, header included, that all of those voters can receive and send.
    entry_bytes_max: u32,
}

impl Node {
    /// Appends the new configuration, if the group would stay available under it.
    pub(crate) fn change(
        &mut self,
        memory: &mut [u8],
        now: Instant,
        changes: &[Change],
    ) -> Result<EntryId, ChangeError> {
        self.check_may_change()?;
        let after = self.evaluate_change(now.max(self.now), changes);
        let entry_bytes = self.check_sizes(changes, &after)?;
        let (heard, needed) = (after.heard, after.voters / 2 + 1);
        if heard < needed {
            return Err(ChangeError::Unheard { heard, needed });
        }
        if let Some(node) = after.unready_voter {
            return Err(ChangeError::Stranger(node));
        }
        // Wait while the log holds entries that the new voters could not handle. A voter may still
        // lack an entry that is too long for it to receive, or for a later leader to send. Or the
        // uncommitted entries may not fit in some voter's window, and would never commit.
        let limit = after.common.uncommitted_bytes_max;
        if self.has_entry_longer_than(memory, after.matched_min, after.entry_bytes_max)
            || ((limit as usize) < self.window.entry_bytes_max()
                && self.check_uncommitted(memory, entry_bytes, limit).is_err())
        {
            return Err(ReconfigureError::Pending.into());
        }
        Ok(self.append_change(memory, self.membership.stickiness, changes)?)
    }

    /// Like `change`, but does not require the future voters to have responded.
    pub(crate) fn force_change(
        &mut self,
        memory: &mut [u8],
        changes: &[Change],
    ) -> Result<EntryId, ChangeError> {
        self.check_may_change()?;
        self.check_sizes(changes, &self.evaluate_change(self.now, changes))?;
        Ok(self.append_change(memory, self.membership.stickiness, changes)?)
    }

    /// Checks that the change is valid and that snapshots can still be sent afterwards. Returns the
    /// length of the configuration entry.
    fn check_sizes(
        &self,
        changes: &[Change],
        after: &ResultingGroup,
    ) -> Result<usize, ChangeError> {
        let len = self.check_changes(changes, after)?;
        // A chunk carries the configuration and at least one byte of data.
        let needed = CHUNK_HEADER_BYTES + len + 1;
        if needed > after.common.entry_bytes_max as usize + APPEND_HEADER_BYTES {
            return Err(ChangeError::SnapshotFrameTooSmall { needed });
        }
        Ok(ENTRY_HEADER_BYTES + len)
    }

    /// Whether the window holds an entry after `index` that is longer than `limit`, header
    /// included.
    fn has_entry_longer_than(&self, memory: &[u8], index: LogIndex, limit: u32) -> bool {
        let mut at = self.window.last().index;
        while at > index
            && let Some(entry) = self.window.entry(memory, at)
        {
            if ENTRY_HEADER_BYTES + entry.payload.len() > limit as usize {
                return true;
            }
            at = at.previous();
        }
        false
    }

    /// Evaluates the configuration that `changes` would produce.
    #[inline(never)]
    pub(super) fn evaluate_change(&self, now: Instant, changes: &[Change]) -> ResultingGroup {
        let timeout = self.quorum_timeout();
        // If the group grows, each voter's member limit must be known.
        let grows = changes.iter().any(Change::adds);
        let mut after = ResultingGroup {
            members: 0,
            voters: 0,
            witnesses: 0,
            heard: 0,
            unready_voter: None,
            common: self.own_capabilities(),
            matched_min: self.window.last().index,
            entry_bytes_max: u32::MAX,
        };
        for Seat { identity, standing } in NextMembers::new(&self.slots, changes) {
            after.members += 1;
            if !standing.is_in_incoming() {
                continue;
            }
            after.voters += 1;
            let is_witness = standing.is_witness();
            after.witnesses += usize::from(is_witness);
            if identity == self.storage.identity {
                after.heard += 1;
                continue;
            }
            let Some(slot) = self.slots.iter().find(|slot| slot.identity == identity) else {
                // A new full voter must be a learner first. A witness is exempt: it stores no
                // payloads, so it has almost nothing to catch up on, and it cannot be a learner.
                if standing == Standing::Incoming {
                    after.unready_voter = Some(identity.node);
                }
                continue;
            };
            after.common = after.common.common(&slot.capacity);
            let progress = &slot.progress;
            if !is_witness {
                after.matched_min = after.matched_min.min(progress.matched);
                let limit = slot.capacity.entry_bytes_max;
                after.entry_bytes_max = after.entry_bytes_max.min(limit);
            }
            let has_acked = progress.round_acked > Round::ZERO;
            // The members of a quiescent group were responsive when it quiesced.
            let is_recent = now < progress.heard_at.saturating_add(timeout) || self.is_quiet();
            // A group quiesces only after all members have sent their capabilities, except those on
            // protocol version 1, which never do.
            let are_limits_known = slot.is_handshake_done()
                || !self.sending.has_handshakes
                || self.config.are_members_alike
                || (has_acked && self.is_quiet());
            // A new voter cannot respond to any node until it has the configuration. It also needs
            // the entries that this leader has compacted, because another leader may have no
            // snapshot that covers them.
            let needed = self.membership.index.max(self.window.base().index);
            let is_caught_up = standing != Standing::Incoming || progress.matched >= needed;
            if is_caught_up && has_acked && is_recent && are_limits_known {
                after.heard += 1;
            } else if standing == Standing::Incoming || (grows && !are_limits_known) {
                after.unready_voter = Some(identity.node);
            }
        }
        after
    }

    pub(crate) fn change_stickiness(
        &mut self,
        memory: &mut [u8],
        stickiness: Duration,
    ) -> Result<EntryId, ChangeError> {
        self.check_may_change()?;
        let needed = self.config.heartbeat_interval.saturating_mul(2);
        if stickiness < needed {
            return Err(ChangeError::StickinessTooShort { needed });
        }
        Ok(self.append_change(memory, stickiness, &[])?)
    }
}
