//! The reports of a group's health, and the watch over a data directory.

use node_io::NodeId;
use node_io::health::{Gauges, Health, SmallGroups};

/// The voters 1 to `voters`, of which the first `sound` are sound.
fn health(sound: u64, voters: u64) -> Health {
    Health::new((1..=voters).rev().map(|id| (NodeId::new(id), id <= sound)))
}

#[test]
fn the_voters_are_listed_in_the_order_of_their_ids() {
    let expected = [(NodeId::new(1), true), (NodeId::new(2), false)];
    assert_eq!(health(1, 2).voters(), expected);
}

#[test]
fn the_summary_has_the_tolerance_and_the_voters_to_check() {
    for (sound, end) in [
        (0, "may be unable to commit"),
        (2, "may be unable to commit; check the voters [3, 4, 5]"),
        (
            3,
            "commits, but can take no further failure; check the voters [4, 5]",
        ),
        (4, "commits, and can take one failure; check the voters [5]"),
        (5, "commits, and can take 2 failures"),
    ] {
        let expected = format!("{sound} of 5 voters are known to be sound, so the group {end}");
        assert_eq!(health(sound, 5).to_string(), expected);
    }
}

#[test]
fn an_objection_to_a_stop_names_its_cause() {
    for (health, cause) in [
        (health(0, 3), "no leader"),
        (health(2, 2), "one or two voters"),
        (health(3, 5), "the voters [4, 5] are not known"),
    ] {
        let objection = health
            .ok_to_stop(NodeId::new(1), SmallGroups::Protect)
            .unwrap_err();
        assert!(objection.to_string().contains(cause), "{objection}");
    }
}

#[test]
fn gauges_have_the_format_of_prometheus_and_omit_an_unknown_tolerance() {
    assert_eq!(
        Gauges::default().to_string(),
        "# HELP raft_can_commit Whether a leader and a majority of the voters are sound.\n\
         # TYPE raft_can_commit gauge\nraft_can_commit 0\n\
         # HELP raft_ok_to_stop Whether a majority is sound without this node.\n\
         # TYPE raft_ok_to_stop gauge\nraft_ok_to_stop 0\n"
    );
    for (health, [commit, tolerance, stop]) in [
        (health(5, 5), [1, 2, 1]),
        (health(2, 2), [1, 0, 0]),
        (health(1, 3), [0, 0, 0]),
    ] {
        let text = health.gauges(NodeId::new(1)).to_string();
        let samples = Vec::from_iter(text.lines().filter(|line| !line.starts_with('#')));
        assert_eq!(
            samples,
            [
                format!("raft_can_commit {commit}"),
                format!("raft_failure_tolerance {tolerance}"),
                format!("raft_ok_to_stop {stop}")
            ]
        );
    }
}

#[test]
#[cfg(unix)]
fn a_directory_counts_as_deleted_while_its_lock_file_is_missing_or_replaced() {
    use std::fs;

    use node_io::Folder;
    use node_io::health::DirectoryWatch;

    use crate::background::wait_until;

    let root = tempfile::tempdir().unwrap();
    let path = |name| root.path().join(name);
    assert!(DirectoryWatch::start(&Folder::unlocked(root.path())).is_err());
    let folders = ["kept", "moved", "replaced"].map(|name| Folder::open(path(name)).unwrap());
    let watches = folders
        .each_ref()
        .map(|folder| DirectoryWatch::start(folder).unwrap());
    let deleted = || watches.each_ref().map(DirectoryWatch::is_deleted);
    assert_eq!(deleted(), [false; 3]);

    fs::rename(path("moved"), path("aside")).unwrap();
    fs::write(path("other"), "").unwrap();
    fs::rename(path("other"), path("replaced/lock")).unwrap();
    wait_until(|| deleted() == [false, true, true]);

    fs::rename(path("aside"), path("moved")).unwrap();
    wait_until(|| deleted() == [false, false, true]);
}
