use std::collections::BTreeSet;

use clocks::version::{EventError, Full, Siblings, VersionVector};
use clocks::{Canonical, Causality, DecodeError};
use proptest::prelude::*;

use super::dot;
use super::history::{Change, History, Step, pick, steps};
use crate::canonical::{check_decoding, round_trip};

const REPLICAS: usize = 3;

/// Two current values per replica, so that the limit is reached often.
type Set = Siblings<u8, u8, REPLICAS, { 2 * REPLICAS }>;
type Context = VersionVector<u8, REPLICAS>;

/// Replicas, clients and a network, each with both the implementation and the model.
#[derive(Clone, Default)]
struct Cluster {
    replicas: [(Set, History); REPLICAS],
    contexts: Vec<(Context, BTreeSet<Change>)>,
    sent: Vec<(Set, History)>,
}

impl Cluster {
    fn step(&mut self, at: usize, step: Step) {
        let id = u8::try_from(at).unwrap();
        let (set, history) = &mut self.replicas[at];
        match step {
            Step::Read => self.contexts.push((set.context().clone(), history.seen())),
            Step::Write(context, value) => {
                let (context, saw) = pick(&self.contexts, context);
                write(set, history, (&context, &saw), id, value);
            }
            Step::WriteBlind(value) => {
                write(set, history, (&Context::new(), &BTreeSet::new()), id, value);
            }
            Step::Discard(context) => {
                let (context, saw) = pick(&self.contexts, context);
                assert_eq!(set.discard(&context), Ok(()));
                history.discard(&saw);
            }
            Step::Reconcile => {
                set.reconcile(Ord::cmp);
                history.reconcile();
            }
            Step::Send => self.sent.push((set.clone(), history.clone())),
            Step::Receive(message) => {
                let (other, other_history) = pick(&self.sent, message);
                assert_eq!(set.sync(&other), Ok(()));
                history.sync(&other_history);
            }
        }
        agrees(set, history);
    }

    /// The sets of all replicas and messages.
    fn sets(&self) -> Vec<Set> {
        let all = self.replicas.iter().chain(&self.sent);
        all.map(|(set, _)| set.clone()).collect()
    }
}

/// Checks that a write fails, and changes nothing, exactly if its replica would have too many
/// values.
fn write(
    set: &mut Set,
    history: &mut History,
    (context, saw): (&Context, &BTreeSet<Change>),
    id: u8,
    value: u8,
) {
    let current = history.current();
    let stay = current
        .keys()
        .filter(|change| change.0 == id && !saw.contains(change));
    let before = set.clone();
    if stay.count() < 2 {
        let (owner, counter) = history.write(saw, id, value);
        assert_eq!(set.event(context, id, value), Ok(dot(owner, counter)));
    } else {
        let refused = Err(EventError::TooManySiblings(value));
        assert_eq!(set.event(context, id, value), refused);
        assert_eq!(*set, before);
    }
}

/// Checks that the values, their dots and the context match the causal history.
fn agrees(set: &Set, history: &History) {
    let current = history.current();
    let expected = current
        .iter()
        .map(|((id, counter), value)| (dot(*id, *counter), value));
    assert!(set.iter().eq(expected), "{set:?} is not {current:?}");
    let seen = set.context().iter();
    let seen = seen.flat_map(|(id, last)| (1..=last).map(move |counter| (id, counter)));
    assert_eq!(seen.collect::<BTreeSet<_>>(), history.seen());
}

proptest! {
    #[test]
    fn values_are_those_of_the_causal_history(steps in steps(REPLICAS, 40, false)) {
        let mut cluster = Cluster::default();
        for (at, step) in steps {
            cluster.step(at, step);
        }
        for (set, _) in &cluster.replicas {
            round_trip(set);
        }
    }

    #[test]
    fn sync_is_a_semilattice_and_causality_its_order(steps in steps(REPLICAS, 20, false)) {
        let mut cluster = Cluster::default();
        for (at, step) in steps {
            cluster.step(at, step);
        }
        let joined = |a: &Set, b: &Set| {
            let mut joined = a.clone();
            joined.sync(b).expect("three replicas fit");
            joined
        };
        let sets = cluster.sets();
        for a in &sets {
            prop_assert_eq!(&joined(a, a), a);
            for b in &sets {
                let ab = joined(a, b);
                prop_assert_eq!(&ab, &joined(b, a));
                prop_assert_eq!(a.causality(b), Causality::from_news(ab != *b, ab != *a));
                for c in &sets {
                    prop_assert_eq!(joined(&ab, c), joined(a, &joined(b, c)));
                }
            }
        }
    }

    #[test]
    fn any_bytes_are_a_set_or_refused(bytes in prop::collection::vec(0..4_u8, 0..80)) {
        check_decoding::<Siblings<u8, u8, 2, 4>>(&bytes);
    }
}

/// All runs of six steps with two replicas and a client that remembers its last read.
#[slow]
#[test]
fn every_short_run_of_two_replicas_agrees() {
    fn explore(cluster: &Cluster, steps_left: u8) {
        let Some(steps_left) = steps_left.checked_sub(1) else {
            return;
        };
        for at in 0..2 {
            let last = cluster.contexts.len().saturating_sub(1);
            for step in [Step::Read, Step::Write(last, 0), Step::WriteBlind(1)] {
                let mut next = cluster.clone();
                next.step(at, step);
                explore(&next, steps_left);
            }
            let mut next = cluster.clone();
            next.step(1 - at, Step::Send);
            next.step(at, Step::Receive(next.sent.len() - 1));
            explore(&next, steps_left);
        }
    }
    explore(&Cluster::default(), 6);
}

/// Sets within the per-replica limit can always be merged: here 3 replicas with 2 values each.
#[test]
fn full_sets_always_have_room_for_each_other() {
    let mut sets = [0, 1, 2].map(|id| {
        let mut set = Set::new();
        for value in 0..2 {
            set.event(&Context::new(), id, value).unwrap();
        }
        let refused = set.event(&Context::new(), id, 9);
        assert_eq!(refused, Err(EventError::TooManySiblings(9)));
        set
    });
    let [first, others @ ..] = &mut sets;
    for other in others {
        assert_eq!(first.sync(other), Ok(()));
    }
    assert!(first.values().eq(&[0, 1, 0, 1, 0, 1]));
}

#[test]
fn one_replica_too_many_is_refused_and_nothing_changes() {
    let [mut ours, theirs, mut fourth] = [0, 1, 2].map(|id| {
        let mut set = Siblings::<u8, u8, 2, 2>::new();
        set.event(&VersionVector::new(), id, id).unwrap();
        set
    });
    ours.sync(&theirs).unwrap();
    let before = ours.clone();
    assert_eq!(ours.sync(&fourth), Err(Full));
    assert_eq!(ours.discard(fourth.context()), Err(Full));
    let read = ours.context().clone();
    assert_eq!(ours.event(&read, 2, 7), Err(EventError::NoPlace(7)));
    assert_eq!(
        ours.event(fourth.context(), 0, 7),
        Err(EventError::NoPlace(7))
    );
    assert_eq!(ours, before);

    // A larger type decodes both sets.
    let larger = |set| Siblings::<u8, u8, 4, 4>::from_bytes(&round_trip(set)).unwrap();
    let mut together = larger(&ours);
    assert_eq!(together.sync(&larger(&fourth)), Ok(()));
    assert!(together.values().eq(&[0, 1, 2]));
    fourth.reconcile(Ord::cmp);
    assert!(fourth.values().eq(&[2]));
}

#[test]
fn used_up_counter_is_refused_and_nothing_changes() {
    let mut claimed = Context::new();
    claimed.advance(dot(0, u64::MAX)).unwrap();
    let mut set = Set::new();
    assert_eq!(set.event(&claimed, 0, 7), Err(EventError::Exhausted(7)));
    assert_eq!(set, Set::new());
    assert!(set.event(&claimed, 1, 7).is_ok());
}

/// If reconciling were a write, replicas would keep creating new conflicts.
#[test]
fn replicas_that_reconcile_agree_without_new_conflicts() {
    let [mut left, mut right] = [0, 1].map(|id| {
        let mut set = Set::new();
        set.event(&Context::new(), id, 3).unwrap();
        set.event(&Context::new(), id, id).unwrap();
        set
    });
    left.reconcile(Ord::cmp);
    right.reconcile(Ord::cmp);
    let sent = left.clone();
    left.sync(&right).unwrap();
    right.sync(&sent).unwrap();
    for set in [&mut left, &mut right] {
        assert_eq!(set.values().len(), 2);
        set.reconcile(Ord::cmp);
        assert!(set.iter().eq([(dot(1, 1), &3)]));
    }
    assert_eq!(left, right);
}

/// Each replica reports the value that the other one kept as replaced.
#[test]
fn replicas_that_choose_differently_lose_both_values() {
    let mut left = Set::new();
    left.event(&Context::new(), 0, 1).unwrap();
    left.event(&Context::new(), 0, 2).unwrap();
    let mut right = left.clone();
    left.reconcile(|a, b| a.cmp(b));
    right.reconcile(|a, b| b.cmp(a));
    left.sync(&right).unwrap();
    assert_eq!(left.values().len(), 0);
}

/// A larger type has more replica slots, but may allow fewer values per replica.
#[test]
fn larger_set_reads_a_smaller_one_if_each_replica_may_write_as_much() {
    let mut set = Siblings::<u8, u8, 2, 4>::new();
    set.event(&VersionVector::new(), 1, 7).unwrap();
    set.event(&VersionVector::new(), 1, 8).unwrap();
    let bytes = round_trip(&set);
    let narrow = Siblings::<u8, u8, 4, 4>::from_bytes(&bytes);
    assert_eq!(narrow, Err(DecodeError::Capacity));
    assert!(Siblings::<u8, u8, 4, 8>::from_bytes(&bytes).is_ok());
}

/// Both replicas held the same data before it had dots.
#[test]
fn migrated_copies_count_as_one_value() {
    let [mut left, right] = [(); 2].map(|()| {
        let mut set = Set::new();
        set.event(&Context::new(), 9, 5).unwrap();
        set
    });
    left.sync(&right).unwrap();
    assert!(left.values().eq(&[5]));
}

#[test]
fn set_has_golden_bytes() {
    let mut set = Siblings::<u8, u8, 2, 4>::new();
    set.event(&VersionVector::new(), 1, 0xaa).unwrap();
    let read = set.context().clone();
    set.event(&VersionVector::new(), 1, 0xbb).unwrap();
    set.event(&read, 2, 0xcc).unwrap();
    let entries = [
        [0, 2, 1, 0, 0, 0, 0, 0, 0, 0, 2].as_slice(), // two replicas: 1 with 2 changes,
        &[2, 0, 0, 0, 0, 0, 0, 0, 1],                 // 2 with one
    ];
    let values = [
        [0, 2, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0xbb].as_slice(), // two values
        &[2, 0, 0, 0, 0, 0, 0, 0, 1, 0xcc],
    ];
    assert_eq!(
        round_trip(&set),
        [entries.concat(), values.concat()].concat()
    );
}

/// The parts are valid individually, but inconsistent with each other.
#[test]
fn bytes_of_impossible_sets_are_refused() {
    let read = |seen: &[u8], values: &[&[u8]]| {
        let mut bytes = vec![0, 1, 1, 0, 0, 0, 0, 0, 0, 0];
        bytes.extend_from_slice(seen);
        bytes.extend_from_slice(&[0, u8::try_from(values.len()).unwrap()]);
        for value in values {
            bytes.extend_from_slice(&[1, 0, 0, 0, 0, 0, 0, 0]);
            bytes.extend_from_slice(value);
        }
        Siblings::<u8, u8, 2, 4>::from_bytes(&bytes).map(|set| set.values().len())
    };
    assert_eq!(read(&[3], &[&[1, 7], &[3, 7]]), Ok(2));
    let broken = Err(DecodeError::NotCanonical);
    assert_eq!(read(&[3], &[&[4, 7]]), broken, "a dot outside the context");
    assert_eq!(read(&[3], &[&[3, 7], &[1, 7]]), broken, "out of order");
    assert_eq!(read(&[3], &[&[3, 7], &[3, 7]]), broken, "twice");
    let too_many = Err(DecodeError::Capacity);
    assert_eq!(read(&[3], &[&[1, 7], &[2, 7], &[3, 7]]), too_many);
}

#[test]
fn size_is_as_documented() {
    // 3 entries of 16 bytes, 12 values of 8 with dots of 16, and a length for each list.
    assert_eq!(
        size_of::<Siblings<u64, u64, 3, 12>>(),
        3 * 16 + 8 + 12 * 24 + 8
    );
}
