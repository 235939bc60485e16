//! The search for a linearization: depth first, one register at a time, with memoisation.

use std::collections::HashSet;

use super::{Action, Deed, Operation, Timed, Verdict};

/// Steps for one register, unless said otherwise.
pub const STEPS_MAX: u64 = 1_000_000;

/// Checks a history; each register may take so many steps.
pub fn check(history: &[Operation], steps_max: u64) -> Verdict {
    let mut keys: Vec<u32> = history.iter().map(|operation| operation.key).collect();
    keys.sort_unstable();
    keys.dedup();
    let mut verdict = Verdict::Linearizable;
    for key in keys {
        let of_key = history.iter().filter(|operation| operation.key == key);
        let timed = |operation: &Operation| Timed {
            deed: operation.action,
            call: operation.call,
            end: operation.end,
        };
        let operations = relevant(of_key.map(timed).collect());
        match Search::new(&operations).run(steps_max) {
            Some(true) => {}
            Some(false) => return Verdict::Contradiction { key },
            None => verdict = Verdict::Undecided,
        }
    }
    verdict
}

/// Whether one order of all deeds explains what clients of one object were told; `None` if so many steps do not suffice to say.
pub fn explain<D: Deed>(mut history: Vec<Timed<D>>, steps_max: u64) -> Option<bool> {
    // Nobody was told anything.
    history.retain(|operation| operation.end.is_some() || !operation.deed.is_idle());
    sort(&mut history);
    Search::new(&history).run(steps_max)
}

/// By the end: that is nearly the order in which a sound system did it.
fn sort<D>(operations: &mut [Timed<D>]) {
    operations.sort_by_key(|operation| (operation.end.unwrap_or(u64::MAX), operation.call));
}

/// Leaves out what cannot matter, and orders the rest.
fn relevant(mut operations: Vec<Timed<Action>>) -> Vec<Timed<Action>> {
    let is_failure = |operation: &Timed<Action>| matches!(operation.deed, Action::SwapFailed(_));
    let has_failures = operations.iter().any(is_failure);
    let mut seen: Vec<u64> = Vec::new();
    for operation in &operations {
        match operation.deed {
            Action::Read(value) | Action::Swap { from: value, .. } => seen.push(value),
            Action::Write(_) | Action::SwapFailed(_) => {}
        }
    }
    seen.sort_unstable();
    // An unknown outcome that nobody saw may as well not have been. A failed swap could have seen
    // it without saying so.
    operations.retain(|operation| match (operation.end, operation.deed) {
        (Some(_), _) | (None, Action::Swap { .. }) => true,
        (None, Action::Read(_) | Action::SwapFailed(_)) => false,
        (None, Action::Write(value)) => has_failures || seen.binary_search(&value).is_ok(),
    });
    sort(&mut operations);
    operations
}

/// One step of the order that is being tried.
struct Step<S> {
    /// The operation that was put there.
    place: usize,
    /// The state before it.
    state: S,
    /// No other operation needs to be tried in its place.
    is_forced: bool,
}

struct Search<'a, D: Deed> {
    operations: &'a [Timed<D>],
    /// Which of them stand in the order so far, a bit each.
    done: Vec<u64>,
    /// The first that does not.
    first: usize,
    state: D::State,
    order: Vec<Step<D::State>>,
    visited: HashSet<(Box<[u64]>, D::State)>,
}

impl<'a, D: Deed> Search<'a, D> {
    fn new(operations: &'a [Timed<D>]) -> Self {
        Search {
            operations,
            done: vec![0; operations.len().div_ceil(64)],
            first: 0,
            state: D::State::default(),
            order: Vec::new(),
            visited: HashSet::new(),
        }
    }

    fn is_done(&self, place: usize) -> bool {
        self.done[place / 64] >> (place % 64) & 1 == 1
    }

    fn flip(&mut self, place: usize) {
        self.done[place / 64] ^= 1 << (place % 64);
    }

    /// Whether there is an order; `None` if the steps do not suffice to say.
    fn run(mut self, steps_max: u64) -> Option<bool> {
        let mut from = 0;
        let mut steps = 0;
        loop {
            while self.first < self.operations.len() && self.is_done(self.first) {
                self.first += 1;
            }
            // Those without an end come last, and need not be done at all.
            let Some(bound) = self.operations.get(self.first).map(|first| first.end) else {
                return Some(true);
            };
            let Some(bound) = bound else {
                return Some(true);
            };
            steps += 1;
            if steps > steps_max {
                return None;
            }
            match self.next(from.max(self.first), bound) {
                Some(step) => {
                    self.order.push(step);
                    from = 0;
                }
                None => {
                    let Some(last) = self.order.pop() else {
                        return Some(false);
                    };
                    self.flip(last.place);
                    self.state = last.state;
                    self.first = self.first.min(last.place);
                    from = match last.is_forced {
                        true => self.operations.len(),
                        false => last.place + 1,
                    };
                }
            }
        }
    }

    /// Puts the next operation in its place: one that no other must precede, that fits the state,
    /// and that leads to where the search has not been.
    fn next(&mut self, from: usize, bound: u64) -> Option<Step<D::State>> {
        // What changes nothing and may come now may as well: whatever comes after it in some order can do so in this one.
        let idle = (from..self.operations.len()).find(|place| {
            self.operations[*place].deed.is_idle() && self.fits(*place, bound).is_some()
        });
        for place in idle.unwrap_or(from)..self.operations.len() {
            let Some(state) = self.fits(place, bound) else {
                continue;
            };
            self.flip(place);
            if self
                .visited
                .insert((self.done.clone().into(), state.clone()))
            {
                let before = std::mem::replace(&mut self.state, state);
                return Some(Step {
                    place,
                    state: before,
                    is_forced: idle.is_some(),
                });
            }
            self.flip(place);
            if idle.is_some() {
                return None;
            }
        }
        None
    }

    /// The state after this operation, if it may come next.
    fn fits(&self, place: usize, bound: u64) -> Option<D::State> {
        let operation = &self.operations[place];
        let may_come = !self.is_done(place) && operation.call <= bound;
        may_come.then(|| operation.deed.apply(&self.state))?
    }
}

#[cfg(test)]
mod tests {
    use super::super::text::parse;
    use super::*;

    #[test]
    fn reads_at_the_same_time_are_no_choice() {
        let reads = " | w:1 2-90".repeat(40);
        let text = format!("nobody wrote 3 | w=1 0-1{reads} | w=2 3-4 | w:3 91-92");
        let history = &parse(&text).expect("a history")[0].history;
        assert_eq!(check(history, 1_000), Verdict::Contradiction { key: 0 });
    }
}
