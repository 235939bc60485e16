//! The determinism check: a seed is run again in a new cluster, with a text log, and as a copy from
//! its middle on.
//!
//! A simulation that is not a function of its seed cannot be replayed, shrunk or forked. The three
//! reruns detect state left over in a reused cluster, an observer that changes the run, and a field
//! that a copy omits.

use crate::run::{History, run, run_in};
use crate::world::trace::Verbosity;
use crate::world::{Options, Progress, World};

/// Two runs of one seed that differ.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// How the second run was executed.
    pub what: &'static str,
    /// Its hash.
    pub hash: u128,
}

/// Repeats a run in each of the three ways. The previous state of the two clusters does not matter.
///
/// # Errors
///
/// The first repetition that differed.
pub fn compare(history: &History, world: &mut World, fork: &mut World) -> Result<(), Difference> {
    let (seed, silent) = (history.seed, Options::default());
    let same = |what, hash| {
        if hash == history.hash {
            Ok(())
        } else {
            Err(Difference { what, hash })
        }
    };
    same("in a new cluster", run(seed, silent).hash)?;
    let aloud = Options {
        verbosity: Verbosity::Last(1),
        ..silent
    };
    same("with tracing", run_in(world, seed, aloud).hash)?;
    let (copy, original) = run_forked(history, world, fork);
    same("from a copy made halfway", copy)?;
    same("after it was copied", original)
}

/// Runs to the middle, makes a copy, and runs both to their ends, the copy first.
fn run_forked(history: &History, world: &mut World, fork: &mut World) -> (u128, u128) {
    let middle = history.micros / 2;
    let mut goes = world.reset(history.seed, Options::default()).is_ok();
    while goes && world.now().as_micros() < middle {
        goes = world.step() == Ok(Progress::Goes);
    }
    fork.copy_from(world);
    if goes {
        // Who runs first must not matter to the other.
        let _ = fork.run_to_end();
        let _ = world.run_to_end();
    }
    (fork.trace().hash(), world.trace().hash())
}
