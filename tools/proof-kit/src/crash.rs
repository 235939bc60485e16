//! Crash-point testing: a passing run is repeated with one extra crash. There is a crash point for
//! each event at which a host has pending writes, and for each prefix of those writes that may
//! survive.
//!
//! [`everywhere`] first records the trace (a [`Story`]) of a seed's run. For each crash point it
//! replays the trace up to there, crashes and restarts the node, and continues. The invariant
//! checker `J` must find no violation (no [`Breach`]), including in the fault-free *recovery phase*
//! that ends each run.

use crate::decision::Decision;
use crate::law::{Breach, Fault, Judge};
use crate::process::Process;
use crate::storm::{self, Options};
use crate::story::{Lines, Story, play_events};

/// The limit on crash points per run. They are evenly spaced, at an offset that depends on the
/// seed.
const POINTS_MAX: usize = 200;
/// The number of events replayed after the crash, before the recovery phase begins.
const EVENTS_AFTER_CRASH: usize = 300;

/// An invariant violation and its trace.
#[derive(Clone, Debug)]
pub struct Finding<W> {
    /// The violation.
    pub breach: Breach,
    /// The trace that leads to it.
    pub story: Story<W>,
}

/// Tests the crash points of a seed's run, with the injected `fault`. Returns the number of points
/// that were tried, or the first violation.
pub fn everywhere<P: Process, J: Judge<P>>(
    seed: u64,
    fault: Fault,
) -> Result<u64, Box<Finding<P::Wish>>> {
    let options = Options {
        fault,
        keeps_story: true,
        ..Options::default()
    };
    let history = storm::run::<P, J>(seed, options);
    let (Some(story), None) = (history.story, &history.breach) else {
        // The simulation check reports runs that fail without an extra crash.
        return Ok(0);
    };

    let begin = || story.begin::<P, J>(story.group::<P>());
    let (Ok(mut first_pass), Ok(mut world)) = (begin(), begin()) else {
        return Ok(0);
    };

    // Replay the trace once in `first_pass` to list the crash points. Each is a line of the trace,
    // a node, and the number of pending writes that survive.
    let mut points = Vec::new();
    for (line, (at, decision)) in story.lines.iter().enumerate() {
        for (node, host) in first_pass.hosts.iter().enumerate() {
            let kept = (0..=host.writing.len()).filter(|_| !host.writing.is_empty());
            points.extend(kept.map(|kept| (line, node, kept)));
        }
        first_pass.advance_to(*at);
        first_pass.perform(decision.clone());
    }

    // The points are in trace order, so `world` only ever moves forward, and each crash is tried on
    // a clone of it.
    let stride = points.len().div_ceil(POINTS_MAX).max(1);
    let mut tried = 0;
    let mut played = 0;
    for (line, node, kept) in points
        .into_iter()
        .skip(seed as usize % stride)
        .step_by(stride)
    {
        for (at, decision) in &story.lines[played..line] {
            world.advance_to(*at);
            world.perform(decision.clone());
        }
        tried += 1;
        played = line;

        // Crash and restart the node, continue with the original trace for a while, and then begin
        // the recovery phase.
        let at_now = |decision| (world.now, decision);
        let mut lines: Lines<P::Wish> = vec![
            at_now(Decision::Crash(node, kept)),
            at_now(Decision::Start(node)),
        ];
        lines.extend(story.lines[line..].iter().take(EVENTS_AFTER_CRASH).cloned());
        let last = lines.last().map_or(world.now, |(at, _)| *at);
        lines.push((last, Decision::Calm));

        if let Some(breach) = play_events(world.clone(), &lines) {
            let lines = [&story.lines[..line], &lines].concat();
            let expect = Some(breach.law.into());
            let story = Story {
                expect,
                lines,
                ..story
            };
            return Err(Box::new(Finding { breach, story }));
        }
    }
    Ok(tried)
}
