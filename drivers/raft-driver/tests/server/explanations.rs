//! The debug log, in virtual time.

use std::time::Duration;

use raft_driver::testing::Cluster;

use super::cluster::{SETTINGS, assert_says, padding};
use super::health::{SECOND, push, status, trio};
use super::ledger::{Command, Ledger};
use crate::log::OwnLog;

#[test]
fn the_log_says_why_commands_wait_and_why_a_member_is_not_sound() {
    let log = OwnLog::default();
    log.within(|| {
        let (mut cluster, [leader, stuck, dead]) = trio();
        cluster.delay_jobs(stuck, "apply", Duration::MAX);
        push(&mut cluster, leader);
        cluster.run_for(5 * SECOND);
        let text = log.text();
        assert_says(
            &text,
            &format!("has not applied the committed ones node={stuck}"),
        );
        assert_says(
            &text,
            &format!("not ready; see its log node={leader} member={stuck}"),
        );

        cluster.kill(dead);
        cluster.run_for(2 * SECOND);
        assert_says(
            log.text(),
            &format!("heartbeats node={leader} member={dead}"),
        );

        cluster.kill(stuck);
        let _call = cluster.handle(leader).execute(&Command::Push(2));
        cluster.run_for(3 * SECOND);
        assert_says(log.text(), "wait, because a majority has not stored them");
        assert_says(log.text(), "wait, because no leader is known");
    });
}

#[test]
fn the_log_says_why_a_snapshot_is_saved_and_sent() {
    let log = OwnLog::default();
    log.within(|| {
        let mut cluster = Cluster::with_settings(1, SETTINGS, 1, |_| Ledger::default());
        for _ in 0..3 {
            cluster
                .block_on(cluster.handle(1).execute(&padding()))
                .unwrap();
            cluster.block_on(cluster.handle(1).snapshot()).unwrap();
            cluster.run_for(SECOND);
        }
        cluster.join(2);
        cluster
            .block_on(cluster.handle(1).add_learner(2, "learner"))
            .unwrap();
        cluster.run_until(|cluster| status(cluster, 2).is_ready());
    });
    assert_says(log.text(), "saving a snapshot, because a caller has asked");
    assert_says(
        log.text(),
        "because the log no longer reaches back node=1 member=2",
    );
}

#[test]
fn commands_that_do_not_wait_log_nothing() {
    let log = OwnLog::default();
    log.within(|| {
        let (mut cluster, [_, follower, _]) = trio();
        cluster.set_latency(SECOND / 200, SECOND / 200);
        cluster.run_for(2 * SECOND);
        let before = log.text();
        (0..50).for_each(|_| push(&mut cluster, follower));
        assert_eq!(log.text(), before);
    });
}
