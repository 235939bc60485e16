//! Inserts a crash and restart at any point of a scenario.
//!
//! One line can trigger a dozen automatic deliveries and writes, so crashing only between lines
//! would miss most of the dangerous moments. The scenario is therefore expanded first into an
//! equivalent one in which every delivery, write and wake-up is a timed line. A crash can then go
//! anywhere, even between a write and its completion. After it, either the recovery phase begins,
//! or the remaining lines run as far as they still apply.
//!
//! An expanded scenario of n lines and h hosts has n * h crash points, each with two endings and up
//! to three outcomes of a write.

use crate::oracle::Bench;
use crate::scenario::{Scenario, Step};
use crate::world::World;
use crate::world::decision::{Decision, Left};
use crate::world::happening::What;
use crate::world::swarm::HOSTS_MAX;
use crate::world::trace::Verbosity;

/// Where a host crashes in a scenario, what survives on its disk, and what follows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Restart {
    /// The index of the line before which the host crashes, at most the number of lines.
    pub before: usize,
    /// Which host, from zero.
    pub host: usize,
    /// What survives of an unacknowledged write.
    pub left: Left,
    /// Whether the rest of the scenario follows. Otherwise the recovery phase begins.
    pub goes_on: bool,
}

impl Scenario {
    /// An equivalent scenario in which every automatic event is an explicit line.
    #[must_use]
    pub fn written_out(&self) -> Self {
        let played = self.play();
        let happenings = played.world.trace().happenings().iter();
        let decided =
            happenings
                .skip(played.begins)
                .filter_map(|happening| match &happening.what {
                    // What is lost is not delivered, which says the same.
                    What::Decided(Decision::Lose(_) | Decision::Hold(_)) => None,
                    What::Decided(decision) => Some(Step {
                        at: Some(happening.at),
                        decision: decision.clone(),
                    }),
                    _ => None,
                });
        let mut steps: Vec<_> = decided.collect();
        // After the fault phase the simulation continues on its own.
        let calm = steps
            .iter()
            .position(|step| step.decision == Decision::Calm);
        steps.truncate(calm.map_or(steps.len(), |place| place + 1));
        let mut written = self.clone();
        (written.knobs.links, written.knobs.disks) = ([0; HOSTS_MAX], 0);
        (written.steps, written.outcome) = (steps, String::new());
        written
    }

    /// The scenario with a restart in it.
    #[must_use]
    pub fn with_restart(&self, restart: &Restart) -> Self {
        let step = |decision| Step { at: None, decision };
        // A world has a handful of hosts.
        let host = restart.host as u8;
        let place = restart.before.min(self.steps.len());
        let (before, after) = self.steps.split_at(place);
        let mut steps = before.to_vec();
        steps.push(step(Decision::Crash(host, restart.left)));
        steps.push(step(Decision::Restart(host)));
        if restart.goes_on {
            steps.extend_from_slice(after);
        }
        if steps
            .last()
            .is_none_or(|last| last.decision != Decision::Calm)
        {
            steps.push(step(Decision::Calm));
        }
        Scenario {
            about: Vec::new(),
            mutant: None,
            knobs: self.knobs.clone(),
            steps,
            expected: self.expected,
            outcome: String::new(),
        }
    }

    /// Checks the expected outcome with all oracles, reusing the buffers of `world`.
    ///
    /// # Errors
    ///
    /// A description of the actual outcome.
    pub fn check_in(&self, world: &mut World) -> Result<Vec<bool>, String> {
        let blank = core::mem::replace(world, World::hollow());
        let played = self.play_in(blank, Bench::ALL, Verbosity::Silent);
        *world = played.world;
        self.judge(played.violation.as_ref())?;
        Ok(played.happened)
    }
}
