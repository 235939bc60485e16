//! Helpers that run the machines under `proof-kit`. `STORMS=100` runs a hundred times as many
//! seeds.

use proof_kit::search::small::Bounds;
use proof_kit::storm::Options;
use proof_kit::{Fault, Hazard, Judge, Process, Seeds, Word, hazard, laws, noticed, run};
use replication_core::{Duration, Instant, Member};

pub(crate) const TIMEOUT: Duration = Duration::from_millis(100);

/// The instant `millis` after the start.
pub(crate) const fn at(millis: u64) -> Instant {
    Instant::from_micros(millis * 1_000)
}

pub(crate) const fn member(index: usize) -> Member {
    Member::new(index).unwrap()
}

fn scaled(count: u64) -> u64 {
    count * std::env::var("STORMS").map_or(1, |times| times.parse().expect("a number"))
}

/// Runs the restart schedule and every hazard, and compares the result with the fault table.
pub(crate) fn hazards<P: Process, J: Judge<P>>(machine: &str, count: u64) {
    harness::fault_table::verify::<P, J>(&format!("`replication-core`: {machine}"), scaled(count));
}

/// Checks what still holds when the caller breaks its contract: no run with these options may
/// violate an invariant.
pub(crate) fn withstands<P: Process, J: Judge<P>>(hazard: Hazard, count: u64, options: Options) {
    let mut struck = 0;
    for seed in harness::soak::seeds(1..scaled(count) + 1) {
        let history = hazard::run::<P, J>(hazard, seed, options);
        assert!(
            history.breach.is_none(),
            "{hazard:?}, seed {seed}, {options:?}: {:?}",
            history.breach
        );
        struck += u64::from(
            history
                .court
                .met()
                .iter()
                .any(|it| it.0 == "hazard injected"),
        );
    }
    assert!(struck > count / 4, "{hazard:?} struck {struck} runs");
}

/// Runs one check of the kit on `count` seeds. Every invariant must hold.
pub(crate) fn holds<P: Process, J: Judge<P>>(word: fn(Seeds) -> Word, count: u64) -> String {
    let word = word(harness::fault_table::seeds(scaled(count)));
    let report = run::<P, J>(&word, &[]).unwrap_or_else(|found| panic!("{found}"));
    println!("{report}");
    report
}

/// Simulates `count` seeds. Every invariant must hold, and every coverage case must be reached.
pub(crate) fn simulate<P: Process, J: Judge<P>>(count: u64) {
    let report = holds::<P, J>(Word::Storms, count);
    let met = report.lines().filter(|it| !it.trim().starts_with("0 "));
    let met: Vec<_> = met.collect();
    for case in J::cases() {
        assert!(met.iter().any(|it| it.ends_with(case)), "{case}");
    }
}

/// Checks that each invariant alone detects its injected fault, and also the `others`.
pub(crate) fn faults<P: Process, J: Judge<P>>(others: &[(&'static str, Fault)]) {
    let others = others.iter().map(|it| proof_kit::law(it.0, "", it.1));
    for law in laws::<P, J>().into_iter().chain(others) {
        let is_noticed = || noticed::<P, J>(&law, 2_000).is_some();
        println!("{}: {}", law.name, law.seeded.name());
        assert!(law.seeded == Fault::None || is_noticed(), "{law:?}");
    }
}

/// Model-checks a small cluster. The error is the counterexample.
pub(crate) fn search<P: Process, J: Judge<P>>(
    group: (usize, P::Plan),
    bounds: Bounds<P::Wish>,
) -> Result<(), String> {
    let report = run::<P, J>(&Word::Search { world: None }, &[("small", group, bounds)]);
    let report = report.map_err(|found| found.to_string())?;
    println!("{report}");
    assert!(report.contains(": all "), "{report}");
    Ok(())
}
