//! A burst of commands at a follower that then needs a snapshot. `calls` has one without snapshots.

use std::time::Duration;

use raft_driver::server::{Context, Error, InMemory, Settings};
use raft_driver::testing::Cluster;
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
struct Numbers(Vec<u64>);

impl InMemory for Numbers {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, number: u64, _: &Context) -> u64 {
        self.0.push(number);
        number
    }
}

#[slow]
#[test]
fn a_burst_at_a_follower_that_falls_behind_a_snapshot_is_applied_at_most_once() {
    let settings = Settings::new()
        .call_timeout(Duration::from_secs(600))
        .command_bytes_max(8 << 10)
        .window_bytes(64 << 10);
    let mut cluster = Cluster::with_settings(3, settings, 0, |_| Numbers::default());
    let leader = cluster.leader();
    let (follower, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let node = cluster.handle(follower);
    cluster.block_on(node.execute(&0)).unwrap();

    // Its commands reach the leader, but it hears nothing of them.
    cluster.cut(leader, follower);
    cluster.cut(other, follower);
    let calls: Vec<_> = (1..=3000).map(|number| node.execute(&number)).collect();
    cluster.run_for(Duration::from_secs(1));
    // The log is kept for a member until it has been silent for a minute.
    cluster.partition(&[follower]);
    cluster.run_for(Duration::from_secs(61));
    for id in [leader, other] {
        cluster.block_on(cluster.handle(id).snapshot()).unwrap();
    }
    cluster.run_for(Duration::from_secs(1));
    cluster.heal();

    let results: Vec<_> = calls
        .into_iter()
        .map(|call| cluster.block_on(call))
        .collect();
    let mut applied = cluster.assert_converged_by(|numbers| numbers.0.clone());
    applied.sort_unstable();
    let twice = applied.windows(2).find(|pair| pair[0] == pair[1]);
    assert_eq!(twice, None);
    let mut applied_but_unknown = 0;
    for (number, result) in (1..).zip(results) {
        let is_applied = applied.binary_search(&number).is_ok();
        if result == Err(Error::Unknown) {
            applied_but_unknown += usize::from(is_applied);
        } else {
            assert_eq!((result, is_applied), (Ok(number), true));
        }
    }
    assert!(node.status().counters.snapshots_installed > 0);
    assert!(applied_but_unknown > 0);
}
