//! Checker: random simulation of `paxos-core` with clients, one seed of each protocol in turn.

use proof_kit::storm::Options;

use super::{Caught, Checker, Hunt, Trial, try_each};
use crate::paxos::PROTOCOLS;

/// Runs histories.
pub(super) struct PaxosHistories;

impl Checker for PaxosHistories {
    fn name(&self) -> &'static str {
        "paxos-histories"
    }

    fn unit(&self) -> &'static str {
        "seeds"
    }

    fn hunt(&self, trial: &Trial) -> Hunt {
        let seeds = trial.first_seed()..;
        let trials = seeds.flat_map(|seed| PROTOCOLS.map(|protocol| (seed, protocol)));
        try_each(trial.budget, trials, |(seed, protocol)| {
            let breach = (protocol.run)(seed, Options::default()).breach?;
            Some(Caught {
                by: format!("{}/{}", protocol.name, breach.law),
                what: format!("{} seed {seed}: {breach}", protocol.name),
            })
        })
    }
}
