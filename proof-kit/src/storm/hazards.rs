//! When and where a [`Hazard`] strikes in a simulation run.

use super::slow::WARM_UP;
use super::{HAZARD, Options, Schedule, Storm};
use crate::decision::Decision;
use crate::hazard::Hazard;
use crate::injection::Injection;
use crate::law::Judge;
use crate::process::Process;

/// Requests in one burst of an overload. There are eight bursts per timeout.
const BURST: usize = 32;
/// Packets of another cluster that arrive in a row, at most.
const FOREIGN_MAX: usize = 30;
/// Events for which the other cluster runs, at most.
const FOREIGN_EVENTS: u64 = 3_000;
/// Seconds by which a clock jumps: a day, a year.
const JUMPS: [u32; 2] = [86_400, 365 * 86_400];

impl<P: Process, J: Judge<P>> Storm<P, J> {
    /// Schedules the first step of the run's hazard.
    pub(super) fn plan_hazard(&mut self, hazard: Hazard) {
        if matches!(hazard, Hazard::Overload | Hazard::SlowMember) {
            self.perform(Injection::Overload.at(0));
        }
        self.plan_next_step();
    }

    fn plan_next_step(&mut self) {
        let wait = match self.schedule {
            Schedule::Hazard(Hazard::Overload | Hazard::SlowMember) => self.profile.patience / 8,
            _ => 1 + self.chance.below(self.profile.storm * 2 / 3),
        };
        self.after(wait, HAZARD, 0);
    }

    /// The next step of the run's hazard. It strikes one node, and may do so several times.
    pub(super) fn inject_hazard(&mut self) -> bool {
        let Schedule::Hazard(hazard) = self.schedule else {
            return false;
        };
        if self.world.is_calm {
            return false;
        }
        self.plan_next_step();
        let is_warm = self.world.now.as_micros() >= WARM_UP * self.profile.patience;
        if hazard == Hazard::SlowMember && is_warm && !self.world.has_slow_member {
            return self.compare_with_slow_member();
        }
        let Some(me) = self.choose_victim(hazard) else {
            return false;
        };
        let host = &self.world.hosts[me];
        match hazard {
            Hazard::WipedDisk => self.restart_with(me, &Injection::Wipe),
            Hazard::RolledBackDisk if host.backup.is_none() => self.back_up(me),
            Hazard::RolledBackDisk => self.restart_with(me, &Injection::Restore),
            Hazard::HungDisk if host.is_hung => {
                self.chance.chance(200) && self.perform(Injection::ResumeDisk.at(me))
            }
            Hazard::HungDisk => self.perform(Injection::HangDisk.at(me)),
            Hazard::DamagedRecord => {
                let record = self.chance.index(host.disk.len());
                self.restart_with(me, &Injection::Damage(record))
            }
            Hazard::DuplicateId => self.duplicate(me),
            Hazard::ForeignCluster => self.send_foreign(me),
            Hazard::ClockJump => {
                let seconds = self.chance.pick(&JUMPS);
                self.perform(Injection::ClockJump(seconds).at(me))
            }
            Hazard::Overload | Hazard::SlowMember => self.burst(),
            Hazard::Slowdown => self.slow_down(),
        }
    }

    /// Sometimes lets the other of two processes with one id run.
    pub(super) fn maybe_swap(&mut self) {
        if let Some(me) = self.victim
            && self.world.hosts[me].twin.is_some()
            && !self.world.is_calm
            && self.chance.chance(self.profile.swaps)
        {
            self.perform(Injection::Swap.at(me));
            self.perform(Decision::Start(me));
        }
    }

    fn choose_victim(&mut self, hazard: Hazard) -> Option<usize> {
        // These strike the cluster as a whole, until a member is chosen to be slow.
        if matches!(hazard, Hazard::SlowMember | Hazard::Slowdown) {
            return Some(0);
        }
        if self.victim.is_none() {
            let exposed = 0..self.world.hosts.len();
            let exposed: Vec<usize> = exposed
                .filter(|me| {
                    hazard == Hazard::Overload || P::is_exposed(&self.world.plan, hazard, *me)
                })
                .collect();
            let leader = self.leader().filter(|leader| exposed.contains(leader));
            let any = exposed.get(self.chance.index(exposed.len())).copied();
            self.victim = leader.filter(|_| self.chance.chance(500)).or(any);
        }
        self.victim
    }

    fn back_up(&mut self, me: usize) -> bool {
        // Half of the backups are restored soon, while packets from before are still in flight.
        if self.chance.chance(500) {
            let wait = self.chance.below(4 * self.profile.patience);
            self.after(wait, HAZARD, 0);
        }
        self.perform(Injection::BackUp.at(me))
    }

    /// Stops a node, changes its disk, and starts it at once or a little later.
    fn restart_with(&mut self, me: usize, injection: &Injection) -> bool {
        self.crash(me);
        let did = self.perform(injection.at(me));
        if self.chance.chance(500) {
            self.perform(Decision::Start(me));
        }
        did
    }

    fn duplicate(&mut self, me: usize) -> bool {
        if !self.perform(Injection::Duplicate.at(me)) {
            return false;
        }
        if self.chance.chance(500) {
            self.perform(Injection::Wipe.at(me));
        }
        self.perform(Decision::Start(me))
    }

    /// Simulates another cluster, and delivers a stretch of what its node `me` was sent.
    fn send_foreign(&mut self, me: usize) -> bool {
        let group = (self.world.hosts.len(), P::foreign_plan(&self.world.plan));
        let seed = self.chance.next_u64() >> 1;
        let mut other = Self::of(group, seed, Options::default());
        other.world.packets.capture = Some(Vec::new());
        while !other.is_over() && other.events < FOREIGN_EVENTS {
            other.step();
        }
        let mut heard = other.world.packets.capture.unwrap_or_default();
        heard.retain(|(_, to, _)| *to == me);
        let (first, count) = (
            self.chance.index(heard.len()),
            self.chance.index(FOREIGN_MAX),
        );
        let mut did = false;
        for (from, _, bytes) in heard.into_iter().skip(first).take(1 + count) {
            did |= self.perform(Injection::Foreign(from, bytes).at(me));
        }
        did
    }

    fn burst(&mut self) -> bool {
        let mut did = false;
        for _ in 0..BURST {
            did |= self.wish().is_some_and(|ask| self.perform(ask));
        }
        did
    }
}
