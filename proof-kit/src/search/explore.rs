//! Breadth-first state-space exploration, which finds the shortest counterexample first.

use std::time::{Duration, Instant};

use super::queue::Queue;
use super::seen::Seen;
use super::space::{Space, Step};

/// The limits of an exploration.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Stop after this many states.
    pub states_max: u64,
    /// Do not go beyond this many steps from the beginning.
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

/// An invariant violation that the model checker found.
#[derive(Clone, PartialEq, Eq, Debug)]
#[doc(alias = "Counterexample")]
pub struct Caught {
    /// Its name.
    pub invariant: &'static str,
    /// The number of steps that lead to it.
    pub depth: u32,
    /// A description of each step, if [`Limits::keeps_parents`] is set.
    pub history: Vec<String>,
}

/// How an exploration ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum End {
    /// Every state within the bounds was visited.
    Closed,
    /// An invariant does not hold.
    Caught(Caught),
    /// The named limit was reached first.
    Stopped(&'static str),
}

/// The result and statistics of an exploration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    /// How it ended.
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
    /// How long it took.
    pub time: Duration,
}

impl Report {
    /// Whether all states within the bounds were visited.
    pub fn is_closed(&self) -> bool {
        self.end == End::Closed
    }

    /// Returns N such that a fingerprint collision hid a state with probability at most 1/N.
    pub fn omission_odds(&self) -> u64 {
        let pairs = u128::from(self.states) * u128::from(self.states);
        u64::try_from((1_u128 << 65) / pairs.max(1)).unwrap_or(u64::MAX)
    }
}

/// Explores a space until all states are visited, an invariant is violated or a limit is reached.
pub fn explore<S: Space>(space: &mut S, limits: &Limits) -> Report {
    explore_with(space, limits, &mut |_, _, _, _| {})
}

/// An observer that is called with each state, its fingerprint and its transitions.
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
        waiting: Queue::new(),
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

struct Search<T> {
    began: Instant,
    seen: Seen,
    limits: Limits,
    report: Report,
    waiting: Queue<T>,
}

impl<T: Copy> Search<T> {
    fn run<S: Space<State = T>>(&mut self, space: &mut S, watch: Watch<'_, S>) -> Result<(), End> {
        let initial = space.initial();
        let root = space.fingerprint(&initial);
        self.seen.insert(root, root);
        if let Some(invariant) = space.broken(&initial) {
            return Err(self.caught(space, invariant, root, None));
        }
        let mut steps = Vec::new();
        self.waiting.push(initial);
        // The states left at this depth, and the total expanded.
        let (mut left, mut expanded) = (1, 0_u64);
        while let Some(state) = self.waiting.pop() {
            expanded += 1;
            if expanded % 1024 == 0 {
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
            // Do all lookups first, so that their cache misses overlap.
            steps.retain(|step| step.broken.is_some() || !self.seen.has_at_home(step.print));
            for step in &steps {
                self.take(space, from, step)?;
            }
            left -= 1;
            if left == 0 {
                left = self.waiting.len();
                self.report.depth += u32::from(left > 0);
            }
        }
        Ok(())
    }

    /// Updates the peak memory and frontier size.
    fn measure<S: Space<State = T>>(&mut self, space: &S) {
        let bytes = self.seen.bytes() + self.waiting.bytes() + space.bytes();
        self.report.bytes = self.report.bytes.max(bytes);
        self.report.frontier = self.report.frontier.max(self.waiting.len());
    }

    #[inline]
    fn take<S: Space<State = T>>(
        &mut self,
        space: &mut S,
        from: u64,
        step: &Step<T, S::Action>,
    ) -> Result<(), End> {
        if let Some(invariant) = step.broken {
            return Err(self.caught(space, invariant, from, Some(step.action)));
        }
        if !self.seen.insert(step.print, from) {
            return Ok(());
        }
        if let Some(invariant) = space.broken(&step.state) {
            return Err(self.caught(space, invariant, from, Some(step.action)));
        }
        self.waiting.push(step.state);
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

    /// Rebuilds the trace from the initial state. Symmetric states share a fingerprint, so it may
    /// lead to a symmetric twin of the state that was found.
    fn history<S: Space<State = T>>(
        &self,
        space: &mut S,
        from: u64,
        last: Option<S::Action>,
    ) -> Vec<String> {
        let mut way = vec![from];
        while let Some(parent) = self.seen.parent(way[way.len() - 1]) {
            if parent == way[way.len() - 1] {
                break;
            }
            way.push(parent);
        }
        way.pop();
        let mut state = space.initial();
        let (mut words, mut steps) = (Vec::new(), Vec::new());
        while let Some(fingerprint) = way.pop() {
            steps.clear();
            space.expand(&state, &mut steps);
            let found = steps
                .iter()
                .find(|step| step.broken.is_none() && step.print == fingerprint);
            let Some(step) = found else { break };
            words.push(space.describe(&state, step.action));
            state = step.state;
        }
        steps.clear();
        space.expand(&state, &mut steps);
        if last.is_some() {
            // The violating step, or its symmetric equivalent.
            let mut is_breaking = |step: &Step<T, S::Action>| {
                step.broken.is_some() || space.broken(&step.state).is_some()
            };
            let found = steps
                .iter()
                .find(|step| is_breaking(step))
                .map(|s| s.action);
            words.extend(found.map(|action| space.describe(&state, action)));
        }
        words
    }
}
