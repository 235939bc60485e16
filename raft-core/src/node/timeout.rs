//! Timer dispatch, the election timeout and the write timeout.
//!
//! A message from the leader does not move the election timer. The node only records when the
//! message arrived; the timer checks that time when it fires, and re-arms itself. The disk timer
//! works the same way. So an append needs no new random timeout, at the cost of at most one extra
//! wake-up.
//!
//! The write timeout starts when state first needs persisting, and further changes do not restart
//! it. When it expires, a leader steps down, and the node does not campaign until a write
//! completes.

use clocks::{Instant, TimerKey};

use super::{Hint, Node, Timer};
use crate::error::Fault;
use crate::event::Event;
use crate::types::Role as RoleName;

impl Node {
    pub(crate) fn handle_timeout(&mut self, now: Instant) -> Result<(), Fault> {
        self.check_alive()?;
        self.observe_time(now);
        // A timer that fires is re-armed for a later time or not at all, so one pass per timer is
        // enough. At `Instant::MAX` there is no later time, and only this bound ends the loop.
        for _ in 0..Timer::COUNT {
            let Some(timer) = self.timers.pop_expired(self.now) else {
                break;
            };
            // The timer may produce a message, so clear the cached "nothing to send" flag.
            self.sending.is_idle = Hint(false);
            match timer {
                Timer::Election => self.on_election_timeout(),
                Timer::Heartbeat => self.on_heartbeat_timeout(),
                Timer::Quorum => self.on_quorum_timeout(),
                Timer::Disk => self.on_disk_timeout(),
                Timer::Read => self.on_read_timeout(),
                Timer::Transfer => self.on_transfer_timeout(),
            }
        }
        if now < self.now {
            self.sending.is_idle = Hint(false);
            self.maybe_correct_clock(now);
        }
        Ok(())
    }

    /// Picks a new random election timeout. A node that cannot campaign has no election timer.
    pub(super) fn arm_election(&mut self) {
        if !self.is_electable() {
            self.timers.clear(Timer::Election);
            return;
        }
        let min = self
            .config
            .election_timeout_min
            .max(self.membership.stickiness)
            .saturating_add(self.config.priority_delay());
        let spread = self
            .config
            .election_timeout_max
            .saturating_sub(self.config.election_timeout_min);
        self.apply_backoff();
        let (min, spread) = (self.with_backoff(min), self.with_backoff(spread));
        self.election.started = self.now;
        self.election.timeout = self
            .election
            .jitter
            .between(min, min.saturating_add(spread));
        let deadline = self.now.saturating_add(self.election.timeout);
        self.timers.set(Timer::Election, deadline);
    }

    /// Starts a pre-vote, unless the leader was heard from after the timer was armed.
    pub(super) fn on_election_timeout(&mut self) {
        let deadline = self.election.started.saturating_add(self.election.timeout);
        if self.now < deadline {
            self.timers.set(Timer::Election, deadline);
            return;
        }
        // While the node's own vote is being written, a new term would only restart that wait. A
        // voter waits too, because its candidate cannot win before that.
        let is_writing_vote = match self.is_role(RoleName::Candidate) {
            true => !self.may_request_votes(),
            false => self.storage.vote() != self.storage.hard_durable().get().vote,
        };
        self.note_late(is_writing_vote);
        self.arm_election();
        // The timer may have been armed before this node's removal was committed.
        let is_sticky = self.is_sticky_by_old_clock();
        if !self.write.is_stalled && !is_writing_vote && !is_sticky && self.is_electable() {
            self.become_pre_candidate();
        }
    }

    /// Handles a stalled disk. A leader steps down, because its heartbeats would otherwise keep the
    /// group from replacing it.
    pub(super) fn on_disk_timeout(&mut self) {
        let Some(since) = self.dirty_since else {
            return;
        };
        if self.now < since.saturating_add(self.config.persist_timeout) {
            return self.arm_disk_timer();
        }
        self.write.is_stalled = true;
        self.events.push(Event::DiskStalled);
        if self.is_leader() {
            self.become_follower();
        }
    }
}
