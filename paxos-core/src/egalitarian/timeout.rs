//! A member's timers. The periodic one retransmits requests, starts recoveries and sends the
//! status. The others end the waits for a fast quorum.
//!
//! An *instance* is one position in the command sequence of one member, its *owner*. Its *age* is
//! the number of timeouts since it last changed. The *window* holds the `W` instances of each owner
//! that follow the last executed one, in a ring buffer.

use clocks::{Instant, Reading};
use quorum::Member;

use super::command::Command;
use super::instance::{Ballot, Instance, members};
use super::node::Egalitarian;
use super::pace::Backoff;
use super::slot::Role;
use super::window::Ring;

/// The age at which a request is retransmitted. It is 2 because the first timeout can fire right
/// after the request.
const RETRANSMIT_AGE: u16 = 2;
/// After waiting this many timeouts without any reply, a member may be cut off. Until a message
/// arrives, the instances after the first one that waits in this way do not age or send requests.
const UNANSWERED_TIMEOUTS_MAX: u8 = 4;

impl<C: Command, const N: usize, const W: usize, const K: usize> Egalitarian<C, N, W, K> {
    /// When [`handle_timeout`](Self::handle_timeout) should be called next. A frame can bring this
    /// time forward.
    #[inline]
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let deadlines = [self.deadline, self.clock.poll_timeout()];
        let own = self.window.slots_after(self.me, &self.state.executed);
        let waits = own.filter_map(|slot| slot.role.slow_path_at());
        deadlines.into_iter().flatten().chain(waits).min()
    }

    /// Fires the timers that are due. A call before [`poll_timeout`](Self::poll_timeout) does
    /// nothing.
    #[inline]
    pub fn handle_timeout(&mut self, now: Instant) {
        self.read_clock(now);
        if self.deadline.is_some_and(|at| at <= self.clock.now()) {
            self.on_timeout();
        }
        self.end_waits();
    }

    /// Takes the slow path in own instances that have waited long enough for the fast one.
    fn end_waits(&mut self) {
        let (owner, now) = (self.me, self.clock.now());
        for previous in self.state.executed.at(owner)..self.window.highest_known().at(owner) {
            let number = previous + 1;
            let instance = Instance { owner, number };
            if let Some(slot) = self.window.get(instance)
                && slot.role.slow_path_at().is_some_and(|at| at <= now)
                && let Some(slot) = self.window.get_or_create(instance)
            {
                let step = slot.retransmit(owner);
                self.apply_step(instance, step);
            }
        }
    }

    /// Records a clock reading, and restarts the timer if the clock was set back.
    #[inline]
    pub(super) fn read_clock(&mut self, now: Instant) {
        if let Reading::Corrected { .. } = self.clock.observe(now) {
            self.deadline = now.checked_add(self.timeout);
        }
    }

    fn on_timeout(&mut self) {
        self.deadline = self.clock.now().checked_add(self.timeout);
        self.peers.on_timeout(self.me, &self.state.executed);
        self.backoff.on_timeout();
        if self.peers.has_progressed() {
            self.backoff.on_progress();
        }
        self.age_instances();
    }

    fn age_instances(&mut self) {
        let (highest_known, unanswered) = (self.window.highest_known(), self.unanswered_timeouts);
        for owner in members(N) {
            for number in self.state.executed.at(owner) + 1..highest_known.at(owner) + 1 {
                let instance = Instance { owner, number };
                self.age_instance(instance);
                let slot = self.window.get(instance);
                let awaited = slot.and_then(|slot| slot.awaited(self.me));
                if awaited.is_some_and(|awaited| self.peers.may_be_cut_off(awaited)) {
                    if unanswered == UNANSWERED_TIMEOUTS_MAX {
                        return;
                    }
                    self.unanswered_timeouts = unanswered + 1;
                }
            }
        }
    }

    /// Counts a timeout for an unexecuted instance, and retransmits or recovers if that is due.
    fn age_instance(&mut self, instance: Instance) {
        // The instance is committed, so it is waiting for its dependencies. Track them, so that
        // they age and get recovered: no other member may know of them. Those beyond the window are
        // picked up at later timeouts, as the window advances.
        if let Some(deps) = self.window.committed(instance).map(|slot| slot.deps) {
            return self.window.note_existing(&deps, &self.state.executed);
        }
        let ring = self.window.rings.get(instance.owner.index());
        let unwritten = ring.map_or(0, Ring::unwritten);
        // Do not age an instance whose write is pending: a new ballot would only add another write.
        if unwritten & Ring::<C, N, W>::bit(instance.number) == 0
            && let Some(slot) = self.window.get_or_create(instance)
        {
            slot.age = slot.age.saturating_add(1);
            let coordinator = Member::new(slot.promised.coordinator(instance.owner));
            let is_silent = coordinator.is_some_and(|member| self.peers.silent.contains(member));
            let backoff = if is_silent && self.backoff.is_stale() {
                Backoff::default()
            } else {
                self.backoff.on_waiting(slot.age);
                self.backoff
            };
            if slot.age >= recovery_age::<N>(self.me, instance.owner, slot.promised, backoff) {
                // A member that is cut off learns nothing about round trips. If it backed off, it
                // would recover late after the partition.
                if slot.role.is_coordinator() && self.peers.hears_majority() {
                    self.backoff.on_ended(slot.age);
                }
                self.recover(instance);
            } else if slot.age >= RETRANSMIT_AGE {
                let is_recovering = matches!(slot.role, Role::Recovering(_));
                let step = slot.retransmit(self.me);
                self.apply_step(instance, step);
                if is_recovering {
                    self.validate_locally(instance);
                }
            }
        }
    }
}

/// The age at which `me` takes over from the coordinator of `promised`.
///
/// The member after the coordinator waits 4 timeouts, the next one 5, and so on, with the
/// coordinator itself last. The wait doubles in rounds 2 and 3, and again from round 4 on, or as
/// often as `backoff` says if that is more.
fn recovery_age<const N: usize>(
    me: Member,
    owner: Member,
    promised: Ballot,
    backoff: Backoff,
) -> u16 {
    let turn = (me.index() + 2 * N - 1 - promised.coordinator(owner)) % N;
    let doublings = (promised.round() / 2).min(2).max(backoff.doublings.into());
    u16::try_from((4 + turn) << doublings).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_take_over_in_turn_and_wait_longer_in_later_rounds() {
        let member = |index| Member::new(index).unwrap();
        let ages = |promised, doublings| {
            let mut backoff = Backoff::default();
            backoff.doublings = doublings;
            [0, 1, 2, 3, 4].map(|me| recovery_age::<5>(member(me), member(1), promised, backoff))
        };
        let mut ballot = Ballot::INITIAL;
        assert_eq!(ages(ballot, 0), [7, 8, 4, 5, 6]);
        for factor in [1, 2, 2, 4, 4, 4] {
            ballot = ballot.next(member(3)).unwrap();
            assert_eq!(ages(ballot, 0), [5, 6, 7, 8, 4].map(|age| age * factor));
        }
        assert_eq!(ages(ballot, 3), [40, 48, 56, 64, 32]);
    }
}
