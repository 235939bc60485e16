//! What is due: the questions that are asked before a message is made.

use super::{Node, Role};

impl Node {
    /// Whether a member or a stranger is owed an answer, or the leader a question about reads.
    pub(super) fn owes_reply(&self) -> bool {
        !self.reply_due.is_empty() || !self.guests.is_empty() || self.reads.ask_due()
    }

    /// Whether anything waits to be sent.
    pub(super) fn owes_message(&self) -> bool {
        self.owes_reply() || !self.append_due.union(self.ask_due).is_empty() || self.owes_ack()
    }

    /// Whether the leader is owed an acknowledgement.
    pub(super) fn owes_ack(&self) -> bool {
        let Role::Follower(Some(owed)) = &self.role else {
            return false;
        };
        // Room for a frame is as good as more: only less is worth a word when it is regained.
        let frame = self.config.frame_bytes_max;
        self.vault.log_durable().at_most(owed.verified).get() > owed.verified_sent
            || owed.round > owed.round_sent
            || owed.repeat
            || owed.reject.is_some()
            || owed.chunk.is_some()
            || ((owed.room_sent as usize) < frame && owed.room_sent < self.window.room() / 2)
    }
}
