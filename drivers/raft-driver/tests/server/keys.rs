//! Exactly-once execution by idempotency keys.

use std::assert_matches;
use std::time::Duration;

use raft_driver::server::Error;

use super::cluster::{Cluster, SETTINGS, SHORT, push, snapshot, status_when, wait_for};
use super::ledger::{Command, Fault, Hook};

#[test]
fn a_key_is_applied_once_across_members_failover_restart_and_snapshot() {
    let mut cluster = Cluster::switched(3);
    let once =
        |cluster: &Cluster, id, number| cluster[id].execute_once("key", &Command::Push(number));
    let answers = [1, 2, 3]
        .map(|id| once(&cluster, id, 1))
        .map(|call| call.wait());
    let first = answers[0].clone();
    assert!(first.is_ok() && answers.iter().all(|it| *it == first));

    let [leader, follower, _] = cluster.roles();
    cluster.site.switch().isolate(&[leader]);
    assert_eq!(once(&cluster, follower, 7).wait(), first);
    cluster.site.switch().heal();
    cluster.restart(follower);
    assert_eq!(once(&cluster, follower, 7).wait(), first, "from the log");

    (1..=3).for_each(|id| drop(snapshot(&cluster[id])));
    cluster.stop_all(1..=3);
    cluster.start_all(1..=3);
    cluster.add_learner(4);
    for id in 1..=4 {
        status_when(&cluster[id], |it| it.is_ready() && it.snapshot_index > 0);
        assert_eq!(once(&cluster, id, 7).wait(), first, "from a snapshot");
    }
    let other = cluster[4].execute_once("Key", &Command::Push(2));
    other.wait().unwrap();
    cluster.assert_holds(1..=2);
}

#[test]
fn a_retry_after_an_unknown_outcome_gets_the_first_answer() {
    let cluster = Cluster::switched(1);
    cluster.probe(1).set(Hook::Apply, Fault::Block);
    let hasty = cluster[1].with_timeout(SHORT);
    let attempt = || hasty.execute_once("key", &Command::Push(1)).wait();
    wait_for(|| (attempt() == Err(Error::Unknown)).then_some(()));
    cluster.probe(1).clear();
    let line = cluster[1].execute_once("key", &Command::Push(2)).wait();
    assert_eq!(line.unwrap().number, 1);
    cluster.assert_holds([1]);
}

#[test]
fn a_key_is_forgotten_only_after_its_retention() {
    let retention = Duration::from_millis(100);
    let cluster = Cluster::with(SETTINGS.key_retention(retention), 1);
    let once = || (cluster[1].execute_once("key", &Command::Push(1)).wait()).unwrap();
    let first = once();
    let second = wait_for(|| Some(once()).filter(|line| *line != first));
    assert!(second.elapsed > first.elapsed + retention);
    cluster.assert_holds([1, 1]);
}

#[test]
fn a_key_has_1_to_255_bytes() {
    let cluster = Cluster::switched(1);
    for len in [0, 256] {
        let call = cluster[1].execute_once(vec![0; len], &Command::Push(9));
        assert_matches!(call.wait(), Err(Error::Invalid(_)));
    }
    push(&cluster[1], 1..=1);
    cluster.assert_holds([1]);
}
