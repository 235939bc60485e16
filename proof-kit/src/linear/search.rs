//! The search for a linearization: depth first, one register at a time, with memoisation.

use std::collections::HashSet;

use super::{Action, Deed, Operation, Timed, Verdict};

/// The default step budget for one register.
pub const STEPS_MAX: u64 = 1_000_000;

/// Checks a history, with a budget of `steps_max` for each register.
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

/// Whether the history of one object is linearizable, or `None` if `steps_max` steps do not decide
/// it.
pub fn explain<D: Deed>(mut history: Vec<Timed<D>>, steps_max: u64) -> Option<bool> {
    // A read without a response constrains nothing.
    history.retain(|operation| operation.end.is_some() || !operation.deed.is_idle());
    sort(&mut history);
    Search::new(&history).run(steps_max)
}

/// Sorts by return time, which is close to the order in which a correct system ran them.
fn sort<D>(operations: &mut [Timed<D>]) {
    operations.sort_by_key(|operation| (operation.end.unwrap_or(u64::MAX), operation.call));
}

/// Drops the operations that cannot affect the verdict, and sorts the rest.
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
    // A write with an unknown outcome can be dropped if no operation saw its value. A failed swap
    // does not report the value that it saw, so it may have seen any.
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
    /// The operation's index.
    place: usize,
    /// The state before it.
    state: S,
    /// Whether backtracking can skip the alternatives to this step.
    is_forced: bool,
}

struct Search<'a, D: Deed> {
    operations: &'a [Timed<D>],
    /// A bitmap of the operations in the order so far.
    done: Vec<u64>,
    /// The first operation that is not in the order yet.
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

    /// Whether a valid order exists, or `None` if the steps run out.
    fn run(mut self, steps_max: u64) -> Option<bool> {
        let mut from = 0;
        let mut steps = 0;
        loop {
            while self.first < self.operations.len() && self.is_done(self.first) {
                self.first += 1;
            }
            // Operations without a response sort last, and need not be linearized.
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

    /// Appends an operation that no pending one must precede, that is valid in the current state,
    /// and that leads to an unvisited configuration.
    fn next(&mut self, from: usize, bound: u64) -> Option<Step<D::State>> {
        // A valid read can be taken at once: it changes nothing, so it rules out no order.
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
    fn concurrent_reads_do_not_multiply_the_search() {
        let reads = " | w:1 2-90".repeat(40);
        let text = format!("nobody wrote 3 | w=1 0-1{reads} | w=2 3-4 | w:3 91-92");
        let history = &parse(&text).expect("a history")[0].history;
        assert_eq!(check(history, 1_000), Verdict::Contradiction { key: 0 });
    }
}
