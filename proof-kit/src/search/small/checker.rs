//! The invariant checker as a part of a model's state. Its states are interned and its transitions
//! are cached, like those of the nodes.

use clocks::Instant;

use super::{Action, CHECKER_CACHE_LEN, Small, State};
use crate::fingerprint::Print;
use crate::group::Event;
use crate::law::Judge;
use crate::process::Process;
use crate::search::space::mix;

impl<P: Process, J: Judge<P>> Small<P, J> {
    /// Interns a checker state, and returns its id.
    pub(super) fn judge_id(&mut self, judge: J) -> u32 {
        let before = self.judge_prints.len();
        for permutation in &self.cache.permutations {
            let mut print = Print::new(Instant::ZERO, permutation);
            judge.print(&mut print);
            self.judge_prints.push(print.end());
        }

        // The fingerprint under the identity is the key. A known state needs no second set.
        let key = self.judge_prints[before];
        if let Some(id) = self.judge_ids.get(key) {
            self.judge_prints.truncate(before);
            return id;
        }

        let id = self.judges.len() as u32;
        self.judges.push(judge);
        self.judge_ids.insert(key, id);
        id
    }

    /// The checker's state after the transition `index` of the host state `before`.
    pub(super) fn next_checker(
        &mut self,
        state: &State,
        before: u32,
        action: Action,
        index: u32,
    ) -> u32 {
        let key = u64::from(state.judge) << 32 | u64::from(index);
        let slot = mix(key) as usize % CHECKER_CACHE_LEN;
        if self.checker_cache[slot].0 == key {
            return self.checker_cache[slot].1;
        }

        // The key omits the other nodes, so a result that may depend on them is not cached. Nor is
        // a violation, which must be recorded each time.
        let (judge, has_looked) = self.run_checker(state, before, action, index);
        if !has_looked && self.court.breach.is_none() {
            self.checker_cache[slot] = (key, judge);
        }
        judge
    }

    /// Gives the checker the same events as a [`World`](crate::World) would. Returns its new state,
    /// and whether it inspected a node.
    fn run_checker(
        &mut self,
        state: &State,
        before: u32,
        action: Action,
        index: u32,
    ) -> (u32, bool) {
        let node = action.node();
        let cache = &self.cache;
        let mut judge = self.judges[state.judge as usize].clone();
        let mut has_looked = false;
        let mut observe = |state: &State, event: Event<'_, P>| {
            let group = cache.group(state);
            judge.look(&group, &event, &mut self.court);
            has_looked |= group.has_looked.get();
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

        let transition = &cache.transitions[index as usize];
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
        (self.judge_id(judge), has_looked)
    }
}
