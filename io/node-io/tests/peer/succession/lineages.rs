//! The limits of a lineage, and how it is inherited, shared and stored.

use std::assert_matches;

use harness::journal_histories::warnings;
use node_io::ClusterId;
use node_io::peer::{Closed, Lineage, Peers, Predecessor, Stop};
use node_io::testing::SimulatedDirectory;

use super::decisions::{parse, text_of};
use super::{Pair, identity, member, node, probe, replaced_by, settings, successor};

/// A lineage of cluster 2, which comes from cluster 1.
fn with(lines: &str) -> Lineage {
    parse(&format!("cluster 2\nreplaces 1\n{lines}"))
}

#[test]
fn a_lineage_skips_unknown_lines_and_keeps_eight_distinct_ancestors() {
    let mut lineage = parse("cluster 63\na later line\nas copy");
    assert_eq!(lineage.cluster(), ClusterId::new(0x63));
    assert_eq!(
        lineage.succession().unwrap().to_string(),
        "copy of an unknown cluster"
    );
    for cluster in [1, 2].into_iter().chain(1..20) {
        lineage.add_ancestor(ClusterId::new(cluster));
    }
    assert_eq!(
        lineage.ancestors(),
        Vec::from_iter((1..=8).map(ClusterId::new))
    );
}

#[test]
fn a_lineage_keeps_4_kib_of_distinct_valid_addresses() {
    // Each has a line of 64 bytes.
    let valid = Vec::from_iter((0..70).map(|host| format!("{host:053}:1")));
    let skipped = [String::new(), "no address".into(), valid[0].clone()];
    let predecessor = Predecessor {
        cluster: ClusterId::new(1),
        addresses: [&valid[..1], &skipped, &valid[1..]].concat(),
        last: (1, 1),
    };
    let text = text_of(&Lineage::propose(Some(predecessor)));
    let kept = text
        .lines()
        .filter_map(|line| line.strip_prefix("address "));
    assert_eq!(Vec::from_iter(kept), valid[..64]);
}

#[test]
fn a_greeting_has_2_kib_of_neighbours() {
    let mut lineage = with("as successor");
    // Each has a line of 32 bytes.
    let neighbours = (0..70).map(|host| (ClusterId::new(5), format!("{host:02}:1")));
    lineage.restore_federation(ClusterId::new(0xa), neighbours);
    let pair = Pair::connect(&successor(2, (1, 9), lineage), &member(2, 2));
    let text = text_of(pair.acceptor.peer().unwrap().own_lineage().unwrap());
    assert_eq!(text.matches("neighbour").count(), 64);
}

#[test]
fn a_recovery_inherits_only_from_a_successor_that_is_its_predecessor_or_its_first_attempt() {
    for (earlier, inherits) in [
        ("cluster 1\nas successor", true),
        ("cluster 1\naddress old:1", true),
        ("cluster 3\nreplaces 1\nas successor", true),
        ("cluster 1\naddress other:1", false),
        ("cluster 1\naddress old:1\nas copy", false),
        ("cluster 3\nas successor", false),
    ] {
        let mut directory = SimulatedDirectory::new();
        parse(&format!("{earlier}\nreplaces 9"))
            .store(&mut directory)
            .unwrap();
        let mut recovery = with("address old:1");
        recovery.inherit(&mut directory);
        assert_eq!(
            recovery.ancestors().contains(&ClusterId::new(9)),
            inherits,
            "{earlier}"
        );
    }
}

#[test]
fn a_lineage_gives_way_only_to_one_that_is_more_firmly_decided() {
    let ascending = [
        "",
        "as copy\ninferred",
        "as successor\ninferred",
        "as successor",
        "as copy",
    ];
    for (own_rank, own) in ascending.into_iter().enumerate() {
        for (new_rank, new) in ascending.into_iter().enumerate() {
            let own = with(&format!("{own}\ngrown\ncreated 1"));
            let new = with(&format!("{new}\ngrown\ncreated 2\naddress host-2:1"));
            let [told, dialled] = [(); 2].map(|()| successor(2, (1, 1), own.clone()));
            told.set_lineage(new.clone());
            Pair::connect(&successor(2, (2, 2), new.clone()), &dialled);
            let expected = Some(if new_rank > own_rank { new } else { own });
            assert_eq!(told.lineage(), expected);
            assert_eq!(dialled.lineage(), expected);
        }
    }
}

#[test]
fn a_lineage_that_is_set_late_reaches_the_other_members_and_their_disks() {
    let mut directory = SimulatedDirectory::new();
    let first = member(2, 1);
    let second = Peers::open(directory.clone(), identity(2, 2), settings(2)).unwrap();
    let mut pair = Pair::connect(&first, &second);
    first.set_lineage(with("as copy"));
    pair.tick();
    assert_eq!(pair.dialer.closed(), Some(&Closed::Replaced));

    assert!(Pair::connect(&first, &second).carries(b"a"));
    drop((pair, second));
    assert_eq!(
        Lineage::load(&mut directory).unwrap(),
        Some(with("as copy\ngrown"))
    );
}

#[test]
fn of_two_single_successors_with_equal_logs_the_earlier_goes_on() {
    for (created, expected) in [(4, [Some(3), None]), (6, [None, Some(2)])] {
        let both = [(2, 5), (3, created)].map(|(cluster, created)| {
            let peers = node(cluster, 1);
            peers.set_members([super::id(1)]);
            peers.set_lineage(parse(&format!(
                "cluster {cluster}\nreplaces 1\nas successor\ncreated {created}"
            )));
            peers
        });
        probe(&both[0], &both[1]);
        assert_eq!(both.each_ref().map(replaced_by), expected);
    }
}

#[test]
fn a_copy_displaces_a_node_only_during_its_bootstrap() {
    let copy = successor(2, (2, 2), with("as copy"));
    assert!(Pair::connect(&member(2, 1), &copy).carries(b"a"));
    let [wiped, serving] = [7, 8].map(|cluster| node(cluster, 1));
    wiped.begin_bootstrap();
    serving.begin_bootstrap();
    serving.end_bootstrap();
    Pair::connect(&copy, &wiped);
    Pair::connect(&copy, &serving);
    assert_matches!(wiped.stop(), Some(Stop::Displaced { .. }));
    assert_eq!(serving.stop(), None);
}

#[test]
fn only_an_inferred_copy_that_its_original_dials_logs_an_alarm_and_only_once() {
    for (lines, dialer, alarms) in [
        ("as copy\ninferred", 1, 1),
        ("as copy\ninferred", 7, 0),
        ("as copy", 1, 0),
    ] {
        let copy = successor(2, (2, 2), with(lines));
        let (_, logged) =
            warnings(|| [1, 3].map(|from| Pair::connect(&member(dialer, from), &copy)));
        assert_eq!(logged.concat().matches("taken for a copy").count(), alarms);
        copy.set_lineage(with("as copy"));
        assert_eq!(copy.succession().unwrap().conflict, None);
    }
}
