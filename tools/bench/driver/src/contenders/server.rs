//! Three nodes of `raft_driver::server` as users start them, with their threads and journals.

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use std::{io, thread};

use anyhow::{Result, ensure};
use quorum::NodeId;
use raft_driver::server::{Builder, Call, Context, Error, Handle, InMemory, Inbox, Transport};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::{Payload, Tally, command};
use crate::cluster::free_addresses;
use crate::load::{Cluster, Load, client_runtime};
use crate::overload::{Database, offer};

impl InMemory for Tally {
    type Command = Payload;
    type Answer = ();

    fn apply(&mut self, command: Payload, _: &Context) {
        self.add(command);
    }
}

/// A tally whose `apply` blocks its thread.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Slow(Tally, #[serde(skip)] Database);

impl InMemory for Slow {
    type Command = Payload;
    type Answer = ();

    fn apply(&mut self, command: Payload, _: &Context) {
        let (Slow(tally, database), began) = (self, Instant::now());
        if let Some(wait) = database.next_wait() {
            thread::sleep(wait);
        }
        database.note_wait(began.elapsed());
        tally.add(command);
    }
}

/// Copies each frame into the queue of its receiver.
struct Direct {
    id: u64,
    inboxes: Arc<[OnceLock<Inbox>; 3]>,
}

impl Transport for Direct {
    fn start(&mut self, inbox: Inbox) -> io::Result<()> {
        self.inboxes[self.id as usize - 1].get_or_init(|| inbox);
        Ok(())
    }

    fn send(&mut self, to: NodeId, _: Option<&str>, frame: &[u8]) {
        if let Some(inbox) = self.inboxes[to.value() as usize - 1].get() {
            inbox.deliver(NodeId::new(self.id), frame);
        }
    }
}

/// Gives the nodes of one cluster their [`Direct`] transports.
fn in_memory() -> impl Fn(Builder, u64) -> Builder {
    let inboxes = Arc::default();
    move |builder, id| {
        let inboxes = Arc::clone(&inboxes);
        builder.transport(Direct { id, inboxes })
    }
}

pub(super) fn start_in_memory(directory: &Path) -> Result<Cluster> {
    start(directory, in_memory())
}

pub(super) fn start_over_tcp(directory: &Path) -> Result<Cluster> {
    start(directory, |builder, _| builder)
}

fn start(directory: &Path, connect: impl Fn(Builder, u64) -> Builder) -> Result<Cluster> {
    let servers = Servers::<Tally>::start(directory, connect)?;
    Ok(Cluster::new(move |load: &Load| {
        let tallies = servers.write(load, |leader, number| leader.execute(&command(number)))?;
        Tally::verify(&tallies, load.numbers.end)
    }))
}

/// Offers this many commands a second to a slow state, and returns how many a second succeed.
pub(crate) fn overload(directory: &Path, rate: u32) -> Result<f64> {
    let servers = Servers::<Slow>::start(directory, in_memory())?;
    offer(rate, |number| {
        let call = servers.nodes[0].execute(&command(number));
        async move {
            match call.await {
                Ok(()) => Ok(true),
                Err(Error::Busy | Error::Unavailable(_) | Error::Unknown) => Ok(false),
                Err(error) => Err(error.into()),
            }
        }
    })
}

/// Three nodes with their default settings, of which the first leads.
pub(crate) struct Servers<S> {
    clients: Runtime,
    nodes: Vec<Handle<S>>,
    term: u64,
    /// It is removed after the nodes have stopped.
    _directory: TempDir,
}

impl<S: InMemory<Answer = ()> + Default> Servers<S> {
    /// `connect` chooses the transport of the node with an id.
    pub(crate) fn start(parent: &Path, connect: impl Fn(Builder, u64) -> Builder) -> Result<Self> {
        let directory = TempDir::with_prefix_in("driver-bench-", parent)?;
        let members: Vec<(u64, String)> = (1..).zip(free_addresses(3)?).collect();
        let mut nodes = Vec::new();
        for id in 1..=3 {
            let builder = Builder::new("bench", id, directory.path().join(id.to_string()));
            nodes.push(connect(builder, id).bootstrap(&members, S::default())?);
        }
        let leader = &nodes[0];
        // These end when all three vote.
        for (id, address) in &members {
            leader.add(*id, address).wait()?;
        }
        leader.transfer(Some(1)).wait()?;
        leader.read(|_| ()).wait()?;
        Ok(Servers {
            clients: client_runtime()?,
            term: leader.status().term,
            nodes,
            _directory: directory,
        })
    }

    /// Calls `execute` at the leader for each command, and returns the state of each node after
    /// the last one.
    pub(crate) fn write(
        &self,
        load: &Load,
        execute: impl Fn(&Handle<S>, usize) -> Call<()> + Clone + Send + 'static,
    ) -> Result<Vec<S>> {
        load.run(&self.clients, |numbers| {
            let (leader, execute) = (self.nodes[0].clone(), execute.clone());
            async move {
                for number in numbers {
                    execute(&leader, number).await?;
                }
                Ok(())
            }
        })?;
        let states = self.nodes.iter().map(|node| node.read(S::clone).wait());
        let states = states.collect::<Result<_, _>>()?;
        let status = self.nodes[0].status();
        ensure!(
            status.is_leader() && status.term == self.term,
            "the leader has changed"
        );
        Ok(states)
    }
}
