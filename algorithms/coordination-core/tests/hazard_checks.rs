//! What the simulations of locks, elections, sagas and deadlocks share.

use coordination_core::clocks::Latest;
use proof_kit::random::Stream;
use proof_kit::storm::Options;
use proof_kit::*;

use crate::ms;

/// A planted bug: a node asks to be woken a day late.
const OVERSLEEPS: &str = "oversleeps";

/// The timeout that a node with this planted bug reports.
pub(crate) fn timeout_with(fault: &str, timeout: Option<Instant>) -> Option<Instant> {
    let delay = if fault == OVERSLEEPS { 86_400_000 } else { 0 };
    timeout.map(|timeout| timeout.saturating_add(ms(delay)))
}

/// Liveness alone would miss a timer that stands still, because a simulated day passes at once.
#[derive(Clone, Default)]
pub(crate) struct Timely;

impl<P: Process> Judge<P> for Timely {
    fn laws() -> Vec<Law> {
        let says = "no timeout is more than ten seconds away";
        vec![law("timely", says, Fault::Own(OVERSLEEPS))]
    }

    fn look(&mut self, group: &Group<'_, P>, event: &Event<'_, P>, court: &mut Court) {
        if let Event::Served(me) = event
            && let Some((_, node, now)) = group.members().find(|(node, ..)| node == me)
            && let Some(timeout) = node.poll_timeout()
        {
            let left = timeout.saturating_since(now);
            court.must("timely", left <= Latest::FAR, || {
                format!("{me} waits for {left:?}")
            });
        }
    }

    fn print(&self, _: &mut Print<'_>) {}
}

/// Runs the schedule with restarts, and verifies what is declared for each hazard.
pub(crate) fn check<P: Process, J: Judge<P>>(name: &str, seeds: u64) {
    harness::fault_table::verify::<P, J>(&format!("`coordination-core`: {name}"), seeds);
}

/// For a process that wraps several machines: each must fail under every hazard that is left to the
/// caller.
pub(crate) fn each_plan_needs_the_duties<P, J>(plans: &[P::Plan])
where
    P: Process<Plan: PartialEq>,
    J: Judge<P>,
{
    let is_duty = |it: &&Hazard| matches!(P::response(**it), Some(Response::CallersDuty(_)));
    for &hazard in Hazard::ALL.iter().filter(is_duty) {
        for plan in plans {
            let plan_of = |seed| P::plan_for(hazard, &mut Random::new(seed, Stream::Swarm)).1;
            let seeds = (1..1_000).filter(|seed| plan_of(*seed) == *plan);
            // A driver that cannot decode a record panics, which says nothing about the machine.
            let options = Options::default();
            let run = |seed| hazard::run::<P, J>(hazard, seed, options).breach;
            let breach = seeds
                .filter_map(run)
                .find(|breach| breach.law != law::NO_PANIC.name);
            let breach = breach.unwrap_or_else(|| panic!("{plan:?} survives {hazard:?}"));
            println!("{plan:?}, {hazard:?}: {breach}");
        }
    }
}
