//! Tests of a sorted set's two trees, and of the cost of transactions on it.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;

use super::interval::{Cut, Interval};
use super::{Score, SortedSet};
use crate::base::budget::ITEM;
use crate::base::timestamp::Timestamp;
use crate::state::answer::for_each_request;
use crate::state::command::{Command, parse};
use crate::state::operation::{Change, Draft, Operation};
use crate::state::store::{Footprint, Store};

fn score(number: impl Into<f64>) -> Score {
    Score::new(number.into()).unwrap()
}

/// A member's name, padded so that some names are stored inline and others on the heap.
fn name(number: u16) -> Vec<u8> {
    format!("{number:0width$}", width = usize::from(number % 30)).into()
}

/// A set that has one member for each number, with the number as its score.
fn numbered(numbers: impl Iterator<Item = u16>) -> SortedSet {
    let mut set = SortedSet::default();
    numbers.for_each(|number| _ = set.insert((score(number), &name(number))));
    set
}

#[test]
fn replicas_with_different_trees_agree_on_names_that_are_out_of_order() {
    let one = numbered(0..500);
    let other = numbered((0..500).rev());
    for name in (0..500).map(name) {
        let min = Cut::Start;
        let max = Cut::Name {
            name: &name,
            is_behind: true,
        };
        let interval = Interval::Between { min, max };
        assert_eq!(interval.ranks(&one), interval.ranks(&other));
    }
}

#[test]
fn a_scan_returns_each_lasting_member_once_while_scores_and_replicas_change() {
    let mut set = numbered(0..600);
    let mut cursor = 0;
    let mut seen = Vec::new();
    for turn in 0.. {
        let (next, pairs) = set.scan(cursor, 20);
        seen.extend(pairs.iter().map(|(_, member)| member.to_vec()));
        if next == 0 {
            assert!(turn > 20);
            break;
        }
        set.remove(&name(500 + turn));
        // Continue on a rebuilt set, as on another replica, with the order of the scores reversed.
        set = set
            .iter()
            .map(|(held, member)| (score(-held.value()), member))
            .collect();
        cursor = next;
    }

    let distinct = BTreeSet::from_iter(&seen);
    assert!(
        distinct.len() == seen.len() && (0..500).all(|number| distinct.contains(&name(number)))
    );
}

#[test]
fn detached_members_are_gone_at_once_and_leave_the_index_in_steps() {
    for ranks in [100..1300, 0..2500, 10..2990] {
        let mut set = numbered(0..3000);
        let mut model = numbered(0..3000);
        set.detach_range(ranks.clone());
        model.remove_range(ranks.clone());
        // Only the last range leaves so few members that the set is rebuilt at once.
        assert_eq!(set.is_tidy(), model.len() == 20);

        // Some of the removed members are added again, with their old score or another.
        for number in (0..3000).step_by(7) {
            let pair = (score(number + number % 2), &*name(number));
            assert_eq!(set.insert(pair), model.insert(pair));
            assert_eq!(
                set.remove(&name(number + 1)),
                model.remove(&name(number + 1))
            );
        }

        // The set must agree with the model at every stage of tidying.
        for _ in 0..5 {
            assert_eq!((&set, set.footprint()), (&model, model.footprint()));
            assert!(
                (0..3000)
                    .map(name)
                    .all(|name| set.rank(&name) == model.rank(&name))
            );
            assert_eq!(set.scan(0, usize::MAX), model.scan(0, usize::MAX));
            set.tidy(500);
        }
        assert!(set.is_tidy());
    }
}

/// The cost of a transaction, in units of `ITEM`, on a map that has `set` at the key `z`.
/// `requests` are separated by commas.
fn cost(set: &SortedSet, requests: &str) -> usize {
    let mut store = Store::default();
    let mut draft = Draft::default();
    let stamp = Timestamp(1);
    store.put_collection(b"z", set.len(), set.clone());
    for request in requests.split(", ").map(|words| format!("{words}\r\n")) {
        for_each_request(request.as_bytes(), |args| match parse(args) {
            Ok(Command::Write(write)) => _ = draft.add(&write.change(stamp.into())),
            other => panic!("{other:?}"),
        });
    }
    let change = Change::Transaction(draft.transaction());
    store.cost(&Operation { stamp, change }).steps / ITEM
}

#[test]
fn a_transaction_pays_for_the_members_that_it_can_reach() {
    let set = numbered(0..5000);
    for cheap in [
        "ZADD z 1 a, ZREMRANGEBYSCORE z 0 5, ZPOPMIN z",
        "ZADD z 1 a, ZREMRANGEBYRANK z 0 -5000",
        "ZADD z 1 a, ZREMRANGEBYRANK z 0 -11",
        "ZADD y 1 a, ZINTERSTORE x 2 y z",
        "ZINCRBY z 1 a, ZRANGESTORE top z 0 9 REV",
    ] {
        assert!(cost(&set, cheap) < 50, "{cheap}");
    }
    for costly in [
        "ZREMRANGEBYSCORE y 0 2500",
        "ZMPOP 2 x y MIN COUNT 5000",
        "ZUNIONSTORE x 1 y",
        "ZRANGESTORE x y 0 -1",
    ] {
        assert!(
            cost(&set, &format!("RENAME z y, {costly}")) >= 5000,
            "{costly}"
        );
    }
}

#[test]
fn a_range_of_names_is_cheap_until_scores_may_differ() {
    let set = numbered(0..500)
        .iter()
        .map(|(_, member)| (Score::ZERO, member))
        .collect();
    assert!(cost(&set, "ZADD z 0 a, ZREMRANGEBYLEX z [1 [1") < 50);
    assert!(cost(&set, "ZADD z 1 a, ZREMRANGEBYLEX z [1 [1") > 500);
}

#[test]
fn pops_pay_once_for_a_long_member_that_a_removal_uncovers() {
    let mut set = numbered(0..10);
    set.insert((score(0.5), &[0; 1000 * ITEM]));
    let items = cost(&set, "ZREM z 0, ZPOPMIN z, ZPOPMIN z");
    assert!((1000..1100).contains(&items), "{items}");
}

#[test]
fn a_pop_pays_again_after_its_key_was_replaced() {
    let set = numbered(0..500);
    let once = "COPY z y REPLACE, ZPOPMIN y 9999";
    assert!(cost(&set, &format!("{once}, {once}")) >= 2 * cost(&set, once));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn scores_keep_their_order_and_survive_printing(numbers in vec(any::<(f64, f64)>(), 50)) {
        for (one, other) in numbers {
            prop_assert_eq!(score(one).partial_cmp(&score(other)), one.partial_cmp(&other));
            prop_assert_eq!(Score::parse(score(one).text().as_bytes()).map(Score::value), Some(one));
        }
    }

    #[test]
    fn it_agrees_with_a_naive_model(steps in vec((0u8..5, 0u16..100, 1u16..40, -3i8..3), 1..30)) {
        let mut set = SortedSet::default();
        let mut model = BTreeMap::new();
        for (kind, start, count, number) in steps {
            let names = (start..start + count).map(name);
            let score = score(number);
            match kind {
                0..3 => names.for_each(|name| {
                    set.insert((score, &name));
                    model.insert(name, score);
                }),
                3 => names.for_each(|name| assert_eq!(set.remove(&name), model.remove(&name).is_some())),
                _ => {
                    let [min, max] = [false, true].map(|is_behind| Cut::Score { score, is_behind });
                    set.remove_range(Interval::Between { min, max }.ranks(&set));
                    model.retain(|_, held| *held != score);
                }
            }
            let pairs = BTreeSet::from_iter(model.iter().map(|(name, score)| (*score, &**name)));
            prop_assert!(set.iter().eq(pairs.iter().copied()));
            prop_assert!(pairs.iter().enumerate().all(|(rank, (_, name))| set.rank(name) == Some(rank)));
            prop_assert!((0..140).map(name).all(|name| set.score(&name) == model.get(&name).copied()));
            let loaded = SortedSet::from_iter(pairs);
            prop_assert_eq!((&loaded, loaded.footprint()), (&set, set.footprint()));
        }
    }
}
