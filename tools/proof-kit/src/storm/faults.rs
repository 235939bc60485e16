//! The faults of every simulation run: crashes, cut links and clock drift.
//!
//! [`Storm::step`] calls these methods for its `FAULT`, `CRASH` and `HEAL` events. Those that
//! return a `bool` say whether the event applied. `me` is a node's id, probabilities are in
//! thousandths, and durations are multiples of the protocol's retry timeout. No faults are injected
//! in the recovery phase (`is_calm`).

use super::{FAULT, HEAL, KIND_SHIFT, START, Storm};
use crate::clock::Moment;
use crate::decision::{Decision, Members};
use crate::law::{Fault, Judge};
use crate::process::Process;

impl<P: Process, J: Judge<P>> Storm<P, J> {
    /// Crashes a node, keeps a random prefix of its pending writes, and schedules its restart.
    pub(super) fn crash(&mut self, me: usize) -> bool {
        // In the recovery phase, only a node that has stopped by itself is crashed.
        if self.world.is_calm && !self.world.has_stopped(me) {
            return false;
        }

        let pending = self.world.hosts[me].writing.len();
        let kept = self.rng.index(pending + 1);
        if !self.perform(Decision::Crash(me, kept)) {
            return false;
        }

        self.count_case("crashes");
        // Only a crash with pending writes creates these coverage counters. Otherwise they would
        // stay at zero for a protocol that never writes, which is reported as a gap in the test.
        if pending > 0 {
            self.world.court.meet("writes done in a crash", kept as u64);
            let lost = pending - kept;
            self.world.court.meet("writes lost in a crash", lost as u64);
        }

        // Short and long outages are equally likely.
        let longest = self.rng.pick(&[1, 8]) * self.profile.timeout;
        let downtime = self.rng.below(longest);
        self.schedule_in(downtime, START, me as u32);
        true
    }

    /// Injects a random fault, and schedules the next.
    pub(super) fn inject_fault(&mut self) -> bool {
        if self.world.is_calm {
            return false;
        }
        let next = 1 + self.rng.below(2 * self.profile.fault_interval);
        self.schedule_in(next, FAULT, 0);

        let members = self.world.hosts.len();
        // Target the leader half of the time, because its faults matter most.
        let leader = self.leader().filter(|_| self.rng.chance(500));
        let me = leader.unwrap_or_else(|| self.rng.index(members));
        // A wide fault is a pause, a crash of all nodes or a partition. Only the schedule with
        // restarts has them.
        let applied = if self.rng.chance(self.profile.wide_faults) {
            self.inject_wide_fault(me)
        } else if self.rng.chance(self.profile.crashes) {
            self.crash(me)
        } else {
            self.cut(me)
        };

        self.redraw_drift(me);
        if self.world.host_config.fault == Fault::ClocksRunAway {
            // The target's clock runs at half speed, and all others at double speed. Rates are in
            // ppm.
            for other in 0..members {
                self.perform(Decision::Rate(other, 1_000_000));
            }
            self.perform(Decision::Rate(me, -500_000));
        }
        applied
    }

    /// Sets a clock's drift to either extreme or to zero, which exposes margins that are too small.
    pub(super) fn redraw_drift(&mut self, me: usize) {
        let drift = self.profile.drift;
        let rate = self.rng.pick(&[-drift, 0, drift]);
        self.perform(Decision::Rate(me, rate));
    }

    /// Cuts one link in one direction, or isolates a node in one or both directions.
    fn cut(&mut self, node: usize) -> bool {
        let members = self.world.hosts.len();
        let longest = self.rng.pick(&[2, 20]) * self.profile.timeout;
        let duration = self.rng.below(longest);
        let until = Moment::from_micros(self.world.now.as_micros() + duration);

        let others = Members(Members::first(members).0 & !(1 << node));
        let other = Members::one(self.rng.index(members));
        let shape = self.rng.below(4);
        // Each pair cuts the links from one set of nodes to another, and the default pair cuts
        // none. The shapes are: one outgoing link, all outgoing, all incoming, and both.
        let cuts = match shape {
            0 => [(Members::one(node), other), Default::default()],
            1 => [(Members::one(node), others), Default::default()],
            2 => [(others, Members::one(node)), Default::default()],
            _ => [(Members::one(node), others), (others, Members::one(node))],
        };
        self.count_case(if shape == 0 {
            "links cut"
        } else {
            "members cut off"
        });

        self.cut_until[node] = self.cut_until[node].max(until);
        self.queue.push(until, HEAL << KIND_SHIFT | node as u32);
        for (from, to) in cuts {
            self.perform(Decision::Cut(from, to));
        }
        true
    }

    /// Heals all links to and from a node, unless a later fault has extended the cut.
    pub(super) fn heal(&mut self, node: usize) -> bool {
        if self.cut_until[node] > self.world.now || self.world.is_calm {
            return false;
        }

        let one = Members::one(node);
        let all = Members::first(self.world.hosts.len());
        let healed_outgoing = self.perform(Decision::Mend(one, all));
        self.perform(Decision::Mend(all, one)) || healed_outgoing
    }

    /// The first running node that considers itself a leader.
    pub(super) fn leader(&self) -> Option<usize> {
        let mut hosts = self.world.hosts.iter();
        hosts.position(|host| host.process.as_ref().is_some_and(P::is_leader))
    }
}
