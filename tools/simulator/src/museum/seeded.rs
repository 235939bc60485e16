//! Checker: each injected fault must be detected by its oracle alone. This finds oracles that
//! cannot fail.

use super::{Caught, Checker, Hunt, Trial, try_each};
use crate::oracle::{Bench, Oracle};
use crate::run;
use crate::world::{Options, Share};

/// Histories in which an oracle must have noticed.
const HISTORIES: u64 = 300;

/// Looks whether the oracles are awake.
pub(super) struct Seeded;

impl Checker for Seeded {
    fn name(&self) -> &'static str {
        "seeded"
    }

    fn unit(&self) -> &'static str {
        "faults"
    }

    fn hunt(&self, trial: &Trial) -> Hunt {
        let pairs = Oracle::ALL.into_iter().flat_map(|oracle| {
            let faults = oracle.seeded().iter();
            faults.map(move |sabotage| (*sabotage, oracle))
        });
        try_each(trial.budget, pairs, |(sabotage, oracle)| {
            let options = Options {
                bench: Bench::only(oracle),
                sabotage,
                reference: Share::Every,
                ..Options::default()
            };
            let first = trial.first_seed();
            let mut seeds = first..first + HISTORIES;
            let notices = |seed| run(seed, options).violation.is_some();
            (!seeds.any(notices)).then(|| Caught {
                by: oracle.name().into(),
                what: format!("{oracle} does not notice {}", sabotage.name()),
            })
        })
    }
}
