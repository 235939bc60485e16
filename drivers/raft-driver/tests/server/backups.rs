//! Backup, restore, and recovery from a lost majority.

use std::assert_matches;
use std::fs;
use std::io::ErrorKind;

use raft_driver::server::{Error, inspect};

use super::cluster::{
    Client, Cluster, SHORT, Site, assert_says, damage, ended, files, lines, numbers, push, seats,
    snapshot, status_when, wait_for,
};
use super::ledger::{Command, Fault, Hook, Ledger};

#[test]
fn a_backup_under_load_begins_a_new_cluster() {
    let old = Cluster::switched(3);
    let first = old[1].execute_once("key", &Command::Push(1)).wait();
    let ([leader, follower, _], path) = (old.roles(), old.site.path("backup"));
    let client = Client::start(&old[leader], 2);
    let acknowledged = client.advance();
    old[follower].backup(&path).wait().unwrap();
    client.advance();
    client.finish();

    let mut new = Cluster::<Ledger>::planned(Site::tcp(), 0);
    let restore = |new: &Cluster| new.site.copy(5).restore(&path, Ledger::default());
    new.adopt(restore(&new).unwrap());
    let restored = lines(&new[5]);
    assert!(restored.len() as u64 >= acknowledged && lines(&old[1]).starts_with(&restored));
    assert_ne!(new[5].status().cluster, old[1].status().cluster);
    new.settle(&[5], &[]);
    assert_eq!(new[5].execute_once("key", &Command::Push(9)).wait(), first);
    let (last, count) = (restored.last().unwrap(), restored.len() as u64 + 1);
    let next = new[5].execute(&Command::Push(count)).wait().unwrap();
    assert!(next.index > last.index && next.elapsed >= last.elapsed);

    let joined = new
        .site
        .builder(1)
        .join(&new.site.all[4..5], Ledger::default());
    new.adopt(joined.unwrap());
    new.add(5, 1);
    new.stop(5);
    new.adopt(restore(&new).unwrap());
    new.settle(&[1, 5], &[]);
    new.assert_holds(1..=count);
}

#[test]
fn a_backup_from_before_the_first_command_is_restored() {
    // The state is usually frozen before the first list of members is committed.
    let mut cluster = Cluster::<Ledger>::planned(Site::switched(), 1);
    cluster.start(1);
    let path = cluster.backup(1, "backup");
    let node = cluster
        .site
        .copy(2)
        .restore(path, Ledger::default())
        .unwrap();
    push(&node, 1..=1);
    assert_eq!(numbers(&node), [1]);
}

#[test]
fn a_failed_backup_leaves_the_last_one_and_no_other_file() {
    let cluster = Cluster::switched(1);
    let path = cluster.backup(1, "backup");
    let before = fs::read(&path).unwrap();
    push(&cluster[1], 1..=1);
    let fails = |path, part| {
        let error = cluster[1].backup(path).wait().unwrap_err();
        assert_matches!(error, Error::Backup(_), "{error}");
        assert_says(error, part);
    };
    fails(cluster.site.path("missing/backup"), "missing");
    fails(cluster.site.path(1), "the path of a file");
    cluster.probe(1).set(Hook::Write, Fault::Garble);
    fails(path.clone(), "cannot be read back");
    cluster
        .probe(1)
        .set(Hook::Write, Fault::Fail(ErrorKind::StorageFull));
    fails(path.clone(), "planted");
    assert_eq!(fs::read(&path).unwrap(), before);
    cluster.probe(1).clear();
    cluster[1].backup(&path).wait().unwrap();
    assert_ne!(fs::read(&path).unwrap(), before);
    assert_eq!(files(cluster.site.root.path(), "backup"), [path]);
}

#[test]
fn a_backup_cannot_overwrite_the_files_of_the_node() {
    let mut cluster = Cluster::holding(1..=1);
    let result = cluster[1].backup(cluster.site.path("1/journal")).wait();
    assert_matches!(result, Err(Error::Backup(_)));
    cluster.restart(1);
    cluster.assert_holds([1]);
}

#[test]
fn a_backup_has_no_deadline_once_it_is_frozen_and_ends_with_the_node() {
    let cluster = Cluster::switched(1);
    let (hasty, path) = (
        cluster[1].with_timeout(10 * SHORT),
        cluster.site.path("backup"),
    );
    let blocked = || {
        cluster.probe(1).set(Hook::Write, Fault::Block);
        let call = hasty.backup(&path);
        push(&cluster[1], 1..=1);
        std::thread::sleep(11 * SHORT);
        call
    };
    // On a loaded machine the deadline may pass before the state is frozen.
    let call = wait_for(|| Some(blocked()).filter(|call| !call.is_finished()));
    cluster.probe(1).clear();
    ended(call).unwrap();

    cluster.probe(1).set(Hook::Write, Fault::Block);
    let call = cluster[1].backup(cluster.site.path("unfinished"));
    cluster.probe(1).blocked_thread();
    let shutdown = cluster[1].shutdown();
    status_when(&cluster[1], |status| status.stop.is_some());
    cluster.probe(1).clear();
    assert!(ended(shutdown).is_ok() && ended(call).is_err());
    assert!(files(cluster.site.root.path(), "unfinished").is_empty());
}

#[slow]
#[test]
fn a_bad_backup_is_refused_and_the_directory_stays_usable() {
    let cluster = Cluster::holding(1..=3);
    let [good, bad] = ["good", "bad"].map(|it| cluster.site.path(it));
    cluster[1].backup(&good).wait().unwrap();
    let restore = |path| cluster.site.copy(2).restore(path, Ledger::default());
    assert_eq!(restore(&bad).unwrap_err().kind(), ErrorKind::NotFound);
    let bytes = fs::read(&good).unwrap();
    for content in [&[][..], b"some text", &bytes[..bytes.len() - 1]] {
        fs::write(&bad, content).unwrap();
        assert_says(restore(&bad).unwrap_err(), "cannot be restored");
    }
    fs::write(&bad, &bytes).unwrap();
    damage(&bad, bytes.len() as u64 / 2);
    assert_says(restore(&bad).unwrap_err(), "use another copy");
    assert_eq!(numbers(&restore(&good).unwrap()), [1, 2, 3]);
}

#[test]
fn a_backup_that_the_state_refuses_leaves_no_copy_in_the_directory() {
    let cluster = Cluster::switched(1);
    let path = cluster.backup(1, "backup");
    cluster
        .probe(2)
        .set(Hook::Restore, Fault::Fail(ErrorKind::Other));
    let restored = cluster.site.copy(2).restore(path, cluster.state(2));
    assert_says(restored.unwrap_err(), "planted in Restore");
    assert!(files(&cluster.site.path(2), "snapshot-").is_empty());
}

#[test]
fn the_best_survivor_is_recovered_while_old_members_still_run() {
    let mut cluster = Cluster::tcp(3);
    let first = cluster[1].execute_once("key", &Command::Push(1)).wait();
    snapshot(&cluster[2]);
    cluster.assert_holds([1]);
    cluster.stop(1);
    push(&cluster[2], 2..=3);
    cluster.stop(2);
    let [stale, best] = [1, 2].map(|id| inspect(cluster.site.path(id)).unwrap());
    assert!(best.is_better_than(&stale) && !stale.is_better_than(&best));
    assert_eq!(Some(best.group), cluster[3].status().cluster);

    let recover = |cluster: &mut Cluster| {
        let node = cluster
            .site
            .builder(2)
            .replacing(best.group)
            .recover(best.group, Ledger::default());
        cluster.adopt(node.unwrap());
        cluster.settle(&[2], &[]);
        cluster[2].status().cluster
    };
    let new = recover(&mut cluster);
    assert_ne!(new, Some(best.group));
    assert_eq!(
        cluster[2].execute_once("key", &Command::Push(9)).wait(),
        first
    );
    push(&cluster[2], 4..=4);
    cluster.stop(2);
    let mut folder = node_io::Folder::unlocked(cluster.site.path(2));
    let recovered = node_io::file::load(&mut folder, "recovered").unwrap();
    assert_eq!(recovered.unwrap(), u64::to_le_bytes(best.group.value()));
    assert_eq!(
        recover(&mut cluster),
        new,
        "the same call changes nothing more"
    );

    // Node 3 has run in the old cluster all the time, and node 1 joins the new one.
    cluster.wipe(1);
    let joined = cluster
        .site
        .builder(1)
        .join(&cluster.site.all[1..2], Ledger::default());
    cluster.adopt(joined.unwrap());
    cluster.add(2, 1);
    push(&cluster[1], 5..=5);
    assert_eq!(cluster[3].status().cluster, Some(best.group));
    assert_eq!(seats(&cluster[2].status()), (vec![1, 2], vec![]));
    cluster.stop(3);
    cluster.assert_holds(1..=5);
}

#[test]
fn a_learner_is_recovered_and_so_is_the_cluster_that_it_made() {
    let mut cluster = Cluster::switched(1);
    cluster.add_learner(2);
    push(&cluster[2], 1..=1);
    cluster.stop(1);
    for number in 2..=3 {
        cluster.stop(2);
        let lost = inspect(cluster.site.path(2)).unwrap().group;
        let node = cluster.site.successor(2).recover(lost, Ledger::default());
        cluster.adopt(node.unwrap());
        push(&cluster[2], number..=number);
        assert_ne!(cluster[2].status().cluster, Some(lost));
    }
    cluster.assert_holds(1..=3);
}
