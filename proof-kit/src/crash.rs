//! Crash-point testing: a passing run is repeated with a crash at each write, on each host and with
//! each part of the pending writes surviving.

use crate::decision::Decision;
use crate::law::{Breach, Fault, Judge};
use crate::process::Process;
use crate::storm::{self, Options};
use crate::story::{Lines, Story, go_on};

/// Crash points of a history that are tried, evenly spread: with other seeds there are others.
const POINTS_MAX: usize = 200;
/// What is played of the history after a crash. Then the faults are over, and all must get well.
const LINES_MAX: usize = 300;

/// Something that went wrong, and the story of it.
#[derive(Clone, Debug)]
pub struct Finding<W> {
    /// Which law was broken, and how.
    pub breach: Breach,
    /// What was decided.
    pub story: Story<W>,
}

/// Tries the crash points of the history of a seed. Gives how many were tried, or what went wrong.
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
        // That is for the storms to report.
        return Ok(0);
    };
    let begin = || story.begin::<P, J>(story.group::<P>());
    let (Ok(mut scout), Ok(mut world)) = (begin(), begin()) else {
        return Ok(0);
    };
    // Before which line who can crash, and how many of the writes under way are done then.
    let mut points = Vec::new();
    for (place, (at, decision)) in story.lines.iter().enumerate() {
        for (me, host) in scout.hosts.iter().enumerate() {
            let kept = (0..=host.writing.len()).filter(|_| !host.writing.is_empty());
            points.extend(kept.map(|kept| (place, me, kept)));
        }
        scout.pass(*at);
        scout.perform(decision.clone());
    }
    let apart = points.len().div_ceil(POINTS_MAX).max(1);
    let (mut tried, mut played) = (0, 0);
    for (place, me, kept) in points
        .into_iter()
        .skip(seed as usize % apart)
        .step_by(apart)
    {
        for (at, decision) in &story.lines[played..place] {
            world.pass(*at);
            world.perform(decision.clone());
        }
        (tried, played) = (tried + 1, place);
        let now = |decision| (world.now, decision);
        let mut lines: Lines<P::Wish> =
            vec![now(Decision::Crash(me, kept)), now(Decision::Start(me))];
        lines.extend(story.lines[place..].iter().take(LINES_MAX).cloned());
        let last = lines.last().map_or(world.now, |(at, _)| *at);
        lines.push((last, Decision::Calm));
        if let Some(breach) = go_on(world.clone(), &lines) {
            let lines = [&story.lines[..place], &lines].concat();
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
