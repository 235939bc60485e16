//! Three nodes of `raft_driver::server` as users start them, with threads, journals and TCP.

use std::path::Path;
use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};
use futures_util::TryFutureExt as _;
use raft_driver::server::{Builder, Call, Context, Error, Handle, InMemory};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::{Payload, Tally, command};
use crate::cluster::free_addresses;
use crate::load::{Cluster, Load, Outcome, client_runtime};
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

pub(super) fn start(directory: &Path) -> Result<Cluster> {
    let servers = Servers::<Tally>::start(directory)?;
    Ok(Cluster::new(move |load: &Load| {
        let outcome = servers.write(load, |leader, number| leader.execute(&command(number)))?;
        Tally::verify(&servers.states()?, load.numbers.end)?;
        Ok(outcome)
    }))
}

/// Offers this many commands a second to a slow state, and returns how many a second succeed.
pub(crate) fn overload(directory: &Path, rate: u32) -> Result<f64> {
    let servers = Servers::<Slow>::start(directory)?;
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
    pub(crate) fn start(parent: &Path) -> Result<Self> {
        let directory = TempDir::with_prefix_in("driver-bench-", parent)?;
        let members: Vec<(u64, String)> = (1..).zip(free_addresses(3)?).collect();
        let mut nodes = Vec::new();
        for id in 1..=3 {
            let builder = Builder::new("bench", id, directory.path().join(id.to_string()));
            nodes.push(builder.bootstrap(&members, S::default())?);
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

    /// Calls `execute` at the leader for each command.
    pub(crate) fn write(
        &self,
        load: &Load,
        execute: impl Fn(&Handle<S>, usize) -> Call<()> + Clone + Send + 'static,
    ) -> Result<Outcome> {
        let leader = self.nodes[0].clone();
        let waited = load.run(&self.clients, move |number| {
            execute(&leader, number).err_into()
        })?;
        let counters = self.nodes.iter().map(|node| node.status().counters);
        let syncs = counters.map(|it| it.journal_writes).sum();
        Ok(Outcome { waited, syncs })
    }

    /// The state of each node, with all acknowledged commands.
    pub(crate) fn states(&self) -> Result<Vec<S>> {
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
