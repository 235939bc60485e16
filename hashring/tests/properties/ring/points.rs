//! The table of points against a sorted set with linear search.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use hashring::Refused;
use hashring::ring::Point;
use proptest::collection::vec;
use proptest::prelude::*;

use super::table::Table;

type Slots = Vec<Point<u8>>;

fn table(slot_count: usize, points: &[Point<u8>]) -> Result<Table<u8, Slots>, Refused<u8>> {
    let memory = vec![Point::new(77, 77); slot_count];
    Table::new(memory, points.iter().copied()).map(|(table, _)| table)
}

fn hash(table: &Table<u8, Slots>) -> u64 {
    let mut state = DefaultHasher::new();
    table.hash(&mut state);
    state.finish()
}

/// All points, clockwise from `position`.
fn round(model: &BTreeSet<Point<u8>>, position: u32) -> Vec<Point<u8>> {
    let after = model.iter().filter(|point| point.position >= position);
    let before = model.iter().filter(|point| point.position < position);
    after.chain(before).copied().collect()
}

/// Checks all queries at and next to each point, and at both ends of the ring.
fn check(table: &Table<u8, Slots>, model: &BTreeSet<Point<u8>>) -> Result<(), TestCaseError> {
    prop_assert_eq!(table.len(), model.len());
    prop_assert!(table.points().eq(model.iter().copied()));
    for point in model {
        prop_assert!(table.contains(*point));
        let here = model.range(Point::new(point.position, 0)..=Point::new(point.position, u8::MAX));
        prop_assert_eq!(table.is_shared(point.position), here.count() > 1);
        let other = Point::new(point.position, 99);
        prop_assert!(!table.contains(other));
    }
    let beside = |point: &Point<u8>| {
        let position = point.position;
        [
            position.saturating_sub(1),
            position,
            position.saturating_add(1),
        ]
    };
    let asked: BTreeSet<u32> = model.iter().flat_map(beside).chain([0, u32::MAX]).collect();
    for position in asked {
        let expected = round(model, position);
        prop_assert_eq!(table.node(position), expected[0].node, "at {}", position);
        prop_assert_eq!(
            table.next_position(position),
            Some(expected[0].position).filter(|next| *next >= position)
        );
        prop_assert!(table.points_from(position).eq(expected));
    }
    Ok(())
}

/// Few distinct positions, so that points often collide: at both ends, clustered and spread out.
fn position() -> impl Strategy<Value = u32> {
    prop_oneof![
        0..4_u32,
        (0..4_u32).prop_map(|before| u32::MAX - before),
        (0..8_u32).prop_map(|step| step << 29),
        (0..8_u32).prop_map(|step| (1 << 31) + step),
        any::<u32>(),
    ]
}

fn point() -> impl Strategy<Value = Point<u8>> {
    (position(), 0..4_u8).prop_map(|(position, node)| Point::new(position, node))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases!(256)))]

    #[test]
    fn table_agrees_with_the_model_after_any_changes(
        start in vec(point(), 1..24),
        changes in vec((any::<bool>(), point()), 0..64),
        spare in 1..40_usize,
    ) {
        let mut model: BTreeSet<_> = start.iter().copied().collect();
        let mut table = table(start.len() + spare, &start).expect("there is room");
        check(&table, &model)?;
        for (is_insert, point) in changes {
            if is_insert {
                let expected = model.len() < table.len_max() && model.insert(point);
                prop_assert_eq!(table.insert(point), expected);
            } else {
                let expected = model.len() > 1 && model.remove(&point);
                prop_assert_eq!(table.remove(point), expected);
            }
            check(&table, &model)?;
        }
        // Equality depends on neither the history nor the size of the memory.
        let points: Vec<_> = model.iter().rev().copied().collect();
        let fresh = super::points::table(points.len() + 1, &points).expect("there is room");
        prop_assert!(fresh == table);
        prop_assert_eq!(hash(&fresh), hash(&table));
    }

    #[test]
    fn table_that_came_sorted_is_like_any_other(points in vec(point(), 1..60)) {
        let mut model: BTreeSet<_> = points.iter().copied().collect();
        let sorted: Slots = model.iter().copied().collect();
        let mut table = Table::sorted(sorted).expect("it is sorted");
        prop_assert!(!table.insert(Point::new(5, 5)));
        check(&table, &model)?;
        for point in &points {
            prop_assert_eq!(table.remove(*point), model.len() > 1 && model.remove(point));
            check(&table, &model)?;
        }
        for point in &points {
            let is_insert = model.len() < table.len_max() && model.insert(*point);
            prop_assert_eq!(table.insert(*point), is_insert);
            check(&table, &model)?;
        }
    }

    #[test]
    fn all_points_of_a_table_can_go_and_come_again(
        points in vec(point(), 2..60),
        spare in 1..80_usize,
    ) {
        let mut model: BTreeSet<_> = points.iter().copied().collect();
        let mut table = table(points.len() + spare, &points).expect("there is room");
        for point in &points {
            prop_assert_eq!(table.remove(*point), model.len() > 1 && model.remove(point));
        }
        check(&table, &model)?;
        for point in &points {
            prop_assert_eq!(table.insert(*point), model.insert(*point));
        }
        check(&table, &model)?;
    }
}

#[test]
fn table_says_how_much_room_it_needs() {
    let points = [Point::new(1, 1), Point::new(2, 1), Point::new(2, 2)];
    let refused = |slot_count, points| table(slot_count, points).err();
    assert_eq!(refused(3, &points), Some(Refused::NoRoom { needed: 4 }));
    assert_eq!(refused(4, &points), None);
    assert_eq!(refused(4, &[]), Some(Refused::NoNodes));
}

#[test]
fn full_table_with_all_points_at_one_end_still_answers() {
    for position in [0, 1 << 31, u32::MAX] {
        let points: Vec<_> = (0..=255).map(|node| Point::new(position, node)).collect();
        let mut full = table(257, &points).expect("there is room");
        assert_eq!(full.node(position), 0);
        assert!(!full.insert(Point::new(7, 7)));
        assert!(full.remove(Point::new(position, 0)));
        assert!(full.insert(Point::new(7, 7)));
        assert_eq!(full.node(position), 1);
        assert_eq!(full.len(), 256);
    }
}

#[test]
fn check_detects_a_lost_or_misassigned_point() {
    let points = [Point::new(10, 1), Point::new(20, 2), Point::new(30, 1)];
    let table = table(7, &points).expect("there is room");
    let mut model = BTreeSet::from(points);
    assert!(check(&table, &model).is_ok());
    model.remove(&points[1]);
    assert!(check(&table, &model).is_err());
    model.insert(Point::new(20, 3));
    assert!(check(&table, &model).is_err());
}
