//! Shrinks a failing scenario while the same oracle still fires.
//!
//! Each candidate is run, and accepted only if the original oracle fires again. These reductions
//! are tried in order until none helps: keeping only the failure's causal past; removing hosts;
//! removing kinds of decision; removing chunks, from halves down to single lines (`[Zeller02]`);
//! simplifying options, sizes, crashes and times; replacing lines with automatic disks and links;
//! loosening patterns; removing pairs of lines. The budget counts executed lines rather than time,
//! so a seed shrinks to the same scenario on every machine.

use std::time::Instant;

use crate::oracle::{Bench, Oracle};
use crate::scenario::minimise::Minimiser;
use crate::scenario::{Expected, Scenario, Step, record};
use crate::world::Options;
use crate::world::decision::Decision;

/// The budget for shrinking.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Effort {
    /// Lines played, at most.
    pub lines: u64,
}

impl Default for Effort {
    fn default() -> Self {
        Effort { lines: 2_500_000 }
    }
}

/// A shrunk scenario.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The scenario.
    pub scenario: Scenario,
    /// Its decisions.
    pub events: usize,
    /// The decisions that the seed had made when it failed.
    pub events_before: usize,
    /// The oracle that fires.
    pub oracle: Oracle,
    /// How many candidates were played.
    pub replays: u64,
    /// How long it took.
    pub milliseconds: u64,
}

/// Shrinks the run of a seed. Returns `None` if it does not fail.
pub fn shrink(seed: u64, options: Options) -> Option<Shrunk> {
    let began = Instant::now();
    let recorded = record(seed, options).ok()?;
    let oracle = recorded.violation?.oracle;
    let mut shrunk = shrink_scenario(recorded.scenario, oracle, options.bench, Effort::default())?;
    shrunk.milliseconds = began.elapsed().as_millis() as u64;
    Some(shrunk)
}

/// Shrinks a scenario in which `oracle` fires. Returns `None` if it does not.
pub fn shrink_scenario(
    scenario: Scenario,
    oracle: Oracle,
    bench: Bench,
    effort: Effort,
) -> Option<Shrunk> {
    let began = Instant::now();
    let events_before = scenario.events();
    let about = scenario.about.clone();
    let mut minimiser = endings(scenario)
        .into_iter()
        .find_map(|told| Minimiser::new(told, oracle, bench, effort))?;
    minimiser.run();
    let replays = minimiser.replays();
    let mut scenario = minimiser.into_best();
    scenario.expected = Expected::Violation(oracle);
    scenario.about = about;
    Some(Shrunk {
        events: scenario.events(),
        scenario,
        events_before,
        oracle,
        replays,
        milliseconds: began.elapsed().as_millis() as u64,
    })
}

/// Variants with no lines after `calm`, where removing any line would look like a liveness failure.
/// The fault phase ends either where it did, or after the last line.
fn endings(scenario: Scenario) -> Vec<Scenario> {
    let mut steps = scenario.steps.iter();
    let place = steps.position(|step| step.decision == Decision::Calm);
    let Some(place) = place.filter(|place| place + 1 < scenario.events()) else {
        return vec![scenario];
    };
    let mut late = scenario;
    let mut calm = late.steps.remove(place);
    let mut early = late.clone();
    let behind = early.steps.split_off(place);
    let is_ill = |step: &Step| matches!(step.decision, Decision::Freeze(..));
    early.steps.extend(behind.into_iter().filter(is_ill));
    early.steps.push(calm.clone());
    calm.at = None;
    late.steps.push(calm);
    vec![early, late]
}
