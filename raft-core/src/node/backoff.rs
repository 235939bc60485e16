//! Backoff: longer timeouts while disks or links are slower than the configured ones.
//!
//! A voter stores its vote before it answers. If that or the round trip takes longer than the
//! election timeout, every candidate gives up too early. So a node without a leader doubles its
//! timeouts when it has evidence that they are too short: a vote or pre-vote is granted after it
//! has given up, or its timeout expires while its own vote is being stored. Requests that no node
//! answers are no evidence, so a healed partition recovers as quickly as without backoff.
//!
//! A follower returns to the configured election timeout at once, because heartbeats arrive at
//! their usual interval however long they travel. Its reads take two round trips, so their timeout
//! backs off separately. A leader keeps the longer timeouts for check-quorum and reads, and halves
//! them whenever a quorum answers quickly. A leader that is the only voter had no election to learn
//! from. It goes by the answers of its learners, or it could never promote a slow one.
//!
//! The stickiness period, and with it the length of a lease, never changes.

use clocks::{Duration, Instant};
use quorum::MemberSet;

use super::{Node, Role};
use crate::read::{Batch, Stage};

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
    /// On a leader: a member has acknowledged a new round since the last heartbeat.
    pub(super) has_answer: bool,
    /// On a follower: the doublings of the timeout of reads.
    pub(super) read_doublings: u8,
}

#[cfg_attr(target_pointer_width = "32", inline(never))]
fn doubled(timeout: Duration, times: u8) -> Duration {
    (0..times).fold(timeout, |it, _| it.saturating_add(it))
}

impl Node {
    /// The factor by which the configured timeouts are multiplied.
    pub(crate) const fn backoff_factor(&self) -> u32 {
        let backoff = self.sending.backoff;
        1 << ((backoff.doublings | backoff.read_doublings) & 31)
    }

    /// `timeout` with the current backoff.
    pub(super) fn with_backoff(&self, timeout: Duration) -> Duration {
        doubled(timeout, self.sending.backoff.doublings)
    }

    /// How long a read may take.
    pub(super) fn read_timeout(&self) -> Duration {
        doubled(self.quorum_timeout(), self.sending.backoff.read_doublings)
    }

    /// On a leader: a member that has answered no round since this time counts as silent.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn silence_cutoff(&self) -> Instant {
        self.now
            .saturating_sub(match self.sending.backoff.doublings {
                0 => self.config.election_timeout_min,
                _ => self.quorum_timeout(),
            })
    }

    /// On a follower: doubles the timeout of reads if the request in flight has used it up, although
    /// the leader is still heard.
    pub(super) fn back_off_reads(&mut self) {
        let is_late = |it: &Batch| it.stage == Stage::Requested && it.deadline <= self.now;
        let silence = self.now.saturating_since(self.election.started);
        if self.reads.batches().iter().any(is_late)
            && silence < self.config.election_timeout_min
            && self.sending.backoff.read_doublings < DOUBLINGS_MAX
            && !self.config.has_fixed_timeouts
        {
            self.sending.backoff.read_doublings += 1;
        }
    }

    /// On a follower: halves it if a read with this deadline was confirmed in a quarter of it.
    pub(super) fn decay_read_backoff(&mut self, deadline: Instant) {
        let left = deadline.saturating_since(self.now).as_micros();
        let is_quick = left >= self.read_timeout().as_micros() / 4 * 3;
        let doublings = &mut self.sending.backoff.read_doublings;
        *doublings = doublings.saturating_sub(is_quick.into());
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

    /// On a leader: halves the timeouts if half of the result would be enough. The only voter
    /// doubles them if its learners answer, but all too late.
    pub(super) fn adapt_backoff(&mut self) {
        let has_answer = core::mem::take(&mut self.sending.backoff.has_answer);
        // Until its first commit, a leader's contact times may be only the time of its election.
        if !self.is_established() || self.config.has_fixed_timeouts {
            return;
        }
        let peers = self.peers();
        let others = MemberSet::from_bits(!peers.bits());
        let is_alone = self.membership.voters.is_quorum(others);
        if !is_alone && self.sending.backoff.doublings == 0 {
            return;
        }
        let heard = |member| Some(self.slot(member)?.progress.heard_at);
        let contact = match is_alone {
            true => peers.iter().filter_map(heard).max().unwrap_or(self.now),
            false => self.quorum_contact(),
        };
        let silence = self.now.saturating_since(contact).as_micros();
        let timeout = self.quorum_timeout().as_micros();
        if silence <= timeout / 4 && self.sending.backoff.doublings > 0 {
            self.sending.backoff.doublings -= 1;
            self.on_quorum_timeout();
        } else if is_alone && has_answer && silence >= timeout {
            self.sending.backoff.is_due = true;
            self.apply_backoff();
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
