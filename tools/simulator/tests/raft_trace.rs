//! The trace for the checker of the proved model. `cargo xtask proof` checks what it says.

use simulator::Bench;
use simulator::raft_trace::write;

fn trace(seed: u64, steps: u64, oracles: Bench) -> String {
    let mut text = Vec::new();
    let stopped = write(seed, steps, oracles, &mut text).unwrap();
    assert!(stopped.is_none(), "{stopped:?}");
    String::from_utf8(text).unwrap()
}

/// The checker prints a seed and a step, and that must be enough to see the step again.
#[slow]
#[test]
fn a_run_is_the_same_alone_and_with_oracles() {
    let all = trace(1, 25_000, Bench::NONE);
    let (_, second) = all.split_once("seed 2\n").unwrap();
    let alone = trace(2, 500, Bench::ALL);
    let alone = alone.strip_prefix("seed 2\n").unwrap();
    let alone = alone.strip_suffix("end\n").unwrap();
    assert!(alone.lines().count() >= 500);
    assert!(second.starts_with(alone));
}
