//! The checkers for mutation testing with hand-written mutants, and how soon each detects a bug.
//!
//! A check that has never failed proves nothing. `tools/simulator/museum` therefore holds mutants
//! of the protocol and of this harness. `cargo xtask mutation` builds a copy of the workspace that
//! contains them all, and runs every [`Checker`] on each. The checkers know nothing about the
//! mutants: they look for any bug in the code that they were built with.
//!
//! As a control, every checker must find nothing in the unmutated code.

mod contract;
mod coverage;
mod hostile;
mod paxos;
mod paxos_histories;
mod reference;
mod search;
mod seeded;
mod stopwatch;
mod topologies;
mod worlds;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use crate::oracle::Bench;

pub use stopwatch::Stopwatch;

/// One run of a checker.
#[derive(Clone, Copy, Debug)]
pub struct Trial {
    /// Attempts with different numbers look at different seeds.
    pub number: u32,
    /// The time after which no new work starts; see [`Stopwatch`].
    pub budget: Duration,
    /// The enabled oracles.
    pub bench: Bench,
}

impl Trial {
    /// The first of its seeds: no two trials share one.
    pub fn first_seed(&self) -> u64 {
        (u64::from(self.number) << 32) + 1
    }
}

/// The result of a trial.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hunt {
    /// The number of seeds, states or scripts checked.
    pub tries: u64,
    /// What was found.
    pub caught: Option<Caught>,
}

/// A detected bug.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Caught {
    /// The name of the oracle, invariant or counter that detected it, as one word.
    pub by: String,
    /// The checker's message.
    pub what: String,
}

/// A method of finding bugs.
pub trait Checker: Sync {
    /// Its name on the command line.
    fn name(&self) -> &'static str;
    /// What it counts.
    fn unit(&self) -> &'static str;
    /// Runs until it finds a bug or exhausts the trial's budget.
    fn hunt(&self, trial: &Trial) -> Hunt;
}

/// All of them.
pub static CHECKERS: &[&dyn Checker] = &[
    &worlds::Worlds,
    &reference::Reference,
    &search::Search,
    &paxos::Paxos,
    &paxos_histories::PaxosHistories,
    &contract::Contract,
    &hostile::Hostile,
    &topologies::Topologies,
    &coverage::Coverage,
    &seeded::Seeded,
];

/// The checker with this name.
pub fn checker(name: &str) -> Option<&'static dyn Checker> {
    CHECKERS.iter().copied().find(|known| known.name() == name)
}

/// Tries one thing after the other until one is wrong, `trials` are over or the time is. A panic
/// is a finding too.
fn try_each<T>(
    budget: Duration,
    trials: impl IntoIterator<Item = T>,
    mut attempt: impl FnMut(T) -> Option<Caught>,
) -> Hunt {
    let began = Stopwatch::start();
    let mut tries = 0;
    for trial in trials {
        if began.elapsed() >= budget {
            break;
        }
        tries += 1;
        let caught = catch_unwind(AssertUnwindSafe(|| attempt(trial)));
        let caught = caught.unwrap_or_else(|_| {
            Some(Caught {
                by: "panic".into(),
                what: "something panicked".into(),
            })
        });
        if caught.is_some() {
            return Hunt { tries, caught };
        }
    }
    Hunt {
        tries,
        caught: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_found() {
        for known in CHECKERS {
            let found = checker(known.name()).map(|checker| checker.name());
            assert_eq!(found, Some(known.name()));
        }
        let names: std::collections::BTreeSet<_> =
            CHECKERS.iter().map(|checker| checker.name()).collect();
        assert_eq!(names.len(), CHECKERS.len());
    }

    #[test]
    fn a_panic_is_caught_and_counted() {
        let hunt = try_each(Duration::MAX, 1..10, |number| {
            assert!(number < 3, "a mutant may do this");
            None
        });
        assert_eq!(hunt.tries, 3);
        assert_eq!(hunt.caught.map(|caught| caught.by), Some("panic".into()));
    }

    #[test]
    fn trials_share_no_seed() {
        let trial = |number| Trial {
            number,
            budget: Duration::MAX,
            bench: Bench::ALL,
        };
        assert!(trial(1).first_seed() - trial(0).first_seed() > u64::from(u32::MAX));
    }
}
