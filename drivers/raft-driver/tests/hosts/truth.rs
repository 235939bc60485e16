//! Compares the health that hosts and their members report with the simulation's faults.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_driver::server::{Health, SmallGroups, Status};

use super::world::{SECOND, World};

/// A planted bug, which a check has to catch.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Flaw {
    AllSound,
    NoneSound,
    /// A host is ready whatever has happened to the others.
    AlwaysReady,
    /// The operator empties a disk whenever a host says that all groups have settled.
    TrustsTheCatalog,
    /// The snapshots of one host have a local value, so its healthy members are outvoted.
    LocalValue,
}

pub(super) struct Truth {
    /// For how long a yes may be wrong.
    time_max: Duration,
    /// How long a host may take to notice that another is silent.
    silence_max: Duration,
    pub(super) flaw: Option<Flaw>,
    /// By observer, group and member: since when the member has been stopped or out of reach.
    unsound: BTreeMap<(u64, String, u64), Duration>,
    /// By host: since when most of its groups have had no majority within its reach.
    cut_off: BTreeMap<u64, Duration>,
}

/// The status of each member that is open or has stopped, by its host and its group.
fn members(world: &World) -> BTreeMap<(u64, String), Status> {
    let mut all = BTreeMap::new();
    for id in world.running() {
        let groups = world
            .host(id)
            .groups()
            .into_iter()
            .map(|it| (it.name, it.status));
        for (name, status) in groups.chain([(String::new(), world.host(id).status().catalog)]) {
            all.extend(status.map(|status| ((id, name), status)));
        }
    }
    all
}

impl Truth {
    /// A sleeping group is woken after one election timeout, and then judges within two of the longest.
    pub(super) fn new(frame_delay_max: Duration, flaw: Option<Flaw>) -> Self {
        Truth {
            time_max: 4 * SECOND + frame_delay_max,
            silence_max: SECOND + frame_delay_max,
            flaw,
            unsound: BTreeMap::new(),
            cut_off: BTreeMap::new(),
        }
    }

    fn reported(&self, status: &Status) -> Health {
        let voters = status.health.voters().iter();
        match self.flaw {
            Some(Flaw::AllSound) => Health::new(voters.map(|(id, _)| (*id, true))),
            Some(Flaw::NoneSound) => Health::new(voters.map(|(id, _)| (*id, false))),
            Some(Flaw::TrustsTheCatalog | Flaw::AlwaysReady | Flaw::LocalValue) | None => {
                status.health.clone()
            }
        }
    }

    /// Checks each host's own readiness. Returns whether one has been cut off for long enough to
    /// matter.
    pub(super) fn check_readiness(&mut self, world: &World) -> bool {
        let running = world.running();
        let now = world.elapsed();
        let before = std::mem::take(&mut self.cut_off);
        let mut has_cut_off = false;
        for &id in &running {
            let status = world.host(id).status();
            let catalog = status.hosts.iter().filter(|host| host.has_catalog);
            let mut groups = vec![catalog.map(|host| host.id).collect::<Vec<_>>()];
            let own = world
                .host(id)
                .groups()
                .into_iter()
                .filter(|group| group.status.is_some());
            groups.extend(own.map(|group| group.hosts));

            let is_linked = |other: &&u64| running.contains(other) && world.connects(id, **other);
            let is_lost =
                |hosts: &&Vec<u64>| 2 * hosts.iter().filter(is_linked).count() <= hosts.len();
            let lost = groups.iter().filter(is_lost).count();
            // The voters of a group that moves are not known here.
            if !status.is_settled || status.unsettled > 0 || lost < 2 || 2 * lost <= groups.len() {
                continue;
            }
            let since = before.get(&id).copied().unwrap_or(now);
            self.cut_off.insert(id, since);
            if now - since >= self.silence_max {
                let is_ready = status.is_ready() || self.flaw == Some(Flaw::AlwaysReady);
                assert!(!is_ready, "false readiness: {status:?} {:?}", **world);
                has_cut_off = true;
            }
        }
        has_cut_off
    }

    /// Returns whether some voter has been unsound for long enough to matter.
    pub(super) fn check(&mut self, world: &World) -> bool {
        let (members, now) = (members(world), world.elapsed());
        let (before, mut has_unsound) = (std::mem::take(&mut self.unsound), false);
        for ((id, name), status) in &members {
            let health = self.reported(status);
            let truth = health.voters().iter().map(|&(voter, _)| {
                let (other, key) = (voter.value(), (*id, name.clone(), voter.value()));
                let runs = members
                    .get(&(other, name.clone()))
                    .is_some_and(|it| it.stop.is_none());
                if runs && world.connects(other, *id) {
                    return (voter, true);
                }
                let since = before.get(&key).copied().unwrap_or(now);
                self.unsound.insert(key, since);
                (voter, now - since < self.time_max)
            });
            let truth = Health::new(truth);
            let (said, best) = (health.gauges(status.id), truth.gauges(status.id));
            let host = world.host(*id).status().health;
            // Only a lasting fault counts against the host.
            let is_degraded = truth.voters().iter().any(|(_, is_sound)| !is_sound);
            let is_reported_here = is_degraded && status.is_leader() && status.members.len() > 2;
            assert!(
                (best.can_commit
                    || !(said.can_commit || host.can_commit)
                    || health.voters().is_empty())
                    && (best.is_ok_to_stop || !said.is_ok_to_stop)
                    && said.failure_tolerance <= best.failure_tolerance
                    && (!is_reported_here || host.failure_tolerance <= best.failure_tolerance),
                "false health: host {id} reports {host:?}, and {health:?} of {name:?}; at best {truth:?} is true {:?}",
                **world
            );
            has_unsound |= is_degraded;
        }
        has_unsound
    }

    /// After the faults, every answer has to be yes again.
    pub(super) fn check_return(&self, world: &mut World) {
        for (key, status) in members(world)
            .iter()
            .filter(|(_, status)| status.is_leader())
        {
            let health = self.reported(status);
            assert!(
                health.voters().iter().all(|it| it.1),
                "no health: {key:?} reports {health:?}"
            );
        }
        let first = world.host(1);
        for id in first.status().hosts.iter().map(|host| host.id) {
            if world.running().contains(&id) {
                let status = world.host(id).status();
                assert!(status.is_ready(), "no health: {status:?}");
            }
            let answer = world.block_on(first.ok_to_stop(id, SmallGroups::AllowOutage));
            assert_eq!(answer, Ok(()), "no health: host {id} {:?}", **world);
        }
    }
}
