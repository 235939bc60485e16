//! `Shards` against a `BTreeMap` of boundaries, and the guarantees that clients rely on.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;

use hashring::shards::{NotWhole, RefusedChange, Shard, Shards};
use proptest::prelude::*;

const BORDERS: usize = 5;

type Owned = (u8, u64);
type Result = std::result::Result<(), RefusedChange<u8>>;

/// The owner and the generation from each boundary on. `None` is below all keys.
struct Model(BTreeMap<Option<u64>, Owned>);

impl Model {
    fn start(&self, key: u64) -> (Option<u64>, Owned) {
        let (start, owned) = self
            .0
            .range(..=Some(key))
            .next_back()
            .expect("a shard for every key");
        (*start, *owned)
    }

    fn check(
        &self,
        key: u64,
        generation: u64,
    ) -> std::result::Result<(Option<u64>, u8), RefusedChange<u8>> {
        match self.start(key) {
            (start, (owner, current)) if current == generation => Ok((start, owner)),
            (_, (_, generation)) => Err(RefusedChange::Stale { generation }),
        }
    }

    fn split(&mut self, at: u64, generation: u64) -> Result {
        let (start, owner) = self.check(at, generation)?;
        if start == Some(at) {
            return Err(RefusedChange::Border);
        }
        if self.0.len() > BORDERS {
            return Err(RefusedChange::Full);
        }
        self.0.insert(start, (owner, generation + 1));
        self.0.insert(Some(at), (owner, generation + 1));
        Ok(())
    }

    fn merge(&mut self, key: u64, generation: u64) -> Result {
        let (start, owner) = self.check(key, generation)?;
        let after = self
            .0
            .range((Bound::Excluded(start), Bound::Unbounded))
            .next();
        let Some((border, (other, next))) = after.map(|(border, owned)| (*border, *owned)) else {
            return Err(RefusedChange::Last);
        };
        if other != owner {
            return Err(RefusedChange::OtherOwner(other));
        }
        self.0.remove(&border);
        self.0.insert(start, (owner, generation.max(next) + 1));
        Ok(())
    }

    fn assign(&mut self, key: u64, owner: u8, generation: u64) -> Result {
        let (start, _) = self.check(key, generation)?;
        self.0.insert(start, (owner, generation + 1));
        Ok(())
    }

    fn shards(&self) -> Vec<Shard<u64, u8>> {
        let ends = self.0.keys().skip(1).copied().chain([None]);
        let with_end = self.0.iter().zip(ends);
        with_end
            .map(|((start, (owner, generation)), end)| Shard {
                start: *start,
                end,
                owner: *owner,
                generation: *generation,
            })
            .collect()
    }
}

#[derive(Clone, Copy, Debug)]
enum Change {
    Split(u64),
    Merge(u64),
    Assign(u64, u8),
}

/// Random changes, of which one in eight has the wrong generation.
fn changes() -> impl Strategy<Value = Vec<(Change, bool)>> {
    let key = || (1..13_u64).prop_map(|key| key * 2);
    let change = prop_oneof![
        3 => key().prop_map(Change::Split),
        2 => key().prop_map(Change::Merge),
        1 => (key(), 0..2_u8).prop_map(|(key, owner)| Change::Assign(key, owner)),
    ];
    prop::collection::vec((change, prop::bool::weighted(0.125)), 0..60)
}

fn apply(
    shards: &mut Shards<u64, u8, BORDERS>,
    model: &mut Model,
    change: Change,
    stale: bool,
) -> (Result, Result) {
    let (Change::Split(key) | Change::Merge(key) | Change::Assign(key, _)) = change;
    let generation = shards.shard(&key).generation + u64::from(stale);
    match change {
        Change::Split(at) => (shards.split(at, generation), model.split(at, generation)),
        Change::Merge(key) => (shards.merge(&key, generation), model.merge(key, generation)),
        Change::Assign(key, owner) => (
            shards.assign(&key, owner, generation),
            model.assign(key, owner, generation),
        ),
    }
}

fn list(shards: &Shards<u64, u8, BORDERS>) -> Vec<Shard<u64, u8>> {
    shards.iter().map(|shard| shard.cloned()).collect()
}

fn contains(shard: &Shard<u64, u8>, key: u64) -> bool {
    shard.start.is_none_or(|start| start <= key) && shard.end.is_none_or(|end| key < end)
}

proptest! {
    #[test]
    fn changes_match_the_model(changes in changes()) {
        let mut shards = Shards::new(0);
        let mut model = Model(BTreeMap::from([(None, (0, 0))]));
        // The shard that a client saw for each key and generation.
        let mut known: HashMap<(u64, u64), Shard<u64, u8>> = HashMap::new();
        for (change, stale) in changes {
            let before = list(&shards);
            let (result, expected) = apply(&mut shards, &mut model, change, stale);
            prop_assert_eq!(result, expected);
            let after = list(&shards);
            prop_assert_eq!(&after, &model.shards());
            prop_assert!(result.is_ok() || before == after);
            for key in 0..25 {
                let holders: Vec<_> = after.iter().filter(|shard| contains(shard, key)).collect();
                prop_assert_eq!(&holders, &[&shards.shard(&key).cloned()]);
                prop_assert_eq!(*shards.owner(&key), holders[0].owner);
                let same = known.entry((key, holders[0].generation)).or_insert(*holders[0]);
                prop_assert_eq!(&*same, holders[0], "a generation was reused");
            }
        }
        prop_assert_eq!(Shards::restore(list(&shards)), Ok(shards));
    }

    /// Boundaries and bounds are even, so that there is a key between any two of them, and one
    /// before.
    #[test]
    fn overlapping_returns_exactly_the_shards_of_the_range(changes in changes(), start: Option<(bool, u8)>, end: Option<(bool, u8)>) {
        let mut shards = Shards::new(0);
        let mut model = Model(BTreeMap::from([(None, (0, 0))]));
        for (change, _) in changes {
            let _ = apply(&mut shards, &mut model, change, false);
        }
        let bound = |bound: Option<(bool, u8)>| match bound {
            None => Bound::Unbounded,
            Some((true, key)) => Bound::Included(u64::from(key % 12 + 1) * 2),
            Some((false, key)) => Bound::Excluded(u64::from(key % 12 + 1) * 2),
        };
        let range = (bound(start), bound(end));
        let asked: Vec<_> = shards.overlapping(range).map(|shard| shard.cloned()).collect();
        let mut expected = list(&shards);
        expected.retain(|shard| (1..30).any(|key| contains(shard, key) && std::ops::RangeBounds::contains(&range, &key)));
        prop_assert_eq!(asked, expected);
    }
}

#[test]
fn a_change_that_comes_twice_is_made_once() {
    let mut shards = Shards::<u64, u8, BORDERS>::new(1);
    assert_eq!(shards.assign(&5, 2, 0), Ok(()));
    assert_eq!(
        shards.assign(&5, 2, 0),
        Err(RefusedChange::Stale { generation: 1 })
    );
}

#[test]
fn lookups_take_borrowed_keys() {
    type Name = heapless::String<8>;
    let mut shards = Shards::<Name, [u16; 3], 3>::new([1, 2, 3]);
    shards.split(Name::try_from("m").unwrap(), 0).unwrap();
    shards.assign("zebra", [4, 5, 6], 1).unwrap();
    assert_eq!(shards.owner("apple"), &[1, 2, 3]);
    assert_eq!(shards.owner("m"), &[4, 5, 6]);
    assert_eq!(
        shards
            .overlapping::<str>((Bound::Included("a"), Bound::Excluded("m")))
            .count(),
        1
    );
}

#[test]
fn a_list_with_a_gap_is_not_restored() {
    let shard = |start, end| Shard {
        start,
        end,
        owner: 0,
        generation: 0,
    };
    let restore = |shards: &[Shard<u64, u8>]| {
        Shards::<u64, u8, 2>::restore(shards.iter().copied()).map(|_| ())
    };
    let gap = |shard| Err(NotWhole::Gap { shard });
    assert_eq!(restore(&[shard(None, None)]), Ok(()));
    assert_eq!(restore(&[]), gap(0));
    assert_eq!(restore(&[shard(Some(1), None)]), gap(0));
    assert_eq!(restore(&[shard(None, Some(1))]), gap(1));
    assert_eq!(
        restore(&[shard(None, Some(1)), shard(Some(2), None)]),
        gap(1)
    );
    assert_eq!(restore(&[shard(None, None), shard(None, None)]), gap(1));
    assert_eq!(
        restore(&[
            shard(None, Some(2)),
            shard(Some(2), Some(1)),
            shard(Some(1), None)
        ]),
        gap(1)
    );
    let four = [
        shard(None, Some(1)),
        shard(Some(1), Some(2)),
        shard(Some(2), Some(3)),
        shard(Some(3), None),
    ];
    assert_eq!(restore(&four), Err(NotWhole::Full));
}
