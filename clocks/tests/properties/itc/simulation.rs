//! A simulation of members that join, record events, communicate and leave. Each has the crate's
//! stamp, the model's stamp, and the set of events that it has seen.

use std::collections::BTreeSet;

use clocks::Causality;
use clocks::itc::{EventError, Events, Full, JoinError, ReceiveError, Stamp};
use proptest::prelude::*;

use super::model;
use crate::canonical::round_trip;

#[derive(Clone)]
struct Member<const LEAVES: usize> {
    stamp: Stamp<LEAVES>,
    model: model::Stamp,
    known: BTreeSet<usize>,
}

/// A snapshot of a member's history, as in a message or a version of some data.
#[derive(Clone)]
struct Snapshot<const LEAVES: usize> {
    events: Events<LEAVES>,
    model: model::Stamp,
    known: BTreeSet<usize>,
}

#[derive(Clone)]
struct Group<const LEAVES: usize> {
    members: Vec<Member<LEAVES>>,
    snapshots: Vec<Snapshot<LEAVES>>,
    happened: usize,
    refused: usize,
}

/// Indexes of members and snapshots are taken modulo their number.
#[derive(Clone, Copy, Debug)]
enum Step {
    Event(usize),
    Fork(usize),
    /// The second member leaves.
    Join(usize, usize),
    Receive(usize, usize),
}

impl<const LEAVES: usize> Group<LEAVES> {
    fn new() -> Self {
        let seed = Member {
            stamp: Stamp::seed(),
            model: model::Stamp::seed(),
            known: BTreeSet::new(),
        };
        let mut group = Self {
            members: vec![seed],
            snapshots: Vec::new(),
            happened: 0,
            refused: 0,
        };
        group.remember(0);
        group
    }

    fn remember(&mut self, at: usize) {
        let member = &self.members[at];
        let shown = format!(
            "Stamp {{ id: {}, events: Events({}) }}",
            member.model.id, member.model.events
        );
        assert_eq!(format!("{:?}", member.stamp), shown);
        self.snapshots.push(Snapshot {
            events: member.stamp.peek().clone(),
            model: member.model.peek(),
            known: member.known.clone(),
        });
    }

    /// Checks that the result really did not fit, and that the stamp is unchanged.
    fn refuse(&mut self, at: usize, before: &Stamp<LEAVES>, models: &[&model::Stamp]) {
        assert_eq!(&self.members[at].stamp, before);
        assert!(models.iter().any(|model| model.leaves() > LEAVES));
        self.refused += 1;
    }

    fn step(&mut self, step: Step) {
        let count = self.members.len();
        match step {
            Step::Event(at) => self.event(at % count),
            Step::Fork(at) => self.fork(at % count),
            Step::Join(at, other) if at % count != other % count => {
                self.join(at % count, other % count);
            }
            Step::Join(..) => {}
            Step::Receive(at, snapshot) => {
                self.receive(at % count, snapshot % self.snapshots.len())
            }
        }
    }

    fn event(&mut self, at: usize) {
        let member = &mut self.members[at];
        let before = member.stamp.clone();
        let model = member.model.clone().event();
        match member.stamp.event() {
            Ok(()) => {
                member.model = model;
                member.known.insert(self.happened);
                self.happened += 1;
                self.remember(at);
            }
            Err(error) => {
                assert_eq!(error, EventError::Full);
                self.refuse(at, &before, &[&model]);
            }
        }
    }

    fn fork(&mut self, at: usize) {
        let member = &mut self.members[at];
        let before = member.stamp.clone();
        let (model, other_model) = member.model.clone().fork();
        match member.stamp.fork() {
            Ok(stamp) => {
                member.model = model;
                let other = Member {
                    stamp,
                    model: other_model,
                    known: member.known.clone(),
                };
                self.members.push(other);
                self.remember(at);
                self.remember(self.members.len() - 1);
            }
            Err(Full) => self.refuse(at, &before, &[&model, &other_model]),
        }
    }

    fn join(&mut self, at: usize, other: usize) {
        let other = self.members[other].clone();
        let member = &mut self.members[at];
        let before = member.stamp.clone();
        let model = member.model.clone().join(other.model.clone());
        match member.stamp.take_over(other.stamp.clone()) {
            Ok(()) => {
                member.model = model;
                member.known.extend(&other.known);
                self.remember(at);
                self.members.retain(|member| member.stamp != other.stamp);
            }
            Err(refused) => {
                assert_eq!(refused.error, JoinError::Full);
                assert_eq!(refused.stamp, other.stamp);
                self.refuse(at, &before, &[&model]);
            }
        }
    }

    fn receive(&mut self, at: usize, snapshot: usize) {
        let message = self.snapshots[snapshot].clone();
        let member = &mut self.members[at];
        let before = member.stamp.clone();
        let joined = member.model.clone().join(message.model);
        let model = joined.clone().event();
        match member.stamp.receive(&message.events) {
            Ok(()) => {
                member.model = model;
                member.known.extend(&message.known);
                member.known.insert(self.happened);
                self.happened += 1;
                self.remember(at);
            }
            Err(error) => {
                assert_eq!(error, ReceiveError::Full);
                self.refuse(at, &before, &[&joined, &model]);
            }
        }
    }

    /// Checks that the ids of the members are disjoint and cover the whole interval.
    fn check_ids(&self) {
        let models = self.members.iter().map(|member| member.model.clone());
        let all = models.reduce(model::Stamp::join).unwrap();
        assert_eq!(all.id, model::Id::Leaf(true));
    }

    fn check_bytes(&self) {
        for member in &self.members {
            round_trip(&member.stamp);
        }
    }

    fn check_causality(&self) {
        for a in &self.snapshots {
            for b in &self.snapshots {
                let expected = Causality::from_news(
                    !a.known.is_subset(&b.known),
                    !b.known.is_subset(&a.known),
                );
                assert_eq!(a.events.causality(&b.events), expected);
                assert_eq!(a.events == b.events, expected == Causality::Equal);
                let below = matches!(expected, Causality::Equal | Causality::Before);
                assert_eq!(a.model.events.leq(&b.model.events), below);
            }
        }
    }
}

fn steps(len: usize) -> impl Strategy<Value = Vec<Step>> {
    let (at, other) = (0..1_000_usize, 0..1_000_usize);
    let step = prop_oneof![
        4 => at.clone().prop_map(Step::Event),
        2 => at.clone().prop_map(Step::Fork),
        1 => (at.clone(), other.clone()).prop_map(|(at, other)| Step::Join(at, other)),
        4 => (at, other).prop_map(|(at, snapshot)| Step::Receive(at, snapshot)),
    ];
    prop::collection::vec(step, 1..len)
}

fn run<const LEAVES: usize>(steps: &[Step]) -> Group<LEAVES> {
    let mut group = Group::new();
    for step in steps {
        group.step(*step);
    }
    group.check_ids();
    group.check_causality();
    group.check_bytes();
    group
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases!(256)))]

    #[test]
    fn order_of_stamps_is_order_of_known_events(steps in steps(60)) {
        prop_assert_eq!(run::<64>(&steps).refused, 0);
    }

    #[test]
    fn order_holds_when_capacity_runs_out(steps in steps(60)) {
        run::<1>(&steps);
        run::<2>(&steps);
        run::<5>(&steps);
    }
}

proptest! {
    #[test]
    fn join_is_a_semilattice(steps in steps(40), which: [prop::sample::Index; 3]) {
        let group = run::<64>(&steps);
        let [a, b, c] = which.map(|which| which.get(&group.snapshots).events.clone());
        let join = |a: &Events<64>, b: &Events<64>| {
            let mut joined = a.clone();
            joined.join(b).map(|()| joined)
        };
        let both = join(&a, &b).unwrap();
        prop_assert_eq!(&join(&a, &a).unwrap(), &a);
        prop_assert_eq!(&join(&b, &a).unwrap(), &both);
        prop_assert_eq!(join(&both, &c), join(&a, &join(&b, &c).unwrap()));
        // The join is the least upper bound.
        let knows = |a: &Events<64>, b| {
            matches!(a.causality(b), Causality::Equal | Causality::After)
        };
        prop_assert!(knows(&both, &a) && knows(&both, &b));
        prop_assert_eq!(knows(&c, &both), knows(&c, &a) && knows(&c, &b));
    }
}

/// Every sequence of steps among up to three members.
#[slow]
#[test]
fn every_short_history_is_ordered() {
    fn explore(group: &Group<8>, steps_left: usize) {
        if steps_left == 0 {
            group.check_ids();
            group.check_causality();
            return;
        }
        let members = 0..group.members.len();
        let mut steps: Vec<Step> = Vec::new();
        for at in members.clone() {
            steps.push(Step::Event(at));
            if members.len() < 3 {
                steps.push(Step::Fork(at));
            }
            steps.extend(
                members
                    .clone()
                    .filter(|other| *other != at)
                    .map(|other| Step::Join(at, other)),
            );
            steps.extend((0..group.snapshots.len()).map(|snapshot| Step::Receive(at, snapshot)));
        }
        for step in steps {
            let mut next = group.clone();
            next.step(step);
            explore(&next, steps_left - 1);
        }
    }
    explore(&Group::new(), 5);
}
