//! A follower whose storage has lost entries that it had acknowledged.

use std::assert_matches;
use std::collections::BTreeMap;

use node_io::testing::SimulatedDirectory;
#[allow(unused_imports, reason = "Raft has these methods itself")]
use raft_driver::protocol::Protocol as _;
use raft_driver::{Duration, Failure, Files, Node, NodeId, Origin, Output};

use crate::cluster::{Cluster, start};
use crate::world::{NetworkFaults, World, seeded};

const ACKNOWLEDGED: u8 = by_protocol!(6, 0xf1);
const SEEDS: Origin<'_> = seeded(&[NodeId::new(1), NodeId::new(2), NodeId::new(3)]);

/// Runs the nodes until the last one fails, and returns its output of the last turn.
fn run_until_amnesia(cluster: &mut Cluster<Files<SimulatedDirectory>>) -> usize {
    let mut in_flight = Vec::<(NodeId, NodeId, Vec<u8>)>::new();
    for _ in 0..1000 {
        cluster.now = cluster.now.saturating_add(Duration::from_millis(1));
        let arrived = std::mem::take(&mut in_flight);
        for (id, node) in &mut cluster.nodes {
            let before = in_flight.len();
            let out = &mut |output: Output<'_, _, _>| {
                if let Output::Send { to, bytes } = output {
                    in_flight.push((*id, to, bytes.to_vec()));
                }
            };
            for (from, _, bytes) in arrived.iter().filter(|(_, to, _)| to == id) {
                node.handle(cluster.now, *from, bytes, out).unwrap();
            }
            if let Err(failure) = node.serve(cluster.now, out) {
                assert_matches!(failure, Failure::Amnesia, "{failure}");
                assert_eq!(id.value(), 3);
                return in_flight.len() - before;
            }
        }
    }
    panic!("the follower stays behind silently");
}

#[test]
fn a_follower_on_an_older_image_stops_with_amnesia() {
    // The leader may or may not have later entries that the follower never saw.
    for is_idle in [true, false] {
        let directories = BTreeMap::from([1, 2, 3].map(|id| (id, SimulatedDirectory::new())));
        // With the default sizes, no snapshot is due that would bring the follower up to date.
        let disk = |id| Files::within(directories[&id].clone());
        let mut cluster = Cluster::start(&[1, 2, 3], SEEDS, disk);
        cluster.settle(0);
        cluster.execute(1..=2);
        let image = directories[&3].fork();
        cluster.execute(3..=3);
        cluster.run_until(|it| {
            let raft = it.nodes[0].1.raft().unwrap();
            raft.matched(NodeId::new(3)) == Some(raft.last().index)
        });
        let incarnation = cluster.nodes[2].1.raft().unwrap().identity();
        cluster.nodes[2].1 = start(3, SEEDS, Files::within(image), cluster.now);
        if !is_idle {
            let raft = cluster.nodes[0].1.raft_mut().unwrap();
            raft.propose(&4_u32.to_le_bytes()).unwrap();
        }
        assert_eq!(run_until_amnesia(&mut cluster), 0, "it sends nothing more");
        let again = cluster.nodes[2].1.serve(cluster.now, &mut |_| panic!());
        assert_matches!(again, Err(Failure::Amnesia));

        cluster.nodes[2].1 = start(
            3,
            SEEDS,
            Files::within(SimulatedDirectory::new()),
            cluster.now,
        );
        cluster.settle(if is_idle { 3 } else { 4 });
        assert_ne!(cluster.nodes[2].1.raft().unwrap().identity(), incarnation);
    }
}

/// The simulation panics if any node stops.
#[test]
fn late_refusals_and_late_statements_stop_no_healthy_follower() {
    let (mut world, leader, follower) = World::settled();
    world.network_faults = NetworkFaults {
        lost: 6,
        doubled: 6,
        delay_max: 20,
    };
    for _ in 0..60 {
        world.execute(leader);
        world.run(10);
    }
    world.start(follower);
    for _ in 0..2 {
        world.replay(world.sent.clone());
        world.run(100);
    }
    let statements = world.sent_of_kind(ACKNOWLEDGED);
    // With Paxos, every status is such a statement.
    assert!(!statements.is_empty());

    // They are about the former incarnation.
    let group = world.node(leader).raft().unwrap().group();
    world.wipe(follower);
    world.run_until(|it| it.node(follower).raft().is_some());
    world.replay(statements);
    world.run(5);
    let raft = world.nodes[follower].as_ref().and_then(Node::raft);
    assert_eq!(raft.unwrap().group(), group);
}
