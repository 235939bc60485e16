//! Simulation that looks for state that is lost in a restart.
//!
//! The standard simulation ([`storm`]) keeps a crashed node down for a while. By then, the packets
//! that would expose its lost state are gone. This fault schedule adds an immediate restart after
//! any event, late timers after a start, paused processes, a crash of all nodes, and a partition
//! into two groups. These are ordinary faults, so every invariant must hold.
//!
//! They are not part of the standard schedule, because more random draws there would change the run
//! that each seed of [`storm::run`] produces. `P` is the node under test, and `J` is its invariant
//! checker.

use crate::law::Judge;
use crate::process::Process;
use crate::prove::{Seeds, failure};
use crate::storm::{self, History, Options, Schedule};

/// Events that [`check`] simulates by default. Short runs get more seeds than long ones.
const EVENTS: u64 = 20_000_000;
/// The maximum number of seeds that [`check`] tries by default.
const SEEDS_MAX: u64 = 200_000;

/// Simulates one seed with this schedule. A panic is reported as a violation.
pub fn run<P: Process, J: Judge<P>>(seed: u64, options: Options) -> History<P::Wish> {
    storm::run_with::<P, J>(Schedule::Restarts, seed, options)
}

/// Simulates these seeds, by default for 20 million events, and returns a summary.
///
/// # Errors
///
/// The first violation, with its shrunk trace.
pub fn check<P: Process, J: Judge<P>>(seeds: &Seeds) -> Result<String, String> {
    let mut runs = 0;
    let mut events = 0;
    for seed in seeds.take(seeds.seeds.unwrap_or(SEEDS_MAX)) {
        let history = run::<P, J>(seed, Options::default());
        if let Some(breach) = history.breach {
            return Err(failure::<P, J>(Schedule::Restarts, seed, breach));
        }

        runs += 1;
        events += history.events;
        if seeds.seeds.is_none() && events >= EVENTS {
            break;
        }
    }
    Ok(format!("{runs} runs with restarts, {events} events"))
}
