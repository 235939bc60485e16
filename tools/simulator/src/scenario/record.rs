//! Records the decisions of a seeded run as a scenario.

use crate::oracle::{Oracle, Violation};
use crate::scenario::{Expected, Knobs, Scenario, Step};
use crate::world::decision::Decision;
use crate::world::happening::What;
use crate::world::trace::Verbosity;
use crate::world::{Options, Progress, World};

/// A recorded run.
#[derive(Clone, Debug)]
pub struct Recorded {
    /// As a scenario.
    pub scenario: Scenario,
    /// The violation, if any.
    pub violation: Option<Violation>,
    /// The hash of the history.
    pub hash: u128,
}

/// Records the decisions of a seeded run.
///
/// If the cluster fails to recover, a `calm` line marks the end of the fault phase, where the
/// liveness checks begin.
///
/// # Errors
///
/// A violation during setup, before the first decision.
pub fn record(seed: u64, options: Options) -> Result<Recorded, Violation> {
    let options = Options {
        verbosity: Verbosity::Decisions,
        ..options
    };
    let mut world = World::new(seed, options)?;
    let violation = loop {
        match world.step() {
            Ok(Progress::Goes) => {}
            Ok(Progress::Ends) => break None,
            Err(violation) => break Some(violation),
        }
    };
    let decided = world.trace().happenings().iter();
    let steps = decided.filter_map(|happening| match &happening.what {
        What::Decided(decision) => Some(Step {
            at: Some(happening.at),
            decision: decision.clone(),
        }),
        _ => None,
    });
    let mut steps = losses_first(steps);
    let is_calm = |step: &Step| step.decision == Decision::Calm;
    let is_stuck = matches!(
        &violation,
        Some(found) if found.oracle == Oracle::Liveness || crate::oracle::WELL.contains(&found.oracle)
    );
    if let Some(place) = steps.iter().position(is_calm) {
        if is_stuck {
            // That clocks go on is a part of it.
            let (calm, mut behind) = (steps[place].clone(), steps.split_off(place + 1));
            let is_part = |step: &Step| {
                step.at == calm.at && matches!(step.decision, Decision::StartClock(..))
            };
            behind.retain(|step| !is_part(step));
            steps.extend(behind);
        } else {
            steps.remove(place);
        }
    }
    let knobs = Knobs::of(seed, world.swarm(), options.sabotage);
    let expected = match &violation {
        Some(found) => Expected::Violation(found.oracle),
        None => Expected::Sound,
    };
    let scenario = Scenario {
        about: vec![format!("Seed {seed}.")],
        mutant: None,
        knobs,
        steps,
        expected,
        outcome: String::new(),
    };
    Ok(Recorded {
        scenario,
        violation,
        hash: world.trace().hash(),
    })
}

/// A frame is lost when something else makes a host send it: that it will be must be known before.
fn losses_first(steps: impl Iterator<Item = Step>) -> Vec<Step> {
    let mut all: Vec<Step> = Vec::new();
    for step in steps {
        let is_loss = |step: &Step| matches!(step.decision, Decision::Lose(_));
        let mut place = all.len();
        if is_loss(&step) {
            let cause = all.iter().rposition(|other| {
                !is_loss(other) && !matches!(other.decision, Decision::Busy(..))
            });
            place = cause.unwrap_or(place);
        }
        all.insert(place, step);
    }
    all
}
