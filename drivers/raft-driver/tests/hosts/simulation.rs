//! Deterministic simulation of hosts with a random operator and random faults.
//!
//! One group is idle, one needs snapshots all the time, one is destroyed and created again, one has
//! its state on disk, and one is ordinary. In some runs each replica gets another first state at
//! each start. Afterwards all faults end, and the checks are:
//!
//! - Each acknowledged command is where its answer says, none is there twice, and none whose error
//!   said that it had no effect. A read has seen all that was acknowledged before it.
//! - A group keeps its id unless it was destroyed, and no replica has stopped without a cause.
//! - All members of a group agree in a comparison of their states. None stops for one, although in
//!   most runs each restart upgrades its host to a release with another field.
//! - No group loses its majority, although the operator empties and replaces all that it may.
//! - No [health](super::truth) is better than is true, and in the end all are sound again.
//! - Every placement is reached, all groups fall asleep, and nothing is left of removed replicas.
//!
//! `SEEDS=N` runs the seeds up to N, from `FIRST_SEED` on. `SEED=N` runs one, and prints its trace.

mod operator;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;
use std::time::Duration;

use proof_kit::Random;
use proof_kit::random::Stream;
use raft_driver::GroupId;
use raft_driver::server::host::{Host, Placement};
use raft_driver::server::{Alarm, Call, Error, Status, Stop};
use raft_driver::testing::{Chaos, SimulatedDirectory};

use super::truth::{Flaw, Truth};
use super::world::{LOG_BYTES_MAX, Ledger, SECOND, World, push};
use crate::common::variable;

const SEEDS: u64 = 8;
const GROUPS: [&str; 5] = ["idle", "snapshots", "phoenix", "disk", "plain"];
const INITIAL_HOSTS: u64 = 4;
const HOSTS: u64 = 6;

/// Runs the body with the handle of a group at a host, whatever its kind is.
macro_rules! with_group {
    ($host:expr, $name:expr, |$group:ident| $body:expr) => {
        match $name {
            "disk" => $host.group::<Ledger<true>>($name).ok().map(|$group| $body),
            _ => $host.group::<Ledger>($name).ok().map(|$group| $body),
        }
    };
}

struct Open {
    name: &'static str,
    /// The number of a write, or `None` for a read of how many numbers there are.
    number: Option<u64>,
    call: Call<usize>,
    status: Box<dyn Fn() -> Status>,
    /// What each incarnation of the group was known to hold when the call began.
    known: BTreeMap<GroupId, usize>,
}

struct Run {
    world: World,
    random: Random,
    is_traced: bool,
    open: Vec<Open>,
    numbers: u64,
    /// For each incarnation of a group, the acknowledged numbers by their positions.
    acknowledged: BTreeMap<(&'static str, GroupId), BTreeMap<usize, u64>>,
    refused: BTreeSet<u64>,
    /// The hosts that were ever started.
    started: BTreeSet<u64>,
    /// A host has lost its disk, and not all groups may have replaced it yet.
    is_degraded: bool,
    lost: Option<(u64, SimulatedDirectory)>,
    /// The incarnations of groups that were ever seen.
    seen: BTreeSet<GroupId>,
    /// An open `ok_to_stop`, and the host that it is about.
    retiring: Option<(Call<()>, u64)>,
    /// A yes reserves nothing, so a run deletes either single members or whole disks.
    renews: bool,
    /// Whether a restart upgrades its host.
    rolls_out: bool,
    truth: Truth,
    coverage: BTreeMap<&'static str, u64>,
}

fn create(host: &Host, name: &str) -> Call<()> {
    match name {
        "disk" => host.create::<Ledger<true>>(name, Placement::any(3)),
        _ => host.create::<Ledger>(name, Placement::any(3)),
    }
}

impl Run {
    fn new(seed: u64, flaw: Option<Flaw>) -> Self {
        let mut random = Random::new(seed, Stream::Faults);
        let budget = random.pick(&[0, 100 << 10, 64 << 20]);
        let mut world = World::with(INITIAL_HOSTS, seed, move |it| it.memory_bytes_max(budget));
        world.outside.lock().unwrap().faulty_host = (flaw == Some(Flaw::LocalValue)).then_some(1);
        world.outside.lock().unwrap().next_first = (seed % 4 == 3).then_some(0);
        for call in GROUPS.map(|name| create(&world.host(1), name)) {
            world.block_on(call).unwrap();
        }
        world.settle();
        world.push(world.hosts_of("idle")[0], "idle", 0..=0, 0);
        let latency = Duration::from_millis(random.pick(&[1, 5, 40]));
        let (loss, bandwidth) = (
            random.pick(&[0.0, 0.0, 0.05]),
            random.pick(&[None, Some(2 << 20)]),
        );
        world.set_links((latency / 10, latency), loss, bandwidth);
        let chaos = Chaos {
            job_delay_max: Duration::from_millis(random.pick(&[0, 5, 200])),
            duplication: random.pick(&[0.0, 0.02]),
            duplicate_delay_max: 10 * SECOND,
            congestion: random.pick(&[0.0, 0.1]),
        };
        world.set_chaos(chaos);
        let frame_delay_max = chaos.duplicate_delay_max * u32::from(chaos.duplication > 0.0);
        Run {
            world,
            random,
            is_traced: variable("SEED").is_some(),
            open: Vec::new(),
            numbers: 0,
            acknowledged: BTreeMap::new(),
            refused: BTreeSet::new(),
            started: (1..=INITIAL_HOSTS).collect(),
            is_degraded: false,
            lost: None,
            seen: BTreeSet::new(),
            retiring: None,
            renews: seed % 3 == 2,
            rolls_out: !seed.is_multiple_of(4),
            truth: Truth::new(frame_delay_max, flaw),
            coverage: BTreeMap::new(),
        }
    }

    fn count(&mut self, case: &'static str, times: u64) {
        *self.coverage.entry(case).or_default() += times;
    }

    fn any_host(&mut self) -> Option<Host> {
        let running = self.world.running();
        (!running.is_empty()).then(|| self.world.host(self.random.pick(&running)))
    }

    fn call(&mut self) {
        let (name, Some(host)) = (self.random.pick(&GROUPS[1..]), self.any_host()) else {
            return;
        };
        self.numbers += 1;
        let number = self.random.chance(800).then_some(self.numbers);
        let padding = match name {
            "snapshots" => self.random.pick(&[4000, 20_000, 100_000]),
            _ => self.random.pick(&[0, 100, 3000]),
        };
        let known = self.acknowledged.iter().filter(|((it, _), _)| *it == name);
        let known = known.map(|((_, id), all)| (*id, all.keys().last().map_or(0, |it| it + 1)));
        let known = known.collect();
        self.open.extend(with_group!(host, name, |group| Open {
            name,
            number,
            call: match number {
                Some(number) => group.execute(&push(number, padding)),
                None => group.read(|it| it.data.numbers.len()),
            },
            status: Box::new(move || group.status()),
            known,
        }));
    }

    fn collect(&mut self) {
        let ended: Vec<_> = self
            .open
            .extract_if(.., |it| it.call.is_finished())
            .collect();
        for open in ended {
            let id = (open.status)().cluster;
            match (open.call.wait(), open.number) {
                (Ok(position), Some(number)) => {
                    let all = self
                        .acknowledged
                        .entry((open.name, id.unwrap()))
                        .or_default();
                    assert_eq!(
                        all.insert(position, number),
                        None,
                        "two commands in one place"
                    );
                    self.count("acknowledged", 1);
                }
                (Ok(len), None) => {
                    assert!(
                        len >= *open.known.get(&id.unwrap()).unwrap_or(&0),
                        "a stale read"
                    );
                    self.count("read", 1);
                }
                (Err(error), number) => {
                    self.refused
                        .extend(number.filter(|_| !error.may_have_applied()));
                    self.count("gone", u64::from(error == Error::Stopped(Stop::Gone)));
                }
            }
        }
    }

    /// All hosts run, and agree that every member of every group, and of the catalog, is there.
    fn is_whole(&self) -> bool {
        let hosts: Vec<_> = self
            .world
            .running()
            .iter()
            .map(|id| self.world.host(*id))
            .collect();
        let is_whole = |host: &Host| {
            let is_ready = |it: &Status| it.is_ready();
            let mut groups = host.groups().into_iter();
            groups.all(|it| it.is_settled && it.status.as_ref().is_none_or(is_ready))
                && host.status().is_settled
                && host.status().version == hosts[0].status().version
        };
        let listed = hosts.first().map_or(Vec::new(), |it| it.status().hosts);
        hosts.len() == self.started.len()
            && hosts.iter().all(is_whole)
            && listed.iter().all(|it| {
                !self.started.contains(&it.id) || self.world.host(it.id).status().has_joined
            })
    }

    fn note_counters(&mut self, id: u64) {
        if !self.world.running().contains(&id) {
            return;
        }
        let host = self.world.host(id);
        self.count("copied bytes", host.status().journal_copied_bytes);
        for status in host.groups().into_iter().filter_map(|it| it.status) {
            self.count("installed", status.counters.snapshots_installed);
            let is_expected = |stop: &Stop| match stop {
                Stop::Gone | Stop::Shutdown => true,
                Stop::State(why) => why.contains("the test has broken it"),
                Stop::Storage(_, why) => why.contains("power"),
                _ => false,
            };
            let has_cause = status.stop.as_ref().is_none_or(is_expected);
            assert!(has_cause, "a stop without a cause: {status:?}");
            let has_differed = status.alarms.contains(&Alarm::StatesDiffer);
            self.count("difference in a rollout", has_differed.into());
        }
    }

    fn check_health(&mut self) {
        let is_degraded = self.truth.check(&self.world);
        self.count("unsound voter", is_degraded.into());
        let has_cut_off = self.truth.check_readiness(&self.world);
        self.count("cut-off host", has_cut_off.into());
    }

    fn restart(&mut self, id: u64) {
        self.note_counters(id);
        self.world.kill(id);
        if self.rolls_out {
            self.world.outside.lock().unwrap().upgraded.insert(id);
        }
        self.world.restart(id);
    }

    fn recover(&mut self) {
        self.world.heal();
        self.world.set_chaos(Chaos::default());
        self.world
            .set_links((SECOND / 1000, SECOND / 1000), 0.0, None);
        self.world.outside.lock().unwrap().broken.clear();
        self.started
            .clone()
            .into_iter()
            .for_each(|id| self.restart(id));
        self.world.run_for(3 * SECOND);
        self.collect();
        assert!(self.open.is_empty());
        for _ in 0..240 {
            if self.is_whole() {
                break;
            }
            self.world.run_for(SECOND / 4);
        }
        assert!(self.is_whole(), "no recovery {:?}", *self.world);
        self.world.finish_comparisons();
    }

    fn check(&mut self) {
        let ids: BTreeSet<_> = self.acknowledged.keys().collect();
        let incarnations = |name| ids.iter().filter(|(it, _)| *it == name).count();
        assert!(
            GROUPS
                .iter()
                .all(|it| *it == "phoenix" || incarnations(*it) <= 1),
            "{ids:?}"
        );
        let groups = self.world.host(1).groups();
        assert!(groups.len() >= GROUPS.len() - 1);
        for listed in groups {
            let name = *GROUPS.iter().find(|it| **it == listed.name).unwrap();
            assert_eq!(listed.hosts.len(), 3);
            let mut copies = BTreeSet::new();
            for id in listed.hosts {
                let host = self.world.host(id);
                let (read, status) = with_group!(host, name, |group| (
                    group.read_local(|it| (it.data.numbers.clone(), it.data.first)),
                    group.status()
                ))
                .unwrap();
                assert!(status.members.iter().all(|it| it.is_voter) && status.members.len() == 3);
                // A group in its first term has been created since the restarts. It has nothing to
                // compare until it gets a command.
                let is_new = status.term == 1 && status.counters.commands_committed == 0;
                let verification = status.verification.as_ref();
                let is_agreed = verification.map_or(is_new, |it| it.is_unanimous());
                assert!(is_agreed, "{name} at host {id}: {status:?}");
                copies.insert((status.cluster.unwrap(), self.world.block_on(read).unwrap()));
            }
            assert_eq!(copies.len(), 1, "the members of {name} differ");
            let (id, (numbers, _)) = copies.pop_first().unwrap();
            let own = self
                .acknowledged
                .iter()
                .filter(|((it, of), _)| *it == name && (name != "phoenix" || *of == id));
            for (position, number) in own.flat_map(|(_, all)| all) {
                assert_eq!(
                    numbers.get(*position),
                    Some(number),
                    "{name} has lost a command"
                );
            }
            assert!(name != "idle" || numbers == [0]);
            assert_eq!(numbers.iter().collect::<BTreeSet<_>>().len(), numbers.len());
            assert!(numbers.iter().all(|it| !self.refused.contains(it)));
        }
        for id in self.started.clone() {
            self.note_counters(id);
            let (status, files) = (
                self.world.host(id).status(),
                self.world.directory(id).files(),
            );
            let owners = files
                .keys()
                .filter_map(|it| it.strip_prefix("replica-")?.split_once('.'));
            assert!(owners.map(|it| it.0).collect::<BTreeSet<_>>().len() <= status.replicas + 1);
            assert!(
                status.journal_bytes <= 3 * LOG_BYTES_MAX
                    && status.window_bytes + status.queued_bytes == 0,
                "{status:?}"
            );
        }
    }
}

fn run(seed: u64, flaw: Option<Flaw>) -> BTreeMap<&'static str, u64> {
    let mut run = Run::new(seed, flaw);
    let pace = run.random.pick(&[30, 80, 200]);
    for _ in 0..400 {
        (0..run.random.below(4)).for_each(|_| run.call());
        if run.random.chance(pace) {
            run.operate();
        }
        // Long enough, now and then, for groups to fall asleep.
        let pause = if run.random.chance(10) { 3000 } else { 50 };
        run.world
            .run_for(Duration::from_millis(run.random.below(pause)));
        run.collect();
        run.check_health();
        run.note_new_groups();
        run.attend_retirement();
    }
    run.recover();
    run.check();
    run.truth.check_return(&mut run.world);
    run.coverage
}

/// The seeds that the environment names, or else the first `count`.
pub(super) fn seeds(count: u64) -> impl Iterator<Item = u64> {
    harness::soak::seeds(match variable("SEED") {
        Some(seed) => seed..seed + 1,
        None => variable("FIRST_SEED").unwrap_or(0)..variable("SEEDS").unwrap_or(count),
    })
}

#[slow]
#[test]
fn hosts_keep_their_invariants_under_faults() {
    if let Some(seed) = variable("SEED") {
        return println!("{:?}", run(seed, None));
    }
    let mut reached = BTreeSet::new();
    for seed in seeds(SEEDS) {
        let replay = "cargo test-all -p quorate-raft-driver --test all hosts_keep -- --nocapture";
        let coverage =
            catch_unwind(|| run(seed, None)).unwrap_or_else(|_| panic!("SEED={seed} {replay}"));
        reached.extend(coverage.into_iter().filter(|it| it.1 > 0).map(|it| it.0));
    }
    for case in [
        "acknowledged",
        "read",
        "installed",
        "copied bytes",
        "wipe",
        "move",
        "destroy",
        "unsound voter",
        "cut-off host",
        "emptied when allowed",
        "renew",
        "difference in a rollout",
    ] {
        assert!(reached.contains(case), "no run has reached {case:?}");
    }
}

#[slow]
#[test]
fn false_health_and_a_guard_that_trusts_the_catalog_are_caught() {
    for (flaw, expected) in [
        (Flaw::AllSound, "false health"),
        (Flaw::NoneSound, "no health"),
        (Flaw::AlwaysReady, "false readiness"),
        (Flaw::TrustsTheCatalog, "no recovery"),
    ] {
        let failure = (0..4 * SEEDS).find_map(|seed| catch_unwind(|| run(seed, Some(flaw))).err());
        let text = failure.expect(expected).downcast::<String>().unwrap();
        assert!(text.starts_with(expected), "{text}");
    }
}

#[slow]
#[test]
fn the_stop_of_a_healthy_member_is_caught() {
    let flaw = Some(Flaw::LocalValue);
    let failure = (0..SEEDS).find_map(|seed| catch_unwind(|| run(seed, flaw)).err());
    let text = failure.unwrap().downcast::<String>().unwrap();
    assert!(text.contains("differs from that of a majority"), "{text}");
}

/// A group that is created on the new disk would lose that voter with it.
#[test]
fn no_disk_is_mounted_that_is_older_than_a_group() {
    let mut run = Run::new(0, None);
    run.act("wipe", 4, 4, "idle");
    assert!(run.lost.is_some());

    let first = run.world.host(1);
    run.world.block_on(first.destroy("phoenix")).unwrap();
    run.world.block_on(create(&first, "phoenix")).unwrap();
    run.world.settle();
    // The operator mounts a disk only while the cluster is not whole.
    run.world.kill(3);
    run.act("mount", 4, 4, "idle");
    assert!(!run.coverage.contains_key("mount"));
}

/// The checker must not take two outages for one, in which the host should long have noticed.
#[test]
fn a_moment_of_contact_restarts_the_time_to_notice_a_silent_host() {
    let mut run = Run::new(0, None);
    run.act("partition", 1, 1, "idle");
    run.world.run_for(12 * SECOND);
    run.check_health();
    assert_eq!(run.coverage["cut-off host"], 1);

    run.act("heal", 1, 1, "idle");
    run.world.run_for(5 * SECOND);
    assert!(run.world.host(1).status().is_ready());
    run.world.partition(&[1]);
    run.check_health();
}
