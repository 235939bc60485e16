//! What a `Member` does with a directory that is foreign, incomplete or older, and why it stops.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use node_io::journal::Recovery;
use node_io::{ClusterId, Folder, Identity};
use raft_driver::{Disk, Files, Member, NodeId, Outcome, tcp};
use tempfile::{TempDir, tempdir};

use crate::common::{addresses, assert_says, wait_for};
use crate::stored::fixtures;
use crate::world::List;

/// Starts a node that is the only initial member.
fn start(id: u64, path: &Path) -> std::io::Result<Member<List>> {
    tcp::start(id, &[(id, addresses(1).remove(0).1)], path)
}

#[track_caller]
fn refusal(id: u64, path: &Path) -> String {
    start(id, path).err().expect("it is refused").to_string()
}

/// The directory of a stopped node 1 that has committed one command.
fn used() -> TempDir {
    let directory = tempdir().unwrap();
    let member = start(1, directory.path()).unwrap();
    assert_eq!(member.execute(&[7; 4]), Outcome::Done(1));
    directory
}

fn identity(path: &Path) -> Identity {
    let stored = Identity::load(&mut Folder::open(path).unwrap());
    stored.unwrap().unwrap()
}

#[test]
fn a_directory_of_another_node_program_or_cluster_is_refused_with_both_names() {
    let (directory, other) = (used(), used());
    let (path, own) = (directory.path(), identity(directory.path()));
    let clusters = [&own, &identity(other.path())].map(|it| it.cluster.unwrap());
    assert_ne!(clusters[0], clusters[1], "each bootstrap draws its own");
    let error = refusal(2, path);
    let expected = format!("belongs to {own}, not to raft-driver node 2");
    assert_says(&error, &expected);

    let (mut of_kv, mut of_other) = (own.clone(), own.clone());
    (of_kv.program, of_other.cluster) = ("kv".into(), Some(clusters[1]));
    for (wrong, second_name) in [
        (of_kv, "raft-driver node 1".into()),
        (of_other, own.to_string()),
    ] {
        wrong.store(&mut Folder::open(path).unwrap()).unwrap();
        let error = refusal(1, path);
        let has_both =
            error.contains(&wrong.to_string()) && error.contains::<&String>(&second_name);
        assert!(has_both && error.contains("own directory"), "{error}");
        assert_eq!(identity(path), wrong);
    }
}

#[test]
fn a_released_directory_of_another_node_does_not_get_the_wrong_identity() {
    let directory = tempdir().unwrap();
    loopback::copy_directory(&fixtures().join("files/1"), directory.path()).unwrap();
    assert_says(refusal(2, directory.path()), "belongs to another node");
    drop(start(1, directory.path()).unwrap());
    assert_eq!(identity(directory.path()).node, NodeId::new(1));
}

#[test]
fn a_lost_journal_is_not_a_fresh_start() {
    let directory = used();
    for file in fs::read_dir(directory.path()).unwrap().map(Result::unwrap) {
        if file.file_name() != "identity" {
            fs::remove_file(file.path()).unwrap();
        }
    }
    for _ in 0..2 {
        assert_says(refusal(1, directory.path()), "journal is damaged");
    }
    // An empty journal is refused like a missing one.
    Disk::<List>::open(&mut Files::open(directory.path()).unwrap(), &mut |_| {}).unwrap();
    assert_says(refusal(1, directory.path()), "its records are gone");
}

#[test]
fn a_lost_identity_is_made_again_from_the_journal() {
    let directory = used();
    let cluster = identity(directory.path()).cluster;
    fs::remove_file(directory.path().join("identity")).unwrap();
    let member = start(1, directory.path()).unwrap();
    assert_eq!(member.execute(&[8; 4]), Outcome::Done(2));
    let group = member.operate(|raft, _| ClusterId::new(raft.group().value()));
    drop(member);
    assert_eq!([identity(directory.path()).cluster, group], [cluster; 2]);
}

#[test]
fn a_dropped_member_closes_its_journal() {
    let directory = used();
    let mut files = Files::open(directory.path()).unwrap();
    Disk::<List>::open(&mut files, &mut |_| {}).unwrap();
    assert_eq!(files.recovery(), Some(Recovery::Closed));
}

#[test]
fn a_panic_in_apply_is_a_failure() {
    let directory = tempdir().unwrap();
    let member = start(1, directory.path()).unwrap();
    assert_eq!(member.execute(b"not a number"), Outcome::Unknown);
    let failure = member.failure().expect("it is there at once").to_string();
    assert_says(&failure, "clients send numbers");
}

#[test]
fn a_member_that_has_lost_entries_stops_until_its_directory_is_emptied() {
    let all = addresses(3);
    // An election at the wrong moment hides the loss, so the scenario is then repeated.
    let attempt = |_| {
        let (directories, image) = ([(); 3].map(|()| tempdir().unwrap()), tempdir().unwrap());
        let start = |id: u64, path: &Path| tcp::start::<List>(id, &all, path);
        let write = |member: &Member<List>| {
            wait_for(|| matches!(member.execute(&[7; 4]), Outcome::Done(_)).then_some(()));
        };
        let [leader, _second, third] =
            [1, 2, 3].map(|id| start(id, directories[id as usize - 1].path()).unwrap());
        write(&third);
        // The image is from the node's latest start, so only its log can reveal the rollback.
        let is_stored = |raft: &mut raft_driver::Machine, _| raft.durable() == raft.last().index;
        wait_for(|| third.operate(is_stored).filter(|it| *it));
        loopback::copy_directory(directories[2].path(), image.path()).unwrap();
        write(&third);
        let is_matched = |raft: &mut raft_driver::Machine, _| {
            (raft.matched(NodeId::new(3))).is_none_or(|index| index == raft.last().index)
        };
        wait_for(|| leader.operate(is_matched).filter(|it| *it));
        drop(third);
        let third = start(3, image.path()).unwrap();
        let failure = wait_for(|| match third.failure() {
            Some(failure) => Some(Some(failure.to_string())),
            None => third.read(|_| None),
        })?;
        assert_says(&failure, "has lost entries");
        assert_says(&failure, "empty directory");
        drop(third);
        let again = start(3, image.path()).err().expect("it is refused");
        assert_eq!(again.kind(), ErrorKind::InvalidData, "{again}");
        let empty = tempdir().unwrap();
        write(&start(3, empty.path()).unwrap());
        Some(())
    };
    assert!((0..5).find_map(attempt).is_some());
}
