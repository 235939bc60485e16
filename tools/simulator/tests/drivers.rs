//! Simulation of clusters that mix `raft-driver` with hand-written loops.

use proof_kit::storm::{Options, run};
use proof_kit::{Hazard, Random, hazard, laws, noticed};
use raft_driver::{Entry, Sink, Source, State};
use simulator::contract::Applied;
use simulator::drivers::{Asked, Driven, Laws};

type Member = Driven<Applied>;

#[slow]
#[test]
fn drivers_keep_their_invariants_in_simulation() {
    // About one run in sixty has a leader with a bare loop whose compaction waits for a member.
    let mut has_waited = false;
    for seed in 1..=1_000 {
        let history = run::<Member, Laws>(seed, Options::default());
        assert_eq!(history.breach, None, "seed {seed}");
        let mut met = history.court.met().iter();
        has_waited |= met.any(|(case, _)| *case == "turns in which a compaction waits");
        if seed >= 50 && has_waited {
            return;
        }
    }
    panic!("no compaction has waited");
}

#[slow]
#[test]
fn each_driver_invariant_detects_its_fault() {
    for law in laws::<Member, Laws>() {
        let is_noticed = law.name == "no-panic" || noticed::<Member, Laws>(&law, 2_000).is_some();
        assert!(is_noticed, "{} does not notice {:?}", law.name, law.seeded);
    }
}

#[slow]
#[test]
fn raft_driver_responds_to_each_hazard_as_declared() {
    harness::fault_table::verify::<Member, Laws>("`raft-driver`: `Node`", 50);
}

/// The kit accepts any violation for a duty, also a node that merely does not catch up.
#[slow]
#[test]
fn each_duty_of_the_caller_prevents_real_harm() {
    for (hazard, invariant) in [
        (Hazard::WipedDisk, "one-group"),
        (Hazard::RolledBackDisk, "same-state"),
        (Hazard::DuplicateId, "one-group"),
    ] {
        let options = Options {
            only: Some(invariant),
            ..Options::default()
        };
        let mut runs = (1..=500).map(|seed| hazard::run::<Member, Laws>(hazard, seed, options));
        assert!(runs.any(|run| run.breach.is_some()), "{hazard:?}");
    }
}

#[slow]
#[test]
fn cluster_of_three_seeds_survives_a_lost_disk_once_all_members_vote() {
    let mut checked = 0;
    for seed in 1..=80 {
        let run = hazard::run::<Member, Laws>(Hazard::WipedDisk, seed, Options::default());
        let has_met = |case| run.court.met().iter().any(|(met, _)| *met == case);
        if has_met("hazard injected") && !has_met("disks lost too early") {
            assert_eq!(run.breach, None, "seed {seed}");
            checked += 1;
        }
    }
    assert!(checked >= 10, "{checked} runs");
}

/// How often another command came than the one before, which `load` forgets.
#[derive(Clone, Default, Debug)]
struct Forgetful(u32, Vec<u8>);

impl State for Forgetful {
    type Answer = u32;

    fn apply(&mut self, command: &Entry<'_>) -> u32 {
        self.0 += u32::from(self.1 != command.payload);
        self.1 = command.payload.to_vec();
        self.0
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.value(&self.0);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        from.value().map(|count| Forgetful(count, Vec::new()))
    }
}

impl Asked for Forgetful {
    fn command(chance: &mut Random) -> Vec<u8> {
        vec![chance.below(2) as u8]
    }
}

#[test]
fn state_that_forgets_a_field_is_found_in_a_group() {
    let mut storms = (1..=100).map(|seed| run::<Driven<Forgetful>, Laws>(seed, Options::default()));
    let breach = storms.find_map(|history| history.breach);
    assert_eq!(breach.map(|breach| breach.law), Some("same-state"));
}
