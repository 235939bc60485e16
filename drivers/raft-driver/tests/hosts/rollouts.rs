//! Deterministic simulation of rolling upgrades of hosts whose groups are idle.
//!
//! A seed chooses the number of hosts, their speed, the links, the order of the restarts, how each
//! host stops, and whether one is rolled back in between. The checks are:
//!
//! - No group commits the new version while one of its hosts has the old program.
//! - Every group commits it within a few election timeouts of the last restart, without a call.
//! - No member stops, although the members compare their states after each start.
//! - All groups then fall asleep, and their members' states are the same.
//!
//! `SEEDS`, `FIRST_SEED` and `SEED` choose the seeds, as in [the main
//! simulation](super::simulation).

use std::panic::catch_unwind;
use std::time::Duration;

use proof_kit::Random;
use proof_kit::random::Stream;
use raft_driver::server::host::Placement;
use raft_driver::server::{Handle, Settings, SmallGroups};
use raft_driver::testing::{Chaos, Hosts};

use super::simulation::seeds;
use super::upgrades::{Upgraded, seeded_hosts};
use super::world::{SECOND, names};
use crate::testing::account::Account;

const SEEDS: u64 = 12;
const GROUPS: usize = 20;
/// Six of the longest election timeouts. The first ones pass before the last host has a leader.
const COMMIT_TIME_MAX: Duration = Duration::from_secs(6);

struct Rollout {
    hosts: Hosts,
    random: Random,
    upgraded: Upgraded,
}

impl Rollout {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed, Stream::Faults);
        let count = random.pick(&[3, 3, 4, 5]);
        let (mut hosts, upgraded) =
            seeded_hosts::<Account<1>, Account<2>>(count, seed, &[], Settings::new());
        let create = |name: &String| hosts.host(1).create::<Account<1>>(name, Placement::any(3));
        for call in Vec::from_iter(names(GROUPS).iter().map(create)) {
            hosts.block_on(call).unwrap();
        }

        let latency = Duration::from_micros(random.pick(&[500, 5000]));
        let loss = random.pick(&[0.0, 0.01, 0.1]);
        hosts.set_links((latency / 5, latency), loss, None);
        hosts.set_chaos(Chaos {
            job_delay_max: Duration::from_millis(random.pick(&[0, 20])),
            duplication: random.pick(&[0.0, 0.02]),
            duplicate_delay_max: SECOND,
            ..Chaos::default()
        });
        let turn_time = Duration::from_micros(random.pick(&[0, 100, 1000]));
        (1..=count).for_each(|id| hosts.set_turn_time(id, turn_time));

        let mut rollout = Rollout {
            hosts,
            random,
            upgraded,
        };
        rollout.fall_asleep();
        rollout
    }

    fn fall_asleep(&mut self) {
        for _ in 0..120 {
            self.hosts.run_for(SECOND / 2);
            let mut running = self.hosts.running().into_iter();
            if running.all(|id| {
                let status = self.hosts.host(id).status();
                status.asleep == status.replicas && status.unsettled == 0
            }) {
                return;
            }
        }
        panic!("groups stay awake {:?}", self.hosts);
    }

    /// The hosts of each member's group, and the version that the member reports.
    fn versions(&self) -> Vec<(Vec<u64>, u8)> {
        let running = self.hosts.running().into_iter();
        let groups = running.flat_map(|id| self.hosts.host(id).groups());
        let members = groups.filter_map(|it| {
            let status = it.status?;
            assert!(
                status.stop.is_none() && status.alarms.is_empty(),
                "{status:?}"
            );
            Some((it.hosts, status.common_version))
        });
        members.collect()
    }

    /// Restarts a host as the manual says, with the new program or with the old one.
    fn restart(&mut self, id: u64, version: u8) {
        let may_stop = (0..20).any(|_| {
            let call = self.hosts.host(id).ok_to_stop(id, SmallGroups::Protect);
            self.hosts.block_on(call).is_ok()
        });
        assert!(may_stop, "host {id} may never stop {:?}", self.hosts);
        if self.random.chance(500) {
            self.fall_asleep();
        }
        if self.random.chance(500) {
            let call = self.hosts.host(id).shutdown();
            self.hosts.block_on(call).unwrap();
        }
        self.hosts.kill(id);
        let pause = self.random.pick(&[0, 200, 1000, 4000]);
        self.hosts.run_for(Duration::from_millis(pause));

        let mut upgraded = self.upgraded.borrow_mut();
        for (hosts, committed) in self.versions() {
            let is_allowed = committed < 2 || hosts.iter().all(|id| upgraded.contains(id));
            assert!(is_allowed, "too early on {hosts:?}, with {upgraded:?}");
        }
        upgraded.retain(|other| *other != id);
        upgraded.extend((version == 2).then_some(id));
        drop(upgraded);
        self.hosts.restart(id);
    }

    /// A member stays unchecked if all its summaries are lost for a while, so it gets more tries.
    fn verify(&mut self) {
        let first = self.hosts.host(1);
        let groups = names(GROUPS).into_iter();
        let mut groups =
            Vec::from_iter(groups.filter_map(|it| first.group::<Account<2>>(&it).ok()));
        for _ in 0..3 {
            let mut calls = Vec::from_iter(groups.iter().map(Handle::verify)).into_iter();
            groups.retain(|_| {
                let verification = self.hosts.block_on(calls.next().unwrap()).unwrap();
                assert_eq!(verification.differing, []);
                !verification.is_unanimous()
            });
        }
        assert!(groups.is_empty(), "a member stays unchecked");
    }
}

fn run(seed: u64) {
    let mut rollout = Rollout::new(seed);
    let mut waiting = rollout.hosts.running();
    // No group has all its members on one host, so the first host can still go back.
    if rollout.random.chance(300) {
        let id = rollout.random.pick(&waiting);
        rollout.restart(id, 2);
        rollout.restart(id, 1);
    }
    while !waiting.is_empty() {
        let id = rollout.random.pick(&waiting);
        waiting.retain(|other| *other != id);
        rollout.restart(id, 2);
    }

    rollout.hosts.run_for(COMMIT_TIME_MAX);
    let versions = rollout.versions();
    let committed = versions.iter().filter(|(_, version)| *version == 2);
    assert_eq!(committed.count(), 3 * GROUPS, "some stay behind");
    rollout.fall_asleep();
    rollout.verify();
    rollout.fall_asleep();
}

#[slow]
#[test]
fn idle_groups_commit_the_version_soon_after_a_rollout() {
    for seed in seeds(SEEDS) {
        let replay = "cargo test-all -p quorate-raft-driver --test all idle_groups_commit";
        catch_unwind(|| run(seed)).unwrap_or_else(|_| panic!("SEED={seed} {replay}"));
    }
}
