//! Golden final states of replicas, and golden bytes of a reconciliation.

use core::convert::Infallible;

use replication_core::crdt::{Counter, Crdt, Escrow, Map};
use replication_core::reconcile::{Indexed, Range, Session, Step, Store, Tree, answer, digest};
use replication_core::{Duration, Instant, Member};

/// A sum over what three replicas showed; the keys that differ and a sum over all frames, for flash and then for trees.
const EXPECTED: [u64; 5] = [
    17_365_631_641_540_192_226,
    17,
    15_764_973_558_609_467_335,
    12,
    9_974_920_141_433_218_388,
];

/// Checks the run, and fails with the number of the first wrong figure. `spoiled` corrupts the last
/// one.
pub fn check(spoiled: bool) -> Result<(), i32> {
    let (keys, frames) = reconcile(flash(7), flash(11));
    let (leaves, tree_frames) = reconcile(&tree(7), &tree(11));
    let found = [
        replicas(),
        keys,
        frames,
        leaves,
        tree_frames ^ u64::from(spoiled),
    ];
    for (number, (found, expected)) in (1..).zip(found.iter().zip(EXPECTED)) {
        if *found != expected {
            return Err(number);
        }
    }
    Ok(())
}

/// Three replicas change a map, a counter and a stock, and now and then one hears of another.
#[inline(never)]
fn replicas() -> u64 {
    let mut maps = [const { Map::<u8, u8, 3, 4>::new() }; 3];
    let mut counters = [const { Counter::<3>::new() }; 3];
    let mut stocks = [const { Escrow::<3>::new() }; 3];
    let (mut sum, mut chance) = (0_u64, 1_u32);
    for _ in 0..400 {
        chance = chance.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        let [choice, own, value, _] = chance.to_be_bytes();
        let (own, other, key) = (usize::from(own % 3), usize::from(value % 3), value % 2);
        let (me, amount) = (
            Member::new(own).unwrap_or(Member::FIRST),
            i64::from(value) - 128,
        );
        let is_done = match choice % 8 {
            0 => maps[own].insert(me, &key, &(value % 7)).is_ok(),
            1 => maps[own].add(me, &key, amount << 30).is_ok(),
            2 => maps[own].remove(me, &key) == Ok(true),
            3 => counters[own].add(me, amount << 30).is_ok(),
            4 => stocks[own].increment(me, value.into()).is_ok(),
            5 => stocks[own].decrement(me, value.into()).is_ok(),
            _ => {
                let delta = maps[other].since(&maps[own]);
                counters[own].join(&counters[other].clone());
                stocks[own].join(&stocks[other].clone());
                maps[own].apply(&delta) == Ok(true)
            }
        };
        let elements = maps[own].elements(&key).map(|it| i128::from(*it)).sum();
        let stock = stocks[own].value().into();
        for shown in [
            is_done.into(),
            elements,
            maps[own].count(&key),
            counters[own].value(),
            stock,
        ] {
            sum = sum.wrapping_mul(31).wrapping_add(shown as u64);
        }
    }
    sum
}

/// Three hundred records, of which a few depend on `odd`.
fn record(odd: u32, index: usize) -> ([u8; 4], u64) {
    let index = index as u32;
    let key = 1_000 * index + u32::from(index % (9 * odd) == 5);
    (key.to_be_bytes(), u64::from(index % (13 * odd) == 1) << 40)
}

fn flash(odd: u32) -> impl Store {
    let read = move |index| Ok::<_, Infallible>(record(odd, index));
    Indexed { len: 300, read }
}

fn tree(odd: u32) -> Tree<32> {
    let mut tree = Tree::default();
    for (key, value) in (0..300).map(|index| record(odd, index)) {
        tree.insert(digest(&key), &key, value);
    }
    tree
}

#[inline(never)]
fn reconcile<S: Store>(mut here: S, mut there: S) -> (u64, u64) {
    let mut session = Session::<8, 16>::new(Range::ALL, 1, Duration::from_millis(100));
    let (mut question, mut reply, mut keys, mut frames) = ([0; 64], [0; 64], 0, 0_u64);
    while let Ok(Some(step)) = session.poll_step(Instant::ZERO, &mut here, &mut question) {
        let Step::Ask(frame) = step else {
            keys += 1;
            continue;
        };
        let reply = answer::<8, _>(&mut there, frame, &mut reply).unwrap_or(&[]);
        frames = frames.wrapping_mul(31) ^ digest(frame) ^ digest(reply);
        let _ = session.handle_frame(reply);
    }
    (keys, frames)
}
