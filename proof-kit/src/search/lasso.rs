//! Liveness checking: finds lassos, which are fair cycles without progress.
//!
//! The states are explored as usual, and the transitions between states that still wait for the
//! goal are kept as a graph. An infinite path in this graph ends in one of its strongly connected
//! components (found with `[Tarjan72]`). That violates liveness if the path can be weakly fair:
//! every kind of step under a fairness condition is either taken in the component or disabled
//! somewhere in it. A waiting state without any step is a violation too.

use super::explore::{Caught, End, Limits, Report, explore_with};
use super::space::{Space, Step};
use super::table::Table;

/// A state space with a liveness property: a goal must eventually be reached.
pub trait Liveness: Space {
    /// Whether the property applies in this state and the goal is not reached yet.
    fn is_waiting(&self, state: &Self::State) -> bool;

    /// The fairness class of a step (below 64), or `None` if it may be postponed for ever.
    fn kind(&self, action: Self::Action) -> Option<u8>;

    /// Whether no time passes in this state, so that it does not count for fairness.
    fn is_instant(&self, state: &Self::State) -> bool {
        let _ = state;
        false
    }

    /// Whether a bound pruned a step from this state, so that it does not count as a dead end.
    fn is_cut(&self, state: &Self::State) -> bool;
}

/// A waiting state in the graph.
struct Node {
    /// The index of its first step in `Graph::steps`.
    first: u32,
    /// A bit mask of the enabled kinds of step.
    possible: u64,
    is_instant: bool,
    is_cut: bool,
}

#[derive(Default)]
struct Graph {
    nodes: Vec<Node>,
    /// Fingerprint of the state after a step, and the kind of the step as a bit.
    steps: Vec<(u64, u64)>,
}

/// The result of a liveness check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Waiting {
    /// The number of states that wait for the goal.
    pub states: u64,
    /// The number of components that are dead ends or contain a fair cycle.
    pub traps: u64,
}

/// Explores a space, then looks for lassos.
pub fn lasso<S: Liveness>(space: &mut S, limits: &Limits) -> (Report, Waiting) {
    let (mut graph, mut numbers) = (Graph::default(), Table::default());
    let mut report = explore_with(space, limits, &mut |space: &S, state, print, steps| {
        if space.is_waiting(state) {
            numbers.insert(print, graph.nodes.len() as u32);
            graph.add(space, state, steps);
        }
    });
    let traps = graph.traps(&numbers);
    if traps > 0 && report.is_closed() {
        report.end = End::Caught(Caught {
            invariant: "liveness",
            depth: report.depth,
            history: Vec::new(),
        });
    }
    let states = graph.nodes.len() as u64;
    (report, Waiting { states, traps })
}

impl Graph {
    fn add<S: Liveness>(
        &mut self,
        space: &S,
        state: &S::State,
        steps: &[Step<S::State, S::Action>],
    ) {
        let first = self.steps.len() as u32;
        let mut possible = 0;
        for step in steps {
            let kind = space.kind(step.action).map_or(0, |kind| 1 << kind);
            possible |= kind;
            self.steps.push((step.print, kind));
        }
        self.nodes.push(Node {
            first,
            possible,
            is_instant: space.is_instant(state),
            is_cut: space.is_cut(state),
        });
    }

    fn steps_of(&self, node: u32) -> &[(u64, u64)] {
        let end = self.nodes.get(node as usize + 1);
        let end = end.map_or(self.steps.len(), |next| next.first as usize);
        &self.steps[self.nodes[node as usize].first as usize..end]
    }

    /// Counts the strongly connected components that violate liveness.
    fn traps(&self, numbers: &Table) -> u64 {
        let mut walk = Walk {
            order: vec![0; self.nodes.len()],
            low_link: vec![0; self.nodes.len()],
            component: vec![0; self.nodes.len()],
            stack: Vec::new(),
            calls: Vec::new(),
            clock: 0,
        };
        let (mut components, mut traps) = (0, 0);
        for root in 0..self.nodes.len() as u32 {
            if walk.order[root as usize] == 0 {
                walk.enter(root);
            }
            while let Some((node, at)) = walk.calls.pop() {
                if let Some((print, _)) = self.steps_of(node).get(at) {
                    walk.calls.push((node, at + 1));
                    match numbers.get(*print) {
                        Some(to) if walk.order[to as usize] == 0 => walk.enter(to),
                        Some(to) => walk.look(node, to),
                        None => {}
                    }
                } else if let Some(members) = walk.leave(node) {
                    components += 1;
                    for member in &members {
                        walk.component[*member as usize] = components;
                    }
                    traps += u64::from(self.is_trap(&members, &walk.component, numbers));
                }
            }
        }
        traps
    }

    fn is_trap(&self, members: &[u32], component: &[u32], numbers: &Table) -> bool {
        let me = component[members[0] as usize];
        let (mut taken, mut always) = (0, u64::MAX);
        let (mut stays, mut has_way, mut lasts) = (false, false, false);
        for member in members {
            let node = &self.nodes[*member as usize];
            if !node.is_instant {
                (always, lasts) = (always & node.possible, true);
            }
            has_way |= node.is_cut;
            for (print, kind) in self.steps_of(*member) {
                has_way = true;
                let to = numbers.get(*print);
                if to.is_some_and(|to| component[to as usize] == me) {
                    (taken, stays) = (taken | kind, true);
                }
            }
        }
        // A cycle in which no time passes is a violation too.
        if stays {
            !lasts || always & !taken == 0
        } else {
            !has_way
        }
    }
}

/// The state of Tarjan's depth-first search.
struct Walk {
    /// Each node's discovery index, or zero if it is unvisited.
    order: Vec<u32>,
    /// Each node's low-link value.
    low_link: Vec<u32>,
    /// The component, once it is known.
    component: Vec<u32>,
    stack: Vec<u32>,
    /// The call stack: nodes, and the next step of each.
    calls: Vec<(u32, usize)>,
    clock: u32,
}

impl Walk {
    fn enter(&mut self, node: u32) {
        self.clock += 1;
        self.order[node as usize] = self.clock;
        self.low_link[node as usize] = self.clock;
        self.stack.push(node);
        self.calls.push((node, 0));
    }

    /// Handles an edge to a visited node.
    fn look(&mut self, from: u32, to: u32) {
        if self.component[to as usize] == 0 {
            let low_link = &mut self.low_link[from as usize];
            *low_link = (*low_link).min(self.order[to as usize]);
        }
    }

    /// Finishes a node, and returns its component if it is the root of one.
    fn leave(&mut self, node: u32) -> Option<Vec<u32>> {
        let me = node as usize;
        let low_link = self.low_link[me];
        if low_link == self.order[me] {
            let from = self.stack.iter().rposition(|other| *other == node)?;
            return Some(self.stack.split_off(from));
        }
        if let Some((parent, _)) = self.calls.last() {
            let parent = &mut self.low_link[*parent as usize];
            *parent = (*parent).min(low_link);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An explicit graph whose goal is node 9.
    struct Numbers {
        steps: Vec<(u64, u64, u8)>,
    }

    impl Space for Numbers {
        type State = u64;
        type Action = u8;

        fn initial(&mut self) -> u64 {
            1
        }

        fn expand(&mut self, state: &u64, steps: &mut Vec<Step<u64, u8>>) {
            let from = self.steps.iter().filter(|(from, _, _)| from == state);
            steps.extend(from.map(|(_, to, kind)| Step {
                action: *kind,
                state: *to,
                print: *to,
                broken: None,
            }));
        }

        fn fingerprint(&self, state: &u64) -> u64 {
            *state
        }

        fn describe(&self, _: &u64, _: u8) -> String {
            String::new()
        }
    }

    impl Liveness for Numbers {
        fn is_waiting(&self, state: &u64) -> bool {
            *state != 9
        }

        fn kind(&self, action: u8) -> Option<u8> {
            Some(action)
        }

        fn is_cut(&self, _: &u64) -> bool {
            false
        }
    }

    fn traps(steps: &[(u64, u64, u8)]) -> u64 {
        let steps = steps.to_vec();
        lasso(&mut Numbers { steps }, &Limits::default()).1.traps
    }

    #[test]
    fn a_cycle_without_an_exit_violates_liveness() {
        assert_eq!(traps(&[(1, 2, 0), (2, 3, 0), (3, 2, 0)]), 1);
    }

    #[test]
    fn a_cycle_is_unfair_if_an_exit_is_always_enabled() {
        assert_eq!(traps(&[(1, 2, 0), (2, 1, 0), (1, 9, 1), (2, 9, 1)]), 0);
    }

    #[test]
    fn a_cycle_is_fair_if_an_exit_is_only_sometimes_enabled() {
        assert_eq!(traps(&[(1, 2, 0), (2, 1, 0), (1, 9, 1)]), 1);
    }

    #[test]
    fn a_dead_end_violates_liveness() {
        assert_eq!(traps(&[(1, 2, 0), (1, 9, 1)]), 1);
        assert_eq!(traps(&[(1, 2, 0), (2, 9, 1)]), 0);
    }
}
