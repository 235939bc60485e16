//! Interval tree clocks, checked against sets of events and a recursive model of the paper.

mod bytes;
mod model;
mod pitfalls;
mod reclaim;
mod simulation;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use clocks::itc::{Events, Stamp};
use proptest::prelude::*;

use crate::history::{Kind, histories};

proptest! {
    /// With fixed membership they agree with vector clocks. The module `simulation` covers churn.
    #[test]
    fn stamps_are_related_as_their_events_are(history in histories(5, 40)) {
        let mut members = vec![Stamp::<8>::seed()];
        while members.len() < history.processes {
            let parent = members.len() / 2;
            let child = members[parent].fork().unwrap();
            members.push(child);
        }
        let mut stamps: Vec<Events<8>> = Vec::new();
        for event in &history.events {
            let member = &mut members[event.process];
            match event.kind {
                Kind::Local | Kind::Send { .. } => member.event().unwrap(),
                Kind::Receive { sent } => member.receive(&stamps[sent]).unwrap(),
            }
            stamps.push(member.peek().clone());
        }
        for (a, b) in history.pairs() {
            prop_assert_eq!(stamps[a].causality(&stamps[b]), history.causality(a, b));
        }
    }
}

/// The example with which the paper introduces the operations.
#[test]
fn example_of_the_paper() {
    let shown = |stamp: &Stamp<8>| {
        format!("{stamp:?}")
            .replace("true", "1")
            .replace("false", "0")
    };
    let is = |id, events| format!("Stamp {{ id: {id}, events: Events({events}) }}");

    let mut a = Stamp::<8>::seed();
    assert_eq!(shown(&a), is("1", "0"));
    let mut b = a.fork().unwrap();
    assert_eq!(shown(&a), is("(1, 0)", "0"));
    assert_eq!(shown(&b), is("(0, 1)", "0"));
    a.event().unwrap();
    b.event().unwrap();
    assert_eq!(shown(&a), is("(1, 0)", "(1, 0)"));
    assert_eq!(shown(&b), is("(0, 1)", "(0, 1)"));
    let mut c = a.fork().unwrap();
    a.event().unwrap();
    b.event().unwrap();
    assert_eq!(shown(&a), is("((1, 0), 0)", "((2, 1), 0)"));
    assert_eq!(shown(&b), is("(0, 1)", "(0, 2)"));
    assert_eq!(shown(&c), is("((0, 1), 0)", "(1, 0)"));
    c.take_over(b).unwrap();
    assert_eq!(shown(&c), is("((0, 1), 1)", "(1, 2)"));
    let d = c.fork().unwrap();
    assert_eq!(shown(&c), is("((0, 1), 0)", "(1, 2)"));
    assert_eq!(shown(&d), is("(0, 1)", "(1, 2)"));
    a.take_over(c).unwrap();
    assert_eq!(shown(&a), is("(1, 0)", "((2, 1), 2)"));
    a.event().unwrap();
    assert_eq!(shown(&a), is("(1, 0)", "2"));
}

#[test]
fn joined_events_have_seen_both_sides_and_hash_by_content() {
    let mut left = Stamp::<8>::seed();
    let mut right = left.fork().unwrap();
    let mut joined = Events::default();
    joined.join(left.send().unwrap()).unwrap();
    joined.join(right.send().unwrap()).unwrap();
    let mut whole = Stamp::<8>::seed();
    assert_eq!(&joined, whole.send().unwrap());

    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    assert_eq!(hasher.hash_one(&joined), hasher.hash_one(whole.peek()));
    assert_ne!(hasher.hash_one(left.peek()), hasher.hash_one(right.peek()));
}
