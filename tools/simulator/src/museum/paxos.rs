//! Checker: bounded model checking of `paxos-core`, one configuration after another.

use std::time::Duration;

use super::{Caught, Checker, Hunt, Stopwatch, Trial, try_each};
use crate::search::explore::{End, Limits};
use crate::search::paxos::worlds;

/// Explores.
pub(super) struct Paxos;

/// Memory of the table of met states.
const MEMORY_BYTES: u64 = 256 << 20;

impl Checker for Paxos {
    fn name(&self) -> &'static str {
        "paxos"
    }

    fn unit(&self) -> &'static str {
        "states"
    }

    /// A search has no seeds: every trial is the same.
    fn hunt(&self, trial: &Trial) -> Hunt {
        let worlds = worlds(1);
        let (began, mut states) = (Stopwatch::start(), 0);
        let mut left = worlds.len() as u32;
        let hunt = try_each(trial.budget, &worlds, |world| {
            // What one world does not need is for those after it.
            let share = trial.budget.saturating_sub(began.elapsed()) / left.max(1);
            left -= 1;
            let report = world.explore(&Limits {
                time_max: Some(share.max(Duration::from_millis(1))),
                memory_bytes: MEMORY_BYTES,
                ..Limits::default()
            });
            states += report.states;
            let End::Caught(caught) = report.end else {
                return None;
            };
            Some(Caught {
                by: format!("{}/{}", world.name, caught.invariant),
                what: format!("{} after {} steps", caught.invariant, caught.depth),
            })
        });
        Hunt {
            tries: states,
            ..hunt
        }
    }
}
