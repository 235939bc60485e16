//! Comparing and merging vector clocks: bare arrays, ours, and other libraries' maps.

use core::cmp::Ordering;
use core::hint::black_box;

use clocks::Causality;
use clocks::vector::{Dense, Sparse};
use crdts::CvRDT as _;

use crate::contender::{Contender, Load, Registered, Side};
use crate::looped::looped;

/// Pairs that a contender goes through again and again.
const PAIRS: usize = 16;

/// Two vectors.
type Pair<V> = (V, V);

/// Builds a contender for the number of places that the load names.
macro_rules! sized {
    ($load:ident, $build:ident) => {
        match $load.members {
            3 => $build::<3>($load),
            16 => $build::<16>($load),
            64 => $build::<64>($load),
            members => panic!("no vectors of {members} places"),
        }
    };
}

/// Who compares.
pub(super) const COMPARISONS: &[Registered] = &[
    Registered::alone("bare arrays", Side::Floor, |load| {
        sized!(load, compare_bare)
    }),
    Registered::alone("clocks, dense", Side::Ours, |load| {
        sized!(load, compare_dense)
    }),
    Registered::alone("clocks, sparse", Side::Ours, |load| {
        sized!(load, compare_sparse)
    }),
    Registered::alone("crdts 7.3", Side::Peer, |load| {
        compare(load, crdt, |one, other| {
            ordering_code(one.partial_cmp(other))
        })
    }),
    Registered::alone("vclock 0.4", Side::Peer, |load| {
        compare(load, peer, |one, other| {
            ordering_code(one.partial_cmp(other))
        })
    }),
];

/// Who merges.
pub(super) const MERGES: &[Registered] = &[
    Registered::alone("bare arrays", Side::Floor, |load| sized!(load, merge_bare)),
    Registered::alone("clocks, dense", Side::Ours, |load| {
        sized!(load, merge_dense)
    }),
    Registered::alone("clocks, sparse", Side::Ours, |load| {
        sized!(load, merge_sparse)
    }),
    Registered::alone("crdts 7.3", Side::Peer, |load| {
        merge(
            load,
            crdt,
            |one, other| one.merge(other.clone()),
            |one| one.iter().map(|dot| dot.counter).sum(),
        )
    }),
    Registered::alone("vclock 0.4", Side::Peer, |load| {
        merge(
            load,
            peer,
            |one, other| one.merge(other),
            // It counts from zero, and weighs as if from one.
            |one| one.weight() - one.len() as u64,
        )
    }),
];

/// The counters of a pair: the pairs are equal, before, after and concurrent in turn, and differ in few places.
fn counters(pair: usize, places: usize) -> Pair<Vec<u64>> {
    let base: Vec<u64> = (0..places)
        .map(|place| 1_000 + ((pair * 31 + place * 17) % 100) as u64)
        .collect();
    let (mut one, mut other) = (base.clone(), base);
    if pair & 1 == 1 {
        other[(pair * 5) % places] += 1;
    }
    if pair & 2 == 2 {
        one[(pair * 5 + 1) % places] += 1;
    }
    (one, other)
}

fn pairs<V>(load: Load, make: impl Fn(Vec<u64>) -> V) -> [Pair<V>; PAIRS] {
    core::array::from_fn(|pair| {
        let (one, other) = counters(pair, load.members);
        (make(one), make(other))
    })
}

/// Compares the pairs in turn and adds up the answers as numbers.
fn compare<V: 'static>(
    load: Load,
    make: impl Fn(Vec<u64>) -> V,
    step: impl Fn(&V, &V) -> u64 + 'static,
) -> Box<dyn Contender> {
    looped(
        load,
        (pairs(load, make), 0),
        move |(pairs, sum), operation| {
            let (one, other) = black_box(&pairs[operation as usize % PAIRS]);
            *sum += step(one, other);
        },
        // As many of each answer: 0 + 1 + 2 + 3 in four operations.
        |(_, sum), operations| *sum == operations / 4 * 6,
    )
}

/// Merges one vector after the other into the same one.
fn merge<V: 'static>(
    load: Load,
    make: impl Fn(Vec<u64>) -> V,
    step: impl Fn(&mut V, &V) + 'static,
    weight: fn(&V) -> u64,
) -> Box<dyn Contender> {
    let expected = (0..load.members)
        .map(|place| {
            let at = |pair| counters(pair, load.members).0[place];
            (0..PAIRS).map(at).max().unwrap_or(0)
        })
        .sum::<u64>();
    let start = make(vec![1; load.members]);
    looped(
        load,
        (pairs(load, make), start, weight, expected),
        move |(pairs, merged, ..), operation| {
            let (one, _) = black_box(&pairs[operation as usize % PAIRS]);
            step(black_box(merged), one);
        },
        |(_, merged, weight, expected), _| weight(merged) == *expected,
    )
}

/// [`Causality`] in its order.
fn code(causality: Causality) -> u64 {
    causality as u64
}

fn ordering_code(ordering: Option<Ordering>) -> u64 {
    match ordering {
        Some(Ordering::Equal) => 0,
        Some(Ordering::Less) => 1,
        Some(Ordering::Greater) => 2,
        None => 3,
    }
}

fn bare<const N: usize>(counters: Vec<u64>) -> [u64; N] {
    counters.try_into().expect("as many counters as places")
}

fn dense<const N: usize>(counters: Vec<u64>) -> Dense<N> {
    Dense::from_counters(bare(counters))
}

fn sparse<const N: usize>(counters: Vec<u64>) -> Sparse<u16, N> {
    let mut clock = Sparse::new();
    for (process, counter) in (0..).zip(counters) {
        for _ in 0..counter {
            clock.tick(process).expect("there is room");
        }
    }
    clock
}

fn crdt(counters: Vec<u64>) -> crdts::VClock<u16> {
    (0..)
        .zip(counters)
        .map(|(actor, counter)| crdts::Dot::new(actor, counter))
        .collect()
}

fn peer(counters: Vec<u64>) -> vclock::VClock<u16, u64> {
    let counters: std::collections::HashMap<u16, u64> = (0..).zip(counters).collect();
    counters.into()
}

/// What no comparison can leave out: a look at every pair of counters.
fn compare_bare<const N: usize>(load: Load) -> Box<dyn Contender> {
    compare(load, bare::<N>, |one, other| {
        let (mut less, mut greater) = (false, false);
        for (one, other) in one.iter().zip(other) {
            less |= one < other;
            greater |= one > other;
        }
        u64::from(less) + 2 * u64::from(greater)
    })
}

fn compare_dense<const N: usize>(load: Load) -> Box<dyn Contender> {
    compare(load, dense::<N>, |one, other| code(one.causality(other)))
}

fn compare_sparse<const N: usize>(load: Load) -> Box<dyn Contender> {
    compare(load, sparse::<N>, |one, other| code(one.causality(other)))
}

fn merge_bare<const N: usize>(load: Load) -> Box<dyn Contender> {
    merge(
        load,
        bare::<N>,
        |one, other| {
            for (one, other) in one.iter_mut().zip(other) {
                *one = (*one).max(*other);
            }
        },
        |one| one.iter().sum(),
    )
}

fn merge_dense<const N: usize>(load: Load) -> Box<dyn Contender> {
    merge(load, dense::<N>, Dense::merge, |one| {
        one.counters().iter().sum()
    })
}

fn merge_sparse<const N: usize>(load: Load) -> Box<dyn Contender> {
    merge(
        load,
        sparse::<N>,
        |one, other| one.merge(other).expect("there is room"),
        |one| one.iter().map(|(_, counter)| counter).sum(),
    )
}
