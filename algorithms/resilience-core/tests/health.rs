//! Readiness with hysteresis, and liveness apart from it.

use clocks::TimerKey;
use resilience_core::health::{Check, Liveness, Rules};

use crate::at;

const RULES: Rules = Rules { rise: 2, fall: 3 };

/// Feeds a sequence of results to a check, and returns its state after each.
fn answers(results: &str) -> String {
    let mut check = Check::new();
    let answer = |result| {
        match result {
            '+' => check.handle_success(&RULES),
            _ => check.handle_failure(&RULES),
        }
        if check.is_good() { '1' } else { '0' }
    };
    results.chars().map(answer).collect()
}

#[test]
fn single_odd_results_change_nothing() {
    assert_eq!(answers("++--+--+"), "01111111");
    assert_eq!(answers("+-+-+-+-"), "00000000");
    assert_eq!(answers("++---+-++"), "011100001");
}

#[test]
fn zero_results_count_as_one() {
    let rules = Rules { rise: 0, fall: 0 };
    let mut check = Check::new();
    check.handle_failure(&rules);
    assert!(!check.is_good());
    check.handle_success(&rules);
    assert!(check.is_good());
    check.handle_failure(&rules);
    assert!(!check.is_good());
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Task(pub(crate) usize);

impl TimerKey for Task {
    const COUNT: usize = 3;

    fn index(self) -> usize {
        self.0
    }

    fn from_index(index: usize) -> Option<Self> {
        (index < Self::COUNT).then_some(Self(index))
    }
}

#[test]
fn a_task_that_hangs_is_named() {
    let mut liveness = Liveness::<Task, 3>::new();
    assert!(liveness.is_alive(at(1_000_000)) && liveness.poll_timeout().is_none());
    for (task, by) in [(0, 30), (1, 20), (2, 10)] {
        liveness.promise(Task(task), at(by));
    }
    // It waits for a button.
    liveness.excuse(Task(2));
    assert_eq!(liveness.poll_timeout(), Some(at(20)));
    assert!(liveness.is_alive(at(19)) && liveness.missing(at(19)).is_none());
    assert!(!liveness.is_alive(at(20)));
    assert_eq!(liveness.missing(at(40)), Some(Task(1)));
    liveness.promise(Task(1), at(60));
    assert_eq!(liveness.missing(at(40)), Some(Task(0)));
}

/// Restarting the program does not fix its database.
#[test]
fn failed_dependency_does_not_affect_liveness() {
    let mut database = Check::new();
    let liveness = Liveness::<Task, 3>::default();
    (0..100).for_each(|_| database.handle_failure(&RULES));
    assert!(!database.is_good() && liveness.is_alive(at(0)));
}
