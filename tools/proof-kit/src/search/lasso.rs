//! Liveness checking: finds lassos, which are fair cycles without progress.
//!
//! The states are explored as usual, and the transitions between states that still wait for the
//! goal are kept as a graph. An infinite path in this graph ends in one of its strongly connected
//! components (found with `[Tarjan72]`). That violates liveness if the path can be weakly fair:
//! every kind of step under a fairness condition is either taken in the component or disabled
//! somewhere in it. A waiting state without any step is a violation too.
//!
//! A lasso is a path that ends in a cycle. A *fairness class* ([`Liveness::kind`]) is a group of
//! steps that must not be postponed for ever while it is enabled. A *trap* is a component that
//! violates liveness.

use super::explore::{Caught, End, Limits, Report, explore_with};
use super::space::{Space, Step};
use super::table::Table;

/// A state space with a liveness property: a goal must eventually be reached.
pub trait Liveness: Space {
    /// Whether the property applies in this state and the goal is not reached yet.
    fn is_waiting(&self, state: &Self::State) -> bool;

    /// The fairness class of a step (below 64), or `None` if it may be postponed for ever.
    fn kind(&self, action: Self::Action) -> Option<u8>;

    /// Whether no time passes in this state. A fairness class that is disabled only in such states
    /// still counts as always enabled.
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
    /// A bit mask of the fairness classes that have a step from this state.
    enabled: u64,
    /// See [`Liveness::is_instant`].
    is_instant: bool,
    /// See [`Liveness::is_cut`].
    is_cut: bool,
}

/// The waiting states and their steps, as adjacency lists in one vector.
#[derive(Default)]
struct Graph {
    nodes: Vec<Node>,
    /// For each step, the fingerprint of the next state, and the fairness class as a bit (or 0).
    steps: Vec<(u64, u64)>,
}

/// The result of a liveness check: the waiting states, and the lassos among them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Waiting {
    /// The number of states that wait for the goal.
    pub states: u64,
    /// The number of components that are dead ends or contain a fair cycle.
    pub traps: u64,
}

/// Explores a space, then looks for lassos.
pub fn lasso<S: Liveness>(space: &mut S, limits: &Limits) -> (Report, Waiting) {
    let mut graph = Graph::default();
    // Maps the fingerprint of a waiting state to its node in the graph.
    let mut node_ids = Table::default();
    let mut report = explore_with(
        space,
        limits,
        &mut |space: &S, state, fingerprint, steps| {
            if space.is_waiting(state) {
                node_ids.insert(fingerprint, graph.nodes.len() as u32);
                graph.add(space, state, steps);
            }
        },
    );

    let traps = graph.traps(&node_ids);
    // A violation of safety, or a limit that was reached, stays the result.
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
    /// Adds a waiting state and its steps.
    fn add<S: Liveness>(
        &mut self,
        space: &S,
        state: &S::State,
        steps: &[Step<S::State, S::Action>],
    ) {
        let first = self.steps.len() as u32;
        let mut enabled = 0;
        for step in steps {
            let kind = space.kind(step.action).map_or(0, |kind| 1 << kind);
            enabled |= kind;
            self.steps.push((step.print, kind));
        }
        self.nodes.push(Node {
            first,
            enabled,
            is_instant: space.is_instant(state),
            is_cut: space.is_cut(state),
        });
    }

    /// The steps from a node, each as in `Graph::steps`.
    fn steps_of(&self, node: u32) -> &[(u64, u64)] {
        let end = self.nodes.get(node as usize + 1);
        let end = end.map_or(self.steps.len(), |next| next.first as usize);
        &self.steps[self.nodes[node as usize].first as usize..end]
    }

    /// Counts the strongly connected components that violate liveness.
    fn traps(&self, node_ids: &Table) -> u64 {
        let mut tarjan = Tarjan {
            order: vec![0; self.nodes.len()],
            low_link: vec![0; self.nodes.len()],
            component: vec![0; self.nodes.len()],
            stack: Vec::new(),
            calls: Vec::new(),
            last_order: 0,
        };
        let mut components = 0;
        let mut traps = 0;
        for root in 0..self.nodes.len() as u32 {
            if tarjan.order[root as usize] == 0 {
                tarjan.enter(root);
            }
            // The depth-first search has an explicit stack, because paths can be very long.
            while let Some((node, step_index)) = tarjan.calls.pop() {
                if let Some((fingerprint, _)) = self.steps_of(node).get(step_index) {
                    tarjan.calls.push((node, step_index + 1));
                    match node_ids.get(*fingerprint) {
                        Some(to) if tarjan.order[to as usize] == 0 => tarjan.enter(to),
                        Some(to) => tarjan.follow_edge(node, to),
                        // The step leaves the waiting states.
                        None => {}
                    }
                } else if let Some(members) = tarjan.leave(node) {
                    components += 1;
                    for member in &members {
                        tarjan.component[*member as usize] = components;
                    }
                    traps += u64::from(self.is_trap(&members, &tarjan.component, node_ids));
                }
            }
        }
        traps
    }

    /// Whether a component violates liveness: it is a dead end, or a fair path can stay in it for
    /// ever.
    fn is_trap(&self, members: &[u32], component: &[u32], node_ids: &Table) -> bool {
        let id = component[members[0] as usize];
        // The fairness classes that are taken inside the component, and those that are enabled in
        // all of its states in which time passes.
        let mut taken = 0_u64;
        let mut always_enabled = u64::MAX;
        let mut has_cycle = false;
        let mut has_step = false;
        let mut time_passes = false;
        for member in members {
            let node = &self.nodes[*member as usize];
            if !node.is_instant {
                always_enabled &= node.enabled;
                time_passes = true;
            }
            // A step that the bounds pruned still means that the state is not a dead end.
            has_step |= node.is_cut;
            for (fingerprint, kind) in self.steps_of(*member) {
                has_step = true;
                let to = node_ids.get(*fingerprint);
                if to.is_some_and(|to| component[to as usize] == id) {
                    taken |= kind;
                    has_cycle = true;
                }
            }
        }

        // A cycle is fair if it takes every class that is always enabled. A cycle in which no time
        // passes is a violation too.
        if has_cycle {
            !time_passes || always_enabled & !taken == 0
        } else {
            !has_step
        }
    }
}

/// The state of Tarjan's depth-first search.
struct Tarjan {
    /// Each node's discovery index, or zero if it is unvisited.
    order: Vec<u32>,
    /// Each node's low-link value.
    low_link: Vec<u32>,
    /// Each node's component, numbered from 1, or zero while that is unknown.
    component: Vec<u32>,
    /// The visited nodes that are not in a component yet.
    stack: Vec<u32>,
    /// The call stack of the search: each entry is a node and the index of its next step to follow.
    calls: Vec<(u32, usize)>,
    /// The latest discovery index.
    last_order: u32,
}

impl Tarjan {
    /// Visits a node for the first time.
    fn enter(&mut self, node: u32) {
        self.last_order += 1;
        self.order[node as usize] = self.last_order;
        self.low_link[node as usize] = self.last_order;
        self.stack.push(node);
        self.calls.push((node, 0));
    }

    /// Handles an edge to a visited node.
    fn follow_edge(&mut self, from: u32, to: u32) {
        // An edge into a finished component cannot close a cycle.
        if self.component[to as usize] == 0 {
            let low_link = &mut self.low_link[from as usize];
            *low_link = (*low_link).min(self.order[to as usize]);
        }
    }

    /// Finishes a node, and returns its component if it is the root of one.
    fn leave(&mut self, node: u32) -> Option<Vec<u32>> {
        let index = node as usize;
        let low_link = self.low_link[index];
        if low_link == self.order[index] {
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
        /// The source, the target and the fairness class of each step.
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
