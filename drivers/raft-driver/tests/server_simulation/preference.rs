//! The leadership follows the members' priorities.

use std::time::Duration;

use raft_driver::server::{Context, Handle, InMemory, Settings};
use raft_driver::testing::Cluster;

use super::regressions::SECOND;

#[derive(Clone, Default, PartialEq, Debug, serde::Serialize, serde::Deserialize)]
pub(super) struct Counter(pub(super) u64);

impl InMemory for Counter {
    type Command = ();
    type Answer = u64;

    fn apply(&mut self, (): (), _: &Context) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// Starts one of three initial members with settings of its own.
pub(super) fn start(
    cluster: &mut Cluster<Counter>,
    id: u64,
    settings: &Settings,
) -> Handle<Counter> {
    let members = [1, 2, 3].map(|id| (id, id.to_string()));
    let started = cluster.start(id, settings, &members, (None, None), Counter(0));
    started.unwrap()
}

/// Node 3 is preferred, and node 1 has the lowest priority.
fn restart(cluster: &mut Cluster<Counter>, id: u64) {
    let settings = Settings::new()
        .command_bytes_max(1024)
        .window_bytes(1 << 20);
    // Dropping this handle would shut the node down.
    std::mem::forget(start(cluster, id, &settings.priority(id as u8)));
}

fn led_by_the_preferred_node() -> Cluster<Counter> {
    let mut cluster = Cluster::unstarted(3, Settings::new(), 1, |_| Counter(0));
    (1..=3).for_each(|id| restart(&mut cluster, id));
    cluster.run_for(11 * SECOND);
    assert_eq!(cluster.leader(), 3);
    cluster
}

fn term(cluster: &Cluster<Counter>) -> u64 {
    cluster.handle(1).status().term
}

/// Writes at node 1 for a while. Every command has to succeed, and to take effect exactly once.
fn write_for(cluster: &mut Cluster<Counter>, duration: Duration) {
    let until = cluster.elapsed() + duration;
    let read = cluster.handle(1).read(|counter| counter.0);
    let mut count = cluster.block_on(read).unwrap();
    while cluster.elapsed() < until {
        count += 1;
        assert_eq!(cluster.block_on(cluster.handle(1).execute(&())), Ok(count));
        cluster.run_for(SECOND / 20);
    }
}

#[test]
fn failover_does_not_wait_for_a_preferred_member_which_leads_again_once_it_is_steady() {
    let mut cluster = led_by_the_preferred_node();
    cluster.kill(3);
    (1..=2).for_each(|id| cluster.report_down(id, 3));
    let killed = cluster.elapsed();
    cluster.run_until(|cluster| (1..=2).any(|id| cluster.raft(id).unwrap().is_established()));
    assert!(cluster.elapsed() - killed < SECOND / 10);
    cluster.run_for(SECOND / 2);
    assert_eq!(cluster.leader(), 2);

    restart(&mut cluster, 3);
    write_for(&mut cluster, 9 * SECOND);
    assert_eq!(cluster.leader(), 2);
    write_for(&mut cluster, 2 * SECOND);
    assert_eq!(cluster.leader(), 3);
    let settled = term(&cluster);
    cluster.run_for(30 * SECOND);
    assert_eq!(term(&cluster), settled);
}

#[test]
fn a_preferred_member_that_keeps_failing_causes_no_flapping() {
    let mut cluster = led_by_the_preferred_node();
    for wait in [10, 20, 40] {
        cluster.kill(3);
        cluster.run_for(3 * SECOND);
        restart(&mut cluster, 3);
        let before = term(&cluster);
        cluster.run_for((wait - 1) * SECOND);
        assert_eq!((cluster.leader(), term(&cluster)), (2, before));
        cluster.run_for(2 * SECOND);
        assert_eq!(cluster.leader(), 3);
    }
}

#[test]
fn a_preferred_member_that_misses_a_voter_does_not_take_over() {
    let mut cluster = led_by_the_preferred_node();
    cluster.kill(3);
    cluster.run_for(5 * SECOND);
    cluster.cut(1, 3);
    restart(&mut cluster, 3);
    cluster.run_for(30 * SECOND);
    assert_eq!(cluster.leader(), 2);
    cluster.heal();
    cluster.run_for(3 * SECOND);
    assert_eq!(cluster.leader(), 3);
}

#[test]
fn a_transfer_by_the_operator_stands_for_a_while() {
    let mut cluster = led_by_the_preferred_node();
    let transfer = cluster.handle(2).transfer(Some(1));
    cluster.block_on(transfer).unwrap();
    cluster.run_for(9 * SECOND);
    assert_eq!(cluster.leader(), 1);
    cluster.run_for(2 * SECOND);
    assert_eq!(cluster.leader(), 3);
}
