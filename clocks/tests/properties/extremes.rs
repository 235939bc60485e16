//! Clocks of one process and of very many, on a test's default stack. The work is counted in
//! comparisons of identifiers.

use std::num::NonZeroU64;

use clocks::Causality;
use clocks::vector::Matrix;
use clocks::version::{Dot, Knowledge, Siblings, VersionVector};
use harness::work::{Counted, within};

const REPLICAS: usize = 640;

/// The first update of every second replica, from the replica `first` on.
fn updates(first: u16) -> impl Iterator<Item = Dot<Counted>> {
    (first..REPLICAS as u16).step_by(2).map(|id| Dot {
        id: Counted(id),
        counter: NonZeroU64::MIN,
    })
}

#[test]
fn version_vectors_merge_and_compare_in_linear_time() {
    let [mut even, odd] = [0, 1].map(|first| {
        let mut vector = VersionVector::<_, REPLICAS>::new();
        updates(first).for_each(|dot| vector.advance(dot).unwrap());
        vector
    });
    within(4 * REPLICAS as u64, || even.merge(&odd)).unwrap();
    assert_eq!(
        within(REPLICAS as u64, || even.causality(&odd)),
        Causality::After
    );
}

#[test]
fn knowledge_merges_and_compares_in_linear_time() {
    let [mut even, odd] = [0, 1].map(|first| {
        let mut known = Knowledge::<_, REPLICAS>::new();
        assert!(updates(first).all(|dot| known.insert(dot).unwrap()));
        known
    });
    within(4 * REPLICAS as u64, || even.merge(&odd)).unwrap();
    assert_eq!(
        within(4 * REPLICAS as u64, || even.causality(&odd)),
        Causality::After
    );
}

#[test]
fn siblings_sync_with_binary_searches_and_one_insertion_per_new_value() {
    let [mut even, odd] = [0, 1].map(|first| {
        let mut siblings = Siblings::<_, (), REPLICAS, REPLICAS>::new();
        for dot in updates(first) {
            siblings.event(&VersionVector::new(), dot.id, ()).unwrap();
        }
        siblings
    });
    let steps_max = 4 * u64::from(REPLICAS.ilog2()) * REPLICAS as u64;
    // Each new value passes half of the old ones, on average.
    let shifts = (odd.values().len() * even.values().len() / 2) as u64;
    within(steps_max + shifts, || even.sync(&odd)).unwrap();
    within(steps_max, || even.sync(&odd)).unwrap();
    assert_eq!(even.values().len(), REPLICAS);
    assert_eq!(within(steps_max, || even.causality(&odd)), Causality::After);
}

#[test]
fn event_is_stable_after_one_message_from_each_other_process() {
    fn check<const N: usize>() {
        let mut first = Matrix::<N>::new(0).unwrap();
        first.tick().unwrap();
        let event = first.clock().clone();
        for process in 1..N {
            assert_eq!(first.stable(0), Some(0));
            let mut other = Matrix::<N>::new(process).unwrap();
            other.observe_vector(0, &event).unwrap();
            first.observe_vector(process, other.clock()).unwrap();
        }
        assert_eq!(first.stable(0), Some(1));
    }
    check::<1>();
    check::<128>();
}
