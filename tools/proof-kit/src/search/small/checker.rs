//! The invariant checker ([`Judge`]) as a part of a model's state.
//!
//! A checker remembers earlier events, so two states are equal only if their checkers are. Like the
//! states of nodes, each distinct checker state is stored once (*interned*) and known by its index,
//! and its transitions are cached. A checker state has one fingerprint for each permutation of the
//! symmetric nodes.

use clocks::Instant;

use super::{Action, CHECKER_CACHE_LEN, Small, State};
use crate::fingerprint::Print;
use crate::group::Event;
use crate::law::Judge;
use crate::process::Process;
use crate::search::space::mix;

impl<P: Process, J: Judge<P>> Small<P, J> {
    /// Interns a checker state, and returns its id.
    pub(super) fn checker_id(&mut self, checker: J) -> u32 {
        let before = self.checker_fingerprints.len();
        for permutation in &self.cache.permutations {
            let mut print = Print::new(Instant::ZERO, permutation);
            checker.print(&mut print);
            self.checker_fingerprints.push(print.end());
        }

        // The first permutation is the identity, and its fingerprint is the lookup key. If the
        // state is already interned, the fingerprints that were just added are dropped again.
        let key = self.checker_fingerprints[before];
        if let Some(id) = self.checker_ids.get(key) {
            self.checker_fingerprints.truncate(before);
            return id;
        }

        let id = self.checkers.len() as u32;
        self.checkers.push(checker);
        self.checker_ids.insert(key, id);
        id
    }

    /// Returns the id of the checker's state after it has seen a node's transition. In `state`, the
    /// node has already made the transition, and `before` is the id of its earlier host state.
    pub(super) fn next_checker(
        &mut self,
        state: &State,
        before: u32,
        action: Action,
        transition_index: u32,
    ) -> u32 {
        let key = u64::from(state.checker) << 32 | u64::from(transition_index);
        let slot = mix(key) as usize % CHECKER_CACHE_LEN;
        if self.checker_cache[slot].0 == key {
            return self.checker_cache[slot].1;
        }

        // The key omits the other nodes, so a result that may depend on them is not cached. Nor is
        // a violation, which must be recorded each time.
        let (checker, has_inspected_node) =
            self.run_checker(state, before, action, transition_index);
        if !has_inspected_node && self.court.breach.is_none() {
            self.checker_cache[slot] = (key, checker);
        }
        checker
    }

    /// Gives a copy of the checker the same events as a [`World`](crate::World) would. Returns the
    /// id of its new state, and whether it inspected a node.
    fn run_checker(
        &mut self,
        state: &State,
        before: u32,
        action: Action,
        transition_index: u32,
    ) -> (u32, bool) {
        let node = action.node();
        let cache = &self.cache;
        let mut checker = self.checkers[state.checker as usize].clone();
        let mut has_inspected_node = false;
        let mut observe = |state: &State, event: Event<'_, P>| {
            let group = cache.group(state);
            checker.look(&group, &event, &mut self.court);
            has_inspected_node |= group.has_inspected_node.get();
        };

        match action {
            Action::Ask(_, nth) => {
                // The checker sees a request before the node has handled it.
                let mut earlier = *state;
                earlier.hosts[node] = before;
                let request = &cache.requests[node][usize::from(nth)];
                observe(&earlier, Event::Asked(node, request));
            }
            Action::Crash(..) => observe(state, Event::Crashed(node)),
            Action::Start(..) => observe(state, Event::Started(node)),
            _ => {}
        }

        let transition = &cache.transitions[transition_index as usize];
        for fact in &transition.facts {
            observe(state, Event::Told(node, fact));
        }
        for id in &transition.sent {
            let (from, to, bytes) = &cache.packets[usize::from(*id)];
            observe(state, Event::Sent(*from, *to, bytes));
        }
        if !matches!(action, Action::Crash(..) | Action::Start(..)) {
            observe(state, Event::Served(node));
        }
        (self.checker_id(checker), has_inspected_node)
    }
}
