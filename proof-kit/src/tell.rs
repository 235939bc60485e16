//! A live trace of a simulation run: each decision, followed by the facts that the nodes report to
//! clients and checkers.

use core::mem::take;

use crate::fingerprint::Print;
use crate::group::{Event, Group};
use crate::law::{Court, Judge, Law};
use crate::panics;
use crate::process::Process;
use crate::storm::{Options, Storm};
use crate::world::World;

/// Simulates a seed, and passes each line of the live trace to the output function `say`.
pub fn tell<P: Process, J: Judge<P>>(seed: u64, options: Options, say: fn(&str)) {
    let options = Options {
        keeps_story: true,
        ..options
    };

    // A panic only ends the output here. A normal run of the seed reports it.
    let _ = panics::catch(|| {
        let mut storm = Storm::<P, J>::new(seed, options);
        let members = storm.world.hosts.len();
        let plan = storm.world.plan.clone();
        say(&format!("{plan:#?}"));

        // A second cluster repeats the events, with a checker that records the facts.
        let mut mirror = World::<P, Listener>::new(members, plan, seed, options.fault);
        while !storm.is_over() {
            storm.step();
            let recorded = storm.world.story.iter_mut();
            for (at, decision) in recorded.flat_map(|lines| lines.drain(..)) {
                say(&format!("{at}  {decision}"));
                mirror.advance_to(at);
                mirror.perform(decision);
                let facts = take(&mut mirror.judge.0);
                facts.iter().for_each(|fact| say(fact));
            }
        }
    });
}

/// A checker that only formats the facts that nodes report.
#[derive(Clone, Default)]
struct Listener(Vec<String>);

impl<P: Process> Judge<P> for Listener {
    fn laws() -> Vec<Law> {
        Vec::new()
    }

    fn look(&mut self, _: &Group<'_, P>, event: &Event<'_, P>, _: &mut Court) {
        if let Event::Told(me, fact) = event {
            self.0.push(format!("{:>12}{me} tells {fact:?}", ""));
        }
    }

    fn print(&self, _: &mut Print<'_>) {}
}
