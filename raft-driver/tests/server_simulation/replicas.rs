//! Read replicas: a cluster with many learners.

use std::time::Duration;

use raft_driver::server::{Error, Refusal, Settings};
use raft_driver::testing::Cluster;

use super::preference::Counter;
use super::regressions::SECOND;

/// Three voters, and learners up to the id `last`.
fn with_learners(last: u64) -> Cluster<Counter> {
    let settings = Settings::new()
        .command_bytes_max(1024)
        .window_bytes(16 << 10)
        .snapshot_log_bytes_min(64 << 10);
    let mut cluster = Cluster::with_settings(3, settings, 1, |_| Counter(0));
    cluster.set_latency(SECOND / 1000, SECOND / 1000);
    cluster.run_for(2 * SECOND);
    let add = |id| {
        cluster.join(id);
        cluster.handle(1).add_learner(id, "learner")
    };
    for added in Vec::from_iter((4..=last).map(add)) {
        cluster.block_on(added).unwrap();
    }
    cluster
}

/// The longest time that one of many commands takes at the leader.
fn longest_write(cluster: &mut Cluster<Counter>) -> Duration {
    let leader = cluster.leader();
    let write = |_| {
        let began = cluster.elapsed();
        cluster
            .block_on(cluster.handle(leader).execute(&()))
            .unwrap();
        cluster.elapsed() - began
    };
    (0..600).map(write).max().unwrap()
}

#[slow]
#[test]
fn forty_members_serve_reads_through_restarts_and_one_more_is_refused() {
    let mut cluster = with_learners(40);
    let refused = cluster.block_on(cluster.handle(2).add_learner(41, "learner"));
    assert_eq!(refused, Err(Error::Refused(Refusal::TooManyMembers)));
    cluster.block_on(cluster.handle(40).execute(&())).unwrap();
    cluster.block_on(cluster.handle(1).snapshot()).unwrap();

    for id in [1, 2, 3, 40] {
        cluster.kill(id);
        cluster.restart(id);
    }
    let read_at = |id| (id, cluster.handle(id).read(|counter| counter.0));
    for (id, read) in Vec::from_iter((1..=40).map(read_at)) {
        assert_eq!(cluster.block_on(read), Ok(1), "node {id}");
        assert_eq!(cluster.handle(id).status().members.len(), 40);
    }
}

#[slow]
#[test]
fn a_slow_learner_delays_no_write() {
    let mut cluster = with_learners(9);
    let usual = longest_write(&mut cluster);
    cluster.delay_jobs(7, "journal", SECOND / 2);
    cluster.delay_jobs(8, "apply", 5 * SECOND);
    cluster.kill(9);
    assert!(longest_write(&mut cluster) <= usual);
}

#[test]
fn a_cluster_stays_at_seven_until_every_voter_has_said_that_it_holds_more() {
    let mut cluster = with_learners(7);
    (1..=3).for_each(|id| cluster.kill(id));
    (1..=2).for_each(|id| cluster.restart(id));
    cluster.join(8);
    let refused = cluster.block_on(cluster.handle(1).add_learner(8, "learner"));
    assert_eq!(refused, Err(Error::Refused(Refusal::TooManyMembers)));

    // Node 3 replays the refused addition like the others, whatever it can hold.
    cluster.restart(3);
    cluster.run_for(2 * SECOND);
    assert_eq!(cluster.handle(3).status().members.len(), 7);
    let added = cluster.handle(3).add_learner(8, "learner");
    cluster.block_on(added).unwrap();
}
