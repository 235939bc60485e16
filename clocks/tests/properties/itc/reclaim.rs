//! Reclaiming the ids of dead members from saved copies of their stamps.

use std::collections::BTreeSet;

use clocks::Causality;
use clocks::itc::{Events, Stamp};
use proptest::prelude::*;

#[derive(Clone)]
struct Member {
    number: usize,
    stamp: Stamp<64>,
    known: BTreeSet<usize>,
    /// The parent's copy of the forked stamp, for as long as it still has the member's id.
    copy: Option<Stamp<64>>,
}

struct Message {
    from: usize,
    events: Events<64>,
    known: BTreeSet<usize>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Fork(usize),
    Send(usize),
    Receive(usize, usize),
    /// The second member dies, and the first reclaims its id.
    Reclaim(usize, usize),
}

impl Member {
    fn count(&mut self, happened: &mut usize) {
        self.known.insert(*happened);
        *happened += 1;
    }

    fn receive(&mut self, events: &Events<64>, known: &BTreeSet<usize>, happened: &mut usize) {
        self.stamp.receive(events).expect("the ids are disjoint");
        self.known.extend(known);
        self.count(happened);
    }
}

/// Reclaims an id as documented: the dead member's messages in flight are lost, and its successor
/// first receives from all other members.
fn reclaim(members: &mut Vec<Member>, at: usize, dead: usize, happened: &mut usize) {
    let Some(copy) = members[dead].copy.clone() else {
        return;
    };
    let mut successor = members[at].clone();
    for (index, other) in members.iter().enumerate() {
        if index != at && index != dead {
            successor.receive(other.stamp.peek(), &other.known, happened);
        }
    }
    successor
        .stamp
        .take_over(copy)
        .expect("the ids are disjoint");
    successor.copy = None;
    members[at] = successor;
    members.remove(dead);
}

fn check(members: &[Member], messages: &[Message]) -> Result<(), TestCaseError> {
    let living = members
        .iter()
        .map(|member| (member.stamp.peek(), &member.known));
    let sent = messages
        .iter()
        .map(|message| (&message.events, &message.known));
    let all: Vec<_> = living.chain(sent).collect();
    for (a, known_to_a) in &all {
        for (b, known_to_b) in &all {
            let expected = Causality::from_news(
                !known_to_a.is_subset(known_to_b),
                !known_to_b.is_subset(known_to_a),
            );
            prop_assert_eq!(a.causality(b), expected);
        }
    }
    Ok(())
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let (at, other) = (0..1_000_usize, 0..1_000_usize);
    let step = prop_oneof![
        2 => at.clone().prop_map(Step::Fork),
        4 => at.clone().prop_map(Step::Send),
        4 => (at.clone(), other.clone()).prop_map(|(at, other)| Step::Receive(at, other)),
        1 => (at, other).prop_map(|(at, other)| Step::Reclaim(at, other)),
    ];
    prop::collection::vec(step, 1..40)
}

proptest! {
    #[test]
    fn reclaiming_as_documented_preserves_the_order(steps in steps()) {
        let seed = Member { number: 0, stamp: Stamp::seed(), known: BTreeSet::new(), copy: None };
        let (mut members, mut messages) = (vec![seed], Vec::<Message>::new());
        let (mut numbers, mut happened) = (1.., 0);
        for step in steps {
            let count = members.len();
            match step {
                Step::Fork(at) if count < 4 => {
                    let parent = &mut members[at % count];
                    let stamp = parent.stamp.fork().unwrap();
                    parent.copy = None;
                    let (number, copy) = (numbers.next().unwrap(), Some(stamp.clone()));
                    let child = Member { number, stamp, copy, ..parent.clone() };
                    members.push(child);
                }
                Step::Send(at) => {
                    let member = &mut members[at % count];
                    let events = member.stamp.send().unwrap().clone();
                    member.count(&mut happened);
                    messages.push(Message { from: member.number, events, known: member.known.clone() });
                }
                Step::Receive(at, message) if !messages.is_empty() => {
                    let message = &messages[message % messages.len()];
                    members[at % count].receive(&message.events, &message.known, &mut happened);
                }
                Step::Reclaim(at, dead) if at % count != dead % count => {
                    let number = members[dead % count].number;
                    reclaim(&mut members, at % count, dead % count, &mut happened);
                    if members.len() < count {
                        messages.retain(|message| message.from != number);
                    }
                }
                Step::Fork(_) | Step::Receive(..) | Step::Reclaim(..) => {}
            }
            check(&members, &messages)?;
        }
    }
}
