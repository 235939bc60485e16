//! Checks that a seed gives the same run twice.
//!
//! Traces cannot be replayed or shrunk if a node or a checker iterates over a `HashMap`, or uses
//! a global, the system's clock or its random numbers.
//!
//! An extra checker, `Log`, runs beside the protocol's own checker `J`, and records each event of a
//! simulation as a line of text. The two runs must give the same lines.

use crate::fingerprint::Print;
use crate::group::{Event, Group};
use crate::injection::hex;
use crate::law::{Court, Judge, Law};
use crate::process::Process;
use crate::prove::Seeds;
use crate::storm::{Options, Schedule, Storm};

/// Runs each seed twice, by default 20 of them, and compares all requests, packets, disks, and the
/// facts that nodes report. Returns a summary for printing.
///
/// # Errors
///
/// The first event in which two runs differ.
pub fn check<P: Process, J: Judge<P>>(seeds: &Seeds) -> Result<String, String> {
    let mut runs = 0;
    for seed in seeds.take(seeds.seeds.unwrap_or(20)) {
        let first = events::<P, J>(seed);
        let second = events::<P, J>(seed);
        let mut places = 0..first.len().max(second.len());
        if let Some(place) = places.find(|place| first.get(*place) != second.get(*place)) {
            let [first, second] =
                [&first, &second].map(|run| run.get(place).map_or("nothing", String::as_str));
            return Err(format!(
                "FAILED seed {seed}: two runs differ at event {place}\n  first:  {first}\n  \
                 second: {second}\nLook for a HashMap, a global, or the system's clock or RNG."
            ));
        }
        runs += 1;
    }
    Ok(format!("{runs} seeds gave the same run twice"))
}

/// Runs a seed, and returns a line of text for each event, up to the end or the first panic.
fn events<P: Process, J: Judge<P>>(seed: u64) -> Vec<String> {
    let start = || Storm::<P, (Log, J)>::with(Schedule::Standard, seed, Options::default());
    // The other checks report panics and violations.
    let Ok(mut simulation) = crate::panics::catch(start) else {
        return Vec::new();
    };
    _ = crate::panics::catch(|| {
        while !simulation.is_over() {
            simulation.step();
        }
    });

    // The checker is the pair `(Log, J)`, so this takes the lines out of the `Log`.
    simulation.world.judge.0.0
}

/// A checker without invariants, which only records the events as text.
#[derive(Clone, Default)]
struct Log(Vec<String>);

impl<P: Process> Judge<P> for Log {
    fn laws() -> Vec<Law> {
        Vec::new()
    }

    fn look(&mut self, group: &Group<'_, P>, event: &Event<'_, P>, _: &mut Court) {
        let what = match event {
            Event::Served(_) | Event::Crashed(_) => return,
            Event::Started(me) => format!("{me} starts from {:?}", group.disk(*me)),
            Event::Asked(me, wish) => format!("{me} is asked {wish:?}"),
            Event::Told(me, fact) => format!("{me} reports {fact:?}"),
            Event::Sent(from, to, packet) => {
                format!("{from}>{to} {} ({})", P::words(packet), hex(packet))
            }
        };
        self.0
            .push(format!("{} µs: {what}", group.now().as_micros()));
    }

    fn print(&self, _: &mut Print<'_>) {}
}
