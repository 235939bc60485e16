//! Directories and a backup as the first version of the server wrote them. The current code reads
//! all of them and keeps writing. `tests/specimens/README.md` says how they were made.

use std::fs;
use std::path::Path;

use raft_driver::server::{Event, inspect};
use raft_driver::{Files, Origin, legacy};

use super::cluster::{
    Cluster, SETTINGS, Site, copy_directory, event, files, lines, numbers, push, snapshot,
    status_when,
};
use super::ledger::{Command, Ledger, Line};
use crate::common::{assert_says, new_fixtures};
use crate::stored::fixtures;
use crate::world::List;

/// The lines of the stored cluster, with their contexts. The backup has the first three.
fn known() -> Vec<Line> {
    serde_json::from_slice(&fs::read(fixtures().join("server/lines.json")).unwrap()).unwrap()
}

#[test]
fn the_stored_cluster_opens_with_its_contexts_keys_and_members() {
    let mut cluster = Cluster::<Ledger>::planned(Site::switched(), 1);
    copy_directory(&fixtures().join("server/1"), &cluster.site.path(1));
    let survivor = inspect(cluster.site.path(1)).unwrap();
    cluster.start(1);
    let known = known();
    assert_eq!(lines(&cluster[1]), known);
    for (key, line) in [("in the snapshot", known[2]), ("in the log", known[5])] {
        let call = cluster[1].execute_once(key, &Command::Push(0));
        assert_eq!(call.wait(), Ok(line));
    }
    let status = status_when(&cluster[1], |status| status.is_ready());
    assert_eq!(status.cluster, Some(survivor.group));
    let addresses = status.members.iter().map(|it| it.address.as_deref());
    assert!(addresses.eq(["port 1", "port 2", "port 3"].map(Some)));

    // Both were added before, node 2 as a voter.
    cluster.start_all(2..=3);
    cluster.settle(&[1, 2], &[3]);
    push(&cluster[3], 7..=8);
    snapshot(&cluster[1]);
    cluster.restart(1);
    cluster.assert_holds(1..=8);
    assert!(lines(&cluster[3]).starts_with(&known));
}

#[test]
fn the_stored_backup_is_restored() {
    let (site, known) = (Site::switched(), known());
    let backup = fixtures().join("server/backup");
    let node = site.copy(4).restore(backup, Ledger::default()).unwrap();
    assert_eq!(lines(&node), known[..3]);
    let call = node.execute_once("in the snapshot", &Command::Push(0));
    assert_eq!(call.wait(), Ok(known[2]));
    push(&node, 4..=4);
    assert_eq!(numbers(&node), [1, 2, 3, 4]);
}

#[test]
fn a_directory_with_cuts_is_opened_and_written_to_by_files() {
    let root = tempfile::tempdir().unwrap();
    copy_directory(&fixtures().join("member-cuts"), root.path());
    for last in 8..=9 {
        let files = |_| Files::open(root.path()).unwrap();
        let mut cluster = crate::cluster::Cluster::start(&[1], Origin::Before, files);
        cluster.settle(last);
        cluster.execute(last + 1..=last + 1);
    }
}

/// Copies a directory without its reserve, which holds only zeros.
fn keep(from: &Path, to: &Path) {
    copy_directory(from, to);
    fs::remove_file(to.join("reserve")).unwrap();
}

#[test]
#[ignore = "writes the fixtures, which never change"]
fn server_fixtures_are_written() {
    let settings = SETTINGS.command_bytes_max(2048).window_bytes(16 << 10);
    let mut cluster = Cluster::with(settings, 1);
    let (to, pad) = (
        new_fixtures().join("server"),
        Command::Pad("x".repeat(2000)),
    );
    fs::create_dir(&to).unwrap();
    let once = |cluster: &Cluster, key, number| {
        cluster[1]
            .execute_once(key, &Command::Push(number))
            .wait()
            .unwrap();
    };
    push(&cluster[1], 1..=2);
    once(&cluster, "in the snapshot", 3);
    drop(cluster[1].add(2, cluster.site.address(2)));
    cluster[1].backup(to.join("backup")).wait().unwrap();
    let mut events = cluster[1].events();
    while cluster[1].status().log_bytes < 128 << 10 && cluster[1].status().snapshot_index == 0 {
        push_padding(&cluster, &pad);
    }
    event(&mut events, |it| matches!(it, Event::SnapshotSaved { .. }));
    // A restart begins a second term.
    cluster.restart(1);
    push(&cluster[1], 4..=4);
    drop(cluster[1].add_learner(3, cluster.site.address(3)));
    // These fill half the window twice, so two cuts follow the snapshot.
    (0..10).for_each(|_| push_padding(&cluster, &pad));
    push(&cluster[1], 5..=5);
    once(&cluster, "in the log", 6);
    let lines = serde_json::to_string_pretty(&lines(&cluster[1])).unwrap();
    fs::write(to.join("lines.json"), lines + "\n").unwrap();
    cluster.stop(1);
    assert_eq!(files(&cluster.site.path(1), "snapshot-").len(), 1);
    keep(&cluster.site.path(1), &to.join("1"));
}

/// The pause lets the status catch up, so that the fixture has no more entries than it needs.
fn push_padding(cluster: &Cluster, pad: &Command) {
    cluster[1].execute(pad).wait().unwrap();
    std::thread::sleep(std::time::Duration::from_millis(50));
}

#[test]
fn the_files_restored_and_diverged_keep_their_bytes() {
    let (site, backup) = (Site::switched(), fixtures().join("server/backup"));
    let node = site
        .copy(2)
        .bootstrap_from(backup, &site.all[..2], Ledger::default());
    node.unwrap().shutdown().wait().unwrap();
    let mut folder = node_io::Folder::unlocked(site.path(2));
    let restored = node_io::file::load(&mut folder, "restored")
        .unwrap()
        .unwrap();
    assert_eq!(restored, [5, 238, 3, 214, 249, 243, 224, 4]);

    copy_directory(&fixtures().join("server/1"), &site.path(1));
    let mut folder = node_io::Folder::unlocked(site.path(1));
    node_io::file::store(&mut folder, "diverged", b"contradicted").unwrap();
    let refused = site.builder(1).join(&site.all[..3], Ledger::default());
    assert_says(refused.unwrap_err(), "the others have lost");

    for word in ["suspect", "split"] {
        node_io::file::store(&mut folder, "diverged", word.as_bytes()).unwrap();
        let started = site.builder(1).join(&site.all[..3], Ledger::default());
        assert!(started.is_ok(), "any other word refuses the start");
    }
}

#[test]
fn the_directory_of_a_member_is_refused_and_can_still_be_read() {
    let site = Site::switched();
    copy_directory(&fixtures().join("member-cuts"), &site.path(1));
    let refused = site.builder(1).start(Ledger::default());
    assert_says(refused.unwrap_err(), "belongs to raft-driver node 1");
    let (List(numbers), _) = legacy::read_cluster(&[site.path(1)]).unwrap();
    assert_eq!(numbers, Vec::from_iter(1..=8));
}
