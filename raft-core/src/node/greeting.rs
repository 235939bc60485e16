//! Greetings: members tell each other what they can read and hold, see [`crate::capacity`].
//!
//! The idea that fails is to ask when one needs to know: then a leader has to choose between a wrong guess and a client
//! that waits. So a node asks those that have said nothing yet when it stands for election, when it begins to follow, and when
//! the members change. A greeting may get lost like any frame, and a member of the first version never answers one. So a
//! leader asks again with its first heartbeats, and about every 256 heartbeats also those that have answered: a member may have
//! come back with other settings. It counts only heartbeats after which a member has answered: one that is down is not taken for
//! one of the first version.
//!
//! What enters the log has to suit each member that may come to lead. So no entry is longer than the shortest frame and window
//! among them ([`Node::entry_bytes_max`]), no more waits for its commit than the smallest window takes, and a change of the
//! members is judged by what its voters can hold (`change.rs`). No member is added while a voter has not said how many it holds.
//!
//! One limit stays. If a voter with a small window lags by more than that holds, and those who are level go away, the
//! group waits for them. So give all voters windows of one size where you can.
//!
//! Greetings leave only where the driver takes them ([`Node::greets`]).

use core::mem::take;

use quorum::{Member, NodeId};

use super::Node;
use super::outlet::Ready;
use crate::capacity::{Capacity, VERSION_LATEST};
use crate::configuration::Standing;
use crate::entry::{ENTRY_HEADER_BYTES, PAYLOAD_BYTES_MAX};
use crate::parts;
use crate::slot::{Asks, Slot, find_identity};
use crate::types::Identity;
use crate::wire::{APPEND_HEADER_BYTES, Greeting};

/// A member that has left so many greetings unanswered is of the first version.
const UNANSWERED_MIN: u8 = 32;

impl Slot {
    /// The next heartbeat begins. Says whether this member is greeted with it: only one that has answered the latest ones.
    fn on_next_heartbeat(&mut self) -> bool {
        if !take(&mut self.progress.has_answered) {
            return false;
        }
        let beats = &mut self.progress.beats;
        let next = beats.checked_add(1);
        // A member of the first version remains one.
        *beats = next.unwrap_or(UNANSWERED_MIN);
        next.is_none() || !self.is_introduced()
    }

    /// Whether it has said what it can read and hold, or is of the first version and never will.
    pub(super) const fn is_introduced(&self) -> bool {
        self.capacity.is_known() || self.progress.beats >= UNANSWERED_MIN
    }
}

impl Node {
    /// What this node can read and hold.
    pub(crate) fn own_capacity(&self) -> Capacity {
        // Half of what the window holds: as much may be lost at the end of its ring.
        let window = u32::try_from(self.window.entry_bytes_max()).unwrap_or(u32::MAX);
        Capacity {
            version: VERSION_LATEST,
            commands_version: self.config.commands_version,
            members_max: u8::try_from(self.slots.capacity()).unwrap_or(u8::MAX),
            has_witnesses: parts::WITNESSES,
            entry_bytes_max: window.min(self.frame_room()),
            uncommitted_bytes_max: window,
        }
    }

    /// The longest entry, header included, that one of this node's frames carries.
    pub(super) fn frame_room(&self) -> u32 {
        let frame = self
            .config
            .frame_bytes_max
            .saturating_sub(APPEND_HEADER_BYTES);
        let room = frame.min(ENTRY_HEADER_BYTES + PAYLOAD_BYTES_MAX);
        u32::try_from(room).unwrap_or(u32::MAX)
    }

    /// What all members can read and hold, as far as they have said so.
    pub(crate) fn common_capacity(&self) -> Capacity {
        let me = self.vault.identity;
        let others = self.slots.iter().filter(|slot| slot.identity != me);
        others.fold(self.own_capacity(), |common, slot| {
            common.common(&slot.capacity)
        })
    }

    /// The members have changed, or one has said something new: finds out how long an entry may be, and how many bytes may
    /// wait for their commit. The latter is a bound of its own only where somebody's window is smaller than this one: for the
    /// own one every proposal leaves room.
    #[inline(never)]
    pub(super) fn weigh_entries(&mut self) {
        let own = self.own_capacity();
        let mut common = own;
        for slot in self
            .slots
            .iter()
            .filter(|slot| slot.standing != Standing::Learner)
        {
            let mut said = slot.capacity;
            if slot.is_witness() {
                // It never sends one, and keeps its place alone.
                said.entry_bytes_max = u32::MAX;
            }
            common = common.common(&said);
        }
        self.entry_bytes_max = common.entry_bytes_max;
        self.uncommitted_bytes_max = self.config.uncommitted_bytes_max;
        if common.uncommitted_bytes_max < own.uncommitted_bytes_max {
            let bound = &mut self.uncommitted_bytes_max;
            *bound = common.uncommitted_bytes_max.min(*bound);
        }
    }

    /// Asks those that have not said anything yet.
    pub(super) fn greet_unknown(&mut self) {
        self.greet(|slot| !slot.capacity.is_known());
    }

    /// With each heartbeat of a leader: asks those whose turn it is.
    pub(super) fn greet_in_turn(&mut self) {
        self.greet(Slot::on_next_heartbeat);
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline(always))]
    fn greet(&mut self, is_turn: fn(&mut Slot) -> bool) {
        if !self.greets {
            return;
        }
        for (place, slot) in self.slots.iter_mut().enumerate() {
            if is_turn(slot)
                && let Some(member) = Member::new(place)
                && Some(member) != self.current.me
            {
                slot.replies.greeting = Some(Asks::Yes);
                self.reply_due.insert(member);
            }
        }
    }

    /// The next greeting, if one is due.
    #[inline(never)]
    pub(super) fn next_greeting(&mut self, ready: Ready<'_>) -> Option<(NodeId, Greeting)> {
        for member in self.reply_due.iter() {
            let Some(slot) = self.slots.get_mut(member.index()) else {
                continue;
            };
            let to = slot.identity.node;
            if ready.has(to)
                && let Some(asks) = slot.replies.greeting.take()
            {
                let asks = asks == Asks::Yes;
                let capacity = self.own_capacity();
                return Some((to, Greeting { capacity, asks }));
            }
        }
        None
    }

    /// A member says what it can read and hold. The greetings of strangers mean nothing.
    #[inline(never)]
    pub(super) fn on_greeting(&mut self, sender: Identity, greeting: &Greeting) {
        let Some(member) = find_identity(&self.slots, sender) else {
            return;
        };
        let (room, answers) = (self.frame_room(), greeting.asks && self.greets);
        if let Some(slot) = self.slot_mut(member) {
            slot.capacity = greeting.capacity;
            slot.capacity.entry_bytes_max = greeting.capacity.entry_bytes_max.min(room);
            if answers {
                slot.replies.greeting = Some(Asks::No);
                self.reply_due.insert(member);
            }
        }
        self.weigh_entries();
    }

    /// What a member said of itself.
    pub(crate) fn capacity(&self, node: NodeId) -> Option<Capacity> {
        if node == self.config.id {
            return Some(self.own_capacity());
        }
        let slot = self.slots.iter().find(|slot| slot.identity.node == node)?;
        slot.capacity.is_known().then_some(slot.capacity)
    }
}
