//! A live trace of a simulation run: each decision, followed by what the nodes report to clients
//! and checkers.

use core::mem::take;

use crate::fingerprint::Print;
use crate::group::{Event, Group};
use crate::law::{Court, Judge, Law};
use crate::panics;
use crate::process::Process;
use crate::storm::{Options, Storm};
use crate::world::World;

/// Simulates a seed, and passes each line of the live trace to `say`.
pub fn tell<P: Process, J: Judge<P>>(seed: u64, options: Options, say: fn(&str)) {
    let options = Options {
        keeps_story: true,
        ..options
    };
    // A normal run of the seed reports a panic.
    let _ = panics::catch(|| {
        let mut storm = Storm::<P, J>::new(seed, options);
        let (members, plan) = (storm.world.hosts.len(), storm.world.plan.clone());
        say(&format!("{plan:#?}"));
        // A second cluster repeats the events, with a checker that records the facts.
        let mut other = World::<P, Listener>::new(members, plan, seed, options.fault);
        while !storm.is_over() {
            storm.step();
            let decided = storm.world.story.iter_mut();
            for (at, decision) in decided.flat_map(|lines| lines.drain(..)) {
                say(&format!("{at}  {decision}"));
                other.pass(at);
                other.perform(decision);
                let told = take(&mut other.judge.0);
                told.iter().for_each(|fact| say(fact));
            }
        }
    });
}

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
