//! Validates the reductions against every state of spaces that are fully explored without them.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::group::{Action, FRAMES_MAX, NONE, RaftSpace, State};
use super::injected::Sabotage;
use super::profile::{Profile, Reduction};
use super::step::Input;
use crate::search::space::{Space, Step};

/// A state space explored without reductions, beside its reduced form.
struct Both {
    space: RaftSpace,
    reduction: Reduction,
}

impl Both {
    fn new(profile: Profile) -> Self {
        Both {
            space: RaftSpace::new(profile, Sabotage::None, 3),
            reduction: profile.reduction,
        }
    }

    fn reduce(&mut self, is_reduced: bool) {
        let reduction = if is_reduced {
            self.reduction
        } else {
            Reduction::None
        };
        self.space.nodes.profile.reduction = reduction;
    }

    fn steps(&mut self, state: &State, is_reduced: bool) -> Vec<Step<State, Action>> {
        self.reduce(is_reduced);
        let mut steps = Vec::new();
        self.space.expand(state, &mut steps);
        steps
    }

    fn dead(&mut self, state: &State) -> Vec<u32> {
        self.reduce(true);
        let frames = state.frames.into_iter();
        let dead = frames.filter(|frame| *frame != NONE && self.space.is_dead(state, *frame));
        dead.collect()
    }

    /// The state as it would be kept, and its fingerprint.
    fn reduced(&mut self, state: &State) -> (State, u64) {
        let dead = self.dead(state);
        let mut kept = *state;
        kept.past = self.space.forget(state);
        kept.frames = [NONE; FRAMES_MAX];
        let frames = state.frames.iter().filter(|frame| !dead.contains(frame));
        for (to, from) in kept.frames.iter_mut().zip(frames) {
            *to = *from;
        }
        let print = self.space.fingerprint(&kept);
        (kept, print)
    }

    /// The fingerprint of everything but the frames, unless urgent frames are in flight.
    fn situation(&mut self, state: &State) -> Option<u64> {
        let phase = self.space.phase(state);
        let frames = state.frames.iter().filter(|frame| **frame != NONE);
        let mut urgent = frames.filter(|frame| self.space.is_urgent(**frame, phase));
        if urgent.next().is_some() {
            return None;
        }
        let mut bare = *state;
        bare.frames = [NONE; FRAMES_MAX];
        Some(self.reduced(&bare).1)
    }

    /// Describes a state's frames in flight, and those of its steps that the other state lacks.
    fn tell(&mut self, state: &State, others: &BTreeSet<u64>) {
        let (kept, print) = self.reduced(state);
        println!(
            "{kept:?} {print:x}, past {:?}",
            self.space.pasts.get(kept.past)
        );
        for frame in kept.frames.into_iter().filter(|frame| *frame != NONE) {
            let place = self.space.nodes.frames.get(frame).to;
            let input = Input::Deliver(frame);
            println!(
                "  in flight: {}",
                self.space.describe(&kept, Action { place, input })
            );
        }
        for node in &kept.nodes[..self.space.count] {
            let machine = &self.space.nodes.locals.get(*node).machine;
            println!(
                "  {:?} {:?} leader {:?}",
                machine.role(),
                machine.hard_state(),
                machine.leader()
            );
        }
        for step in self.steps(&kept, true) {
            let words = self.space.describe(&kept, step.action);
            let is_common = others.contains(&step.print) || step.print == print;
            println!(
                "  {} {:x} {words} {:?}",
                if is_common { ' ' } else { '!' },
                step.print,
                step.state
            );
        }
    }

    /// All states, in the order in which they are met.
    fn states(&mut self, is_reduced: bool) -> Vec<State> {
        self.reduce(is_reduced);
        let initial = self.space.initial();
        let mut seen = HashSet::from([self.space.fingerprint(&initial)]);
        let (mut all, mut at) = (vec![initial], 0);
        while let Some(state) = all.get(at).copied() {
            at += 1;
            for step in self.steps(&state, is_reduced) {
                assert_eq!(step.broken, None);
                if seen.insert(step.print) {
                    all.push(step.state);
                }
            }
        }
        all
    }
}

/// Checks that merged states have the same successors, that frames considered dead never have an
/// effect, and that the same situations are reached with and without the reductions.
///
/// Returns the number of states without and with the reductions. The profile must be small enough
/// to explore fully.
///
/// # Panics
///
/// If one of these does not hold.
pub fn audit(profile: Profile) -> (usize, usize) {
    let mut both = Both::new(profile);
    let plain = both.states(false);
    let mut ways: HashMap<u64, (State, BTreeSet<u64>)> = HashMap::new();
    let mut situations = BTreeSet::new();
    for state in &plain {
        let (kept, print) = both.reduced(state);
        let steps = both.steps(&kept, true);
        // A step that leads nowhere is none.
        let prints = steps.iter().map(|step| step.print);
        let prints: BTreeSet<u64> = prints.filter(|to| *to != print).collect();
        let (first, known) = ways.entry(print).or_insert((*state, prints.clone()));
        if *known != prints {
            let first = *first;
            both.tell(&first, &prints);
            both.tell(state, &known.clone());
            panic!("two merged states have different successors");
        }
        let dead = both.dead(state);
        for frame in &dead {
            let to = usize::from(both.space.nodes.frames.get(*frame).to);
            let step = both
                .space
                .nodes
                .step(state.nodes[to], Input::Deliver(*frame));
            assert!(both.space.nodes.outcome(step).is_idle);
        }
        for step in both.steps(state, false) {
            let later = both.dead(&step.state);
            let frames = step.state.frames;
            let mut stayed = dead.iter().filter(|frame| frames.contains(frame));
            assert!(stayed.all(|frame| later.contains(frame)));
        }
        situations.extend(both.situation(state));
    }
    let reduced = both.states(true);
    let met = reduced.iter().filter_map(|state| both.situation(state));
    assert_eq!(met.collect::<BTreeSet<u64>>(), situations);
    assert!(reduced.iter().all(|state| {
        let print = both.reduced(state).1;
        ways.contains_key(&print)
    }));
    (plain.len(), reduced.len())
}
