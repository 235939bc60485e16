//! Simulation of `paxos-core`: correct members pass, every kind of fault occurs, and each invariant
//! detects its injected fault.

use std::assert_matches;

use proof_kit::linear::{Verdict, search, text};
use proof_kit::storm::Options;
use proof_kit::{Court, Fault, Hazard, Seeds, Word, hazard};
use simulator::paxos::PROTOCOLS;
use simulator::paxos::hazards::MACHINES;

#[slow]
#[test]
fn sound_members_are_not_accused_and_all_that_can_happen_does() {
    for protocol in PROTOCOLS {
        let mut seen = Court::default();
        for seed in 1..=1_000 {
            let history = (protocol.run)(seed, Options::default());
            assert_eq!(history.breach, None, "{} seed {seed}", protocol.name);
            let met = history.court.met().iter();
            met.for_each(|(case, times)| seen.meet(case, *times));
        }
        let amiss = protocol.amiss(&seen);
        assert!(amiss.is_empty(), "{}: {amiss:?}", protocol.name);
    }
}

/// In this episode, a Byzantine peer sends a state with 3 slots whose stop is at slot 6.
#[test]
fn a_member_ignores_a_copied_state_that_lacks_its_own_stop() {
    let log = PROTOCOLS.iter().find(|it| it.name == "log").unwrap();
    let seeds = Seeds {
        first: 20_000_102,
        ..Seeds::first(1)
    };
    (log.work)(&Word::Hostile(seeds)).unwrap();
}

#[slow]
#[test]
fn each_machine_meets_each_hazard_as_it_declares() {
    for (name, check) in MACHINES {
        let verdicts = check(&harness::fault_table::seeds(100))
            .unwrap_or_else(|report| panic!("{name}: {report}"));
        // Unequal shares are the only harm that an overload may do.
        let overload = verdicts.iter().find(|it| it.hazard == Hazard::Overload);
        if let Some((seed, breach)) = overload.and_then(|it| it.violation.as_ref()) {
            assert_eq!(breach.law, "fair", "{name} seed {seed}");
        }
        harness::fault_table::check(&hazard::rows(name, &verdicts));
    }
}

#[slow]
#[test]
fn a_seed_is_a_history() {
    for protocol in PROTOCOLS {
        for seed in 1..20 {
            let options = Options {
                keeps_story: true,
                ..Options::default()
            };
            let [one, other] = [(); 2].map(|()| (protocol.run)(seed, options));
            assert_eq!(one.story, other.story, "{} seed {seed}", protocol.name);
            assert_eq!(one.court.met(), other.court.met());
        }
    }
}

#[slow]
#[test]
fn each_invariant_detects_its_fault_alone() {
    for protocol in PROTOCOLS {
        let said = (protocol.work)(&Word::Faults);
        println!("{}: {said:?}", protocol.name);
        assert!(said.is_ok());
    }
}

/// Seeds within which a fault has to be noticed: several times what it takes.
const SEEDS: u64 = 10_000;

#[slow]
#[test]
fn what_clients_saw_tells_of_faults_of_the_application() {
    let log = PROTOCOLS[1];
    for fault in ["applies-twice", "reads-at-once", "misses-commands"] {
        let options = Options {
            fault: Fault::Own(fault),
            only: Some("linearizable"),
            ..Options::default()
        };
        let breach = (1..=SEEDS).find_map(|seed| (log.run)(seed, options).breach);
        let breach = breach.unwrap_or_else(|| panic!("nobody notices {fault}"));
        let seen = breach.what.lines().last().expect("what clients saw");
        let read = text::parse(seen).expect("it can be read");
        let verdict = search::check(&read[0].history, search::STEPS_MAX);
        assert_matches!(verdict, Verdict::Contradiction { .. }, "{seen}");
    }
}
