//! Timer dispatch, and the write timeout.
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
