//! Infrequent operations that take microseconds or more. Each is timed individually, not in a loop.

use crate::measure::{Spread, thread_cpu_nanos};

/// Runs of which the median counts.
const REPEATS: usize = 11;
/// What a run should take at least, or one operation, if that takes longer.
const RUN_NANOS: u64 = 2_000_000;

/// Begins a table of such operations.
pub(crate) fn head(title: &str) {
    println!("### {title}\n");
    println!("| | CPU µs, median (min-max) |\n|---|---:|");
}

/// Times an operation that must say yes.
pub(crate) fn row(name: &str, mut operation: impl FnMut() -> bool) {
    let mut times = |count: u64| {
        let start = thread_cpu_nanos();
        for _ in 0..count {
            assert!(operation(), "{name}");
        }
        thread_cpu_nanos() - start
    };
    let once = times(1).max(1);
    let count = RUN_NANOS.div_ceil(once);
    let runs = (0..REPEATS).map(|_| times(count) as f64 / count as f64 / 1_000.0);
    let Spread { median, min, max } = Spread::of(runs.collect());
    println!("| {name} | {median:.2} ({min:.2}-{max:.2}) |");
}
