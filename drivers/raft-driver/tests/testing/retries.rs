//! Retries of an idempotency key after an unknown outcome.

use std::time::Duration;

use raft_driver::server::{Error, Handle, Settings};
use raft_driver::testing::Cluster;

use super::{SECOND, Sum};

const RETENTION: Duration = Duration::from_secs(20);

/// A cluster that has applied 100 under the key "a", and the follower at which that call has ended
/// in `Unknown` after a second. That follower is cut off.
fn after_unknown() -> (Cluster<Sum>, Handle<Sum>) {
    let settings = Settings::new().key_retention(RETENTION);
    let mut cluster = Cluster::with_settings(3, settings, 0, |_| Sum::default());
    let leader = cluster.leader();
    let follower = leader % 3 + 1;
    let node = cluster.handle(follower);
    cluster.block_on(node.read(|_| ())).unwrap();
    // On Paxos a follower also learns from the other follower.
    for other in (1..=3).filter(|id| *id != follower) {
        cluster.cut(other, follower);
    }
    let call = node.with_timeout(SECOND).execute_once("a", &100);
    assert_eq!(cluster.block_on(call), Err(Error::Unknown));
    cluster.partition(&[follower]);
    (cluster, node)
}

fn sum(cluster: &mut Cluster<Sum>, node: &Handle<Sum>) -> u64 {
    cluster.block_on(node.read(|sum| sum.0)).unwrap()
}

#[test]
fn a_key_is_not_sent_again_after_its_retention() {
    let (mut cluster, node) = after_unknown();
    cluster.run_for(RETENTION);
    let retry = node.execute_once("a", &100);
    assert_eq!(cluster.block_on(retry), Err(Error::KeyExpired));

    cluster.heal();
    assert_eq!(sum(&mut cluster, &node), 100);
    let calls = ["a", "b"].map(|key| node.execute_once(key, &1));
    let results = calls.map(|call| cluster.block_on(call));
    assert_eq!(results, [Err(Error::KeyExpired), Ok(101)]);
}

#[test]
fn a_retry_that_waits_for_a_leader_beyond_the_retention_is_not_sent() {
    let (mut cluster, node) = after_unknown();
    cluster.run_for(RETENTION / 2);
    let retry = node.with_timeout(10 * RETENTION).execute_once("a", &100);
    cluster.run_for(RETENTION);
    cluster.heal();
    assert_eq!(cluster.block_on(retry), Err(Error::KeyExpired));
    assert_eq!(sum(&mut cluster, &node), 100);
}

#[test]
fn a_retry_whose_frame_was_lost_is_not_retransmitted_after_the_retention() {
    let (mut cluster, node) = after_unknown();
    cluster.heal();
    assert_eq!(sum(&mut cluster, &node), 100);
    cluster.partition(&[node.status().id.value()]);
    let retry = node.with_timeout(10 * RETENTION).execute_once("a", &100);
    cluster.run_for(2 * RETENTION);
    cluster.heal();
    assert_eq!(cluster.block_on(retry), Err(Error::KeyExpired));
    assert_eq!(sum(&mut cluster, &node), 100);
}

#[test]
fn an_answer_clears_the_key() {
    let (mut cluster, node) = after_unknown();
    cluster.heal();
    assert_eq!(cluster.block_on(node.execute_once("a", &100)), Ok(100));
    cluster.run_for(2 * RETENTION);
    assert_eq!(cluster.block_on(node.execute_once("a", &100)), Ok(200));
}

#[test]
fn an_outage_does_not_use_up_the_retention_of_a_key() {
    for seed in 0.. {
        let settings = Settings::new().key_retention(RETENTION);
        let mut cluster = Cluster::with_settings(3, settings, seed, |_| Sum::default());
        cluster.kill(1);
        let node = cluster.handle(3);
        cluster.block_on(node.execute_once("a", &100)).unwrap();
        cluster.kill(2);
        cluster.run_for(RETENTION + 5 * SECOND);
        cluster.restart(1);
        assert_eq!(cluster.block_on(node.execute_once("a", &100)), Ok(100));
        // Only the survivor's clock has run through the outage.
        if cluster.leader() == 3 {
            return;
        }
    }
}
