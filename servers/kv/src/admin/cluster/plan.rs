//! Chooses the hash slots that `kv cluster balance` and `kv cluster remove` move.
//!
//! The functions are pure: they take the slots of each shard, and return the transfers, which
//! `Cluster::run_transfers` then carries out.
//!
//! Only shards with too many slots give, and only shards with too few take, so no plan could move
//! fewer slots. A shard gives its shortest ranges first, and then the end of one range, which keeps
//! the reply to `CLUSTER SLOTS` short.

use core::cmp::Reverse;
use std::collections::BTreeMap;

use super::slots::SlotSet;
use super::status::Number;

/// Slots that go from one shard to another.
#[derive(Debug)]
pub(super) struct Transfer {
    pub(super) source: Number,
    pub(super) target: Number,
    pub(super) slots: SlotSet,
}

/// The slots of each shard.
pub(super) type Owners = BTreeMap<Number, SlotSet>;

/// Returns the transfers that give all shards the same number of slots, to within one.
pub(super) fn balance(owners: &Owners) -> Vec<Transfer> {
    let total: usize = owners.values().map(SlotSet::len).sum();

    // The shares that are rounded up go to the shards with the most slots, so that fewer slots
    // move.
    let mut order = Vec::from_iter(owners);
    order.sort_by_key(|(_, slots)| Reverse(slots.len()));
    let share = |rank| total / owners.len() + usize::from(rank < total % owners.len());
    let shares = order
        .iter()
        .enumerate()
        .map(|(rank, (number, _))| (**number, share(rank)));
    transfers_for(owners, &shares.collect())
}

/// Returns the transfers that empty the shard `leaving`. Each of its slots goes to the shard that
/// then has the fewest.
pub(super) fn drain(owners: &Owners, leaving: Number) -> Vec<Transfer> {
    let mut shares =
        BTreeMap::from_iter(owners.iter().map(|(number, slots)| (*number, slots.len())));
    for _ in 0..shares.remove(&leaving).unwrap_or(0) {
        if let Some(fewest) = shares.values_mut().min() {
            *fewest += 1;
        }
    }
    transfers_for(owners, &shares)
}

/// Returns the transfers after which each shard has as many slots as `shares` says. A shard that is
/// not in `shares` ends up without slots.
fn transfers_for(owners: &Owners, shares: &BTreeMap<Number, usize>) -> Vec<Transfer> {
    let share = |number| shares.get(number).copied().unwrap_or(0);

    // Each shard keeps its share from its longest ranges. Its other slots go into `spare`, as pairs
    // of the shard and the slot.
    let mut spare = Vec::new();
    for (number, slots) in owners {
        let slots = Vec::from_iter(slots.iter());
        let mut ranges = Vec::from_iter(slots.chunk_by(|slot, next| slot + 1 == *next));
        ranges.sort_by_key(|range| Reverse(range.len()));
        spare.extend(
            ranges
                .into_iter()
                .flatten()
                .skip(share(number))
                .map(|slot| (*number, *slot)),
        );
    }

    // Each shard below its share takes spare slots, in one transfer for each source.
    let mut spare = spare.into_iter();
    let mut transfers = Vec::new();
    for (number, slots) in owners {
        let taken = Vec::from_iter(
            spare
                .by_ref()
                .take(share(number).saturating_sub(slots.len())),
        );
        let by_source = taken.chunk_by(|(source, _), (next, _)| source == next);
        transfers.extend(by_source.map(|run| Transfer {
            source: run[0].0,
            target: *number,
            slots: run.iter().map(|(_, slot)| *slot).collect(),
        }));
    }
    transfers
}

#[cfg(test)]
mod tests {
    use hashring::basis::History;
    use hashring::plan::Plan;
    use hashring::{Key, Placement, Ranged};

    use super::*;

    /// The owner of each slot, and the number of shards, which are numbered from 1.
    #[derive(Clone, Debug)]
    struct Map(Vec<Number>, Number);

    /// A slot covers 2^18 positions of the ring.
    const SHIFT: u32 = 18;

    impl Placement for Map {
        type Node = Number;
        type Basis = History;

        fn owner(&self, key: Key) -> Number {
            self.0[(key.position() >> SHIFT) as usize]
        }

        fn nodes(&self) -> impl Iterator<Item = Number> {
            1..=self.1
        }
    }

    impl Ranged for Map {
        fn piece_end(&self, position: u32) -> u32 {
            position | ((1 << SHIFT) - 1)
        }
    }

    impl Map {
        fn owners(&self) -> Owners {
            let slots = |number| {
                (0..16384)
                    .filter(|slot| self.0[usize::from(*slot)] == number)
                    .collect()
            };
            self.nodes().map(|number| (number, slots(number))).collect()
        }

        /// Applies a plan, which must be minimal and may split one range for each transfer.
        fn apply(&mut self, transfers: &[Transfer]) {
            let old = self.clone();
            for transfer in transfers {
                for slot in transfer.slots.iter().map(usize::from) {
                    assert_eq!(old.0[slot], transfer.source);
                    self.0[slot] = transfer.target;
                }
            }
            let plan = Plan::new(&old, &*self);
            assert_eq!(plan.moved(), plan.least());
            let ranges = |map: &Self| map.0.chunk_by(|a, b| a == b).count();
            assert!(ranges(self) <= ranges(&old) + transfers.len());
        }

        fn is_even(&self) -> bool {
            let share = self.0.len() / usize::from(self.1);
            self.owners()
                .values()
                .all(|slots| (share..=share + 1).contains(&slots.len()))
        }
    }

    #[test]
    fn plans_are_even_and_minimal_and_keep_ranges_whole() {
        let mut map = Map(vec![1; 16384], 1);
        for shards in [3, 4, 7, 12, 64] {
            map.1 = shards;
            map.apply(&balance(&map.owners()));
            assert!(map.is_even() && balance(&map.owners()).is_empty());

            let mut drained = map.clone();
            let plan = drain(&map.owners(), shards);
            assert!(plan.iter().all(|transfer| transfer.source == shards));
            drained.apply(&plan);
            drained.1 -= 1;
            assert!(drained.is_even() && !drained.0.contains(&shards));
        }
    }
}
