//! Whether the group can go on after a change: what its leader looks at before it begins one.
//!
//! A configuration is in force as soon as it is appended, and then only its own majority can undo it. An operator who removes
//! a healthy member while another is down, or lets a member in that never answers, leaves a group that nobody can lead. So a
//! leader first counts who would vote afterwards and has answered it lately.
//!
//! What members can hold is known from their greetings ([`super::greeting`]) and judged for every change, also for one that is
//! forced: it would never be committed.

use clocks::{Duration, Instant};
use quorum::NodeId;

use super::Node;
use super::seats::Seats;
use crate::capacity::Capacity;
use crate::configuration::{Change, Seat, Standing};
use crate::entry::ENTRY_HEADER_BYTES;
use crate::error::{ChangeError, ReconfigureError};
use crate::types::{EntryId, LogIndex, Round};
use crate::wire::{APPEND_HEADER_BYTES, CHUNK_HEADER_BYTES};

/// What a group would be after some changes, and what its leader knows of those who would vote.
pub(super) struct After {
    pub(super) members: usize,
    pub(super) voters: usize,
    /// Of the voters, those that keep no payloads.
    pub(super) witnesses: usize,
    /// Voters that have answered lately, this node among them.
    heard: usize,
    /// A voter that would be new and has not, or one that stays and has not said whether it can hold more members.
    stranger: Option<NodeId>,
    /// What all voters can hold, as far as they have said so.
    pub(super) common: Capacity,
    /// Up to where each voter that keeps payloads is known to have this log.
    level: LogIndex,
    /// The longest entry, header included, that all of these take and send.
    entry_bytes_max: u32,
}

impl Node {
    pub(crate) fn change(
        &mut self,
        memory: &mut [u8],
        now: Instant,
        changes: &[Change],
    ) -> Result<EntryId, ChangeError> {
        self.check_time()?;
        let after = self.after(now.max(self.now), changes);
        let room = self.check_room(changes, &after)?;
        let (heard, needed) = (after.heard, after.voters / 2 + 1);
        if heard < needed {
            return Err(ChangeError::Unheard { heard, needed });
        }
        if let Some(node) = after.stranger {
            return Err(ChangeError::Stranger(node));
        }
        // A voter that lacks an entry which it cannot take, or another leader cannot send, would not get it. And what waits for its
        // commit would wait for ever if a voter's window did not take it.
        let most = after.common.uncommitted_bytes_max;
        if self.has_longer(memory, after.level, after.entry_bytes_max)
            || ((most as usize) < self.window.entry_bytes_max()
                && self.check_uncommitted(memory, room, most).is_err())
        {
            return Err(ReconfigureError::Pending.into());
        }
        Ok(self.append_change(memory, self.current.stickiness, changes)?)
    }

    pub(crate) fn force_change(
        &mut self,
        memory: &mut [u8],
        changes: &[Change],
    ) -> Result<EntryId, ChangeError> {
        self.check_time()?;
        self.check_room(changes, &self.after(self.now, changes))?;
        Ok(self.append_change(memory, self.current.stickiness, changes)?)
    }

    /// Whether the group can become that, and a snapshot of it be sent. Says how long the entry is that makes it so.
    fn check_room(&self, changes: &[Change], after: &After) -> Result<usize, ChangeError> {
        let len = self.check_changes(changes, after)?;
        // With the configuration goes a byte of data at least.
        let needed = CHUNK_HEADER_BYTES + len + 1;
        if needed > after.common.entry_bytes_max as usize + APPEND_HEADER_BYTES {
            return Err(ChangeError::SnapshotFrameTooSmall { needed });
        }
        Ok(ENTRY_HEADER_BYTES + len)
    }

    /// Whether the window holds an entry after `index` that is longer than `most`, header included.
    fn has_longer(&self, memory: &[u8], index: LogIndex, most: u32) -> bool {
        let mut at = self.window.last().index;
        while at > index
            && let Some(entry) = self.window.entry(memory, at)
        {
            if ENTRY_HEADER_BYTES + entry.payload.len() > most as usize {
                return true;
            }
            at = at.previous();
        }
        false
    }

    /// Looks ahead at the members that there would be.
    #[inline(never)]
    pub(super) fn after(&self, now: Instant, changes: &[Change]) -> After {
        let authority = self.authority_timeout();
        // Then it matters how many members each voter holds.
        let grows = changes.iter().any(Change::adds);
        let mut after = After {
            members: 0,
            voters: 0,
            witnesses: 0,
            heard: 0,
            stranger: None,
            common: self.own_capacity(),
            level: self.window.last().index,
            entry_bytes_max: u32::MAX,
        };
        for Seat { identity, standing } in Seats::new(&self.slots, changes) {
            after.members += 1;
            if !standing.is_in_incoming() {
                continue;
            }
            after.voters += 1;
            let is_witness = standing.is_witness();
            after.witnesses += usize::from(is_witness);
            if identity == self.vault.identity {
                after.heard += 1;
                continue;
            }
            let Some(slot) = self.slots.iter().find(|slot| slot.identity == identity) else {
                // A witness holds next to nothing, and cannot be a learner first.
                if standing == Standing::Incoming {
                    after.stranger = Some(identity.node);
                }
                continue;
            };
            after.common = after.common.common(&slot.capacity);
            let progress = &slot.progress;
            if !is_witness {
                after.level = after.level.min(progress.matched);
                let most = slot.capacity.entry_bytes_max;
                after.entry_bytes_max = after.entry_bytes_max.min(most);
            }
            let has_answered = progress.round_acked > Round::ZERO;
            // Those who agreed to be silent had answered.
            let is_fresh = now < progress.contact.saturating_add(authority) || self.is_quiet();
            // Before a group is silent, all but members of the first version have said what they can hold.
            let is_known = slot.is_introduced()
                || !self.greets
                || self.config.are_members_alike
                || (has_answered && self.is_quiet());
            // Before it has the configuration it knows nobody whom it could answer. And another leader may still have what is
            // compacted here, and no snapshot for it.
            let needed = self.current.index.max(self.window.base().index);
            let is_level = standing != Standing::Incoming || progress.matched >= needed;
            if is_level && has_answered && is_fresh && is_known {
                after.heard += 1;
            } else if standing == Standing::Incoming || (grows && !is_known) {
                after.stranger = Some(identity.node);
            }
        }
        after
    }

    pub(crate) fn change_stickiness(
        &mut self,
        memory: &mut [u8],
        stickiness: Duration,
    ) -> Result<EntryId, ChangeError> {
        self.check_time()?;
        let needed = self.config.heartbeat_interval.saturating_mul(2);
        if stickiness < needed {
            return Err(ChangeError::StickinessTooShort { needed });
        }
        Ok(self.append_change(memory, stickiness, &[])?)
    }
}
