//! Forwarding, deltas, and the dropping of strays and tombstones.

use mesh::frame::{self, Bytes, Frame, Message};
use mesh::node::{EXPULSION_DELAY, Outcome};
use mesh::roster::Id;
use mesh::store::Store;
use mesh::value::Operation::{self, Add, Delete, Exists, Get, Members, Siblings};
use replication_core::Duration;

use super::{Network, Simulated, insert, set, words};
use crate::node::id;
use crate::stored::with_main_stack;

pub(super) fn keys(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|it| format!("k{it}"))
}

pub(super) fn failure(network: &mut Network, name: u8) -> String {
    network.node(name).failure().unwrap_or_default().into()
}

fn first_owner(node: &Simulated, key: &str) -> Id {
    node.meta
        .roster
        .owners()
        .in_order(hashring::Key::of(key.as_bytes()))
        .next()
        .unwrap()
}

pub(super) fn without(mut wire: &[u8], is_lost: impl Fn(&Message<'_>) -> bool) -> Vec<u8> {
    let mut kept = Vec::new();
    while let (before, Some(frame)) = (wire, frame::take(&mut wire).unwrap()) {
        if !matches!(&frame, Frame::Message(message) if is_lost(message)) {
            kept.extend(&before[..before.len() - wire.len()]);
        }
    }
    kept
}

#[test]
fn a_new_node_forwards_reads_until_it_has_caught_up() {
    let mut network = Network::of(3);
    keys(20).for_each(|key| _ = network.ask(1, &key, Add(100)));
    network.join(4, 4, 1);
    // One member is away, so the new node cannot finish catching up.
    network.cut(&[3]);
    network.dial(4, 1);
    network.advance(1);
    network.deliver(1, 4, 1);
    let is_forwarded = |key: &String| {
        matches!(
            network.node(4).perform(key.as_bytes(), Get),
            Outcome::Read(_)
        )
    };
    assert_eq!(keys(20).filter(is_forwarded).count(), 20);
    for key in keys(20) {
        assert_eq!(network.ask(4, &key, Add(1)), "101");
    }
    network.calm();
    assert!(!network.node(4).is_caught_up());
    network.cut(&[]);
    network.calm();
    assert!(network.node(4).is_caught_up());
}

#[test]
fn a_new_node_does_not_report_a_key_as_missing_while_its_peer_is_away() {
    let mut network = Network::of(1);
    network.ask(1, "key", set("value"));
    network.join(2, 2, 1);
    for operation in [Get, Delete] {
        assert!(network.ask(2, "key", operation).starts_with("TRYAGAIN"));
    }
    assert_eq!(network.ask(2, "other", set("taken")), "OK");
    network.dial(2, 1);
    network.advance(1);
    network.deliver(1, 2, 1);
    network.frozen.insert(1);
    network.run(Duration::from_millis(1500));
    assert!(!network.node(2).reaches(id(1)));
    let Outcome::Read(mut answer) = network.node(2).perform(b"key", Get) else {
        panic!("it has not caught up");
    };
    network.frozen.clear();
    network.calm();
    assert_eq!(words(answer.try_recv().unwrap()), "value");
}

#[test]
fn a_node_that_forwards_after_a_cut_still_reads_its_own_writes() {
    let mut network = Network::of(3);
    network.cut(&[3]);
    network.ask(3, "key", set("alone"));
    network.cut(&[]);
    network.dial(3, 1);
    network.advance(1);
    network.deliver(1, 3, 1);
    let Outcome::Read(mut answer) = network.node(3).perform(b"key", Get) else {
        panic!("it has not caught up");
    };
    network.calm();
    assert_eq!(words(answer.try_recv().unwrap()), "alone");
}

#[test]
fn former_owners_drop_their_copies_and_show_no_deleted_values() {
    let mut network = Network::of(3);
    keys(100).for_each(|key| _ = network.ask(1, &key, set("value")));
    network.join(4, 4, 1);
    network.calm();
    assert!(network.node(1).is_handing_over());
    network.sweep();
    assert!(!network.node(1).is_handing_over());
    assert_eq!(network.total(Store::live), 300);
    assert!(network.node(1).store.live() < 100);
    keys(100).for_each(|key| assert_eq!(network.ask(1, &key, Delete), "1"));
    network.calm();
    keys(100).for_each(|key| assert_eq!(network.ask(1, &key, Exists), "0"));
    assert_eq!(network.node(1).store.live(), 0);
}

/// Checks that node 1 finds each key or refuses, and returns how often it has refused.
fn count_refused_keys(network: &mut Network) -> usize {
    let is_refused = |key: &String| {
        let answers = [Get, Delete].map(|operation| network.ask(1, key, operation));
        let is_refused = answers.iter().all(|it| it.starts_with("TRYAGAIN"));
        assert!(is_refused || answers == ["value", "1"], "{answers:?}");
        assert_eq!(network.ask(1, key, set("new")), "OK");
        is_refused
    };
    keys(40).filter(is_refused).count()
}

#[test]
fn a_removal_does_not_make_a_part_of_the_keys_pass_for_all() {
    let mut network = Network::of(4);
    keys(40).for_each(|key| _ = network.ask(1, &key, set("value")));
    network.calm();
    network.cut(&[1]);
    network.node(1).remove(id(2)).unwrap();
    network.calm();
    let node = network.node(1);
    assert!(node.store.live() < 40);
    let refused = (
        node.count_keys().is_err(),
        node.check_keys_reached().is_err(),
    );
    assert_eq!(refused, (true, true));

    network.cut(&[]);
    network.calm();
    network.stop(2);
    network.stop(3);
    assert_eq!(network.node(1).count_keys(), Ok(40));
    assert_eq!(network.node(1).check_writes_reached(), Ok(()));
}

#[test]
fn a_node_that_reaches_no_owner_does_not_call_a_key_absent() {
    let changes: [fn(&mut Network); 3] = [
        |_| {},
        // The only reachable owner of some keys is a new node, which has not received them.
        |network| network.join(6, 6, 1),
        // Node 1 itself becomes an owner of keys that it has not received.
        |network| network.node(1).remove(id(2)).unwrap(),
    ];
    for change in changes {
        let mut network = Network::of(5);
        keys(40).for_each(|key| _ = network.ask(1, &key, set("value")));
        network.calm();
        let foreign = 40 - network.node(1).store.live();
        network.cut(&[1, 6]);
        change(&mut network);
        network.calm();
        assert!(foreign > 0);
        assert_eq!(count_refused_keys(&mut network), foreign);
    }
}

#[test]
fn a_node_that_has_handed_a_key_over_can_write_it_again_alone() {
    with_main_stack(|| {
        let mut network = Network::of(5);
        for round in ["a", "b", "c"] {
            network.cut(&[5]);
            for key in keys(8) {
                network.ask(5, &format!("{key}.text"), set(round));
                network.ask(5, &format!("{key}.count"), Add(1));
                network.ask(5, &format!("{key}.set"), insert(round));
            }
            assert!(network.node(5).store.strays() >= 3);
            network.cut(&[]);
            network.sweep();
            assert_eq!(network.total(Store::live), 3 * 24);
            network.stop(5);
            network.start(5);
        }
        for key in keys(8) {
            assert_eq!(network.ask(1, &format!("{key}.text"), Siblings), "c");
            assert_eq!(network.ask(1, &format!("{key}.count"), Get), "3");
            assert_eq!(network.ask(1, &format!("{key}.set"), Members), "a b c");
            for kind in ["text", "count", "set"] {
                network.ask(1, &format!("{key}.{kind}"), Delete);
            }
        }
        network.calm();
        network.sweep();
        assert_eq!(
            network.total(Store::bytes),
            0,
            "the residues are collected too"
        );
    });
}

#[test]
fn a_change_of_a_set_journals_and_sends_only_its_delta() {
    with_main_stack(|| {
        let mut network = Network::of(3);
        let large: Vec<Vec<u8>> = (0..100).map(|it| vec![it; 1000]).collect();
        network.ask(
            1,
            "set",
            Operation::Insert(large.iter().map(|it| Bytes(it)).collect()),
        );
        network.calm();
        let sent = network.delivered_bytes;
        for member in keys(50) {
            network.node(1).perform(b"set", insert(&member));
        }
        assert!(network.node(1).storage.pending.len() < 4000);
        network.calm();
        assert!(network.delivered_bytes - sent < 20_000);
        for name in 1..=3 {
            network.stop(name);
            network.start(name);
            assert_eq!(network.ask(name, "set", Operation::Count), "150");
        }
    });
}

#[test]
fn a_delta_that_overtakes_its_base_is_replaced_by_the_whole_set() {
    with_main_stack(|| {
        let mut network = Network::of(3);
        network.node(1).perform(b"set", insert("a"));
        (0..2).for_each(|_| network.sync(1));
        network.deliver(1, 2, usize::MAX);
        network.node(2).perform(b"set", insert("b"));
        (0..2).for_each(|_| network.sync(2));
        network.deliver(2, 3, usize::MAX);
        assert_eq!(network.node(3).store.live(), 0);
        assert_eq!(network.ask(3, "set", Members), "a b");
    });
}

#[test]
fn tombstones_stay_while_a_node_is_away_and_then_go_from_memory_and_disk() {
    let mut network = Network::of(3);
    keys(50).for_each(|key| _ = network.ask(1, &key, set("old")));
    network.calm();
    network.stop(3);
    keys(50).for_each(|key| _ = network.ask(1, &key, Delete));
    network.sweep();
    assert_eq!(network.total(Store::tombstones), 100);
    network.start(3);
    network.sweep();
    for name in 1..=3 {
        network.stop(name);
        network.start(name);
    }
    assert_eq!(network.total(Store::bytes), 0);
}

#[test]
fn a_write_after_a_collection_survives_a_tombstone_that_another_node_still_has() {
    with_main_stack(|| {
        let mut network = Network::of(2);
        let mut own = keys(100);
        let mut key = || {
            own.find(|key| first_owner(&network.nodes[&1], key) == id(1))
                .unwrap()
        };
        let [text, count, members] = [key(), key(), key()];
        let writes = [
            (&text, set("new")),
            (&count, Add(1)),
            (&members, insert("new")),
        ];
        for (key, write) in &writes {
            (0..3).for_each(|_| _ = network.ask(1, key, write.clone()));
            network.ask(1, key, Delete);
        }
        // Node 2 takes part, but never learns that its tombstones can go.
        while network.node(1).store.tombstones() == 3 {
            network.elapsed = network.elapsed.saturating_add(Duration::from_millis(20));
            for (from, to) in [(1, 2), (2, 1)] {
                network.sync(from);
                let wire = network.wires.get_mut(&(from, to)).unwrap();
                *wire = without(wire, |it| matches!(it, Message::Collect(_)));
                network.deliver(from, to, usize::MAX);
            }
        }
        network.sync(1);
        network.stop(1);
        network.start(1);
        assert_eq!(
            [1, 2].map(|name| network.node(name).store.tombstones()),
            [0, 3]
        );
        writes
            .into_iter()
            .for_each(|(key, write)| _ = network.ask(1, key, write));
        network.calm();
        let reads = [(&text, Get), (&count, Get), (&members, Members)];
        assert_eq!(
            reads.map(|(key, read)| network.ask(2, key, read)),
            ["new", "1", "new"]
        );
    });
}

#[test]
fn huge_deleted_counters_do_not_use_up_the_range_of_later_ones() {
    let mut network = Network::of(1);
    for key in keys(4) {
        assert_eq!(network.ask(1, &key, Add(i64::MAX)), i64::MAX.to_string());
        network.ask(1, &key, Delete);
        network.sweep();
    }
}

#[test]
fn a_removed_node_hands_over_its_writes_or_is_expelled_before_tombstones_go() {
    let mut network = Network::of(4);
    keys(20).for_each(|key| _ = network.ask(1, &key, set("old")));
    network.calm();
    network.cut(&[3, 4]);
    network.ask(3, "late", set("kept"));
    network.stop(4);
    (3..=4).for_each(|number| network.node(1).remove(id(number)).unwrap());
    network.calm();
    keys(20).for_each(|key| _ = network.ask(1, &key, Delete));
    network.sweep();
    network.cut(&[]);
    network.sweep();
    assert_eq!(network.ask(1, "late", Get), "kept");
    assert!(network.node(1).store.tombstones() >= 20);
    (0..EXPULSION_DELAY.as_micros() / 1_000_000).for_each(|_| {
        network.elapsed = network.elapsed.saturating_add(Duration::from_secs(1));
        while network.exchange() {}
    });
    network.sweep();
    assert_eq!(network.total(Store::tombstones), 0);
    network.start(4);
    network.calm();
    assert!(failure(&mut network, 4).contains("was removed"));
    keys(20).for_each(|key| assert_eq!(network.ask(1, &key, Exists), "0"));
}

#[test]
fn a_read_at_a_frozen_owner_goes_to_another_owner() {
    let mut network = Network::of(5);
    keys(30).for_each(|key| _ = network.ask(1, &key, set(&key)));
    network.calm();
    network.frozen.insert(3);
    let outcomes: Vec<_> = keys(30)
        .map(|key| network.node(1).perform(key.as_bytes(), Get))
        .collect();
    network.run(Duration::from_millis(100));
    let is_pending = |it: &&Outcome| matches!(it, Outcome::Read(receiver) if receiver.is_empty());
    assert!(outcomes.iter().filter(is_pending).count() > 0);
    network.run(Duration::from_millis(1500));
    for (key, outcome) in keys(30).zip(outcomes) {
        let answer = match outcome {
            Outcome::Here(answer) => answer,
            Outcome::Read(mut receiver) | Outcome::Write(mut receiver) => {
                receiver.try_recv().unwrap()
            }
        };
        assert_eq!(words(answer), key);
    }
    // From now on no request waits for it.
    let before = network.elapsed;
    keys(30).for_each(|key| assert_eq!(network.ask(1, &key, set("new")), "OK"));
    assert_eq!(network.elapsed, before);
}
