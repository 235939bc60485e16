//! Tracks changes of leader, and disconnects clients that are left at the wrong node.
//!
//! Clients without cluster support do not understand `MOVED`, and a subscriber cannot tell a quiet
//! group from a partitioned node. Both reconnect when their connection is closed.
//!
//! `Routing::follow` is the task that does this; to *dismiss* a client is to close its connection.
//! The task also drives the node's health checks, and announces failovers as Redis Sentinel does.
//! Time is counted in ticks, so a process that was suspended hears its peers before it acts.

use core::time::Duration;
use std::rc::Rc;

use node_io::Complaints;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::base::watch::Instant;
use crate::io::access::Access;
use crate::io::clients::Client;
use crate::io::pubsub::Place;
use crate::io::slots;
use crate::replicate::health;
use crate::replicate::info::PeerFacts;
use crate::replicate::replica::Replica;
use crate::run::node::Node;

/// The interval between two checks.
const TICK: Duration = Duration::from_millis(100);
/// A leader that was not heard for longer counts as lost, as in `/readyz`.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// Subscribers are disconnected after this many ticks without a leader: longer than an election.
const LEADERLESS_TICKS: u32 = 50;
/// A former leader answers `MOVED` for this many ticks, so cluster clients move without an error.
const REDIRECT_TICKS: u32 = 30;
/// How long a load balancer or a Sentinel may still send new connections to a former leader.
const DISCOVERY_LAG_MAX: Duration = Duration::from_secs(10);

/// The settings that decide how a node's clients reach the leader.
pub(crate) struct Routing {
    /// How to connect to the leader, if requests are forwarded.
    pub(super) forward: Option<Access>,
    /// The name by which Sentinel clients know the group.
    pub(super) sentinel_name: String,
    /// Logs failures to reach the leader, without flooding the log.
    pub(super) complaints: Complaints,
}

/// The leader's id, unless none is known or this node is cut off.
pub(super) fn live_leader(engine: &dyn Replica) -> Option<u64> {
    let is_heard = |peer: &PeerFacts| peer.contact.is_some_and(|ago| ago <= SILENCE_MAX);
    if engine.leads() {
        // A Paxos leader stays leader until it hears of another, so check that it and the voters
        // that it hears are a majority.
        let facts = engine.raft_facts();
        let others = facts.peers.iter().filter(|peer| peer.is_voter);
        let heard = others.clone().filter(|peer| is_heard(peer)).count();
        return (2 * heard >= others.count()).then_some(facts.id);
    }

    let leader = engine.other_leader()?.value();
    // A learner never campaigns, so it remembers a leader that is long gone.
    let is_heard_leader = |peer: &PeerFacts| peer.id == leader && is_heard(peer);
    let is_live =
        engine.obstacle().is_none() || engine.raft_facts().peers.iter().any(is_heard_leader);
    is_live.then_some(leader)
}

impl Routing {
    pub(crate) fn new(forward: Option<Access>, sentinel_name: String) -> Rc<Self> {
        Rc::new(Self {
            forward,
            sentinel_name,
            complaints: Complaints::default(),
        })
    }

    /// Checks the leadership and the health of the group at every tick, as long as the node runs.
    pub(crate) async fn follow(self: Rc<Self>, node: Rc<Node>) {
        // The last known leader, which Sentinel calls the master.
        let mut master = None;
        // When this node was last seen leading.
        let mut led_until = None;
        let mut leaderless_ticks = 0u32;
        loop {
            sleep(TICK).await;
            node.look(health::tick);
            let leader = node.look(live_leader);
            // Record for the sharding code whether this node has lost contact with its group.
            node.look(|engine| engine.common().gate.is_cut_off.set(leader.is_none()));

            let Some(leader) = leader else {
                leaderless_ticks = leaderless_ticks.saturating_add(1);
                if leaderless_ticks >= LEADERLESS_TICKS {
                    Self::dismiss_subscribers(&node);
                }
                continue;
            };

            leaderless_ticks = 0;
            node.look(|engine| self.announce(engine, leader, &mut master));
            if leader == node.id.value() {
                led_until = Some(Instant::now());
            } else if let (Some(until), None) = (led_until, &self.forward) {
                // This node has led before, and does not forward. Clients that cannot follow
                // `MOVED` would be stuck here.
                let count = node.clients.dismiss(|client| {
                    client.tick_misplaced(until, DISCOVERY_LAG_MAX) > REDIRECT_TICKS
                });
                if count > 0 {
                    info!("closed {count} connections that need the leader, now node {leader}");
                }
            }
        }
    }

    /// Disconnects all subscribers. Those that follow the changes of keys are first told that they
    /// may have missed some.
    fn dismiss_subscribers(node: &Node) {
        let count = node.clients.dismiss(Client::is_subscriber);
        if count > 0 {
            node.look(|engine| {
                engine
                    .hub()
                    .notify_leaderless(Place::after_entry(engine.applied()))
            });
            warn!("this node has no leader: disconnected {count} subscribers");
        }
    }

    /// If the leader's address has changed, publishes the events that Sentinel publishes after a
    /// failover. node-redis listens only for `+slave`. `master` is the leader that was last seen.
    fn announce(&self, engine: &dyn Replica, leader: u64, master: &mut Option<slots::Node>) {
        let topology = engine.topology();
        if let Some(new) = topology.find(leader)
            && let Some(old) = master.replace(new.clone())
            && (&old.host, old.port) != (&new.host, new.port)
        {
            let name = &self.sentinel_name;
            let host = old.host;
            let port = old.port;
            let new = format!("{} {}", new.host, new.port);
            let switch = format!("{name} {host} {port} {new}");
            engine.hub().announce(b"+switch-master", switch.as_bytes());
            let replica = format!("slave {host}:{port} {host} {port} @ {name} {new}");
            engine.hub().announce(b"+slave", replica.as_bytes());
        }
    }
}
