//! The search for a linearization: depth first, one register at a time, with memoisation.
//!
//! The search builds an order one operation at a time. An operation may come next if it was called
//! no later than the earliest return among the remaining operations, and if its result is possible
//! in the current state. At a dead end the search backtracks. A configuration, which is the set of
//! ordered operations and the resulting state, is explored only once.
//!
//! [`check`] takes operations on registers, and [`explain`] those on any one object. An operation's
//! `deed` is its action together with its result, and it is *idle* if it is read-only ([`Deed`]).
//! An operation whose `end` is `None` got no response, so it may or may not have taken effect.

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
            // Another register may still show a contradiction.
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

    let mut observed: Vec<u64> = Vec::new();
    for operation in &operations {
        match operation.deed {
            Action::Read(value) | Action::Swap { from: value, .. } => observed.push(value),
            Action::Write(_) | Action::SwapFailed(_) => {}
        }
    }
    observed.sort_unstable();

    // A write with an unknown outcome can be dropped if no operation saw its value. A failed swap
    // does not report the value that it saw, so it may have seen any.
    operations.retain(|operation| match (operation.end, operation.deed) {
        (Some(_), _) | (None, Action::Swap { .. }) => true,
        (None, Action::Read(_) | Action::SwapFailed(_)) => false,
        (None, Action::Write(value)) => has_failures || observed.binary_search(&value).is_ok(),
    });
    sort(&mut operations);
    operations
}

/// One step of the order that is being tried.
struct Step<S> {
    /// The operation's index.
    index: usize,
    /// The state before it.
    state: S,
    /// Whether the operation is a read that was valid here. Taking such a read rules out no order,
    /// so backtracking can skip the alternatives to it.
    is_forced: bool,
}

/// The state of the depth-first search.
struct Search<'a, D: Deed> {
    /// Sorted by return time, with those that have no response last.
    operations: &'a [Timed<D>],
    /// A bitmap of the operations in the order so far.
    done: Vec<u64>,
    /// The first operation that is not in the order yet.
    first: usize,
    /// The object's state after the order so far.
    state: D::State,
    /// The order so far, as a stack for backtracking.
    order: Vec<Step<D::State>>,
    /// The configurations reached so far, as values of `done` and `state`.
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

    fn is_done(&self, index: usize) -> bool {
        self.done[index / 64] >> (index % 64) & 1 == 1
    }

    /// Adds an operation to `done`, or removes it.
    fn toggle(&mut self, index: usize) {
        self.done[index / 64] ^= 1 << (index % 64);
    }

    /// Whether a valid order exists, or `None` if the steps run out.
    fn run(mut self, steps_max: u64) -> Option<bool> {
        // The first candidate for the next step. After backtracking, earlier ones have been tried.
        let mut from = 0;
        let mut steps = 0;
        loop {
            while self.first < self.operations.len() && self.is_done(self.first) {
                self.first += 1;
            }

            // `bound` is the earliest return among the remaining operations. Those without a
            // response sort last, and need not be linearized.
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

            match self.extend_order(from.max(self.first), bound) {
                Some(step) => {
                    self.order.push(step);
                    from = 0;
                }
                None => {
                    // A dead end: undo the latest step, and try the alternatives to it.
                    let Some(last) = self.order.pop() else {
                        return Some(false);
                    };
                    self.toggle(last.index);
                    self.state = last.state;
                    self.first = self.first.min(last.index);
                    from = if last.is_forced {
                        self.operations.len()
                    } else {
                        last.index + 1
                    };
                }
            }
        }
    }

    /// Chooses the next operation, from the index `from` on, and applies it to `done` and `state`.
    /// It must have been called no later than `bound`, be valid in the current state, and lead to
    /// an unvisited configuration. Returns its step, or `None` at a dead end.
    fn extend_order(&mut self, from: usize, bound: u64) -> Option<Step<D::State>> {
        // A valid read can be taken at once: it changes nothing, so it rules out no order.
        let read = (from..self.operations.len()).find(|index| {
            self.operations[*index].deed.is_idle() && self.state_after(*index, bound).is_some()
        });

        for index in read.unwrap_or(from)..self.operations.len() {
            let Some(state) = self.state_after(index, bound) else {
                continue;
            };
            self.toggle(index);
            if self
                .visited
                .insert((self.done.clone().into(), state.clone()))
            {
                let before = std::mem::replace(&mut self.state, state);
                return Some(Step {
                    index,
                    state: before,
                    is_forced: read.is_some(),
                });
            }

            // This configuration was explored before, without success. If the step was forced, no
            // alternative can succeed either.
            self.toggle(index);
            if read.is_some() {
                return None;
            }
        }
        None
    }

    /// The state after an operation, if it may come next: it is not ordered yet, was called no
    /// later than `bound`, and has a possible result.
    fn state_after(&self, index: usize, bound: u64) -> Option<D::State> {
        let operation = &self.operations[index];
        let may_come = !self.is_done(index) && operation.call <= bound;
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
