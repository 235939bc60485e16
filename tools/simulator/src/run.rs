//! Runs the simulation for one seed, or for many with aggregated results.

use crate::oracle::{Judged, Violation};
use crate::world::stats::Stats;
use crate::world::trace::Verbosity;
use crate::world::{Options, World};

/// The result of a simulation run.
#[derive(Clone, Debug)]
pub struct History {
    /// The run's seed.
    pub seed: u64,
    /// A hash of all events.
    pub hash: u128,
    /// The event counters.
    pub stats: Stats,
    /// The number of checks per oracle.
    #[doc(hidden)]
    pub judged: Judged,
    /// Simulated microseconds.
    pub micros: u64,
    /// The violation, if any.
    pub violation: Option<Violation>,
    /// The last events as text, if they were requested.
    pub lines: Vec<String>,
}

/// Runs the simulation for a seed.
pub fn run(seed: u64, options: Options) -> History {
    run_in(&mut World::blank(), seed, options)
}

/// Runs the simulation for a seed in an existing cluster, reusing its buffers.
pub fn run_in(world: &mut World, seed: u64, options: Options) -> History {
    let violation = match world.reset(seed, options) {
        Ok(()) => world
            .run_to_end()
            .and_then(|()| world.look_back(seed))
            .err(),
        Err(violation) => Some(violation),
    };
    History {
        seed,
        hash: world.trace().hash(),
        stats: world.stats().clone(),
        judged: world.judged().clone(),
        micros: world.now().as_micros(),
        violation,
        lines: world.trace().lines().map(str::to_owned).collect(),
    }
}

/// The report of a failure: the last events, the violation, and the command to replay it.
pub fn report(seed: u64, options: Options, replay: &str) -> String {
    let again = run(
        seed,
        Options {
            verbosity: Verbosity::Last(60),
            ..options
        },
    );
    let mut text = format!("seed {seed}\n{}\n\n", options.swarm(seed));
    for line in &again.lines {
        text.push_str(line);
        text.push('\n');
    }
    if let Some(violation) = &again.violation {
        text.push_str(&format!("\nFAILED {violation}\n"));
    }
    text.push_str(&format!("replay: {replay}\n"));
    text
}
