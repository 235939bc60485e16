//! Nodes whose id is used twice, or whose directory is wiped, damaged or an older copy.

use mesh::node::{Node, Start};
use mesh::roster::{Entry, Roster};
use mesh::store::Store;
use mesh::value::Operation::{Add, Delete, Exists, Get, Members, Siblings};

use super::cases::{failure, keys};
use super::{Network, insert, set};
use crate::node::id;
use crate::stored::with_main_stack;

/// Replaces the directory of a node with a copy of it.
fn roll_back(network: &mut Network, name: u8, copy: node_io::testing::SimulatedDirectory) {
    network.stop(name);
    network.disks.insert(name, (name, copy));
    network.start(name);
}

#[test]
fn rosters_join_in_any_order_when_an_id_is_given_twice() {
    let roster = |incarnation, is_removed| {
        let address = (incarnation, "somewhere:1".into());
        Roster(
            [(
                id(4),
                Entry {
                    incarnation,
                    address,
                    is_removed,
                },
            )]
            .into(),
        )
    };
    let rosters = [roster(7, false), roster(8, false), roster(7, true)];
    for order in [
        [0, 1, 2],
        [0, 2, 1],
        [1, 0, 2],
        [1, 2, 0],
        [2, 0, 1],
        [2, 1, 0],
    ] {
        let mut joined = Roster::default();
        order
            .into_iter()
            .for_each(|index| _ = joined.join(&rosters[index]));
        assert!(joined.0[&id(4)].is_conflict() && joined.0[&id(4)].is_removed);
    }
}

#[test]
fn one_id_given_twice_does_not_split_the_other_nodes() {
    let mut network = Network::of(3);
    network.cut(&[1, 4]);
    network.join(4, 4, 1);
    network.join(5, 4, 2);
    network.calm();
    for key in keys(10) {
        network.ask(4, &key, set("west"));
        network.ask(5, &key, set("east"));
    }
    network.cut(&[]);
    network.calm();
    for name in [4, 5] {
        assert!(failure(&mut network, name).contains("the same id 4"));
        network.stop(name);
    }
    for (name, key) in (1..=3).cycle().zip(keys(10)) {
        assert_eq!(network.node(name).links.len(), 2);
        assert_eq!(network.ask(name, &key, Siblings), "east west");
    }
}

#[test]
fn a_second_node_with_a_known_id_is_refused_and_expels_nobody() {
    let mut network = Network::of(3);
    network.add(4, 2);
    assert!(
        network
            .greet(4, 1)
            .unwrap_err()
            .why
            .contains("the id 2 is taken")
    );
    network.calm();
    assert_eq!(network.node(1).view().members.len(), 3);
    assert_eq!(failure(&mut network, 2), "");
}

#[test]
fn a_wiped_first_node_stops_and_a_stranger_stops_no_mesh() {
    let mut network = Network::of(3);
    network.stop(1);
    network.add(1, 1);
    network.calm();
    assert!(failure(&mut network, 1).contains("wiped"));
    network.stop(1);
    network.add(1, 1);
    network.join(4, 4, 1);
    network.calm();
    assert_eq!(failure(&mut network, 1), "");
    assert!(
        network
            .greet(4, 2)
            .unwrap_err()
            .why
            .contains("another mesh")
    );
}

#[test]
fn a_damaged_last_batch_lets_no_dot_be_used_twice() {
    let mut outcomes = Vec::new();
    for is_replicated in [false, true] {
        let mut network = Network::of(3);
        network.ask(1, "key", set("first"));
        network.calm();
        network.ask(1, "key", set("second"));
        network.deliver(1, 2, usize::MAX);
        if is_replicated {
            assert_eq!(network.ask(2, "key", Get), "second");
        }
        network.stop(1);
        let disk = network.disks[&1].1.clone();
        for (name, mut file) in disk
            .files()
            .into_iter()
            .filter(|it| it.0.starts_with("segment"))
        {
            if let Some(at) = file.windows(6).position(|it| it == b"second") {
                file[at] = b'S';
                disk.put(&name, &file);
            }
        }
        outcomes.push(match Node::open(disk, id(1), "nowhere:1", Start::Resume) {
            Err(error) => format!(
                "{} {}",
                error.to_string().contains("damaged"),
                network.ask(2, "key", Get)
            ),
            Ok(_) => {
                network.start(1);
                network.ask(1, "key", set("third"));
                network.calm();
                (1..=3)
                    .map(|name| network.ask(name, "key", Siblings))
                    .collect()
            }
        });
    }
    assert_eq!(outcomes, ["thirdthirdthird", "true second"]);
}

#[test]
fn a_node_from_an_older_copy_stops_before_its_records_spread() {
    for further_writes in [0, 1, 5] {
        let mut network = Network::of(3);
        network.ask(1, "count", Add(1));
        let copy = network.disks[&1].1.fork();
        network.ask(1, "count", Add(1));
        network.calm();
        roll_back(&mut network, 1, copy);
        (0..further_writes).for_each(|_| _ = network.ask(1, "count", Add(10)));
        network.calm();
        assert!(failure(&mut network, 1).contains("older copy"));
        assert_eq!(network.ask(2, "count", Get), "2");
    }
}

#[test]
fn an_older_copy_of_a_node_that_never_wrote_revives_no_collected_key() {
    let mut network = Network::of(3);
    network.ask(1, "key", set("old"));
    network.calm();
    let copy = network.disks[&3].1.fork();
    network.ask(1, "key", Delete);
    network.sweep();
    assert_eq!(network.total(Store::bytes), 0);
    roll_back(&mut network, 3, copy);
    network.calm();
    assert!(failure(&mut network, 3).contains("older copy"));
    assert_eq!(network.ask(1, "key", Exists), "0");
}

#[test]
fn two_values_under_one_dot_both_stay_on_the_healthy_nodes() {
    with_main_stack(|| {
        let mut network = Network::of(3);
        let copy = network.disks[&1].1.fork();
        // Each of the healthy nodes meets another history of node 1, and no third node.
        for (away, value) in [(3, "lost"), (2, "again")] {
            network.cut(&[away]);
            network.calm();
            network.ask(1, "text", set(value));
            network.ask(1, "set", insert(value));
            network.calm();
            roll_back(&mut network, 1, copy.fork());
        }
        network.stop(1);
        network.cut(&[]);
        network.sweep();
        for name in [2, 3] {
            assert_eq!(network.ask(name, "text", Siblings), "again lost");
            assert_eq!(network.ask(name, "set", Members), "again lost");
        }
    });
}
