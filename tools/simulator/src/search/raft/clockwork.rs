//! Discrete clocks with drift, for checking leases.
//!
//! A lease is safe if no other node can lead before it expires, `[Ongaro14 §6.4.1]`. That relates
//! different clocks, so this mode has a global time. Each clock starts out 20 % slow or fast, the
//! declared maximum drift. At any point one unit of time may pass for all nodes, and frames and
//! writes may take any number of units, including none. A node whose deadline has passed may wake
//! now or later.
//!
//! A node's canonical form holds times relative to the present, which keeps the state space finite.
//! The settings make every randomised election timeout expire between the same two units, at either
//! rate.

use clocks::{Duration, Instant};
use quorum::NodeId;

use super::ghost::Counter;
use super::group::{Action, NONE, RaftSpace, State};
use super::injected::Sabotage;
use super::names::NODES_MAX;
use super::node::View;
use super::pace::Pace;
use super::profile::Time;
use super::step::{Acting, Input};
use crate::model;
use crate::search::space::{Space, Step};

/// How far a slow and a fast clock advance in one unit of time.
const SLOW: Duration = Duration::from_millis(800);
const FAST: Duration = Duration::from_millis(1200);

/// Slower than declared.
const SLOWER: Duration = Duration::from_millis(600);

/// Settings of nodes with such clocks.
pub(super) const PACE: Pace = Pace {
    // Three units on a slow clock, two on a fast one.
    heartbeat: Duration::from_millis(2400),
    // Over after seven units on a slow clock and after five on a fast one.
    election_min: Duration::from_millis(4900),
    election_max: Duration::from_millis(5513),
    long: Duration::from_millis(5513),
    // Over after five units on a slow clock and after three on a fast one.
    drift: Some(200_000),
};

/// An id that belongs to no node.
const NOBODY: NodeId = NodeId::new(99);

impl RaftSpace {
    /// Adds a step for every assignment of clock rates. Returns whether that must happen next.
    pub(super) fn wind(&mut self, state: &State, steps: &mut Vec<Step<State, Action>>) -> bool {
        let past = self.pasts.get(state.past);
        if !self.nodes.profile.has_clocks() || past.fast.is_some() {
            return false;
        }
        for fast in 0..1_u8 << self.count {
            let mut past = self.pasts.get(state.past).clone();
            past.fast = Some(fast);
            let after = State {
                past: self.pasts.intern(past, self.term, &self.nodes.prefixes),
                ..*state
            };
            let input = Input::Wind(fast);
            steps.push(self.whole(Action { place: 0, input }, after));
        }
        true
    }

    /// One unit of time passes on all clocks.
    pub(super) fn tick(&mut self, state: &State, steps: &mut Vec<Step<State, Action>>) {
        let past = self.pasts.get(state.past);
        let (counts, units_max) = (past.counts, self.nodes.profile.units);
        let Some(fast) = past.fast else {
            return;
        };
        if counts[Counter::Unit as usize] >= units_max {
            return;
        }
        let is_punctual = self.nodes.profile.time == Time::Clocks;
        if is_punctual && state.nodes[..self.count].iter().any(|id| self.is_late(*id)) {
            return;
        }
        let mut after = *state;
        for (place, local) in after.nodes.iter_mut().enumerate() {
            if *local == NONE {
                continue;
            }
            let step = self.nodes.step(*local, Input::Pass(fast & 1 << place != 0));
            let outcome = self.nodes.outcome(step);
            if outcome.broken.is_some() {
                let broken = outcome.broken;
                let input = Input::Pass(true);
                let action = Action { place: 0, input };
                let step = self.whole(action, *state);
                return steps.push(Step { broken, ..step });
            }
            *local = outcome.local;
        }
        if after != *state {
            let mut past = self.pasts.get(state.past).clone();
            past.counts[Counter::Unit as usize] += 1;
            after.past = self.pasts.intern(past, self.term, &self.nodes.prefixes);
            let input = Input::Pass(true);
            steps.push(self.whole(Action { place: 0, input }, after));
        }
    }

    /// Whether a node has a reason to wake. If the profile has no retries, a node that is
    /// requesting votes keeps waiting.
    pub(super) fn looks(&self, view: &View) -> bool {
        view.is_due && (self.nodes.profile.asks_again() || !view.is_asking)
    }

    /// Whether a node that does not lead has something to do now. A timer that is moved later may
    /// be early, and then there is nothing.
    fn is_late(&mut self, id: u32) -> bool {
        let view = self.nodes.locals.view(id);
        if view.is_leader || !self.looks(view) {
            return false;
        }
        let look = self.nodes.step(id, Input::Look);
        !self.nodes.outcome(look).is_idle
    }

    /// A step of no single node.
    fn whole(&self, action: Action, after: State) -> Step<State, Action> {
        Step {
            action,
            state: after,
            print: self.fingerprint(&after),
            broken: None,
        }
    }
}

impl Acting<'_> {
    /// Time passes and nothing happens: the machine only sees the clock.
    pub(super) fn see(&mut self, now: Instant) {
        self.local.now = now;
        let done = self.local.machine.handle_unreachable(now, NOBODY);
        self.note(done);
        self.stepped(&model::Input::Unreachable);
    }

    pub(super) fn pass_unit(&mut self, is_fast: bool) {
        let is_slower = self.nodes.sabotage == Sabotage::ClocksSlower;
        let unit = match is_fast {
            true => FAST,
            false if is_slower => SLOWER,
            false => SLOW,
        };
        self.see(self.local.now.saturating_add(unit));
    }

    pub(super) fn campaign(&mut self) {
        let done = self.local.machine.campaign(self.local.now);
        self.note(done);
        self.stepped(&model::Input::Campaign);
    }
}

/// The set of fast clocks under a permutation of the nodes.
pub(super) fn renamed(fast: Option<u8>, renaming: &[u8; NODES_MAX]) -> u64 {
    let Some(fast) = fast else { return 0 };
    let places = renaming.iter().enumerate();
    let fast = places.filter(|(place, _)| fast & 1 << place != 0);
    1 + fast.map(|(_, to)| 1 << to).sum::<u64>()
}
