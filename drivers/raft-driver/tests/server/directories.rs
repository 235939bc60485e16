//! What a node does with a directory that is incomplete, or whose files do not belong together.

use std::fs;

use node_io::journal::{Options, Recovery};
use node_io::{Folder, Identity, Journal};

use super::cluster::{Cluster, assert_says, files, push};
use super::ledger::Ledger;

/// A cluster whose only node has committed one command, and has stopped.
fn stopped() -> Cluster {
    let mut cluster = Cluster::holding(1..=1);
    cluster.stop(1);
    cluster
}

fn folder(cluster: &Cluster) -> Folder {
    Folder::open(cluster.site.path(1)).unwrap()
}

fn identity(cluster: &Cluster) -> Identity {
    Identity::load(&mut folder(cluster)).unwrap().unwrap()
}

/// Opens the journal, or creates an empty one.
fn open_journal(cluster: &Cluster) -> Recovery {
    let (_, recovery) = Journal::open(folder(cluster), Options::new(), |_, _| {}).unwrap();
    recovery
}

#[test]
fn an_identity_of_another_cluster_is_refused_with_both_names() {
    let mut cluster = stopped();
    let (own, other) = (identity(&cluster), identity(&stopped()));
    assert_ne!(own.cluster, other.cluster, "each bootstrap draws its own");
    let mut wrong = own.clone();
    wrong.cluster = other.cluster;
    wrong.store(&mut folder(&cluster)).unwrap();

    let error = cluster.try_start(1).unwrap_err();
    for part in [&own.to_string(), &wrong.to_string(), "own directory"] {
        assert_says(&error, part);
    }
    assert_eq!(identity(&cluster), wrong);
}

#[test]
fn a_lost_journal_is_not_a_fresh_start() {
    let mut cluster = stopped();
    let all = files(&cluster.site.path(1), "");
    for file in all.iter().filter(|file| !file.ends_with("identity")) {
        fs::remove_file(file).unwrap();
    }
    for _ in 0..2 {
        assert_says(cluster.try_start(1).unwrap_err(), "journal is damaged");
    }
    // An empty journal is refused like a missing one.
    assert_eq!(open_journal(&cluster), Recovery::Created);
    assert_says(cluster.try_start(1).unwrap_err(), "its records are gone");
}

#[test]
fn a_lost_identity_is_made_again_from_the_journal_and_only_by_its_own_node() {
    let mut cluster = stopped();
    let before = identity(&cluster);
    let site = &cluster.site;
    fs::remove_file(site.path("1/identity")).unwrap();
    fs::rename(site.path(1), site.path(2)).unwrap();
    let other = site.builder(2).start(Ledger::default());
    assert_says(other.unwrap_err(), "belongs to another node");
    fs::rename(site.path(2), site.path(1)).unwrap();

    cluster.start(1);
    push(&cluster[1], 2..=2);
    cluster.assert_holds(1..=2);
    cluster.stop(1);
    let after = identity(&cluster);
    assert_eq!((after.node, after.cluster), (before.node, before.cluster));
}

#[test]
fn a_shutdown_closes_the_journal() {
    assert_eq!(open_journal(&stopped()), Recovery::Closed);
}
