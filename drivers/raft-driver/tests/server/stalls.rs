//! The alarms for commits and bootstraps that stall although a majority runs.

use std::time::Duration;

use raft_driver::server::{Alarm, Settings};
use raft_driver::testing::Cluster;

use super::cluster::{SETTINGS, padding};
use super::ledger::{Command, Ledger};
use crate::testing::Sum;

const LONG: Duration = Duration::from_secs(20);

#[test]
fn commits_that_a_lowered_window_holds_up_raise_an_alarm() {
    let large = SETTINGS.window_bytes(1 << 20);
    let mut cluster = Cluster::with_settings(3, large.clone(), 0, |_| Ledger::default());
    let leader = cluster.leader();
    let (follower, dead) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let list = [1, 2, 3].map(|id| (id, format!("node-{id}")));
    let restart = |cluster: &mut Cluster<Ledger>, settings: &Settings| {
        cluster.kill(follower);
        let started = cluster.start(follower, settings, &list, (None, None), Ledger::default());
        started.unwrap()
    };

    // The leader appends more than the small window holds, and no other member has it.
    cluster.kill(dead);
    cluster.kill(follower);
    let node = cluster.handle(leader);
    let _calls = [(); 20].map(|()| node.execute(&padding()));
    cluster.run_for(Duration::from_secs(1));
    cluster.restart(leader);
    let node = cluster.handle(leader);
    cluster.run_for(LONG);
    assert_eq!(node.status().alarms, [], "only the majority is missing");

    let _small = restart(&mut cluster, &SETTINGS);
    let call = node.execute(&Command::Push(1));
    cluster.run_for(LONG);
    // Paxos keeps only committed entries in its window, so it goes on here.
    let is_stalled = by_protocol!(true, false);
    assert_eq!(!call.is_finished(), is_stalled, "{cluster:?}");
    for id in [leader, follower] {
        let alarms = cluster.handle(id).status().alarms;
        assert_eq!(alarms.contains(&Alarm::CommitStalled), is_stalled);
    }

    let restarted = restart(&mut cluster, &large);
    cluster.block_on(call).unwrap();
    cluster.run_for(LONG);
    assert_eq!([node, restarted].map(|it| it.status().alarms), [[], []]);
}

#[test]
fn commits_that_a_followers_disk_holds_up_raise_an_alarm() {
    let mut cluster = Cluster::with_settings(2, SETTINGS, 0, |_| Sum(0));
    let leader = cluster.leader();
    let node = cluster.handle(leader);
    cluster.delay_jobs(3 - leader, "journal", Duration::MAX);
    let call = node.execute(&1);
    cluster.set_time_limit(LONG);
    cluster.run_until(|_| node.status().alarms == [Alarm::CommitStalled]);

    cluster.delay_jobs(3 - leader, "journal", Duration::ZERO);
    assert_eq!(cluster.block_on(call), Ok(1));
    cluster.run_until(|_| node.status().alarms.is_empty());
}

#[test]
fn a_bootstrap_that_stalls_with_a_majority_raises_an_alarm() {
    let mut cluster = Cluster::unstarted(3, SETTINGS, 0, |_| Sum(0));
    cluster.restart(1);
    cluster.run_for(LONG);
    assert_eq!(cluster.handle(1).status().alarms, []);

    let assert_alarms = |cluster: &mut Cluster<Sum>, expected: &[Alarm]| {
        cluster.run_for(LONG);
        for id in cluster.running() {
            assert_eq!(cluster.handle(id).status().alarms, expected, "node {id}");
        }
    };
    cluster.restart(2);
    assert_alarms(&mut cluster, &[Alarm::BootstrapStalled]);
    cluster.restart_as(3, |_| Sum(70));
    assert_alarms(&mut cluster, &[Alarm::BootstrapStalled]);
    cluster.restart_as(3, |_| Sum(0));
    assert_alarms(&mut cluster, &[]);
}

#[test]
fn an_initial_member_that_dies_before_it_votes_raises_an_alarm_at_the_leader() {
    let mut cluster = Cluster::unstarted(3, SETTINGS, 0, |_| Sum(0));
    (1..=3).for_each(|id| cluster.restart(id));
    cluster.run_until(|it| it.raft(1).is_some());
    cluster.kill(3);
    cluster.run_for(LONG);
    assert_eq!(cluster.handle(1).status().alarms, [Alarm::BootstrapStalled]);

    cluster.restart(3);
    cluster.run_for(LONG);
    assert_eq!(cluster.handle(1).status().alarms, []);
}
