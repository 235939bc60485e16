//! When and where a [`Hazard`] is injected in a simulation run.
//!
//! A hazard is a fault outside the usual crash-recovery model, such as a wiped disk. A run has at
//! most one, which affects (*strikes*) one node, the *victim*. Each `HAZARD` event in the queue
//! performs one step of it as an [`Injection`], and schedules the next. The steps end when the
//! recovery phase begins (`is_calm`).
//!
//! Methods that return a `bool` say whether the step applied. `me` is the victim's id, and
//! probabilities are in thousandths.

use super::slow::WARM_UP;
use super::{HAZARD, Options, Schedule, Storm};
use crate::decision::Decision;
use crate::hazard::Hazard;
use crate::injection::Injection;
use crate::law::Judge;
use crate::process::Process;

/// The number of requests in one burst of an overload. There are eight bursts per retry timeout.
const BURST: usize = 32;
/// The maximum number of another cluster's packets that arrive in a row.
const FOREIGN_MAX: usize = 30;
/// The maximum number of events for which the other cluster runs.
const FOREIGN_EVENTS: u64 = 3_000;
/// Seconds by which a clock jumps: a day, a year.
const JUMPS: [u32; 2] = [86_400, 365 * 86_400];

impl<P: Process, J: Judge<P>> Storm<P, J> {
    /// Schedules the first step of the run's hazard.
    pub(super) fn plan_hazard(&mut self, hazard: Hazard) {
        if matches!(hazard, Hazard::Overload | Hazard::SlowMember) {
            // An overload affects the whole cluster, but an injection must name a node.
            self.perform(Injection::Overload.at(0));
        }
        self.plan_next_step();
    }

    /// Schedules the hazard's next step: at a fixed rate under load, and otherwise at random.
    fn plan_next_step(&mut self) {
        let wait = match self.schedule {
            Schedule::Hazard(Hazard::Overload | Hazard::SlowMember) => self.profile.timeout / 8,
            _ => 1 + self.rng.below(self.profile.fault_phase * 2 / 3),
        };
        self.schedule_in(wait, HAZARD, 0);
    }

    /// Performs the next step of the run's hazard. It strikes one node, and may do so several
    /// times.
    pub(super) fn inject_hazard(&mut self) -> bool {
        let Schedule::Hazard(hazard) = self.schedule else {
            return false;
        };
        if self.world.is_calm {
            return false;
        }
        self.plan_next_step();

        // A member is made slow only after the cluster has settled under its load.
        let is_warm = self.world.now.as_micros() >= WARM_UP * self.profile.timeout;
        if hazard == Hazard::SlowMember && is_warm && !self.world.has_slow_member {
            return self.compare_with_slow_member();
        }

        let Some(me) = self.choose_victim(hazard) else {
            return false;
        };
        let host = &self.world.hosts[me];
        match hazard {
            Hazard::WipedDisk => self.restart_with(me, &Injection::Wipe),
            // The first step takes a backup, and later ones restore it.
            Hazard::RolledBackDisk if host.backup.is_none() => self.back_up(me),
            Hazard::RolledBackDisk => self.restart_with(me, &Injection::Restore),
            Hazard::HungDisk if host.is_hung => {
                self.rng.chance(200) && self.perform(Injection::ResumeDisk.at(me))
            }
            Hazard::HungDisk => self.perform(Injection::HangDisk.at(me)),
            Hazard::DamagedRecord => {
                let record = self.rng.index(host.disk.len());
                self.restart_with(me, &Injection::Damage(record))
            }
            Hazard::DuplicateId => self.duplicate(me),
            Hazard::ForeignCluster => self.send_foreign(me),
            Hazard::ClockJump => {
                let seconds = self.rng.pick(&JUMPS);
                self.perform(Injection::ClockJump(seconds).at(me))
            }
            Hazard::Overload | Hazard::SlowMember => self.burst(),
            Hazard::Slowdown => self.slow_down(),
        }
    }

    /// For [`Hazard::DuplicateId`]: sometimes suspends the running one of the two processes that
    /// share an id, and lets the other one run.
    pub(super) fn maybe_swap(&mut self) {
        if let Some(me) = self.victim
            && self.world.hosts[me].twin.is_some()
            && !self.world.is_calm
            && self.rng.chance(self.profile.swaps)
        {
            self.perform(Injection::Swap.at(me));
            // The process that was swapped in may be down.
            self.perform(Decision::Start(me));
        }
    }

    /// The node that the hazard strikes. It is chosen once, among the nodes that are exposed to it.
    fn choose_victim(&mut self, hazard: Hazard) -> Option<usize> {
        // A slowdown affects the whole cluster, and `compare_with_slow_member` chooses its own
        // victim. Node 0 is only a placeholder.
        if matches!(hazard, Hazard::SlowMember | Hazard::Slowdown) {
            return Some(0);
        }

        if self.victim.is_none() {
            let exposed: Vec<usize> = (0..self.world.hosts.len())
                .filter(|me| {
                    hazard == Hazard::Overload || P::is_exposed(&self.world.plan, hazard, *me)
                })
                .collect();
            // An exposed leader is preferred half of the time.
            let leader = self.leader().filter(|leader| exposed.contains(leader));
            let any = exposed.get(self.rng.index(exposed.len())).copied();
            self.victim = leader.filter(|_| self.rng.chance(500)).or(any);
        }
        self.victim
    }

    /// Takes the backup of a node's disk that a later step restores.
    fn back_up(&mut self, me: usize) -> bool {
        // Half of the backups are restored soon, while packets from before are still in flight.
        if self.rng.chance(500) {
            let wait = self.rng.below(4 * self.profile.timeout);
            self.schedule_in(wait, HAZARD, 0);
        }
        self.perform(Injection::BackUp.at(me))
    }

    /// Stops a node, changes its disk, and starts it at once or a little later.
    fn restart_with(&mut self, me: usize, injection: &Injection) -> bool {
        // The crash schedules a later restart.
        self.crash(me);
        let applied = self.perform(injection.at(me));
        if self.rng.chance(500) {
            self.perform(Decision::Start(me));
        }
        applied
    }

    /// Starts a second process under a node's id, from a copy of its disk or from a blank one.
    fn duplicate(&mut self, me: usize) -> bool {
        if !self.perform(Injection::Duplicate.at(me)) {
            return false;
        }
        if self.rng.chance(500) {
            self.perform(Injection::Wipe.at(me));
        }
        self.perform(Decision::Start(me))
    }

    /// Simulates another cluster, and delivers some consecutive packets that were sent to its node
    /// `me` to our node with the same id.
    fn send_foreign(&mut self, me: usize) -> bool {
        let cluster = (self.world.hosts.len(), P::foreign_plan(&self.world.plan));
        let seed = self.rng.next_u64() >> 1;
        let mut other = Self::with_cluster(cluster, seed, Options::default());
        other.world.packets.capture = Some(Vec::new());
        while !other.is_over() && other.events < FOREIGN_EVENTS {
            other.step();
        }

        let mut packets = other.world.packets.capture.unwrap_or_default();
        packets.retain(|(_, to, _)| *to == me);
        let first = self.rng.index(packets.len());
        let count = self.rng.index(FOREIGN_MAX);
        let mut applied = false;
        for (from, _, bytes) in packets.into_iter().skip(first).take(1 + count) {
            applied |= self.perform(Injection::Foreign(from, bytes).at(me));
        }
        applied
    }

    /// Submits up to [`BURST`] client requests at the same moment.
    fn burst(&mut self) -> bool {
        let mut applied = false;
        for _ in 0..BURST {
            if let Some(request) = self.next_request() {
                applied |= self.perform(request);
            }
        }
        applied
    }
}
