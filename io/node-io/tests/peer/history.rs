//! What a node remembers of itself and its peers, and when it stores that.

use std::assert_matches;

use harness::journal_histories::warnings;
use node_io::peer::{History, Peers, Settings};
use node_io::testing::SimulatedDirectory;
use node_io::{Error, Folder, file};

use super::{Pair, id, identity, node, restarted, settings};

fn text_of(history: &History) -> String {
    let mut directory = SimulatedDirectory::new();
    history.store(&mut directory).unwrap();
    String::from_utf8(file::load(&mut directory, "peers").unwrap().unwrap()).unwrap()
}

#[test]
fn a_node_is_a_newcomer_from_settling_until_it_meets_a_member() {
    let mut history = History::default();
    history.settle("no address");
    assert_eq!(
        (history.own_address(), history.is_newcomer()),
        (None, false)
    );
    history.settle("first:1");
    assert_eq!(history.own_address(), Some("first:1"));

    let peers = restarted(1, 1, history);
    assert!(Pair::connect(&node(0, 3), &peers).carries(b"a"));
    assert!(peers.history().is_newcomer() && !peers.history().has_met_peer());

    assert!(Pair::connect(&node(1, 2), &peers).carries(b"a"));
    let history = peers.history();
    assert!(history.has_met_peer() && !history.is_newcomer());
    assert_eq!(history.own_address(), Some("host-1:1"));
    assert_eq!(
        [2, 3].map(|node| history.address_of(id(node))),
        [Some("host-2:1"), None]
    );
}

#[test]
fn a_recovery_takes_a_damaged_history_for_absent() {
    let mut directory = SimulatedDirectory::new();
    let history = History::parse("own 1").unwrap();
    history.store(&mut directory).unwrap();
    assert_eq!(History::load_if_intact(&mut directory), Some(history));

    file::store(&mut directory, "peers", b"no such line").unwrap();
    assert!(History::load(&mut directory).is_err());
    assert_eq!(History::load_if_intact(&mut directory), None);
}

#[test]
fn each_incarnation_keeps_its_latest_sighting_and_no_control_character() {
    let history = History::parse("node 2 7 a old:1\nnode 2 8 b bad\t:1\nnode 2 7 c new:1").unwrap();
    assert_eq!(text_of(&history), "node 2 8 b \nnode 2 7 c new:1\n");
    assert_eq!(history.address_of(id(2)), Some("new:1"));
}

#[test]
fn a_full_history_drops_the_oldest_start_and_sighting_that_no_member_needs() {
    let starts = (1..=10_000).map(|start| format!("own {start:x}\n"));
    let sightings = (2..=1025).map(|node| format!("node {node} 1 1 old:1\n"));
    let text = String::from_iter(starts.chain(sightings)) + "told 2 1\n";
    let peers = restarted(1, 1, History::parse(&text).unwrap());
    peers.set_members([1, 2].map(id));
    assert!(Pair::connect(&node(1, 2000), &peers).carries(b"a"));

    let history = peers.history();
    assert!(text_of(&history).starts_with("own 1\nown 3\n"));
    let known = [2, 3, 4, 2000].map(|node| history.address_of(id(node)).is_some());
    assert_eq!(known, [true, false, true, true]);
}

#[test]
fn an_invalid_line_in_any_file_prevents_the_start() {
    for name in ["peers", "lineage", "replaced"] {
        let mut directory = SimulatedDirectory::new();
        file::store(&mut directory, name, b"1 2\n").unwrap();
        let error = Peers::open(directory, identity(1, 1), settings(1)).unwrap_err();
        assert_matches!(&error, Error::Damaged { file, .. } if file == name, "{error}");
    }
}

#[test]
fn an_announced_address_has_at_most_255_bytes_and_no_blanks() {
    let start = |address: &str| {
        Peers::new(
            identity(1, 1),
            Settings::new(address),
            History::default(),
            1,
        )
    };
    assert!(Pair::connect(&start(&"a".repeat(255)).unwrap(), &node(1, 2)).carries(b"a"));
    for address in [&"a".repeat(256), "host :1", "host\0:1"] {
        assert_matches!(start(address), Err(Error::Misuse(_)), "{address}");
    }
}

#[test]
fn a_run_stores_one_start_number_even_if_the_disk_is_full_at_first() {
    for capacity in [None, Some(0)] {
        let mut directory = SimulatedDirectory::new();
        directory.set_capacity(capacity);
        let (peers, lines) =
            warnings(|| Peers::open(directory.clone(), identity(1, 1), settings(1)).unwrap());
        assert_eq!(lines.len(), usize::from(capacity.is_some()), "{lines:?}");

        directory.set_capacity(None);
        peers.settle();
        crate::background::wait_until(|| directory.files().contains_key("peers"));
        assert!(Pair::connect(&node(1, 2), &peers).carries(b"a"));
        drop(peers);
        let stored = History::load(&mut directory).unwrap().unwrap();
        assert!(stored.has_met_peer());
        assert_eq!(text_of(&stored).matches("own ").count(), 1);
    }
}

#[test]
fn a_detached_handle_shares_the_state_and_not_the_lock() {
    let root = tempfile::tempdir().unwrap();
    let peers = Peers::open(
        Folder::open(root.path()).unwrap(),
        identity(1, 1),
        settings(1),
    )
    .unwrap();
    let detached = peers.detached();
    peers.settle();
    drop(peers);
    let stored = History::load(&mut Folder::open(root.path()).unwrap()).unwrap();
    assert_eq!(stored, Some(detached.history()));
}
