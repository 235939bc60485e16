//! The ordinary events of a simulation run: deliveries, write completions, timers and requests.
//!
//! [`Storm::step`] pops an event from the queue and calls its handler here. The handler draws any
//! random outcome, and passes the result to the simulated cluster as a [`Decision`]. It returns
//! whether the event *applied*, that is, whether it was still possible.
//!
//! `me` is a node's id, and a packet is identified by its slot in the network (`Which::Place`).
//! Times are in microseconds, and the rates in `profile` are in thousandths.

use super::{ARRIVE, CRASH, KIND_SHIFT, REQUEST, SERVE, Storm, WAKE, WRITTEN};
use crate::clock::Moment;
use crate::decision::{Decision, Which};
use crate::disk::Fate;
use crate::law::Judge;
use crate::process::Process;

impl<P: Process, J: Judge<P>> Storm<P, J> {
    /// Schedules the consequences of the latest event: deliveries, write completions and timers.
    pub(super) fn schedule_effects(&mut self) {
        // Give each newly sent packet an arrival time.
        while let Some(slot) = self.world.packets.fresh.pop() {
            let ends = self.world.packets.ends(slot);
            let mut delay = self.slowness.delay(ends, &self.profile, &mut self.rng);
            if self.rng.chance(self.profile.late) {
                self.count_case("late packets");
                delay += self.rng.below(self.profile.late_max);
            }
            self.schedule_in(delay, ARRIVE, slot);
        }

        // Visit the nodes that have changed, by clearing the lowest bit of the set each time.
        let mut dirty = core::mem::take(&mut self.world.dirty);
        while dirty.0 != 0 {
            let me = dirty.0.trailing_zeros() as usize;
            dirty.0 &= dirty.0 - 1;
            self.schedule_node(me);
        }
    }

    /// Schedules the events that a node's new state calls for.
    fn schedule_node(&mut self, me: usize) {
        // A node that has stopped by itself is crashed, which leads to its restart.
        if self.world.has_stopped(me) {
            self.schedule_in(0, CRASH, me as u32);
        }

        // Each pending write needs one completion event. A hung disk gets none until it resumes.
        let host = &self.world.hosts[me];
        let writes = if host.is_hung { 0 } else { host.writing.len() };
        while self.scheduled_writes[me] < writes {
            self.scheduled_writes[me] += 1;
            let duration = self.slowness.write(me, &self.profile, &mut self.rng);
            // Some crashes are aimed at the time while a write is pending.
            if self.rng.chance(self.profile.write_crashes) {
                let crash_delay = self.rng.below(duration);
                self.schedule_in(crash_delay, CRASH, me as u32);
            }
            self.schedule_in(duration, WRITTEN, me as u32);
        }

        // Only an earlier deadline needs a new event. A later one is picked up by `wake`.
        if let Some(at) = self.world.deadline(me)
            && at < self.wake_at[me]
        {
            self.wake_at[me] = at;
            self.queue.push(at, WAKE << KIND_SHIFT | me as u32);
        }

        // Sometimes the driver postpones its work, so that several inputs accumulate.
        if !self.world.hosts[me].is_idle && self.rng.chance(self.profile.idleness) {
            self.perform(Decision::Idle(me));
            let idle_time = self.rng.below(self.profile.timeout / 4);
            self.schedule_in(idle_time, SERVE, me as u32);
        }
    }

    /// Loses or delivers a packet, and may leave a duplicate in flight.
    pub(super) fn arrive(&mut self, slot: u32) -> bool {
        if self.rng.chance(self.profile.loss) {
            self.count_case("packets lost");
            return self.perform(Decision::Lose(Which::Place(slot)));
        }

        let is_duplicated = self.rng.chance(self.profile.duplicates);
        if is_duplicated {
            self.count_case("packets repeated");
        }
        self.perform(Decision::Deliver(Which::Place(slot), is_duplicated))
    }

    /// Ends one of a node's pending writes. There may be none left after a crash.
    pub(super) fn end_write(&mut self, me: usize) -> bool {
        self.scheduled_writes[me] -= 1;
        let writing = &self.world.hosts[me].writing;
        // Writes to different files may end in any order.
        let Some(write) = writing.get(self.rng.index(writing.len())) else {
            return false;
        };
        let file = write.file;

        let fate = if self.rng.chance(self.profile.write_failures) {
            self.rng.pick(&[Fate::Failed, Fate::FailedYetStored])
        } else {
            Fate::Stored
        };
        if fate != Fate::Stored {
            self.count_case("failed writes");
        }
        self.perform(Decision::Written(me, file, fate))
    }

    /// Fires a node's timer, if it is still due.
    pub(super) fn wake(&mut self, me: usize) -> bool {
        // The event is stale if one for an earlier deadline has replaced it.
        if self.wake_at[me] != self.world.now {
            return false;
        }

        self.wake_at[me] = Moment::MAX;
        let is_due = self.world.deadline(me) == Some(self.world.now);
        // The node may have postponed its deadline. Marking it as changed makes `schedule_effects`
        // queue a timer event for the new one.
        self.world.dirty.0 |= 1 << me;
        is_due && self.perform(Decision::Wake(me))
    }

    /// Submits the workload's next request, if it has one, and schedules the next poll.
    pub(super) fn poll_workload(&mut self) -> bool {
        let request = self.next_request();
        // Poll the workload less often while it has no requests.
        let pause = self.profile.request_interval_max * if request.is_some() { 1 } else { 4 };
        let next = 1 + self.rng.below(pause);
        self.schedule_in(next, REQUEST, 0);
        request.is_some_and(|request| self.perform(request))
    }

    /// Asks the workload (`Judge::wish`) for the next client request. Returns `None` if it has
    /// none, or if the request is for a paused node or for the slow node of `Hazard::SlowMember`,
    /// which clients avoid.
    pub(super) fn next_request(&mut self) -> Option<Decision<P::Wish>> {
        let group = self.world.group();
        let (me, request) = self.world.judge.wish(&group, &mut self.rng)?;

        let paused_until = self.paused_until.get(me);
        let is_paused = paused_until.is_some_and(|until| self.world.now < *until);
        let is_avoided =
            self.world.has_slow_member && self.victim == Some(me) && !self.world.is_calm;
        (!is_paused && !is_avoided).then_some(Decision::Ask(me, request))
    }
}
