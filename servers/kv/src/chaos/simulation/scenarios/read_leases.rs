//! A leader that serves reads from a lease, and is cut off from its followers.

use quorum::NodeId;

use super::{SECOND, ask, lead, play_with, sleep};
use crate::base::protocol::Protocol;
use crate::chaos::simulation::clients::{Answer, Client};
use crate::chaos::simulation::world::Plan;
use crate::chaos::simulation::{faults, operator};
use crate::run::node::Node;

fn with_leases(protocol: Protocol) -> Plan {
    let mut plan = Plan::small(protocol);
    plan.timing.drift = Some(1000);
    plan
}

#[test]
fn a_lease_serves_reads_only_until_another_leader_can_write() {
    // Followers that take the leader for dead must still wait for the end of its lease.
    for convinced in [&[][..], &[2, 3]] {
        play_with(with_leases, async |world| {
            operator::found(world).await;
            lead(world, 1).await;
            // Paxos holds no election just after a change of the members.
            sleep(2 * SECOND).await;
            ask(world, "SET colour old").await;
            faults::isolate(world, world.host(1), 20 * SECOND);
            // The last frames arrive.
            sleep(SECOND / 100).await;
            for id in convinced {
                let report =
                    |node: &Node| node.with_engine(|engine| engine.peer_down(NodeId::new(1)));
                world.host(*id).with_node(report).unwrap();
            }

            let read = async || Client::at(world, 1).ask("GET colour").await;
            // Only a lease can answer this read, so the scenario does use one.
            std::assert_matches!(read().await, Answer::Reply(value) if value == "old");

            let leads = |id: &u64| world.host(*id).look(|engine| engine.leads()) == Some(true);
            let successor = loop {
                match [2, 3].into_iter().find(leads) {
                    Some(id) => break id,
                    None => sleep(SECOND / 100).await,
                }
            };
            Client::at(world, successor).insist("SET colour new").await;
            let stale = read().await;
            assert!(!matches!(stale, Answer::Reply(_)), "node 1 reads {stale:?}");
        });
    }
}
