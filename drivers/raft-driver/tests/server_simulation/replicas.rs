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
fn an_eighth_member_is_added_while_a_voter_has_not_answered_this_leader() {
    let mut cluster = with_learners(7);
    (1..=3).for_each(|id| cluster.kill(id));
    (1..=2).for_each(|id| cluster.restart(id));
    cluster.join(8);
    let added = cluster.handle(1).add_learner(8, "learner");
    cluster.block_on(added).unwrap();

    cluster.restart(3);
    cluster.block_on(cluster.handle(8).execute(&())).unwrap();
    let read = cluster.handle(3).read(|counter| counter.0);
    assert_eq!(cluster.block_on(read), Ok(1));
    assert_eq!(cluster.handle(3).status().members.len(), 8);
}

/// The sender and the receiver of each frame in two idle seconds. There are no pings here.
fn idle_frames(last: u64) -> Vec<(u64, u64)> {
    let mut cluster = with_learners(last);
    cluster.run_for(8 * SECOND);
    let mut frames = Vec::new();
    // Each frame is in flight for one step.
    for _ in 0..2000 {
        cluster.run_for(SECOND / 1000);
        frames.extend(cluster.frames().map(|(from, to, _)| (from, to)));
    }
    assert!((1..=last).all(|id| cluster.handle(id).status().is_ready()));
    frames
}

#[slow]
#[test]
fn idle_traffic_grows_linearly_with_the_replicas() {
    let [none, five, ten] = [3, 8, 13].map(idle_frames);
    assert_eq!(ten.iter().find(|(from, to)| *from > 3 && *to > 3), None);
    let first = five.len() - none.len();
    let second = ten.len() - five.len();
    assert!(
        second <= first + first / 10,
        "{first} frames more, and then {second}"
    );
}

#[test]
fn an_idle_replica_that_its_leader_does_not_hear_is_not_ready() {
    let mut cluster = with_learners(4);
    cluster.run_for(2 * SECOND);
    assert!(cluster.handle(4).status().is_ready());
    (1..=3).for_each(|voter| cluster.cut(4, voter));
    cluster.run_for(5 * SECOND + SECOND / 5);
    assert!(!cluster.handle(4).status().is_ready());
}
