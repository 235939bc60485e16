//! Follows the actions that take time, and says so if one comes to nothing.
//!
//! A success needs no sentence here, because the [news](crate::news) tell each change of the leader
//! and of the members, and what becomes of each write and read.

use crate::Play;
use crate::group::Role;
use crate::play::Fate;

/// How long an action may stay without an effect: a second, in ticks.
const WAIT_MAX: u64 = 10_000;

/// What an action is meant to bring about.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Goal {
    /// This node leads.
    Transfer(usize),
    /// This node is outside the group.
    Removal(usize),
    /// The write or the read with this number is answered.
    Answer(usize),
}

/// An action that has begun, and whose outcome is not yet known.
#[derive(Debug)]
pub(crate) struct Pending {
    goal: Goal,
    deadline: u64,
}

impl Play {
    /// Follows an action that begins now.
    pub(crate) fn follow(&mut self, goal: Goal) {
        let deadline = self.now + WAIT_MAX;
        self.pending.push(Pending { goal, deadline });
    }

    pub(crate) fn look_at_pending(&mut self) {
        for pending in core::mem::take(&mut self.pending) {
            // While all nodes are off, no event leads here again.
            let is_off = |node| self.group.look(node).role == Role::Off;
            let is_late = self.now >= pending.deadline || (0..self.story.nodes).all(is_off);
            match pending.goal {
                Goal::Transfer(node) if self.group.leader() == Some(node) => {}
                Goal::Transfer(node) if is_late || !self.may_take_over(node) => self.say(format!(
                    "The transfer of leadership to node {} has failed.",
                    node + 1
                )),
                Goal::Removal(node) if self.members >> node & 1 == 0 => {}
                Goal::Removal(node) if is_late => self.say(format!(
                    "Node {} is still a member: its removal is not committed.",
                    node + 1
                )),
                Goal::Answer(number) if is_late => self.say_if_waiting(number),
                Goal::Transfer(_) | Goal::Removal(_) | Goal::Answer(_) => {
                    self.pending.push(pending);
                }
            }
        }
    }

    /// Says that a write or a read still waits, unless the news have explained that already.
    fn say_if_waiting(&mut self, number: usize) {
        let wish = &self.wishes[number];
        let words = match wish.fate {
            Fate::Waits(_) if !wish.is_remarked => {
                format!("{} still waits: it is not committed.", wish.label)
            }
            Fate::Asked(_) => "The read still waits for its answer.".into(),
            Fate::Waits(_) | Fate::Committed(..) | Fate::Saw(..) | Fate::Lost | Fate::Refused => {
                return;
            }
        };
        self.say(words);
    }

    /// Whether a transfer to this node can still succeed.
    fn may_take_over(&self, node: usize) -> bool {
        let role = self.group.look(node).role;
        // The last message of a leader that has crashed may still be in flight.
        let is_vacant = self.group.leader().is_none() && role != Role::Off;
        self.group.transfer_target() == Some(node) || role == Role::Stands || is_vacant
    }
}
