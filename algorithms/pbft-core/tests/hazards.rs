//! Immediate restarts, and the faults of `docs/faults.md`. `PBFT_HAZARDS` asks for more seeds.

use proof_kit::{Hazard, Seeds, determinism, hazard, restarts};

use crate::disk::HAS_CHECKSUMS;
use crate::judge::Laws;
use crate::member::Member;
use crate::overload::{Answers, Crowd};

fn seeds() -> u64 {
    std::env::var("PBFT_HAZARDS").map_or(25, |it| it.parse().unwrap())
}

fn passed<T>(result: Result<T, String>) -> T {
    result.unwrap_or_else(|failure| panic!("{failure}"))
}

#[slow]
#[test]
fn immediate_restarts_and_pauses_violate_no_invariant() {
    passed(restarts::check::<Member, Laws>(
        &harness::fault_table::seeds(seeds()),
    ));
    passed(determinism::check::<Member, Laws>(&Seeds::first(2)));
}

#[slow]
#[test]
fn each_hazard_gets_the_declared_response() {
    let mut verdicts = harness::fault_table::verdicts::<Member, Laws>(seeds());
    let name = "`pbft-driver`: `Node`, with at most f faulty";
    harness::fault_table::check(&hazard::rows(name, &verdicts));

    // The core sees records only after the disk has checked them.
    HAS_CHECKSUMS.set(false);
    let damaged = verdicts
        .iter_mut()
        .find(|it| it.hazard == Hazard::DamagedRecord)
        .unwrap();
    *damaged = passed(hazard::check_one::<Member, Laws>(
        damaged.hazard,
        &Seeds::first(1),
    ));
    println!("{damaged}");
    let name = "`pbft-core`: `Replica` and `Client`, with at most f faulty";
    harness::fault_table::check(&hazard::rows(name, &verdicts));
}

#[slow]
#[test]
fn the_hazard_of_96_clients_for_8_slots_starves_none() {
    let seeds = harness::fault_table::seeds(seeds());
    let verdict = passed(hazard::check_one::<Crowd, Answers>(
        Hazard::Overload,
        &seeds,
    ));
    assert!(verdict.struck > 0);
}
