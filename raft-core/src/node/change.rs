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
//! The *window* is the fixed-size buffer that holds the uncompacted log. A *slot* is a member's row
//! in the member table.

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
    /// A new voter that is not ready, or an existing voter whose member limit is unknown while the
    /// group grows.
    unready_voter: Option<NodeId>,
    /// The capabilities common to all voters, as far as they are known.
    pub(super) common: Capacity,
    /// The lowest match index among the voters that store payloads.
    matched_min: LogIndex,
    /// The longest entry, header included, that all of those voters can receive and send.
    entry_bytes_max: u32,
}

impl Node {
    pub(crate) fn change(
        &mut self,
        memory: &mut [u8],
        now: Instant,
        changes: &[Change],
    ) -> Result<EntryId, ChangeError> {
        self.check_may_change()?;
        let after = self.evaluate_change(now.max(self.now), changes);
        let room = self.check_room(changes, &after)?;
        let (heard, needed) = (after.heard, after.voters / 2 + 1);
        if heard < needed {
            return Err(ChangeError::Unheard { heard, needed });
        }
        if let Some(node) = after.unready_voter {
            return Err(ChangeError::Stranger(node));
        }
        // A voter would never get an entry that is too long for it to receive, or for a later
        // leader to send. Uncommitted entries would never commit if they did not fit in a voter's
        // window.
        let limit = after.common.uncommitted_bytes_max;
        if self.has_longer(memory, after.matched_min, after.entry_bytes_max)
            || ((limit as usize) < self.window.entry_bytes_max()
                && self.check_uncommitted(memory, room, limit).is_err())
        {
            return Err(ReconfigureError::Pending.into());
        }
        Ok(self.append_change(memory, self.membership.stickiness, changes)?)
    }

    pub(crate) fn force_change(
        &mut self,
        memory: &mut [u8],
        changes: &[Change],
    ) -> Result<EntryId, ChangeError> {
        self.check_may_change()?;
        self.check_room(changes, &self.evaluate_change(self.now, changes))?;
        Ok(self.append_change(memory, self.membership.stickiness, changes)?)
    }

    /// Checks that the change is valid and that snapshots can still be sent afterwards. Returns the
    /// length of the configuration entry.
    fn check_room(&self, changes: &[Change], after: &ResultingGroup) -> Result<usize, ChangeError> {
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
    fn has_longer(&self, memory: &[u8], index: LogIndex, limit: u32) -> bool {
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
            common: self.own_capacity(),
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
                // A witness has almost nothing to catch up on, and cannot be a learner first.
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
            let has_answered = progress.round_acked > Round::ZERO;
            // The members of a quiescent group were responsive when it quiesced.
            let is_fresh = now < progress.contact.saturating_add(timeout) || self.is_quiet();
            // A group quiesces only after all members have sent their capabilities, except those on
            // protocol version 1, which never do.
            let is_known = slot.is_handshake_done()
                || !self.sending.has_handshakes
                || self.config.are_members_alike
                || (has_answered && self.is_quiet());
            // A new voter cannot respond to any node until it has the configuration. It also needs
            // the entries that this leader has compacted, because another leader may have no
            // snapshot that covers them.
            let needed = self.membership.index.max(self.window.base().index);
            let is_caught_up = standing != Standing::Incoming || progress.matched >= needed;
            if is_caught_up && has_answered && is_fresh && is_known {
                after.heard += 1;
            } else if standing == Standing::Incoming || (grows && !is_known) {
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
