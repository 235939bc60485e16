//! Readiness, alarms and metrics of nodes that run and do not serve, in virtual time.

use std::time::Duration;

use raft_driver::server::{Alarm, Status, Waiting};
use raft_driver::testing::Cluster;

use super::cluster::{assert_says, padding};
use super::ledger::{Command, Ledger};

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// A cluster, its leader and the two followers.
pub(super) fn trio() -> (Cluster<Ledger>, [u64; 3]) {
    let mut cluster = Cluster::new(3, |_| Ledger::default());
    let leader = cluster.leader();
    (cluster, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

pub(super) fn status(cluster: &Cluster<Ledger>, id: u64) -> Status {
    cluster.handle(id).status()
}

pub(super) fn push(cluster: &mut Cluster<Ledger>, id: u64) {
    let call = cluster.handle(id).execute(&Command::Push(1));
    cluster.block_on(call).unwrap();
}

#[test]
fn a_follower_whose_apply_hangs_is_not_ready() {
    let (mut cluster, [leader, stuck, _]) = trio();
    cluster.delay_jobs(stuck, "apply", 20 * SECOND);
    push(&mut cluster, leader);
    cluster.run_for(5 * SECOND);
    let seen = status(&cluster, stuck);
    assert_eq!(seen.waiting, Some(Waiting::Backlog));
    assert_eq!(seen.alarms, [Alarm::ApplyStalled]);
    assert_says(seen.to_prometheus(), "{alarm=\"apply_stalled\"} 1");
    let metric = format!("raft_member_ready{{member=\"{stuck}\"}} 0");
    assert_says(status(&cluster, leader).to_prometheus(), &metric);

    cluster.delay_jobs(stuck, "apply", Duration::ZERO);
    cluster.run_for(20 * SECOND);
    let seen = status(&cluster, stuck);
    assert!(seen.is_ready() && seen.alarms.is_empty(), "{seen:?}");
}

#[test]
fn a_leader_whose_apply_hangs_gives_up_the_leadership() {
    let (mut cluster, [stuck, other, _]) = trio();
    cluster.delay_jobs(stuck, "apply", 1000 * SECOND);
    push(&mut cluster, other);
    cluster.run_for(6 * SECOND);
    assert_ne!(cluster.leader(), stuck);
    push(&mut cluster, other);
}

#[test]
fn a_command_that_is_slow_at_every_member_moves_no_leadership() {
    let (mut cluster, [leader, ..]) = trio();
    let term = status(&cluster, leader).term;
    cluster.run_for(SECOND);
    (1..=3).for_each(|id| cluster.delay_jobs(id, "apply", 9 * SECOND));
    push(&mut cluster, leader);
    cluster.run_for(2 * SECOND);
    assert_eq!(status(&cluster, leader).term, term);
}

#[test]
fn a_follower_that_is_far_behind_in_the_log_is_not_ready() {
    let (mut cluster, [leader, behind, _]) = trio();
    cluster.kill(behind);
    for _ in 0..50 {
        let call = cluster.handle(leader).execute(&padding());
        cluster.block_on(call).unwrap();
    }
    let commit = status(&cluster, leader).commit_index;
    // Each write is quick enough that the disk is not blamed.
    cluster.delay_jobs(behind, "journal", SECOND / 3);
    cluster.restart(behind);
    cluster.run_until(|it| status(it, behind).waiting == Some(Waiting::CatchingUp));
    cluster.run_until(|it| status(it, behind).is_ready());
    assert!(status(&cluster, behind).commit_index >= commit);
}

#[test]
fn a_dead_member_of_an_idle_cluster_shows_in_the_metrics() {
    let (mut cluster, [leader, dead, other]) = trio();
    cluster.run_for(SECOND);
    let ready = |value| format!("raft_member_ready{{member=\"{dead}\"}} {value}");
    assert_says(status(&cluster, leader).to_prometheus(), &ready(1));
    cluster.kill(dead);
    cluster.run_for(5 * SECOND + SECOND / 2);
    for id in [leader, other] {
        assert_says(status(&cluster, id).to_prometheus(), &ready(0));
    }
    let silence = format!("raft_member_silence_seconds{{member=\"{dead}\"}} 5");
    assert_says(status(&cluster, leader).to_prometheus(), &silence);
}

#[test]
fn a_member_is_not_ready_while_an_old_command_is_unapplied() {
    let (mut cluster, [leader, slow, _]) = trio();
    cluster.delay_jobs(slow, "apply", 10 * SECOND);
    push(&mut cluster, leader);
    cluster.run_for(SECOND);
    push(&mut cluster, leader);
    // The second command's batch has only just begun.
    cluster.run_for(10 * SECOND);
    assert_eq!(status(&cluster, slow).waiting, Some(Waiting::Backlog));
    assert_eq!(status(&cluster, leader).health.failure_tolerance(), 0);
    cluster.run_for(10 * SECOND);
    assert!(status(&cluster, slow).is_ready());
}

#[test]
fn members_that_commit_over_slow_round_trips_are_ready() {
    assert_ready_with_latency(Duration::from_millis(295), Duration::from_millis(315));
}

#[test]
fn members_commit_although_each_response_arrives_together_with_a_heartbeat() {
    assert_ready_with_latency(Duration::from_millis(300), Duration::from_millis(300));
}

fn assert_ready_with_latency(min: Duration, max: Duration) {
    let (mut cluster, _) = trio();
    cluster.set_latency(min, max);
    // First under a leader that may be from before the delay, and then after an election.
    for _ in 0..2 {
        cluster.run_for(20 * SECOND);
        let leader = cluster.leader();
        let call = cluster.handle(leader).execute(&Command::Push(1));
        for _ in 0..100 {
            cluster.run_for(SECOND / 20);
            for seen in [1, 2, 3].map(|id| status(&cluster, id)) {
                assert!(
                    seen.is_ready() && seen.health.failure_tolerance() == 1,
                    "{seen:?}"
                );
            }
        }
        cluster.block_on(call).unwrap();
        cluster.kill(leader);
        cluster.restart(leader);
    }
}

#[test]
fn a_follower_is_not_ready_while_its_leader_commits_nothing() {
    let mut cluster = Cluster::new(5, |_| Ledger::default());
    let leader = cluster.leader();
    let follower = leader % 5 + 1;
    for id in (1..=5).filter(|id| ![leader, follower].contains(id)) {
        cluster.delay_jobs(id, "journal", Duration::MAX);
    }
    let call = cluster.handle(follower).execute(&Command::Push(1));
    cluster.run_for(5 * SECOND);
    assert!(!call.is_finished() && !status(&cluster, follower).is_ready());
}
