//! Nodes whose log blocks or panics, or whose directory is deleted while they run.

use std::assert_matches;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use raft_driver::server::{Error, SmallGroups, Stop, Waiting};

use super::cluster::{
    Cluster, SHORT, Site, assert_says, ended, push, status_when, stop_of, wait_for,
};
use super::ledger::{Command, Fault, Hook};
use crate::log::{OwnLog, Writes};

const STUCK: Error = Error::Unavailable(Waiting::Backlog);

#[test]
fn a_blocked_loop_claims_nothing_and_ends_its_calls_until_it_runs_again() {
    let log = OwnLog::default();
    let cluster = log.within(|| Cluster::holding(1..=1));
    let node = &cluster[1];
    let watch = node.watch(|_| None::<()>);
    let (_, mut position) = node.execute_indexed(&Command::Push(2)).wait().unwrap();
    position.index += 100;
    let taken = node
        .with_timeout(Duration::from_secs(1))
        .read_after(position, |_| ());

    let blocked = log.block_at("a snapshot");
    let snapshot = node.snapshot();
    let status = status_when(node, |status| status.is_expired);
    assert!(!status.is_ready() && !status.is_leader() && !status.health.can_commit());
    assert_matches!(ended(taken), Err(Error::Unavailable(_)));
    assert_matches!(ended(watch), Err(Error::Unavailable(_)));
    let hasty = node.with_timeout(SHORT);
    assert_eq!(ended(hasty.execute(&Command::Push(9))), Err(STUCK));
    assert_eq!(
        ended(hasty.ok_to_stop(1, SmallGroups::AllowOutage)),
        Err(STUCK)
    );

    let patient = node.execute(&Command::Push(3));
    let changed = node.changed(&status);
    drop(blocked);
    ended(changed).unwrap();
    status_when(node, |status| status.is_ready() && !status.is_expired);
    snapshot.wait().unwrap();
    patient.wait().unwrap();
    cluster.assert_holds(1..=3);
}

#[slow]
#[test]
fn a_shutdown_gives_up_on_a_blocked_loop() {
    let log = OwnLog::default();
    let cluster = log.within(|| Cluster::holding(1..=1));
    let _blocked = log.block_at("a snapshot");
    let _snapshot = cluster[1].snapshot();
    status_when(&cluster[1], |status| status.is_expired);
    let error = ended(cluster[1].with_timeout(SHORT).shutdown()).unwrap_err();
    assert_says(error, "a blocked log");
}

#[test]
fn a_stop_is_recorded_and_ends_the_calls_before_it_is_logged() {
    let log = OwnLog::default();
    let cluster: Cluster = log.within(|| Cluster::bootstrapped(Site::switched(), 1));
    let _blocked = log.block_at("the node has stopped");
    cluster.probe(1).set(Hook::Apply, Fault::Panic);
    let fatal = cluster[1].execute(&Command::Push(2));
    wait_for(|| log.text().find("the node has stopped"));
    assert_matches!(cluster[1].status().stop, Some(Stop::Panicked(_)));
    assert!(fatal.is_finished());
}

#[test]
fn a_subscriber_that_panics_stops_no_node() {
    let log = OwnLog::default();
    log.set(Writes::Panic);
    let cluster = log.within(|| Cluster::tcp(3));
    let [leader, follower, _] = cluster.roles();
    ended(cluster[leader].shutdown()).unwrap();
    assert_eq!(stop_of(&cluster[leader]), Stop::Shutdown);
    push(&cluster[follower], 1..=1);
    assert_says(log.text(), "leads in term");
}

#[cfg(unix)]
#[test]
fn a_node_without_its_directory_is_not_sound_and_still_gives_a_backup() {
    let log = OwnLog::default();
    let cluster = log.within(|| Cluster::switched(3));
    let [lost, other, _] = cluster.roles();
    // The node knows its directory by this file. The others stay, so that no write can fail.
    let lock = cluster.site.path(lost).join("lock");
    let aside = cluster.site.path("aside");
    std::fs::rename(&lock, &aside).unwrap();
    std::fs::write(&lock, "").unwrap();
    wait_for(|| log.text().find("was deleted or moved"));
    status_when(&cluster[lost], |status| {
        status.waiting == Some(Waiting::Storage) && !status.is_leader()
    });
    status_when(&cluster[other], |status| {
        status.health.can_commit() && status.health.failure_tolerance() == 0
    });
    let answer = cluster[other]
        .ok_to_stop(other, SmallGroups::Protect)
        .wait();
    assert_matches!(answer, Err(Error::NotOkToStop(_)));
    cluster.backup(lost, "backup");

    std::fs::rename(&aside, &lock).unwrap();
    status_when(&cluster[lost], |status| status.is_ready());
}

#[slow]
#[test]
fn a_caller_that_blocks_at_its_deadline_does_not_keep_the_status_alive() {
    struct Blocking(Mutex<()>);
    impl Wake for Blocking {
        fn wake(self: Arc<Self>) {
            drop(self.0.lock());
        }
    }

    let log = OwnLog::default();
    let cluster = log.within(|| Cluster::holding(1..=1));
    let node = &cluster[1];
    let (_, mut position) = node.execute_indexed(&Command::Push(2)).wait().unwrap();
    position.index += 100;
    let caller = Arc::new(Blocking(Mutex::new(())));
    let waker = Waker::from(Arc::clone(&caller));
    let _held = caller.0.lock();

    let _blocked = log.block_at("a snapshot");
    let _snapshot = node.snapshot();
    let call = pin!(node.with_timeout(SHORT).read_after(position, |_| ()));
    let _ = call.poll(&mut Context::from_waker(&waker));
    status_when(node, |status| status.is_expired);
}
