//! A store with two copies of each key grows from three nodes to four.
//!
//! The plan says which ranges to copy and which to delete, so no node scans all of its keys. Writes
//! pause meanwhile; `hashring::migration` runs a plan while they continue.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::num::NonZeroU16;

use hashring::plan::Plan;
use hashring::ring::{Point, Ring, slots};
use hashring::{Key, Placement};

const COPIES: usize = 2;
const KEYS: u64 = 2_000;
/// Virtual nodes per node.
const POINTS: NonZeroU16 = NonZeroU16::new(320).unwrap();

/// One node's keys, ordered by position so that a range can be read. Keys may share a position.
type Store = BTreeMap<u32, BTreeSet<String>>;

/// Writes every key to the nodes that hold it.
fn fill(ring: &impl Placement<Node = u8>) -> [Store; 4] {
    let mut stores: [Store; 4] = Default::default();
    for user in 0..KEYS {
        let name = format!("user:{user}");
        let key = Key::of(name.as_bytes());
        for &node in ring.holders::<COPIES>(key).nodes() {
            let store = &mut stores[usize::from(node)];
            store
                .entry(key.position())
                .or_default()
                .insert(name.clone());
        }
    }
    stores
}

fn key_counts(stores: &[Store; 4]) -> [usize; 4] {
    stores
        .each_ref()
        .map(|store| store.values().flatten().count())
}

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    let memory = vec![Point::new(0, 0_u8); slots(4 * usize::from(POINTS.get()))];
    let old = Ring::new(memory, POINTS, [0, 1, 2])?;
    let mut stores = fill(&old);
    println!("keys per node: {:?}", key_counts(&stores));

    let mut new = old.clone();
    new.insert(3)?;
    let plan = Plan::new(&old, &new).copies::<COPIES>();
    println!(
        "node 3 joins, and will get about {} keys",
        plan.moved().of(KEYS)
    );

    for step in plan.moves() {
        let [from, to] = stores.get_disjoint_mut([step.from, step.to].map(usize::from))?;
        let range = from.range(step.positions.first..=step.positions.last);
        to.extend(range.map(|(position, names)| (*position, names.clone())));
    }

    // Delete only after all ranges are copied, and all clients use the new ring.
    for (positions, node) in plan.drops() {
        let store = &mut stores[usize::from(node)];
        while let Some((&position, _)) = store.range(positions.first..=positions.last).next() {
            store.remove(&position);
        }
    }

    println!("keys per node: {:?}", key_counts(&stores));
    assert!(stores == fill(&new), "each key is on exactly its new nodes");
    Ok(())
}
