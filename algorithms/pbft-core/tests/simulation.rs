//! Random simulation with up to f Byzantine members. `PBFT_STORMS` sets the number of runs, and
//! `PBFT_MEMBERS` the group size.

use proof_kit::{Fault, Judge, Seeds, Word, laws, noticed, run};

use crate::judge::Laws;
use crate::member::Member;

fn seeds(count: u64) -> Seeds {
    let seeds = harness::fault_table::seeds(count);
    let first = std::env::var("PBFT_FIRST").map_or(seeds.first, |it| it.parse().unwrap());
    Seeds { first, ..seeds }
}

fn prove(word: Word) -> String {
    let report = run::<Member, Laws>(&word, &[]).unwrap_or_else(|found| panic!("{found}"));
    println!("{report}");
    report
}

#[slow]
#[test]
fn byzantine_simulations_are_safe_and_recover() {
    let count = std::env::var("PBFT_STORMS").map_or(400, |it| it.parse().unwrap());
    let report = prove(Word::Storms(seeds(count)));
    for case in Laws::cases() {
        let is_met = |line: &str| line.ends_with(case) && !line.trim().starts_with("0 ");
        assert!(report.lines().any(is_met), "{case}");
    }
}

#[slow]
#[test]
fn each_invariant_detects_its_fault() {
    for law in laws::<Member, Laws>()
        .iter()
        .filter(|law| law.seeded != Fault::None)
    {
        let seed = noticed::<Member, Laws>(law, 5_000);
        println!(
            "{} notices {} with seed {seed:?}",
            law.name,
            law.seeded.name()
        );
        assert!(seed.is_some(), "{law:?}");
    }
}

#[slow]
#[test]
fn persist_before_promise() {
    prove(Word::CrashPoints(seeds(3)));
}

#[slow]
#[test]
fn mutated_and_late_frames_violate_no_invariant() {
    prove(Word::Hostile(seeds(20)));
}
