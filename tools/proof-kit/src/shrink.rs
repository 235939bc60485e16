//! Shrinks a counterexample to a short trace that violates the same invariant.
//!
//! The method is delta debugging: remove or simplify some lines, replay the trace, and keep the
//! change if the violation is still there.
//!
//! A trace ([`Story`]) is a list of lines, each a time and an event ([`Decision`]). `law` is the
//! name of the invariant that it violates, and `group` is the cluster that it runs on: the number
//! of nodes and their parameters.

use crate::clock::Moment;
use crate::decision::Decision;
use crate::law::{Judge, NO_PANIC};
use crate::panics;
use crate::process::Process;
use crate::story::{Story, play_events};
use crate::world::WAKES_MAX;

/// Blocks of up to this many lines are tried at every offset, and larger ones only end to end.
const SMALL_BLOCK: usize = 8;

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

    /// Like `shrink`, but returns the shortest trace so far once `has_time` is false.
    pub(crate) fn shrink_while<P: Process<Wish = W>, J: Judge<P>>(
        &self,
        group: &(usize, P::Plan),
        has_time: &dyn Fn() -> bool,
    ) -> Result<Self, String> {
        let law = self.expected::<P, J>()?;

        // Returns the trimmed trace if it still violates the invariant. Removing a line can move a
        // deadline, so the first replay delays each timer event until it is due. If that fails, the
        // second one keeps the recorded times.
        let reproduces = |story: &Self| {
            let mut modes = [true, false].into_iter();
            modes.find_map(|waits_for_timers| {
                story.replay_and_trim::<P, J>(group, law?, waits_for_timers)
            })
        };

        // A node *spins* if its timer is due again and again at one moment, so its trace ends with
        // a thousand timer events. The single line that begins the recovery phase (`calm`) fires
        // them too.
        let without_spin = self.without_spin().and_then(|story| reproduces(&story));
        let Some(mut best) = without_spin.or_else(|| reproduces(self)) else {
            return Err("it violates no invariant, or not the one that it expects".into());
        };

        // Halve the block size down to `SMALL_BLOCK`, and then count down. A removal can make other
        // lines removable, so success at a small size starts again from `SMALL_BLOCK`, and the
        // whole pass repeats until it removes nothing.
        let mut size = best.lines.len().div_ceil(2);
        let mut previous_len = usize::MAX;
        while best.lines.len() < previous_len {
            previous_len = best.lines.len();
            while size > 0 {
                let has_shrunk = best.remove_blocks(size, &reproduces, has_time);
                size = match size {
                    ..=SMALL_BLOCK if has_shrunk => SMALL_BLOCK,
                    ..=SMALL_BLOCK => size - 1,
                    _ => (size / 2).max(SMALL_BLOCK),
                };
            }
            best.simplify(&reproduces, has_time);
            size = SMALL_BLOCK;
        }
        Ok(best)
    }

    /// If the trace ends with a spinning node, returns it with `calm` in place of the timer events
    /// of its last moment.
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
        reproduces: &impl Fn(&Self) -> Option<Self>,
        has_time: &dyn Fn() -> bool,
    ) -> bool {
        let mut start = 0;
        let previous_len = self.lines.len();
        while start < self.lines.len() && has_time() {
            let mut shorter = self.clone();
            let end = (start + size).min(shorter.lines.len());
            shorter.lines.drain(start..end);
            match reproduces(&shorter) {
                // The following lines have moved up, so the same position is tried again.
                Some(shorter) => *self = shorter,
                None if size > SMALL_BLOCK => start = end,
                None => start += 1,
            }
        }
        self.lines.len() < previous_len
    }

    /// Removes duplicate deliveries, and shortens and rounds the delays.
    fn simplify(
        &mut self,
        reproduces: &impl Fn(&Self) -> Option<Self>,
        has_time: &dyn Fn() -> bool,
    ) {
        for index in (0..self.lines.len()).take_while(|_| has_time()) {
            let mut without_duplicate = self.clone();
            if let Some((_, Decision::Deliver(_, is_duplicated @ true))) =
                without_duplicate.lines.get_mut(index)
            {
                *is_duplicated = false;
                *self = reproduces(&without_duplicate).unwrap_or_else(|| self.clone());
            }

            // Try no delay, and then whole milliseconds. All later lines move along.
            let delay = self.delay_before(index);
            let rounded = delay / 1000 * 1000;
            let candidates = [0, rounded, rounded + 1000].into_iter();
            for candidate in candidates.take_while(|candidate| *candidate != delay) {
                let mut story = self.clone();
                for (at, _) in story.lines.iter_mut().skip(index) {
                    *at = Moment::from_micros(at.as_micros() - delay + candidate);
                }
                // The replay may delay a timer again, which would undo the change.
                let replayed =
                    reproduces(&story).filter(|replayed| replayed.delay_before(index) == candidate);
                if let Some(replayed) = replayed {
                    *self = replayed;
                    break;
                }
            }
        }
    }

    /// Microseconds between a line and the one before.
    fn delay_before(&self, index: usize) -> u64 {
        let at = |index: usize| self.lines.get(index).map_or(0, |(at, _)| at.as_micros());
        at(index).saturating_sub(index.checked_sub(1).map_or(0, at))
    }

    /// Replays the trace and, if it violates the invariant `law`, returns it up to that point.
    /// Packet descriptions are refreshed, because removing lines can change them. With
    /// `waits_for_timers`, each timer event is moved to the moment at which the timer is due.
    fn replay_and_trim<P: Process<Wish = W>, J: Judge<P>>(
        &self,
        group: &(usize, P::Plan),
        law: &str,
        waits_for_timers: bool,
    ) -> Option<Self> {
        let mut trimmed = self.clone();
        trimmed.lines.clear();
        let mut world = match panics::catch(|| self.begin::<P, J>(group.clone())) {
            Ok(world) => world.ok()?,
            Err(panic) => return (panic.law == law).then_some(trimmed),
        };

        // Waiting for a timer delays all later lines by the same time.
        let mut added_delay = clocks::Duration::ZERO;
        for (at, decision) in &self.lines {
            let mut at = at.plus(added_delay);
            let mut decision = decision.clone();
            world.advance_to(at);
            match &mut decision {
                Decision::Deliver(which, _) | Decision::Lose(which) => {
                    let slot = world.find(which);
                    let name = slot.and_then(|slot| world.packets.name::<P>(slot));
                    *which = name.unwrap_or(which.clone());
                }
                Decision::Wake(me) if waits_for_timers && *me < world.hosts.len() => {
                    let due = world.deadline(*me).unwrap_or(at);
                    added_delay = added_delay.saturating_add(due.since(at));
                    at = due;
                    world.advance_to(at);
                }
                _ => {}
            }

            trimmed.lines.push((at, decision.clone()));
            let is_panic = panics::catch(|| world.perform(decision)).is_err();
            let breach = world.court.breach.as_ref().map(|breach| breach.law);
            if let Some(violated) = breach.or(is_panic.then_some(NO_PANIC.name)) {
                return (violated == law).then_some(trimmed);
            }
        }

        // No line caused a violation, but the recovery phase or the end-of-run checks may find one.
        let breach = play_events(world, &[])?;
        (breach.law == law).then_some(trimmed)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn shrinking_stops_when_the_time_is_up() {
        let mut story = Story::<()>::new(1);
        story.lines = Vec::from_iter((1..=100).map(|at| (Moment::from_micros(at), Decision::Calm)));
        let replays = Cell::new(0);
        let reproduces = |shorter: &Story<()>| {
            replays.set(replays.get() + 1);
            Some(shorter.clone())
        };
        let has_time = || replays.get() < 3;
        story.remove_blocks(1, &reproduces, &has_time);
        story.simplify(&reproduces, &has_time);
        assert_eq!((replays.get(), story.lines.len()), (3, 97));
    }
}
