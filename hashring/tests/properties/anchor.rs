//! `Anchor` against a model that stores the full list of working buckets for each removal.

use hashring::{
    Key, Placement, Refused,
    anchor::{Anchor, Applied, Change, NotRestored, Place, Saved},
    hash,
};
use proptest::prelude::*;

use crate::stats::{keys, loads, moved, peak};

type Table = Anchor<u16, Vec<Place<u16>>>;

fn table(places: usize, nodes: u16) -> Table {
    let nodes: Vec<u16> = (0..nodes).collect();
    Anchor::new(vec![Place::unused(0); places], &nodes).expect("there is room")
}

fn after(mut table: Table, changes: &[Change<u16>]) -> Table {
    for change in changes {
        let next = table.applied() + 1;
        assert_eq!(table.apply(next, *change), Ok(Applied::Now));
    }
    table
}

/// Keeps, for each free bucket, the complete list of buckets that were working at the time.
struct Model {
    nodes: Vec<u16>,
    left: Vec<usize>,
    freed: Vec<(usize, Vec<usize>)>,
}

impl Model {
    fn new(places: usize, nodes: u16) -> Self {
        let mut model = Self {
            nodes: (0..places as u16).collect(),
            left: (0..places).collect(),
            freed: Vec::new(),
        };
        for place in (usize::from(nodes)..places).rev() {
            model.free(place);
        }
        model
    }

    fn free(&mut self, place: usize) {
        self.freed.push((place, self.left.clone()));
        let position = self.left.iter().position(|other| *other == place);
        self.left.swap_remove(position.expect("it works"));
    }

    fn place(&self, node: u16) -> Option<usize> {
        self.left
            .iter()
            .copied()
            .find(|place| self.nodes[*place] == node)
    }

    fn apply(&mut self, change: Change<u16>) -> bool {
        match (change, self.place(change_of(change))) {
            (Change::Insert(node), None) => {
                let Some((place, left)) = self.freed.pop() else {
                    return false;
                };
                self.left = left;
                self.nodes[place] = node;
                true
            }
            (Change::Remove(_), Some(place)) if self.left.len() > 1 => {
                self.free(place);
                true
            }
            _ => false,
        }
    }

    /// The buckets that were working just after this one was freed, or `None` if it is working.
    fn left_after(&self, place: usize) -> Option<&[usize]> {
        let freed = self.freed.iter().position(|(other, _)| *other == place)?;
        Some(
            self.freed
                .get(freed + 1)
                .map_or(&self.left, |(_, left)| left),
        )
    }

    fn owner(&self, key: Key) -> u16 {
        let draw = |among: usize| {
            let mixed =
                hash::mix64(!key.hash()) ^ (among as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let drawn = mixed.wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 32;
            ((drawn * among as u64) >> 32) as usize
        };
        let mut place = draw(self.nodes.len());
        while let Some(left) = self.left_after(place) {
            place = left[draw(left.len())];
        }
        self.nodes[place]
    }
}

fn change_of(change: Change<u16>) -> u16 {
    match change {
        Change::Insert(node) | Change::Remove(node) => node,
    }
}

fn changes() -> impl Strategy<Value = Vec<Change<u16>>> {
    let change = (any::<bool>(), 0u16..16);
    let change = change.prop_map(|(is_insert, node)| match is_insert {
        true => Change::Insert(node),
        false => Change::Remove(node),
    });
    prop::collection::vec(change, 0..60)
}

/// Two machines that see the same nodes fail in different orders disagree, and only the fingerprint
/// shows it.
#[test]
fn another_order_of_the_same_changes_gives_other_owners() {
    let one = after(table(16, 10), &[Change::Remove(3), Change::Remove(7)]);
    let other = after(table(16, 10), &[Change::Remove(7), Change::Remove(3)]);
    assert!(one.nodes().eq(other.nodes()));
    assert!(moved(&one, &other, 10_000).len() > 50);
    assert_ne!(one.fingerprint(), other.fingerprint());
}

#[test]
fn repeated_entry_is_ignored() {
    let mut table = table(8, 4);
    assert_eq!(table.apply(7, Change::Remove(2)), Ok(Applied::Now));
    let before = table.fingerprint();
    assert_eq!(table.apply(7, Change::Remove(3)), Ok(Applied::Before));
    assert_eq!(table.apply(5, Change::Insert(2)), Ok(Applied::Before));
    assert_eq!((table.fingerprint(), table.applied()), (before, 7));
    assert_eq!(table.apply(12, Change::Insert(2)), Ok(Applied::Now));
}

#[test]
fn impossible_changes_are_refused_and_leave_everything_as_it_was() {
    let mut full = table(2, 2);
    let before = full.fingerprint();
    assert_eq!(full.apply(1, Change::Insert(1)), Err(Refused::Duplicate(1)));
    assert_eq!(
        full.apply(1, Change::Insert(5)),
        Err(Refused::NoRoom { needed: 3 })
    );
    assert_eq!(full.apply(1, Change::Remove(5)), Err(Refused::Unknown(5)));
    assert_eq!((full.fingerprint(), full.applied()), (before, 0));
    assert_eq!(full.apply(1, Change::Remove(0)), Ok(Applied::Now));
    assert_eq!(full.apply(2, Change::Remove(1)), Err(Refused::NoNodes));

    let new = |nodes: &[u16]| Anchor::new([Place::unused(0); 2], nodes).err();
    assert_eq!(new(&[]), Some(Refused::NoNodes));
    assert_eq!(new(&[4, 4]), Some(Refused::Duplicate(4)));
    assert_eq!(new(&[1, 2, 3]), Some(Refused::NoRoom { needed: 3 }));
}

/// A chi-squared test. The statistic is about the number of nodes, and is larger if draws are
/// correlated.
#[slow]
#[test]
fn shares_pass_a_chi_squared_test() {
    for (places, nodes) in [(12, 3), (64, 32), (65, 33), (200, 100), (500, 50)] {
        let lost: Vec<_> = (0..nodes / 2)
            .map(|node| Change::Remove(node * 7 % nodes))
            .collect();
        for table in [table(places, nodes), after(table(places, nodes), &lost)] {
            let loads = loads(&table, 400_000);
            let mean = 400_000.0 / loads.len() as f64;
            let sum: f64 = loads
                .values()
                .map(|load| (*load as f64 - mean).powi(2) / mean)
                .sum();
            let freedom = loads.len() as f64 - 1.0;
            assert!(
                (sum - freedom).abs() < 4.5 * (2.0 * freedom).sqrt(),
                "{places}, {nodes}: {sum}"
            );
        }
    }
}

#[slow]
#[test]
fn busiest_of_ten_is_within_one_percent_of_the_mean() {
    assert!(peak(&table(20, 10), 1_000_000) < 1.01);
    let worn: Vec<_> = [3, 9, 0, 12, 5, 14, 1, 8, 2, 11].map(Change::Remove).into();
    assert!(peak(&after(table(40, 20), &worn), 1_000_000) < 1.01);
}

#[test]
fn keys_of_a_lost_node_spread_over_all_others() {
    let before = table(20, 11);
    let mut gains = loads(&before, 0);
    let lost = moved(
        &before,
        &after(before.clone(), &[Change::Remove(4)]),
        200_000,
    );
    for (from, to) in &lost {
        assert_eq!(*from, 4);
        *gains.get_mut(to).expect("it is a node") += 1;
    }
    gains.remove(&4);
    let mean = lost.len() as u64 / 10;
    assert!(
        gains.values().all(|gain| gain.abs_diff(mean) < mean / 8),
        "{gains:?}"
    );
}

#[test]
fn damaged_snapshots_are_refused() {
    let restore = |saved: &[Saved<u16>]| Anchor::restore([Place::unused(0); 4], 9, saved).err();
    let (free, node) = (Saved::Free, Saved::Node);
    assert_eq!(restore(&[free(3), free(1), node(5), node(6)]), None);
    for damaged in [
        &[][..],
        &[free(0)],
        &[free(1), free(1), node(5), node(6)],
        &[free(4), node(5), node(6), node(7)],
        &[free(3), node(5), free(1), node(6)],
        &[free(3), node(5), node(6), node(5)],
    ] {
        assert_eq!(restore(damaged), Some(NotRestored::Damaged), "{damaged:?}");
    }
    assert_eq!(
        restore(&[1, 2, 3, 4, 5].map(node)),
        Some(NotRestored::NoRoom { needed: 5 })
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn owners_agree_with_the_definition(nodes in 1u16..12, spare in 0usize..12, changes in changes()) {
        let places = usize::from(nodes) + spare;
        let (mut table, mut model) = (table(places, nodes), Model::new(places, nodes));
        for (index, change) in (1..).step_by(3).zip(changes) {
            prop_assert_eq!(table.apply(index, change).is_ok(), model.apply(change));
        }
        for key in keys(300) {
            prop_assert_eq!(table.owner(key), model.owner(key));
        }
    }

    #[test]
    fn only_keys_of_the_node_that_changed_move(changes in changes()) {
        let mut table = table(14, 8);
        for (index, change) in (1..).zip(changes) {
            let before = table.clone();
            let _ = table.apply(index, change);
            for (from, to) in moved(&before, &table, 100) {
                match change {
                    Change::Insert(node) => prop_assert_eq!(to, node),
                    Change::Remove(node) => prop_assert_eq!(from, node),
                }
            }
        }
    }

    #[test]
    fn restored_table_behaves_like_the_original(first in changes(), then in changes()) {
        let mut old = table(14, 8);
        for (index, change) in (1..).zip(first) {
            let _ = old.apply(index, change);
        }
        let saved: Vec<_> = old.saved().collect();
        let mut new = Anchor::restore(vec![Place::unused(0); 20], old.applied(), &saved).expect("it is whole");
        for (index, change) in (100..).zip(then) {
            prop_assert_eq!(old.apply(index, change), new.apply(index, change));
        }
        prop_assert_eq!(old.fingerprint(), new.fingerprint());
        prop_assert!(moved(&old, &new, 300).is_empty());
    }
}

#[test]
fn spare_memory_does_not_excuse_a_bucket_beyond_the_snapshot() {
    let saved = [Saved::Free(2), Saved::Node(5_u16)];
    let restored = Anchor::restore([Place::unused(0); 4], 9, &saved);
    assert_eq!(restored.err(), Some(NotRestored::Damaged));
}
