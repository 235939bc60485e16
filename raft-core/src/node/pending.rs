//! Checks for pending output, made before a message is built.
//!
//! A *round* is a numbered heartbeat, whose number followers echo. A follower's *verified* index is
//! the last one known to match the leader's log.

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
        // Free log space (`room`) needs an acknowledgement of its own only if the last report was
        // below one frame, and the space has more than doubled since.
        let frame = self.config.frame_bytes_max;
        self.storage.log_durable().at_most(follower.verified).get() > follower.verified_sent
            || follower.round > follower.round_sent
            || follower.resend_ack
            || follower.reject.is_some()
            || follower.chunk.is_some()
            || ((follower.room_sent as usize) < frame
                && follower.room_sent < self.window.promised_room() / 2)
    }
}
