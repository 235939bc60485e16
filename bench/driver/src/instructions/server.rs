//! Three nodes of `raft_driver::server` as users start them, with their threads and journals.
//!
//! The directories are in memory. Callgrind counts no instruction of the kernel, so a disk would
//! only add waiting.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, OnceLock};

use anyhow::{Result, ensure};
use quorum::NodeId;
use raft_driver::server::{Builder, Call, Context, InMemory, Inbox, Transport};

use super::{Payload, Tally, command};
use crate::cluster::free_addresses;

impl InMemory for Tally {
    type Command = Payload;
    type Answer = ();

    fn apply(&mut self, command: Payload, _: &Context) {
        self.add(command);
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

pub(super) fn run_in_memory(in_flight: usize, commands: usize) -> Result<()> {
    let inboxes = Arc::default();
    run(in_flight, commands, |builder, id| {
        let inboxes = Arc::clone(&inboxes);
        builder.transport(Direct { id, inboxes })
    })
}

pub(super) fn run_over_tcp(in_flight: usize, commands: usize) -> Result<()> {
    run(in_flight, commands, |builder, _| builder)
}

fn run(in_flight: usize, commands: usize, connect: impl Fn(Builder, u64) -> Builder) -> Result<()> {
    let directory = tempfile::TempDir::with_prefix_in("driver-bench-", "/dev/shm")?;
    let members: Vec<(u64, String)> = (1..).zip(free_addresses(3)?).collect();
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let builder = Builder::new("bench", id, directory.path().join(id.to_string()));
        nodes.push(connect(builder, id).bootstrap(&members, Tally::default())?);
    }
    let leader = &nodes[0];
    // These end when all three vote.
    for (id, address) in &members {
        leader.add(*id, address).wait()?;
    }
    leader.transfer(Some(1)).wait()?;
    leader.read(|_| ()).wait()?;
    let mut calls = VecDeque::new();
    for number in 0..commands {
        if calls.len() == in_flight {
            calls.pop_front().map_or(Ok(()), Call::wait)?;
        }
        calls.push_back(leader.execute(&command(number)));
    }
    calls.into_iter().try_for_each(Call::wait)?;
    let tallies = nodes.iter().map(|node| node.read(|tally| *tally).wait());
    Tally::verify(&tallies.collect::<Result<Vec<_>, _>>()?, commands)?;
    let forwarded = leader.status().counters.commands_forwarded;
    ensure!(
        leader.status().is_leader() && forwarded <= 4,
        "the leader has changed"
    );
    Ok(())
}
