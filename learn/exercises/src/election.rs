//! The leader election exercise.

use std::collections::BTreeMap;

use proof_kit::{
    Court, Event, Fault, Group, Judge, Law, Print, Process, Seeds, Story, Word, law, run,
};

use crate::Verdict;

const SEEDS: u64 = 2_000;

/// Runs many simulated elections with fault injection. A new leader [reports](proof_kit::Out::tell)
/// its term.
///
/// # Errors
///
/// The shortest counterexample that was found: two leaders in one term, or no leader in the end.
pub fn check<M: Process<Plan = (), Wish = (), Fact = u64>>() -> Verdict {
    let seeds = Seeds {
        seeds: Some(SEEDS),
        first: 1,
        seconds: None,
    };
    // What panics is told as a finding.
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let played = run::<M, Laws>(&Word::Storms(seeds), &[]);
    std::panic::set_hook(hook);
    let Err(said) = played else {
        return Ok(format!(
            "Your election is right: in {SEEDS} simulations with faults no term had two leaders, and afterwards there was one."
        ));
    };
    Err(picture::<M>(&said).unwrap_or(said))
}

/// Draws a violation as a diagram, if it has a trace.
fn picture<M: Process<Plan = (), Wish = (), Fact = u64>>(said: &str) -> Option<String> {
    // The format of traces allows for the report above one.
    let story: Story<()> = said.parse().ok()?;
    let group = story.group::<M>();
    let picture = story.draw::<M, Laws>("", group).ok()?.text();
    let what = story.play::<M, Laws>(group).ok()??;
    Some(format!(
        "{what}. The shortest counterexample that was found:\n\n{picture}"
    ))
}

/// The invariant checker, which records the leader of each term.
#[derive(Clone, Debug, Default)]
pub struct Laws(BTreeMap<u64, usize>);

impl<M: Process<Fact = u64>> Judge<M> for Laws {
    fn laws() -> Vec<Law> {
        vec![law("one-leader", "a term has one leader", Fault::Forgets)]
    }

    fn look(&mut self, _: &Group<'_, M>, event: &Event<'_, M>, court: &mut Court) {
        if let Event::Told(me, term) = event {
            let first = *self.0.entry(**term).or_insert(*me);
            let what = || format!("{first} and {me} lead in term {term}");
            court.must("one-leader", first == *me, what);
        }
    }

    fn is_well(&self, group: &Group<'_, M>) -> bool {
        let reaches_many = |me: usize| {
            let others = (0..group.len()).filter(|other| *other != me);
            let reached = others.filter(|it| group.is_linked(me, *it) && group.is_linked(*it, me));
            (reached.count() + 1) * 2 > group.len()
        };
        group.leaders() == 1 || !(0..group.len()).any(reaches_many)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.0);
    }
}
