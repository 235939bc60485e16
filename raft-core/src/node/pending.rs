//! Checks for pending output, made before a message is built.

use super::{Node, Role};

impl Node {
    /// Whether a reply to any node, or a ReadIndex request to the leader, is pending.
    pub(super) fn owes_reply(&self) -> bool {
        !self.reply_due.is_empty() || !self.guests.is_empty() || self.reads.ask_due()
    }

    /// Whether any message is pending.
    pub(super) fn owes_message(&self) -> bool {
        self.owes_reply() || !self.append_due.union(self.ask_due).is_empty() || self.owes_ack()
    }

    /// Whether an acknowledgement to the leader is pending.
    pub(super) fn owes_ack(&self) -> bool {
        let Role::Follower(Some(owed)) = &self.role else {
            return false;
        };
        // Newly freed space is reported only if the leader believes there is less than one frame.
        let frame = self.config.frame_bytes_max;
        self.vault.log_durable().at_most(owed.verified).get() > owed.verified_sent
            || owed.round > owed.round_sent
            || owed.repeat
            || owed.reject.is_some()
            || owed.chunk.is_some()
            || ((owed.room_sent as usize) < frame && owed.room_sent < self.window.room() / 2)
    }
}
