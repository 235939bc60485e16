//! Three nodes of openraft with the duties of `server`: TCP, and a sync of each write.
//!
//! openraft leaves storage, network and threads to its user, and gets cheap ones here. Each node
//! has one thread for its tasks and one for its journal, and the clients share the leader's. Timers
//! are off, and `tracing` has no subscriber.

mod machine;
mod network;
mod storage;

use std::collections::BTreeSet;
use std::fmt::{self, Debug, Display};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::Result;
use openraft::type_config::alias::SnapshotOf;
use openraft::{Config, EmptyNode, Raft};
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Runtime};

use super::{Payload, Tally, command};
use crate::load::{Cluster, Load, Outcome};
use crate::overload::offer;
use machine::Machine;
use network::Network;
use storage::Storage;

openraft::declare_raft_types!(Types: D = Command, R = (), Node = EmptyNode);

type Stored<T> = io::Result<T>;
type Snapshot = SnapshotOf<Types, Vec<u8>>;
type Node = Raft<Types, Machine>;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Command(Payload);

impl Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Debug::fmt(self, f)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no task has panicked")
}

/// How a leader sends appends to a follower. Which is better depends on the load.
#[derive(Clone, Copy)]
pub(super) enum Replication {
    /// One append is in flight, so batches are large. This is openraft's default.
    Sequential,
    /// Appends do not wait for earlier responses, as the docs of `stream_append` advise.
    Pipelined,
}

pub(super) fn start(directory: &Path, replication: Replication) -> Result<Cluster> {
    let machines: [Machine; 3] = Default::default();
    let peers = Peers::start(directory, replication, machines.clone())?;
    Ok(Cluster::new(move |load: &Load| {
        let leader = peers.nodes[0].clone();
        let waited = load.run(&peers.runtimes[0], move |number| {
            write(leader.clone(), number)
        })?;
        peers.wait_for_all(load.numbers.end)?;
        Tally::verify(&machines.each_ref().map(Machine::tally), load.numbers.end)?;
        let syncs = peers.syncs.load(Ordering::Relaxed);
        Ok(Outcome { waited, syncs })
    }))
}

/// Offers this many commands a second to a slow state, and returns how many a second succeed.
pub(crate) fn overload(directory: &Path, rate: u32) -> Result<f64> {
    let machines = [(); 3].map(|()| Machine::slow());
    let peers = Peers::start(directory, Replication::Sequential, machines)?;
    let (runtime, leader) = (&peers.runtimes[0], peers.nodes[0].clone());
    runtime.block_on(runtime.spawn_blocking(move || {
        offer(rate, |number| {
            let written = write(leader.clone(), number);
            async { written.await.map(|()| true) }
        })
    }))?
}

async fn write(leader: Node, number: usize) -> Result<()> {
    leader.client_write(Command(command(number))).await?;
    Ok(())
}

/// Three nodes, of which the first leads.
struct Peers {
    nodes: Vec<Node>,
    /// The leader's runs only inside `block_on`.
    runtimes: [Runtime; 3],
    /// The writes of all three journals.
    syncs: Arc<AtomicU64>,
}

impl Peers {
    fn start(directory: &Path, replication: Replication, machines: [Machine; 3]) -> Result<Self> {
        let follower = || {
            Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()
        };
        let leader = Builder::new_current_thread().enable_all().build();
        let mut peers = Peers {
            nodes: Vec::new(),
            runtimes: [leader?, follower()?, follower()?],
            syncs: Arc::default(),
        };
        let (network, config) = (Network::new(replication), Arc::new(config().validate()?));
        for ((id, runtime), machine) in (0..).zip(&peers.runtimes).zip(machines) {
            let storage = Storage::create(directory, Arc::clone(&peers.syncs))?;
            let node = Raft::new(id, Arc::clone(&config), network.clone(), storage, machine);
            let node = runtime.block_on(node)?;
            runtime.block_on(network.attach(id, node.clone()))?;
            peers.nodes.push(node);
        }
        let members = BTreeSet::from([0, 1, 2]);
        peers.runtimes[0].block_on(peers.nodes[0].initialize(members))?;
        peers.wait_for_all(0)?;
        Ok(peers)
    }

    /// Waits until each node has applied this many commands, which follow the leader's first entry.
    fn wait_for_all(&self, commands: usize) -> Result<()> {
        for node in &self.nodes {
            let wait = node.wait(Some(Duration::from_secs(60)));
            let applied = wait.applied_index_at_least(Some(1 + commands as u64), "applied");
            self.runtimes[0].block_on(applied)?;
        }
        Ok(())
    }
}

fn config() -> Config {
    Config {
        enable_tick: false,
        // This is also the timeout of a message, which callgrind would exceed.
        heartbeat_interval: 100_000,
        election_timeout_min: 200_000,
        election_timeout_max: 300_000,
        // One append can carry the commands of all clients, so a round can do with one sync.
        max_payload_entries: 4096,
        // This is from openraft's own benchmark.
        purge_batch_size: 1024,
        ..Config::default()
    }
}
