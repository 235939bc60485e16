//! Restored and recovered clusters beside their predecessor and each other, without sockets.
//!
//! Production is cluster 1, with the nodes 1 to 3 at `host-1:1` to `host-3:1`. The lineages in this
//! file have no intent, like those of release 5.

mod claims;
mod decisions;
mod federations;
mod lineages;
mod model;
mod probes;
mod upgrades;

use std::collections::BTreeSet;
use std::time::Instant;

use node_io::peer::{
    Connection, Dialer, History, Lineage, Peers, Predecessor, Refusal, Stop, resume,
};
use node_io::testing::SimulatedDirectory;
use node_io::{ClusterId, file};
use proof_kit::Random;
use proof_kit::random::Stream;

use super::{Pair, id, identity, node, node_with, pass, remote, settings, start};
pub(super) use decisions::parse;
use decisions::text_of;

fn member(cluster: u64, number: u64) -> Peers {
    let peers = node(cluster, number);
    peers.set_members([1, 2, 3].map(id));
    peers
}

/// The lineage that release 5 stores for a cluster that is created now. It has no intent.
pub(super) fn of_release_5(cluster: u64, backup: Option<u64>, old: Option<Predecessor>) -> Lineage {
    let text = text_of(&Lineage::propose(old).assign(ClusterId::new(cluster), backup));
    parse(text.split_once("proposed\n").unwrap().0)
}

/// As release 5 stores the lineage after `--replace`.
fn explicit(lineage: &Lineage) -> Lineage {
    parse(&format!("{}explicit\n", text_of(lineage)))
}

/// Of a cluster that has production's log up to `index`.
fn lineage(cluster: u64, index: u64) -> Lineage {
    let predecessor = Predecessor {
        cluster: ClusterId::new(1),
        addresses: (1..=3).map(|host| format!("host-{host}:1")).collect(),
        last: (1, index),
    };
    of_release_5(cluster, None, Some(predecessor))
}

/// Node `number` of a successor, at the address of `host`.
pub(super) fn successor(cluster: u64, (number, host): (u64, u64), lineage: Lineage) -> Peers {
    let peers = start(
        identity(cluster, number),
        settings(host),
        History::default(),
    );
    peers.set_members([1, 2, 3].map(id));
    peers.set_lineage(lineage);
    peers
}

fn probe(from: &Peers, to: &Peers) {
    let now = Instant::now();
    let mut dialer = Connection::probe(now, from, remote());
    let mut acceptor = Connection::incoming(now, to, remote());
    pass(now, &mut dialer, &mut acceptor);
    pass(now, &mut acceptor, &mut dialer);
}

/// The founder meets a second member, with that member's first ping.
fn grow(founder: &Peers, cluster: u64) {
    let mut pair = Pair::connect(founder, &member(cluster, 3));
    pair.tick();
    assert!(pair.carries(b"hello"));
}

fn replaced_by(peers: &Peers) -> Option<u64> {
    match peers.stop()? {
        Stop::Replaced { cluster, .. } => Some(cluster.value()),
        other => panic!("{other}"),
    }
}

#[test]
fn a_copy_for_staging_stops_no_member_of_production() {
    let (production, staging) = (member(1, 1), successor(2, (2, 9), lineage(2, 5)));
    // Each side has the other's address in its list, by mistake.
    assert!(!Pair::connect(&staging, &production).carries(b"command"));
    assert!(!Pair::connect(&production, &staging).carries(b"command"));
    probe(&staging, &production);
    assert_eq!((production.stop(), staging.stop()), (None, None));

    // A drill in another network has the same host names, and can only dial out.
    let drill = successor(3, (2, 2), lineage(3, 5));
    Pair::connect(&drill, &production);
    probe(&drill, &production);
    assert_eq!((production.stop(), drill.stop()), (None, None));
}

#[test]
fn an_old_member_that_dials_the_successor_stays_stopped_until_it_is_resumed() {
    let (mut directory, recovered) = (
        SimulatedDirectory::new(),
        successor(2, (3, 3), lineage(2, 5)),
    );
    let disk = directory.clone();
    let open = || Peers::open(disk.clone(), identity(1, 1), settings(1)).unwrap();
    let old = open();
    old.set_members([1, 2, 3].map(id));
    let pair = Pair::connect(&old, &recovered);
    assert_eq!(
        pair.acceptor.closed(),
        Some(&Refusal::Replaced(ClusterId::new(1)).into())
    );
    assert_eq!((replaced_by(&old), recovered.stop()), (Some(2), None));
    drop((pair, old));

    let stored = file::load(&mut directory, "replaced").unwrap().unwrap();
    assert_eq!(stored, b"0000000000000001 0000000000000002 3\n");
    assert_eq!(replaced_by(&open()), Some(2));
    assert!(resume(&mut directory).unwrap() && !resume(&mut directory).unwrap());
    assert_eq!(open().stop(), None);
}

#[test]
fn an_explicit_replacement_stops_production_from_a_new_address() {
    let (production, other) = (member(1, 1), member(7, 2));
    let replacement = successor(2, (1, 9), explicit(&lineage(2, 5)));
    probe(&replacement, &production);
    probe(&replacement, &other);
    assert_eq!((replaced_by(&production), other.stop()), (Some(2), None));
}

#[test]
fn of_two_successors_the_grown_one_goes_on_and_otherwise_the_one_with_the_better_log() {
    for has_grown in [false, true] {
        let (worse, better) = (
            successor(2, (1, 1), lineage(2, 5)),
            successor(3, (2, 2), lineage(3, 6)),
        );
        if has_grown {
            grow(&worse, 2);
        }
        probe(&worse, &better);
        probe(&better, &worse);
        let expected = if has_grown {
            [None, Some(2)]
        } else {
            [Some(3), None]
        };
        assert_eq!([&worse, &better].map(replaced_by), expected);
    }
}

#[test]
fn of_two_grown_successors_the_earlier_stops_only_if_the_later_has_its_members_address() {
    let grown = |cluster, host| {
        // The clock orders the two.
        std::thread::sleep(std::time::Duration::from_millis(2));
        let peers = successor(cluster, (1, host), lineage(cluster, 5));
        grow(&peers, cluster);
        peers
    };
    let (recovered, drill) = (grown(2, 1), grown(3, 2));
    for _ in 0..10 {
        probe(&recovered, &drill);
        probe(&drill, &recovered);
    }
    assert_eq!([&recovered, &drill].map(replaced_by), [None, None]);
    Pair::dial(&mut Dialer::new(&drill, Some(id(2))), &recovered);
    Pair::dial(&mut Dialer::new(&recovered, Some(id(2))), &drill);
    assert_eq!([&recovered, &drill].map(replaced_by), [Some(3), None]);
}

#[test]
fn nodes_with_different_backups_refuse_each_other() {
    let restoring = |number, backup| {
        let mut settings = settings(number);
        settings.backup = backup;
        node_with(0, number, settings)
    };
    assert!(Pair::connect(&restoring(1, Some(7)), &restoring(2, Some(7))).carries(b"hello"));
    for other in [Some(8), None] {
        let reasons = Pair::connect(&restoring(1, Some(7)), &restoring(2, other)).reasons();
        assert!(
            reasons.iter().all(|it| it.contains("the same backup")),
            "{reasons:?}"
        );
    }
}

/// Each of the three addresses has an old member, a new successor, or a node that joins one.
#[slow]
#[test]
fn in_any_order_of_handshakes_exactly_one_cluster_goes_on() {
    for seed in 0..1000 {
        let mut random = Random::new(seed, Stream::Network);
        let mut nodes = vec![successor(2, (1, 1), lineage(2, random.below(2)))];
        for host in 2..=3 {
            nodes.push(match random.below(3) {
                0 => member(1, host),
                1 => member(2, host),
                _ => successor(host + 1, (host, host), lineage(host + 1, random.below(2))),
            });
        }
        for _ in 0..200 {
            let [from, to] = [(); 2].map(|()| random.index(3));
            if from != to && random.chance(500) {
                probe(&nodes[from], &nodes[to]);
            } else if from != to {
                drop(Pair::dial(
                    &mut Dialer::new(&nodes[from], Some(id(to as u64 + 1))),
                    &nodes[to],
                ));
            }
        }
        let cluster_of = |peers: &Peers| peers.identity().cluster.unwrap().value();
        let has_majority = |cluster: &u64| {
            let members = nodes.iter().filter(|it| cluster_of(it) == *cluster);
            2 * members.clone().filter(|it| it.stop().is_none()).count() > members.count()
        };
        let clusters: BTreeSet<u64> = nodes.iter().map(cluster_of).filter(has_majority).collect();
        assert!(
            clusters.len() == 1 && !clusters.contains(&1),
            "seed {seed}: {:?}",
            Vec::from_iter(nodes.iter().map(|it| (cluster_of(it), it.stop())))
        );
    }
}

#[test]
fn version_1_of_the_lineage_keeps_its_bytes_in_the_file_and_in_a_probe() {
    let text = "cluster 0000000000000002\nbackup ab\nreplaces 0000000000000001\naddress host-1:1\n\
                last 3 1f\ncreated 0000000000000064\nexplicit\ngrown\n";
    let (mut directory, mut again) = (SimulatedDirectory::new(), SimulatedDirectory::new());
    file::store(&mut directory, "lineage", text.as_bytes()).unwrap();
    let lineage = Lineage::load(&mut directory).unwrap().unwrap();
    assert_eq!(lineage.predecessor(), Some(ClusterId::new(1)));
    lineage.clone().store(&mut again).unwrap();
    assert_eq!(again.files(), directory.files());

    let history = History::parse("own c").unwrap();
    let peers = Peers::new(identity(2, 1), settings(1), history, 0x77).unwrap();
    peers.set_lineage(lineage);
    let probe = Connection::probe(Instant::now(), &peers, remote());

    // The fixture has no number of a release, which adds two bytes and a bit of the features.
    let number = node_io::RELEASE.to_le_bytes();
    let mut bytes = probe.poll_output().strip_suffix(&number).unwrap().to_vec();
    let features = bytes.len() - text.len() - 12;
    bytes[12] -= 2;
    bytes[features] ^= 8;
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(
        hex,
        include_str!("../specimens/peers-1/probe.hex").trim_end()
    );
}

#[test]
fn a_restore_stops_at_an_address_that_a_running_cluster_knows() {
    let running = member(1, 2);
    assert!(Pair::connect(&member(1, 1), &running).carries(b"a"));
    let stop = Stop::StillRunning {
        peer: id(2),
        cluster: ClusterId::new(1),
    };
    for (host, expected) in [(1, Some(stop)), (9, None)] {
        let mut settings = settings(host);
        settings.backup = Some(7);
        let restoring = node_with(0, 1, settings);
        assert!(!Pair::connect(&running, &restoring).carries(b"a"));
        assert_eq!(restoring.stop(), expected);
    }
}

#[test]
fn a_restored_cluster_admits_a_new_node_with_its_backup_or_without_one() {
    for (backup, is_admitted) in [(None, true), (Some(7), true), (Some(8), false)] {
        let restored = successor(2, (1, 1), of_release_5(2, Some(7), None));
        let mut settings = settings(2);
        settings.backup = backup;
        assert_eq!(
            Pair::connect(&node_with(0, 2, settings), &restored).carries(b"a"),
            is_admitted
        );
    }
}

#[test]
fn a_member_of_a_copy_stores_no_new_peer_until_it_has_stored_the_lineage() {
    let originals = String::from_iter((0..100).map(|host| format!("original old-{host}:1\n")));
    let lineage = parse(&format!("cluster 2\ncopies 1\n{originals}as copy"));
    let founder = successor(2, (1, 9), lineage);
    let mut directory = SimulatedDirectory::new();
    let known = History::parse("node 3 1 1 host-3:1").unwrap();
    known.store(&mut directory).unwrap();

    // At first the disk has room for the history, but not for the lineage.
    for (capacity, is_stored) in [(Some(1000), false), (None, true)] {
        directory.set_capacity(capacity);
        let peers = Peers::open(directory.clone(), identity(2, 2), settings(2)).unwrap();
        assert!(Pair::connect(&founder, &peers).carries(b"a"));
        assert!(peers.lineage().is_some() && peers.history().address_of(id(1)).is_some());
        drop(peers);

        let history = History::load(&mut directory).unwrap().unwrap();
        assert_eq!(Lineage::load(&mut directory).unwrap().is_some(), is_stored);
        assert_eq!(history.address_of(id(1)).is_some(), is_stored);
        assert_eq!(history.address_of(id(3)), Some("host-3:1"));
        assert_eq!(history.own_address(), Some("host-2:1"));
    }
}
