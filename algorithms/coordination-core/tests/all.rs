//! All tests of this crate, in one program.

#[macro_use]
extern crate test_tiers;

mod commit;
mod commit_faults;
mod commit_invariants;
mod commit_node;
mod commit_operator;
mod commit_random;
mod commit_simulation;
mod deadlock;
mod deadlock_probes;
mod deadlock_simulation;
mod election;
mod election_faults;
mod extremes;
mod fence;
mod golden;
mod hazard_checks;
mod invariants;
mod lock;
mod lock_faults;
mod lock_model;
mod lock_session;
mod lock_simulation;
mod lock_states;
mod paxos;
mod saga;
mod saga_invariants;
mod saga_retries;
mod saga_service;
mod saga_simulation;
mod three_phase;
mod three_phase_random;
mod three_phase_simulation;

use std::collections::HashSet;
use std::hash::Hash;

use coordination_core::{Duration, Instant};
use proof_kit::search::small::Bounds;
use proof_kit::{Fault, Judge, Process, Seeds, Word, laws, noticed, run};

/// The instant `millis` after the start.
pub(crate) const fn at(millis: u64) -> Instant {
    Instant::from_micros(millis * 1_000)
}

/// A duration in milliseconds.
pub(crate) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Visits every state reachable from `first`. Returns their number, or the first violation.
pub(crate) fn explore<S: Clone + Eq + Hash>(
    first: S,
    next: impl Fn(&S) -> Result<Vec<S>, String>,
) -> Result<usize, String> {
    let mut seen = HashSet::from([first.clone()]);
    let mut left = vec![first];
    while let Some(state) = left.pop() {
        for state in next(&state)? {
            if seen.insert(state.clone()) {
                left.push(state);
            }
        }
    }
    Ok(seen.len())
}

/// Simulates `count` seeds. Every invariant must hold, and every coverage case must be reached.
pub(crate) fn simulate<P: Process, J: Judge<P>>(count: u64) {
    let seeds = harness::fault_table::seeds(count);
    let report = run::<P, J>(&Word::Storms(seeds), &[]).unwrap_or_else(|found| panic!("{found}"));
    println!("{report}");
    for case in J::cases() {
        let is_met = |line: &&str| line.ends_with(case) && !line.trim().starts_with("0 ");
        assert!(report.lines().find(is_met).is_some(), "{report}");
    }
}

/// Checks that each invariant alone detects its injected fault.
pub(crate) fn faults<P: Process, J: Judge<P>>() {
    for law in laws::<P, J>() {
        let is_seeded = law.seeded != Fault::None;
        assert!(
            !is_seeded || noticed::<P, J>(&law, 1_000).is_some(),
            "{law:?}"
        );
    }
}

/// Tests a crash at every write of `count` runs.
pub(crate) fn crash_points<P: Process, J: Judge<P>>(count: u64) {
    let seeds = Seeds {
        seeds: Some(count),
        first: 1,
        seconds: None,
    };
    let report = run::<P, J>(&Word::CrashPoints(seeds), &[]);
    println!("{}", report.unwrap_or_else(|found| panic!("{found}")));
}

/// Model-checks a small cluster, and asserts that all its states were visited.
pub(crate) fn search<P: Process, J: Judge<P>>(
    name: &'static str,
    group: (usize, P::Plan),
    bounds: Bounds<P::Wish>,
) {
    let report = run::<P, J>(&Word::Search { world: None }, &[(name, group, bounds)]);
    let report = report.unwrap_or_else(|found| panic!("{found}"));
    println!("{report}");
    assert!(report.contains(": all "), "{report}");
}
