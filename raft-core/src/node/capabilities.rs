//! The capability handshake: members exchange their versions and limits, see [`crate::capacity`].
//!
//! The exchange happens in advance. If a leader asked only when a proposal arrived, it would have
//! to guess or to make the client wait. A node asks the members it knows nothing about when it
//! campaigns, when it starts to follow a leader, and when the membership changes.
//!
//! A handshake can be lost, and members on protocol version 1 never answer one. So it is repeated a
//! limited number of times:
//!
//! - A leader asks a member that it does not know with its first heartbeats. Only acknowledged
//!   heartbeats count, so a member that is down is not mistaken for one on version 1.
//! - A leader cannot tell that a member has restarted with other settings. So a follower sends its
//!   own handshake to each new leader, and repeats it until the leader answers. It does so in
//!   rounds 2, 4, 8, 16 and 32. On a shared radio channel, a handshake in every round can collide
//!   with the leader's next frame every time. The follower also repeats it instead of agreeing to
//!   [quiesce](super::quiescence).
//! - A handshake that lowers a member's version of the commands may follow a rollback, or be a late
//!   one from before an upgrade. Nothing in it tells which. So a leader accepts it, but asks that
//!   member again with its next heartbeats, and stays awake for them while the member is reachable.
//!   It does the same after a request with a version below its own, because the answer to a late
//!   request also ends the repeats of the member's new process.
//!
//! Followers of earlier releases do not repeat theirs, so a leader also asks all members again
//! about every 256 heartbeats.
//!
//! The log must suit every member that may become leader:
//!
//! - No entry is longer than the smallest frame or window ([`super::Limits::entry_bytes_max`]).
//! - The uncommitted entries fit in the smallest window.
//! - A membership change is checked against its voters' limits (`change.rs`), and no member is
//!   added while a voter's member limit is unknown.
//!
//! One limitation remains. Suppose that a voter with a small window lags by more entries than it
//! can hold. If the caught-up voters then fail, the group is unavailable until they return. Give
//! all voters equal windows where you can.
//!
//! Handshakes are sent only if the driver polls for encoded frames, with `poll_draft`
//! ([`super::Sending::has_handshakes`]).
//!
//! Vocabulary:
//!
//! - The *window* is the fixed-size buffer that holds the uncompacted log.
//! - A *slot* is a member's row in the member table.
//! - A member's `Capacity` is its capabilities: its versions and size limits.
//! - A member's `Standing` is its role, such as voter or learner.

use quorum::{Member, NodeId};

use super::Node;
use super::quiescence::WakeReason;
use super::state::FollowerState;
use crate::capacity::{Capacity, VERSION_LATEST};
use crate::compiled;
use crate::configuration::Standing;
use crate::entry::{ENTRY_HEADER_BYTES, PAYLOAD_BYTES_MAX};
use crate::slot::{AckAge, Notice, Slot, find_identity};
use crate::types::Identity;
use crate::wire::{APPEND_HEADER_BYTES, Handshake};

/// A member that ignores this many handshakes is assumed to run protocol version 1.
const UNANSWERED_MAX: u8 = 32;
/// After as many rounds, a follower still answers this many requests to quiesce with a handshake.
/// Unlike a round, such a request shows that the leader hears the follower.
const BEFORE_QUIESCENCE_MAX: u8 = 4;
/// How often a leader asks a member whose version may be outdated. An answer does not end that,
/// because it may be a late one too.
const RECHECKS: u8 = 8;

impl FollowerState {
    /// For how many rounds and requests to quiesce a follower awaits its leader's answer.
    pub(super) const ANSWER_WAITS_MAX: u8 = UNANSWERED_MAX + BEFORE_QUIESCENCE_MAX;

    /// Whether rounds still count towards another handshake with the leader.
    pub(super) const fn counts_rounds(&self) -> bool {
        self.answer_waits_left > BEFORE_QUIESCENCE_MAX
    }
}

impl Slot {
    /// Counts a heartbeat, if the member has acknowledged a round since the last heartbeat. Returns
    /// whether to send it a handshake.
    fn count_heartbeat(&mut self) -> bool {
        if self.progress.last_ack != AckAge::Current {
            return false;
        }
        let acked_heartbeats = &mut self.progress.acked_heartbeats;
        let next = acked_heartbeats.checked_add(1);
        // Do not wrap to zero: a member on protocol version 1 stays classified as such.
        *acked_heartbeats = next.unwrap_or(UNANSWERED_MAX);
        let is_recheck = self.rechecks_left > 0;
        self.rechecks_left = self.rechecks_left.saturating_sub(1);
        is_recheck || next.is_none() || !self.is_handshake_done()
    }

    /// Whether the member has sent its capabilities, or runs protocol version 1 and never will.
    pub(super) const fn is_handshake_done(&self) -> bool {
        self.capacity.is_known() || self.progress.acked_heartbeats >= UNANSWERED_MAX
    }
}

impl Node {
    /// This node's capabilities.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(crate) fn own_capabilities(&self) -> Capacity {
        // Half of the window, because up to half can be wasted where the ring buffer wraps.
        let half_window = u32::try_from(self.window.entry_bytes_max()).unwrap_or(u32::MAX);
        Capacity {
            version: VERSION_LATEST,
            commands_version: self.config.commands_version,
            members_max: u8::try_from(self.slots.capacity()).unwrap_or(u8::MAX),
            has_witnesses: compiled::WITNESSES,
            entry_bytes_max: half_window.min(self.frame_entry_bytes_max()),
            uncommitted_bytes_max: half_window,
        }
    }

    /// The longest entry, header included, that one of this node's frames carries.
    pub(super) fn frame_entry_bytes_max(&self) -> u32 {
        let frame = self
            .config
            .frame_bytes_max
            .saturating_sub(APPEND_HEADER_BYTES);
        let room = frame.min(ENTRY_HEADER_BYTES + PAYLOAD_BYTES_MAX);
        u32::try_from(room).unwrap_or(u32::MAX)
    }

    /// The capabilities common to all members, as far as they are known.
    pub(crate) fn common_capacity(&self) -> Capacity {
        let me = self.storage.identity;
        let others = self.slots.iter().filter(|slot| slot.identity != me);
        others.fold(self.own_capabilities(), |common, slot| {
            common.common(&slot.capacity)
        })
    }

    /// Recomputes the limits on entry size and uncommitted bytes, after a change of members or
    /// capabilities.
    ///
    /// Every proposal is checked against this node's own window anyway. So another voter's window
    /// sets a limit only if it is smaller.
    #[inline(never)]
    pub(crate) fn update_entry_limits(&mut self) {
        let own = self.own_capabilities();
        let mut common = own;
        for slot in self
            .slots
            .iter()
            .filter(|slot| slot.standing != Standing::Learner)
        {
            let mut reported = slot.capacity;
            if slot.is_witness() {
                // A witness neither sends entries nor stores their payloads.
                reported.entry_bytes_max = u32::MAX;
            }
            common = common.common(&reported);
        }
        self.limits.entry_bytes_max = common.entry_bytes_max;
        self.limits.uncommitted_bytes_max = self.config.uncommitted_bytes_max;
        if common.uncommitted_bytes_max < own.uncommitted_bytes_max {
            let bound = &mut self.limits.uncommitted_bytes_max;
            *bound = common.uncommitted_bytes_max.min(*bound);
        }
    }

    /// Queues a handshake to each member whose capabilities are unknown.
    pub(super) fn handshake_with_unknown(&mut self) {
        self.queue_handshakes(|slot| !slot.capacity.is_known());
    }

    /// Queues the handshakes that are due with this heartbeat.
    pub(super) fn handshake_when_due(&mut self) {
        self.queue_handshakes(Slot::count_heartbeat);
    }

    /// At a follower that awaits its leader's answer: counts a new round, and repeats the handshake
    /// if that is due.
    #[inline(never)]
    pub(super) fn count_round(&mut self) {
        let Some(follower) = self.follower() else {
            return;
        };
        let left = follower.answer_waits_left.saturating_sub(1);
        let rounds = FollowerState::ANSWER_WAITS_MAX.saturating_sub(left);
        if rounds.is_power_of_two() {
            self.repeat_handshake();
        } else {
            follower.answer_waits_left = left;
        }
    }

    /// At a follower: queues another handshake to the leader, unless the leader has answered or the
    /// wait is over. Returns whether it has queued one.
    #[inline(never)]
    pub(super) fn repeat_handshake(&mut self) -> bool {
        let Some(follower) = self.follower().filter(|it| it.answer_waits_left > 0) else {
            return false;
        };
        follower.answer_waits_left = follower.answer_waits_left.saturating_sub(1);
        let leader = follower.leader;
        if self.sending.has_handshakes
            && let Some(member) = find_identity(&self.slots, leader)
            && let Some(slot) = self.slot_mut(member)
        {
            slot.replies.notice = Some(Notice::HandshakeRequest);
            self.sending.reply_due.insert(member);
            return true;
        }
        false
    }

    /// Queues a handshake to each peer for which `is_due` returns true.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline(always))]
    fn queue_handshakes(&mut self, is_due: fn(&mut Slot) -> bool) {
        if !self.sending.has_handshakes {
            return;
        }
        for (position, slot) in self.slots.iter_mut().enumerate() {
            if is_due(slot)
                && let Some(member) = Member::new(position)
                && Some(member) != self.membership.me
            {
                slot.replies.notice = Some(Notice::HandshakeRequest);
                self.sending.reply_due.insert(member);
            }
        }
    }

    /// This node's handshake.
    pub(super) fn handshake(&self, notice: Notice) -> Handshake {
        Handshake {
            capacity: self.own_capabilities(),
            wants_reply: notice == Notice::HandshakeRequest,
            is_lease_waived: self.sending.failover.is_lease_waived(),
        }
    }

    /// Records a member's capabilities. Handshakes from non-members are ignored.
    #[inline(never)]
    pub(super) fn on_handshake(&mut self, sender: Identity, handshake: &Handshake) {
        let Some(member) = find_identity(&self.slots, sender) else {
            return;
        };
        let (frame_limit, should_reply) = (
            self.frame_entry_bytes_max(),
            handshake.wants_reply && self.sending.has_handshakes,
        );
        let version = handshake.capacity.commands_version;
        let is_older_request = should_reply && version < self.config.commands_version;
        if self.is_leader()
            && self.sending.has_handshakes
            && self.fault.is_none()
            && let Some(slot) = self.slot_mut(member)
            && (is_older_request || version < slot.capacity.commands_version)
        {
            slot.rechecks_left = RECHECKS;
            self.wake_up(WakeReason::UntimedCall);
        }
        if let Some(slot) = self.slot_mut(member) {
            slot.capacity = handshake.capacity;
            slot.capacity.entry_bytes_max = handshake.capacity.entry_bytes_max.min(frame_limit);
            if should_reply {
                slot.replies.notice = Some(Notice::HandshakeAnswer);
                self.sending.reply_due.insert(member);
            }
        }
        // Only an answer shows that the leader has received this node's capabilities.
        if let Some(follower) = self.follower()
            && follower.leader == sender
            && !handshake.wants_reply
        {
            follower.answer_waits_left = 0;
        }
        self.update_entry_limits();
    }

    /// A member's capabilities, if they are known.
    pub(crate) fn capacity(&self, node: NodeId) -> Option<Capacity> {
        if node == self.config.id {
            return Some(self.own_capabilities());
        }
        let slot = self.slots.iter().find(|slot| slot.identity.node == node)?;
        slot.capacity.is_known().then_some(slot.capacity)
    }
}
