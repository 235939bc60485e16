//! Compares the health that each node reports with the faults that the simulation has injected.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_driver::server::{Health, SmallGroups, Status};

use super::run::{ELECTION_MIN, FRAME_DELAY_MAX, World};
use super::{Flaw, Invariant};

/// A silent member counts for two of the longest election timeouts after its last frame. The fifth
/// part covers the age of a status.
const SILENT_TIME_MAX: Duration = ELECTION_MIN
    .saturating_mul(5)
    .saturating_add(FRAME_DELAY_MAX);
/// A member finds that its state hangs after four of the longest election timeouts.
const HUNG_TIME_MAX: Duration = ELECTION_MIN
    .saturating_mul(8)
    .saturating_add(SILENT_TIME_MAX);
const RETURN_TIME_MAX: Duration = Duration::from_secs(5);

/// By observer, member and the time that it may take to notice the fault: since when that has lasted.
#[derive(Default)]
pub(super) struct Truth(BTreeMap<u64, BTreeMap<(u64, Duration), Duration>>);

impl Truth {
    /// A node has started, so its faults have ended, and it has to notice those of the others again.
    pub(super) fn forget(&mut self, id: u64) {
        self.0.remove(&id);
        for faults in self.0.values_mut() {
            faults.retain(|(member, _), _| *member != id);
        }
    }
}

impl World {
    fn reported_health(&self, status: &Status) -> Health {
        let voters = status.health.voters().iter();
        match self.flaw {
            Some(Flaw::AllSound) => Health::new(voters.map(|(id, _)| (*id, true))),
            Some(Flaw::NoneSound) => Health::new(voters.map(|(id, _)| (*id, false))),
            _ => status.health.clone(),
        }
    }

    /// How soon an observer has to notice a member's fault, if the member has one.
    fn fault_of(&self, observer: u64, member: u64) -> Option<Duration> {
        let is_cut_off = member != observer && !self.cluster.connects(member, observer);
        if is_cut_off || !self.cluster.running().contains(&member) {
            return Some(SILENT_TIME_MAX);
        }
        let raft = self
            .cluster
            .raft(member)
            .filter(|_| self.watch.hung == Some(member))?;
        let applied = self.cluster.handle(member).status().applied_index;
        (applied < raft.delivered().value()).then_some(HUNG_TIME_MAX)
    }

    pub(super) fn check_health(&mut self, id: u64, status: &Status) {
        let (health, now) = (self.reported_health(status), self.cluster.elapsed());
        let before = self.watch.truth.0.remove(&id).unwrap_or_default();
        let (mut truth, mut faults) = (Vec::new(), BTreeMap::new());
        for &(voter, _) in health.voters() {
            let mut is_sound = true;
            if let Some(time_max) = self.fault_of(id, voter.value()) {
                let fault = (voter.value(), time_max);
                let since = before.get(&fault).copied().unwrap_or(now);
                faults.insert(fault, since);
                is_sound = now - since < time_max;
            }
            truth.push((voter, is_sound));
        }
        self.watch.truth.0.insert(id, faults);
        let truth = Health::new(truth);
        let (said, best) = (health.gauges(status.id), truth.gauges(status.id));
        if (said.can_commit && !best.can_commit)
            || said.failure_tolerance > best.failure_tolerance
            || (said.is_ok_to_stop && !best.is_ok_to_stop)
        {
            Invariant::HonestHealth.broken(format!(
                "node {id} reports {health:?}, and at best {truth:?} is true\n{:?}",
                self.cluster
            ));
        }
        let is_degraded = truth.voters().iter().any(|(_, is_sound)| !is_sound);
        self.coverage
            .add("health with an unsound voter", is_degraded.into());
    }

    /// After the faults, every member has to answer yes again.
    pub(super) fn check_health_returns(&mut self, members: &[u64]) {
        let until = self.cluster.elapsed() + RETURN_TIME_MAX;
        for &id in members {
            let health = |world: &World| world.reported_health(&world.cluster.handle(id).status());
            let is_whole =
                |health: Health| health.can_commit() && health.voters().iter().all(|it| it.1);
            while !is_whole(health(self)) && self.cluster.elapsed() < until {
                self.cluster.run_for(ELECTION_MIN / 5);
            }
            let call = self
                .cluster
                .handle(id)
                .ok_to_stop(id, SmallGroups::AllowOutage);
            let (health, answer) = (health(self), self.cluster.block_on(call));
            if answer.is_err() || !is_whole(health.clone()) {
                Invariant::HealthReturns.broken(format!(
                    "node {id} reports {health:?} and {answer:?}\n{:?}",
                    self.cluster
                ));
            }
        }
    }
}
