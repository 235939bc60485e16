//! Backoff: longer timeouts while disks or links are slower than the configured ones.
//!
//! A voter stores its vote before it answers. If that or the round trip takes longer than the
//! election timeout, every candidate gives up too early. So a node without a leader doubles its
//! timeouts when it has evidence that they are too short: a vote or pre-vote is granted after it
//! has given up, or its timeout expires while its own vote is being stored. Requests that no node
//! answers are no evidence, so a healed partition recovers as quickly as without backoff.
//!
//! A follower returns to the configured timeouts at once, because heartbeats arrive at their usual
//! interval however long they travel. A leader keeps the longer ones for check-quorum and reads,
//! and halves them whenever a quorum answers quickly.
//!
//! The stickiness period, and with it the length of a lease, never changes.

use clocks::Duration;

use super::{Node, Role};

/// The most times that the timeouts double. The default election timeout then reaches 8 to 16 s,
/// which covers the writes that the default persist timeout allows.
const DOUBLINGS_MAX: u8 = 4;

/// By how much the timeouts are lengthened.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Backoff {
    doublings: u8,
    /// The running timeout has proved too short. One attempt can get many late answers, so they
    /// count once, when the next timeout starts.
    is_due: bool,
}

impl Node {
    /// The factor by which the configured timeouts are multiplied.
    pub(crate) const fn backoff_factor(&self) -> u32 {
        1 << (self.sending.backoff.doublings & 31)
    }

    /// `timeout` with the current backoff.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn with_backoff(&self, timeout: Duration) -> Duration {
        (0..self.sending.backoff.doublings).fold(timeout, |it, _| it.saturating_add(it))
    }

    /// Records evidence that the election timeout is too short, if `is_late`.
    pub(super) fn note_late(&mut self, is_late: bool) {
        self.sending.backoff.is_due |=
            is_late && self.leader.is_none() && !self.config.has_fixed_timeouts;
    }

    /// Doubles the timeouts if the last one was too short.
    pub(super) fn apply_backoff(&mut self) {
        let backoff = &mut self.sending.backoff;
        if core::mem::take(&mut backoff.is_due) && backoff.doublings < DOUBLINGS_MAX {
            backoff.doublings += 1;
        }
    }

    /// Returns to the configured timeouts, now that this node follows a leader.
    pub(super) fn reset_backoff(&mut self) {
        if core::mem::take(&mut self.sending.backoff).doublings > 0 {
            self.arm_election();
        }
    }

    /// On a leader: halves the timeouts if half of the result would be enough.
    pub(super) fn decay_backoff(&mut self) {
        // Until its first commit, a leader's contact times may be only the time of its election.
        if self.sending.backoff.doublings == 0 || !self.is_established() {
            return;
        }
        let silence = self.now.saturating_since(self.quorum_contact());
        if silence.as_micros() <= self.quorum_timeout().as_micros() / 4 {
            self.sending.backoff.doublings -= 1;
            self.on_quorum_timeout();
        }
    }

    /// On a leader: starts the round of a heartbeat. Only eight start times are kept, so under
    /// backoff they are spread over the whole check-quorum timeout.
    pub(super) fn open_heartbeat_round(&mut self) {
        let spacing = match self.sending.backoff.doublings {
            0 => 0,
            _ => self.quorum_timeout().as_micros() / 8,
        };
        if let Role::Leader(leader) = &mut self.role {
            let latest = leader.round_starts.start_time(leader.round);
            match latest.is_some_and(|at| self.now.saturating_since(at).as_micros() < spacing) {
                true => leader.open_round_without_timestamp(),
                false => leader.open_round(self.now),
            }
        }
    }
}
