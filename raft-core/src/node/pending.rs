//! Checks for pending output, made before a message is built.
//!
//! A *round* is a numbered heartbeat, whose number followers echo.

use super::{Node, Role};

impl Node {
    /// Whether a reply to any node, or a ReadIndex request to the leader, is pending.
    pub(super) fn has_pending_reply(&self) -> bool {
        !self.sending.reply_due.is_empty()
            || !self.non_members.is_empty()
            || self.reads.request_due()
    }

    /// Whether any message is pending.
    pub(super) fn has_pending_message(&self) -> bool {
        self.has_pending_reply()
            || !self
                .sending
                .append_due
                .union(self.sending.vote_request_due)
                .is_empty()
            || self.has_pending_ack()
    }

    /// Whether an acknowledgement to the leader is pending.
    pub(super) fn has_pending_ack(&self) -> bool {
        let Role::Follower(Some(follower)) = &self.role else {
            return false;
        };
        // Newly freed space is reported only if the leader believes there is less than one frame.
        let frame = self.config.frame_bytes_max;
        self.storage.log_durable().at_most(follower.verified).get() > follower.verified_sent
            || follower.round > follower.round_sent
            || follower.repeat
            || follower.reject.is_some()
            || follower.chunk.is_some()
            || ((follower.room_sent as usize) < frame
                && follower.room_sent < self.window.room() / 2)
    }
}
