//! Shrinks a counterexample to a short trace that violates the same invariant.

use crate::clock::Moment;
use crate::decision::Decision;
use crate::law::{Judge, NO_PANIC};
use crate::panics;
use crate::process::Process;
use crate::story::{Story, play_events};
use crate::world::WAKES_MAX;

/// Blocks of up to this many lines are tried at every offset, and larger ones only end to end.
const NEAR: usize = 8;

impl<W: Clone> Story<W> {
    /// Returns a shorter trace that violates the same invariant. It removes ever smaller blocks of
    /// lines until none can go, then removes duplicate deliveries, and shortens and rounds the
    /// delays.
    pub fn shrink<P: Process<Wish = W>, J: Judge<P>>(
        &self,
        group: &(usize, P::Plan),
    ) -> Result<Self, String> {
        self.shrink_while::<P, J>(group, &|| true)
    }

    /// The same, but it returns the shortest trace so far once `has_time` is false.
    pub(crate) fn shrink_while<P: Process<Wish = W>, J: Judge<P>>(
        &self,
        group: &(usize, P::Plan),
        has_time: &dyn Fn() -> bool,
    ) -> Result<Self, String> {
        let law = self.expected::<P, J>()?;
        // First try waiting until each timer is due, then the exact times.
        let breaks = |story: &Self| {
            let mut ways = [true, false].into_iter();
            ways.find_map(|waits_for_timers| {
                story.replay_and_trim::<P, J>(group, law?, waits_for_timers)
            })
        };
        // A node that spins is woken many times at the end, and `calm` does the same in one line.
        let without_spin = self.without_spin().and_then(|story| breaks(&story));
        let Some(mut best) = without_spin.or_else(|| breaks(self)) else {
            return Err("it violates no invariant, or not the one that it expects".into());
        };
        let (mut size, mut before) = (best.lines.len().div_ceil(2), usize::MAX);
        while best.lines.len() < before {
            before = best.lines.len();
            while size > 0 {
                let has_shrunk = best.remove_blocks(size, &breaks, has_time);
                size = match size {
                    ..=NEAR if has_shrunk => NEAR,
                    ..=NEAR => size - 1,
                    _ => (size / 2).max(NEAR),
                };
            }
            best.simplify(&breaks, has_time);
            size = NEAR;
        }
        Ok(best)
    }

    /// The trace with `calm` in place of the timers that fire without end at its last moment.
    fn without_spin(&self) -> Option<Self> {
        let (end, _) = self.lines.last()?;
        let is_spin =
            |(at, line): &(Moment, Decision<W>)| at == end && matches!(line, Decision::Wake(_));
        let mut story = self.clone();
        story.lines.retain(|line| !is_spin(line));
        let wakes = self.lines.len() - story.lines.len();
        story.lines.push((*end, Decision::Calm));
        (wakes >= WAKES_MAX as usize).then_some(story)
    }

    /// Tries to remove blocks of `size` lines, and returns whether any was removed.
    fn remove_blocks(
        &mut self,
        size: usize,
        breaks: &impl Fn(&Self) -> Option<Self>,
        has_time: &dyn Fn() -> bool,
    ) -> bool {
        let (mut place, before) = (0, self.lines.len());
        while place < self.lines.len() && has_time() {
            let mut fewer = self.clone();
            let end = (place + size).min(fewer.lines.len());
            fewer.lines.drain(place..end);
            match breaks(&fewer) {
                Some(fewer) => *self = fewer,
                None if size > NEAR => place = end,
                None => place += 1,
            }
        }
        self.lines.len() < before
    }

    /// Removes duplicate deliveries, and shortens and rounds the delays.
    fn simplify(&mut self, breaks: &impl Fn(&Self) -> Option<Self>, has_time: &dyn Fn() -> bool) {
        for place in (0..self.lines.len()).take_while(|_| has_time()) {
            let mut once = self.clone();
            if let Some((_, Decision::Deliver(_, stays @ true))) = once.lines.get_mut(place) {
                *stays = false;
                *self = breaks(&once).unwrap_or_else(|| self.clone());
            }
            let wait = self.wait(place);
            let round = wait / 1000 * 1000;
            let others = [0, round, round + 1000].into_iter();
            for other in others.take_while(|other| *other != wait) {
                let mut story = self.clone();
                for (at, _) in story.lines.iter_mut().skip(place) {
                    *at = Moment::from_micros(at.as_micros() - wait + other);
                }
                let told = breaks(&story).filter(|told| told.wait(place) == other);
                if let Some(told) = told {
                    *self = told;
                    break;
                }
            }
        }
    }

    /// Microseconds between a line and the one before.
    fn wait(&self, place: usize) -> u64 {
        let at = |place: usize| self.lines.get(place).map_or(0, |(at, _)| at.as_micros());
        at(place).saturating_sub(place.checked_sub(1).map_or(0, at))
    }

    /// Replays the trace and, if it violates the invariant, returns it up to that point. Packet
    /// descriptions are refreshed, because removing lines can change them. Optionally, a timer that
    /// would fire early is delayed until it is due.
    fn replay_and_trim<P: Process<Wish = W>, J: Judge<P>>(
        &self,
        group: &(usize, P::Plan),
        law: &str,
        waits_for_timers: bool,
    ) -> Option<Self> {
        let mut told = self.clone();
        told.lines.clear();
        let mut world = match panics::catch(|| self.begin::<P, J>(group.clone())) {
            Ok(world) => world.ok()?,
            Err(panic) => return (panic.law == law).then_some(told),
        };
        let mut late = clocks::Duration::ZERO;
        for (at, decision) in &self.lines {
            let (mut at, mut decision) = (at.plus(late), decision.clone());
            world.pass(at);
            match &mut decision {
                Decision::Deliver(which, _) | Decision::Lose(which) => {
                    let place = world.find(which);
                    let name = place.and_then(|place| world.packets.name::<P>(place));
                    *which = name.unwrap_or(which.clone());
                }
                Decision::Wake(me) if waits_for_timers && *me < world.hosts.len() => {
                    let due = world.deadline(*me).unwrap_or(at);
                    late = late.saturating_add(due.since(at));
                    at = due;
                    world.pass(at);
                }
                _ => {}
            }
            told.lines.push((at, decision.clone()));
            let is_panic = panics::catch(|| world.perform(decision)).is_err();
            let breach = world.court.breach.as_ref().map(|breach| breach.law);
            if let Some(broken) = breach.or(is_panic.then_some(NO_PANIC.name)) {
                return (broken == law).then_some(told);
            }
        }
        let breach = play_events(world, &[])?;
        (breach.law == law).then_some(told)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_long_trace_was_shrunk_without_a_limit() {
        let mut story = Story::<()>::new(1);
        story.lines = Vec::from_iter((1..=100).map(|at| (Moment::from_micros(at), Decision::Calm)));
        let replays = Cell::new(0);
        let breaks = |shorter: &Story<()>| {
            replays.set(replays.get() + 1);
            Some(shorter.clone())
        };
        let has_time = || replays.get() < 3;
        story.remove_blocks(1, &breaks, &has_time);
        story.simplify(&breaks, &has_time);
        assert_eq!((replays.get(), story.lines.len()), (3, 97));
    }
}
