//! Prints a simulation run while it happens, for debugging one seed.
//!
//! Each event is followed by the facts that it causes. A *fact* is an observation that a node
//! reports (*tells*) to the invariant checker, such as a response to a client. An ordinary trace
//! has only the events.

use core::mem::take;

use crate::fingerprint::Print;
use crate::group::{Event, Group};
use crate::law::{Court, Judge, Law};
use crate::panics;
use crate::process::Process;
use crate::storm::{Options, Storm};
use crate::world::World;

/// Simulates a seed, and passes each line of output to the function `say`. `P` is the node under
/// test, and `J` is its invariant checker.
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
        let mut mirror = World::<P, FactRecorder>::new(members, plan, seed, options.fault);
        while !storm.is_over() {
            storm.step();
            // Take the events that this step has added to the trace.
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

/// A checker that enforces nothing, and collects a line of output for each fact.
#[derive(Clone, Default)]
struct FactRecorder(Vec<String>);

impl<P: Process> Judge<P> for FactRecorder {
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
