//! The faults of every simulation run: crashes, cut links and clock drift.

use super::{FAULT, KIND, MEND, START, Storm};
use crate::clock::Moment;
use crate::decision::{Decision, Members};
use crate::law::{Fault, Judge};
use crate::process::Process;

impl<P: Process, J: Judge<P>> Storm<P, J> {
    pub(super) fn crash(&mut self, me: usize) -> bool {
        if self.world.is_calm && !self.world.has_stopped(me) {
            return false;
        }
        let under_way = self.world.hosts[me].writing.len();
        let kept = self.chance.index(under_way + 1);
        if !self.perform(Decision::Crash(me, kept)) {
            return false;
        }
        self.meet("crashes");
        // Nodes that never write should not get these counters.
        if under_way > 0 {
            self.world.court.meet("writes done in a crash", kept as u64);
            let lost = under_way - kept;
            self.world.court.meet("writes lost in a crash", lost as u64);
        }
        let longest = self.chance.pick(&[1, 8]) * self.profile.patience;
        let down = self.chance.below(longest);
        self.after(down, START, me as u32);
        true
    }

    /// Injects a random fault, and schedules the next.
    pub(super) fn inject_fault(&mut self) -> bool {
        if self.world.is_calm {
            return false;
        }
        let next = 1 + self.chance.below(2 * self.profile.fault_interval);
        self.after(next, FAULT, 0);
        let members = self.world.hosts.len();
        // Target the leader half of the time, because its faults matter most.
        let leader = self.leader().filter(|_| self.chance.chance(500));
        let me = leader.unwrap_or_else(|| self.chance.index(members));
        let did = if self.chance.chance(self.profile.wide) {
            self.inject_wide_fault(me)
        } else if self.chance.chance(self.profile.crashes) {
            self.crash(me)
        } else {
            self.cut(me)
        };
        self.drift(me);
        if self.world.host_config.fault == Fault::ClocksRunAway {
            (0..members).for_each(|other| _ = self.perform(Decision::Rate(other, 1_000_000)));
            self.perform(Decision::Rate(me, -500_000));
        }
        did
    }

    /// Sets a clock's drift to either extreme or to zero, which exposes margins that are too small.
    pub(super) fn drift(&mut self, me: usize) {
        let drift = self.profile.drift;
        let rate = self.chance.pick(&[-drift, 0, drift]);
        self.perform(Decision::Rate(me, rate));
    }

    /// Cuts one link in one direction, or isolates a node in one or both directions.
    fn cut(&mut self, one: usize) -> bool {
        let members = self.world.hosts.len();
        let longest = self.chance.pick(&[2, 20]) * self.profile.patience;
        let takes = self.chance.below(longest);
        let until = Moment::from_micros(self.world.now.as_micros() + takes);
        let others = Members(Members::first(members).0 & !(1 << one));
        let other = Members::one(self.chance.index(members));
        let way = self.chance.below(4);
        let cuts = match way {
            0 => [(Members::one(one), other), Default::default()],
            1 => [(Members::one(one), others), Default::default()],
            2 => [(others, Members::one(one)), Default::default()],
            _ => [(Members::one(one), others), (others, Members::one(one))],
        };
        self.meet(if way == 0 {
            "links cut"
        } else {
            "members cut off"
        });
        self.cut_until[one] = self.cut_until[one].max(until);
        self.queue.push(until, MEND << KIND | one as u32);
        for (from, to) in cuts {
            self.perform(Decision::Cut(from, to));
        }
        true
    }

    pub(super) fn mend(&mut self, one: usize) -> bool {
        if self.cut_until[one] > self.world.now || self.world.is_calm {
            return false;
        }
        let (one, all) = (Members::one(one), Members::first(self.world.hosts.len()));
        let did = self.perform(Decision::Mend(one, all));
        self.perform(Decision::Mend(all, one)) || did
    }

    /// The first node that says it leads.
    pub(super) fn leader(&self) -> Option<usize> {
        let mut hosts = self.world.hosts.iter();
        hosts.position(|host| host.process.as_ref().is_some_and(P::is_leader))
    }
}
