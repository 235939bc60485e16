//! Breadth-first state-space exploration, which finds the shortest counterexample first.
//!
//! Visited states are remembered only by their fingerprints. Whole states are kept only in the
//! frontier, which holds those that still have to be expanded.
//!
//! The engine knows nothing about protocols: it searches any transition system that implements
//! [`Space`]. In a [`Step`], `print` is the fingerprint of the next state, and `broken` names the
//! invariant that the step violates.

use std::time::{Duration, Instant};

use super::queue::Queue;
use super::seen::Seen;
use super::space::{Space, Step};

/// The limits of an exploration.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Stop after this many states.
    pub states_max: u64,
    /// Do not go beyond this many steps from the initial state.
    pub depth_max: u32,
    /// Stop when the visited set, the frontier and the space's caches use this many bytes.
    pub memory_bytes: u64,
    /// Stop after this time.
    pub time_max: Option<Duration>,
    /// Record each state's predecessor, so that a violation comes with a trace. This doubles the
    /// memory of the visited set.
    pub keeps_parents: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            states_max: u64::MAX,
            depth_max: u32::MAX,
            memory_bytes: 1 << 30,
            time_max: None,
            keeps_parents: false,
        }
    }
}

/// A counterexample: an invariant violation that the model checker found.
#[derive(Clone, PartialEq, Eq, Debug)]
#[doc(alias = "Counterexample")]
pub struct Caught {
    /// The name of the violated invariant.
    pub invariant: &'static str,
    /// The number of steps that lead to the violation.
    pub depth: u32,
    /// A description of each step, if [`Limits::keeps_parents`] is set.
    pub history: Vec<String>,
}

/// How an exploration ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum End {
    /// Every state within the bounds was visited, and no invariant is violated.
    Closed,
    /// An invariant does not hold.
    Caught(Caught),
    /// The named limit was reached first.
    Stopped(&'static str),
}

/// The result and statistics of an exploration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    /// How the exploration ended.
    pub end: End,
    /// The number of distinct states visited.
    pub states: u64,
    /// The number of transitions, including those to visited states.
    pub steps: u64,
    /// The greatest distance of a state from the initial one.
    pub depth: u32,
    /// The peak number of states waiting to be expanded.
    pub frontier: usize,
    /// The peak memory use, in bytes.
    pub bytes: u64,
    /// How long the exploration took.
    pub time: Duration,
}

impl Report {
    /// Whether all states within the bounds were visited.
    pub fn is_closed(&self) -> bool {
        self.end == End::Closed
    }

    /// Returns N such that a fingerprint collision hid a state with probability at most 1/N.
    pub fn omission_odds(&self) -> u64 {
        // The birthday bound: n² / 2 pairs of states, each of which collides with probability
        // 2^-64.
        let pairs = u128::from(self.states) * u128::from(self.states);
        u64::try_from((1_u128 << 65) / pairs.max(1)).unwrap_or(u64::MAX)
    }
}

/// Explores a space until all states are visited, an invariant is violated or a limit is reached.
pub fn explore<S: Space>(space: &mut S, limits: &Limits) -> Report {
    explore_with(space, limits, &mut |_, _, _, _| {})
}

/// An observer that is called for each expanded state. Its arguments are the space, the state, the
/// state's fingerprint and its transitions.
pub type Watch<'a, S> =
    &'a mut dyn FnMut(&S, &StateOf<S>, u64, &[Step<StateOf<S>, <S as Space>::Action>]);

type StateOf<S> = <S as Space>::State;

/// Like [`explore`], with an observer.
pub fn explore_with<S: Space>(space: &mut S, limits: &Limits, watch: Watch<'_, S>) -> Report {
    let mut search = Search {
        began: Instant::now(),
        seen: Seen::new(limits.keeps_parents),
        limits: *limits,
        report: Report {
            end: End::Closed,
            states: 0,
            steps: 0,
            depth: 0,
            frontier: 1,
            bytes: 0,
            time: Duration::ZERO,
        },
        frontier: Queue::new(),
    };

    search.report.end = match search.run(space, watch) {
        Ok(()) => End::Closed,
        Err(end) => end,
    };

    search.measure(space);
    search.report.states = search.seen.len() as u64;
    search.report.time = search.began.elapsed();
    search.report
}

/// The state of one breadth-first search.
struct Search<T> {
    began: Instant,
    /// The fingerprints of the visited states.
    seen: Seen,
    limits: Limits,
    report: Report,
    /// The states that were found, but not expanded yet.
    frontier: Queue<T>,
}

impl<T: Copy> Search<T> {
    /// Expands states until none is left. A violation or a limit ends the search with an error.
    fn run<S: Space<State = T>>(&mut self, space: &mut S, watch: Watch<'_, S>) -> Result<(), End> {
        let initial = space.initial();
        let root = space.fingerprint(&initial);
        // The initial state is its own parent, which ends every chain of parents.
        self.seen.insert(root, root);
        if let Some(invariant) = space.broken(&initial) {
            return Err(self.caught(space, invariant, root, None));
        }

        let mut steps = Vec::new();
        self.frontier.push(initial);
        // The number of states of the current depth that are still to be expanded.
        let mut left_at_depth = 1;
        let mut expanded = 0_u64;
        while let Some(state) = self.frontier.pop() {
            expanded += 1;
            // These limits are checked only now and then, so a search may overshoot them a little.
            if expanded.is_multiple_of(1024) {
                self.measure(space);
                self.check_limits()?;
            }
            if self.report.depth == self.limits.depth_max {
                return Err(End::Stopped("depth"));
            }

            steps.clear();
            space.expand(&state, &mut steps);
            let from = space.fingerprint(&state);
            watch(space, &state, from, &steps);
            self.report.steps += steps.len() as u64;

            // Filter out most steps to visited states first. These lookups are independent of each
            // other, so the CPU can overlap their cache misses. `visit` then does the exact check.
            steps.retain(|step| step.broken.is_some() || !self.seen.has_at_home(step.print));
            for step in &steps {
                self.visit(space, from, step)?;
            }

            // When a depth is exhausted, the queue holds exactly the states of the next one.
            left_at_depth -= 1;
            if left_at_depth == 0 {
                left_at_depth = self.frontier.len();
                self.report.depth += u32::from(left_at_depth > 0);
            }
        }
        Ok(())
    }

    /// Updates the peak memory and frontier size.
    fn measure<S: Space<State = T>>(&mut self, space: &S) {
        let bytes = self.seen.bytes() + self.frontier.bytes() + space.bytes();
        self.report.bytes = self.report.bytes.max(bytes);
        self.report.frontier = self.report.frontier.max(self.frontier.len());
    }

    /// Checks the invariants of a step from the state with the fingerprint `from`, and queues the
    /// step's state if it is new.
    #[inline]
    fn visit<S: Space<State = T>>(
        &mut self,
        space: &mut S,
        from: u64,
        step: &Step<T, S::Action>,
    ) -> Result<(), End> {
        // A step can violate an invariant even if it leads to a visited state.
        if let Some(invariant) = step.broken {
            return Err(self.caught(space, invariant, from, Some(step.action)));
        }
        if !self.seen.insert(step.print, from) {
            return Ok(());
        }
        if let Some(invariant) = space.broken(&step.state) {
            return Err(self.caught(space, invariant, from, Some(step.action)));
        }
        self.frontier.push(step.state);
        Ok(())
    }

    fn check_limits(&self) -> Result<(), End> {
        if self.seen.len() as u64 >= self.limits.states_max {
            return Err(End::Stopped("states"));
        }
        if self.report.bytes >= self.limits.memory_bytes {
            return Err(End::Stopped("memory"));
        }
        let is_over = |time| self.began.elapsed() >= time;
        if self.limits.time_max.is_some_and(is_over) {
            return Err(End::Stopped("time"));
        }
        Ok(())
    }

    /// Builds the counterexample that ends with `action` in the state with the fingerprint `from`.
    /// Without an action, that state itself violates the invariant.
    fn caught<S: Space<State = T>>(
        &self,
        space: &mut S,
        invariant: &'static str,
        from: u64,
        action: Option<S::Action>,
    ) -> End {
        let history = if self.limits.keeps_parents {
            self.history(space, from, action)
        } else {
            Vec::new()
        };
        End::Caught(Caught {
            invariant,
            depth: self.report.depth + u32::from(action.is_some()),
            history,
        })
    }

    /// Describes the steps from the initial state to the one with the fingerprint `from`, and then
    /// the violating step if `last` is set. Symmetric states share a fingerprint, so the steps may
    /// lead to a state that differs from the one found by a renaming of nodes.
    fn history<S: Space<State = T>>(
        &self,
        space: &mut S,
        from: u64,
        last: Option<S::Action>,
    ) -> Vec<String> {
        // Follow the parents back to the initial state, which is then dropped from the path.
        let mut path = vec![from];
        while let Some(parent) = self.seen.parent(path[path.len() - 1]) {
            if parent == path[path.len() - 1] {
                break;
            }
            path.push(parent);
        }
        path.pop();

        // Only fingerprints were kept, so the steps are found by expanding the states again.
        let mut state = space.initial();
        let mut descriptions = Vec::new();
        let mut steps = Vec::new();
        while let Some(fingerprint) = path.pop() {
            steps.clear();
            space.expand(&state, &mut steps);
            let found = steps
                .iter()
                .find(|step| step.broken.is_none() && step.print == fingerprint);
            let Some(step) = found else { break };
            descriptions.push(space.describe(&state, step.action));
            state = step.state;
        }

        steps.clear();
        space.expand(&state, &mut steps);
        if last.is_some() {
            // The violating step, or its symmetric equivalent.
            let mut is_violating = |step: &Step<T, S::Action>| {
                step.broken.is_some() || space.broken(&step.state).is_some()
            };
            let found = steps
                .iter()
                .find(|step| is_violating(step))
                .map(|step| step.action);
            descriptions.extend(found.map(|action| space.describe(&state, action)));
        }
        descriptions
    }
}
