//! What a directory stores of how its cluster began, and restarts with other arguments.

use std::assert_matches;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_driver::server::{Error, Handle, Waiting};
use raft_driver::testing;

use super::cluster::{Cluster, SHORT, Site, assert_says, numbers, push, status_when, stop_of};
use super::ledger::{Command, Ledger};
use crate::log;

/// Node 1 has created the cluster of three. The others have failed when they tried to join it.
fn half_founded() -> Cluster {
    let mut cluster = Cluster::planned(Site::switched(), 3);
    for id in 2..=3 {
        cluster.start(id);
        fs::create_dir(cluster.site.path(id).join("origin.tmp")).unwrap();
    }
    cluster.start(1);
    for id in 2..=3 {
        stop_of(&cluster[id]);
        cluster.stop(id);
        cluster.wipe(id);
    }
    assert_waits_for_the_others(&cluster[1]);
    cluster
}

#[track_caller]
fn assert_waits_for_the_others(node: &Handle<Ledger>) {
    let status = status_when(node, |it| it.is_leader() && it.applied_index > 0);
    assert_eq!(status.waiting, Some(Waiting::Bootstrap));
    let result = node.with_timeout(SHORT).execute(&Command::Push(9)).wait();
    assert_matches!(result, Err(Error::Unavailable(_)));
}

fn finish_bootstrap(cluster: &mut Cluster) {
    cluster.start_all(2..=3);
    cluster.settle(&[1, 2, 3], &[]);
    push(&cluster[1], 1..=1);
    cluster.assert_holds([1]);
}

#[test]
fn a_founder_still_waits_for_the_others_after_a_snapshot() {
    let mut cluster = half_founded();
    cluster[1].snapshot().wait().unwrap();
    cluster.restart(1);
    assert_waits_for_the_others(&cluster[1]);
    finish_bootstrap(&mut cluster);
}

#[test]
fn a_founder_keeps_the_initial_members_when_restarted_with_other_arguments() {
    let mut cluster = half_founded();
    cluster.stop(1);
    let (site, state) = (&cluster.site, Ledger::default);
    assert_waits_for_the_others(&site.builder(1).bootstrap(&site.all[..1], state()).unwrap());
    let node = site.builder(1).join(&site.all[1..2], state()).unwrap();
    assert_waits_for_the_others(&node);
    cluster.adopt(node);
    finish_bootstrap(&mut cluster);
    let members = cluster[2].status().members;
    let addresses = members.iter().map(|it| it.address.as_deref());
    assert!(addresses.eq(["port 1", "port 2", "port 3"].map(Some)));
}

#[test]
fn a_founder_of_an_earlier_release_stores_the_initial_members_at_its_next_start() {
    let mut cluster = half_founded();
    cluster.stop(1);
    fs::remove_file(cluster.site.path("1/origin")).unwrap();
    cluster.start(1);
    assert_waits_for_the_others(&cluster[1]);
    cluster[1].snapshot().wait().unwrap();
    cluster.restart(1);
    assert_waits_for_the_others(&cluster[1]);
}

#[test]
fn a_cluster_that_has_shrunk_to_its_founder_goes_on_with_and_without_the_file() {
    let mut cluster = Cluster::switched(3);
    (2..=3).for_each(|id| cluster[1].remove(id).wait().unwrap());
    cluster.stop_all(2..=3);
    cluster[1].snapshot().wait().unwrap();
    cluster.restart(1);
    push(&cluster[1], 1..=1);
    cluster.stop(1);
    fs::remove_file(cluster.site.path("1/origin")).unwrap();
    cluster.start(1);
    push(&cluster[1], 2..=2);
    cluster.assert_holds(1..=2);
}

#[test]
fn a_formed_cluster_without_commands_is_not_bootstrapping() {
    for id in 1..=3 {
        let mut cluster = testing::Cluster::new(3, |_| Ledger::default());
        cluster.run_for(Duration::from_secs(2));
        (1..=3).for_each(|id| cluster.kill(id));
        cluster.restart(id);
        cluster.run_for(Duration::from_secs(5));
        let waiting = cluster.handle(id).status().waiting;
        let is_true = matches!(waiting, Some(Waiting::Election { .. } | Waiting::Leader));
        assert!(is_true, "{waiting:?}");
    }
}

/// Node 1 runs alone, and has the numbers 1 and 2. Its backup has the first.
fn with_backup(site: Site) -> (Cluster, PathBuf) {
    let cluster = Cluster::on(site, 1);
    push(&cluster[1], 1..=1);
    let path = cluster.backup(1, "backup");
    push(&cluster[1], 2..=2);
    (cluster, path)
}

fn restore(cluster: &mut Cluster, path: &Path) -> std::io::Result<()> {
    let node = cluster.site.successor(1).restore(path, Ledger::default())?;
    cluster.adopt(node);
    Ok(())
}

fn restore_again(cluster: &mut Cluster, path: &Path) {
    cluster.stop(1);
    cluster.wipe(1);
    restore(cluster, path).unwrap();
}

#[test]
fn a_restore_into_a_directory_with_other_data_is_refused() {
    log::capture();
    let (mut cluster, path) = with_backup(Site::switched());
    cluster.stop(1);
    let error = restore(&mut cluster, &path).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert_says(error, "the directory has other data");

    // A directory of an earlier release does not say where it came from.
    fs::remove_file(cluster.site.path("1/origin")).unwrap();
    restore(&mut cluster, &path).unwrap();
    assert!(log::has_line(&[path.to_str().unwrap(), "is not used"]));
    cluster.assert_holds(1..=2);
}

#[test]
fn a_restart_with_the_same_backup_logs_no_warning() {
    log::capture();
    let (mut cluster, path) = with_backup(Site::switched());
    let other = cluster.backup(1, "other");
    restore_again(&mut cluster, &path);
    push(&cluster[1], 3..=3);
    cluster.stop(1);
    let error = restore(&mut cluster, &other).unwrap_err();
    assert_says(error, "the directory has other data");
    restore(&mut cluster, &path).unwrap();
    assert!(!log::has_line(&[path.to_str().unwrap()]));
    cluster.stop(1);
    fs::remove_file(&path).unwrap();
    restore(&mut cluster, &path).unwrap();
    cluster.assert_holds([1, 3]);
}

#[test]
fn a_later_backup_at_the_path_of_the_restored_one_does_not_prevent_a_restart() {
    let (mut cluster, path) = with_backup(Site::switched());
    restore_again(&mut cluster, &path);
    push(&cluster[1], 3..=3);
    cluster.backup(1, "backup");
    push(&cluster[1], 4..=4);
    cluster.stop(1);
    restore(&mut cluster, &path).unwrap();
    cluster.assert_holds([1, 3, 4]);
}

fn assert_restore_stops(cluster: &mut Cluster, path: &Path, why: &str) {
    // On a loaded machine the others may be too slow to be heard.
    let stop = (0..5).find_map(|_| {
        restore_again(cluster, path);
        status_when(&cluster[1], |it| it.stop.is_some() || it.is_ready()).stop
    });
    assert_says(stop.unwrap(), why);
}

#[test]
fn a_restored_node_that_lost_its_disk_creates_no_second_cluster() {
    for site in [Site::tcp(), Site::switched()] {
        let (mut cluster, path) = with_backup(site);
        restore_again(&mut cluster, &path);
        for id in 2..=3 {
            cluster.start(id);
            cluster.add(1, id);
        }
        push(&cluster[1], 3..=3);
        assert_restore_stops(&mut cluster, &path, "knows this node");

        // No arguments can start a cluster from that directory.
        cluster.stop(1);
        let join = |cluster: &Cluster| {
            let builder = cluster.site.builder(1);
            builder.join(&cluster.site.all[1..3], Ledger::default())
        };
        assert_says(join(&cluster).unwrap_err(), "an empty directory");
        cluster.wipe(1);
        cluster.adopt(join(&cluster).unwrap());
        cluster.assert_holds([1, 3]);
    }
}

#[slow]
#[test]
fn a_restore_of_a_running_clusters_own_backup_creates_no_second_cluster() {
    for site in [Site::tcp(), Site::switched()] {
        let mut cluster = Cluster::on(site, 3);
        push(&cluster[1], 1..=1);
        let path = cluster.backup(1, "backup");
        cluster.stop(1);
        cluster.wipe(1);
        assert_says(
            restore(&mut cluster, &path).unwrap_err(),
            "stop all members first",
        );
        cluster.stop_all(2..=3);
        let repeated = restore(&mut cluster, &path).unwrap_err();
        assert_says(repeated, "an earlier start was refused");
        assert!(raft_driver::server::resume(cluster.site.path(1)).unwrap());
        restore(&mut cluster, &path).unwrap();
        push(&cluster[1], 2..=2);
        assert_eq!(numbers(&cluster[1]), [1, 2]);
    }
}

raft_only! {
    use super::cluster::copy_directory;
    use crate::stored::fixtures;

    #[test]
    fn the_stored_origins_are_read() {
        let mut cluster = Cluster::planned(Site::switched(), 3);
        copy_directory(&fixtures().join("origin/founding"), &cluster.site.path(1));
        cluster.start(1);
        assert_waits_for_the_others(&cluster[1]);
        finish_bootstrap(&mut cluster);

        let (mut cluster, other) = with_backup(Site::switched());
        cluster.stop(1);
        cluster.wipe(1);
        copy_directory(&fixtures().join("origin/restored"), &cluster.site.path(1));
        assert_says(restore(&mut cluster, &other).unwrap_err(), "other data");
        restore(&mut cluster, &fixtures().join("server/backup")).unwrap();
        cluster.assert_holds(1..=4);
    }

    #[test]
    #[ignore = "writes the fixtures, which never change"]
    fn origin_fixtures_are_written() {
        let keep = |mut cluster: Cluster, name| {
            cluster.stop(1);
            let to = crate::common::new_fixtures().join("origin").join(name);
            copy_directory(&cluster.site.path(1), &to);
            fs::remove_file(to.join("reserve")).unwrap();
        };
        let cluster = half_founded();
        cluster[1].snapshot().wait().unwrap();
        keep(cluster, "founding");
        let mut cluster = Cluster::planned(Site::switched(), 1);
        restore(&mut cluster, &fixtures().join("server/backup")).unwrap();
        push(&cluster[1], 4..=4);
        keep(cluster, "restored");
    }
}

#[test]
fn a_read_does_not_wait_behind_a_refused_command() {
    let cluster = half_founded();
    let command = cluster[1].execute(&Command::Push(1));
    assert_eq!(numbers(&cluster[1]), [0; 0]);
    assert!(!command.is_finished(), "it is still tried");
}
