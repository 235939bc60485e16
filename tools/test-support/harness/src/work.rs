//! Counts the work of generic code, so that a test can bound it without a clock.

use std::cell::Cell;
use std::cmp::Ordering;

thread_local! {
    static STEPS: Cell<u64> = const { Cell::new(0) };
}

/// An identifier or element. Each comparison, and each conversion to `u64`, counts as one step.
#[derive(Clone, Copy, Debug, Default, Eq)]
pub struct Counted(pub u16);

/// Runs `work`, and returns its result.
///
/// # Panics
///
/// If `work` takes more than `steps_max` steps on this thread.
#[track_caller]
pub fn within<T>(steps_max: u64, work: impl FnOnce() -> T) -> T {
    let before = STEPS.get();
    let result = work();
    let steps = STEPS.get() - before;
    println!(
        "{}: {steps} of {steps_max} steps",
        std::panic::Location::caller()
    );
    assert!(steps <= steps_max, "{steps} steps exceed {steps_max}");
    result
}

fn count_step() {
    STEPS.with(|steps| steps.set(steps.get() + 1));
}

impl PartialEq for Counted {
    fn eq(&self, other: &Self) -> bool {
        count_step();
        self.0 == other.0
    }
}

impl Ord for Counted {
    fn cmp(&self, other: &Self) -> Ordering {
        count_step();
        self.0.cmp(&other.0)
    }
}

impl PartialOrd for Counted {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl From<Counted> for u64 {
    fn from(counted: Counted) -> Self {
        count_step();
        counted.0.into()
    }
}
