//! A leadership transfer that is asked for right after a change of members elects its target.

use std::time::Duration;

use raft_driver::Change;
#[allow(unused_imports, reason = "Raft has these methods itself")]
use raft_driver::protocol::Protocol as _;
use raft_driver::server::{Context, InMemory, Settings};
use raft_driver::testing::Cluster;

use crate::world::{World, name};

#[test]
fn node_transfers_to_its_target_during_a_change() {
    for seed in 0..12 {
        let mut world = World::new(4, 4, seed);
        world.settle();
        world.network_faults.delay_max = 5;
        world.run(50);
        let leader = world.leader().unwrap();
        let target = (leader + 1) % 4;
        let demoted = [leader, (leader + 2) % 4][seed as usize % 2];
        world.with(leader, |node, now, _| {
            let raft = node.raft_mut().unwrap();
            raft.change(now, &[Change::Demote(name(demoted))]).unwrap();
            raft.transfer(now, name(target)).unwrap();
        });
        // That is less than an election timeout.
        world.run(190);
        assert_eq!(world.leader(), Some(target), "seed {seed}");
    }
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Empty;

impl InMemory for Empty {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &Context) {}
}

#[slow]
#[test]
fn server_transfers_to_its_target_during_a_change() {
    for seed in 0..60 {
        let settings = Settings::new()
            .command_bytes_max(1024)
            .window_bytes(1 << 20);
        let mut cluster = Cluster::with_settings(3, settings, seed, |_| Empty);
        cluster.set_latency(Duration::from_millis(1), Duration::from_millis(5));
        let leader = cluster.leader();
        let handle = cluster.handle(leader);
        cluster.join(4);
        cluster.block_on(handle.add_learner(4, "4")).unwrap();
        cluster.run_for(Duration::from_secs(1));

        let follower = leader % 3 + 1;
        let (change, target) = match seed % 3 {
            0 => (handle.promote(4), 4),
            1 => (handle.promote(4), follower),
            _ => (handle.demote(follower % 3 + 1), follower),
        };
        cluster.run_for(Duration::from_millis(seed / 3));
        let transferred = cluster.block_on(handle.transfer(Some(target)));
        assert!(transferred.is_ok(), "seed {seed}: {transferred:?}");
        cluster.block_on(change).unwrap();
        assert_eq!(cluster.leader(), target, "seed {seed}");
    }
}
