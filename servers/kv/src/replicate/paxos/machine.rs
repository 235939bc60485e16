//! The server's Paxos state machine and its construction.

use std::panic::resume_unwind;
use std::thread;

use anyhow::{Context, anyhow};
use clocks::{Duration, Instant};
use paxos_core::multi::{Multi, Recovered, Slot};
use paxos_core::{Ballot, Epoch};
use quorum::NodeId;
use raft_core::LogIndex;

use super::batch::Batch;
use super::state::{ELECTION_TIMEOUT, Rule, Seats};
use crate::io::settings::{Timing, seed};
use crate::replicate::engine::machine::MEMBERS_MAX;

/// The slots of the window. A slot holds many writes.
pub(super) const SLOTS: usize = 16 * 1024;

/// How long an acceptor stays with its leader after accepting. Lease reads rely on this, and each
/// leader decides for itself whether to use them.
const LEASE: Duration = Duration::from_micros(3 * ELECTION_TIMEOUT.as_micros());

/// Enough for some copies of a machine, which is moved while it is made.
const STACK_BYTES: usize = 64 * 1024 * 1024;

/// A member's machine. The last place is that of nodes that are no members.
pub(super) type Machine = Multi<Batch, Rule, Rule, { MEMBERS_MAX + 1 }, SLOTS>;
/// What a journal comes to.
pub(super) type Memory = Recovered<Batch, SLOTS>;

/// Runs `work` on a thread with a large stack. A machine is large, and cannot be built in place.
///
/// # Errors
/// The thread cannot be spawned.
pub(super) fn with_room<T: Send>(work: impl FnOnce() -> T + Send) -> anyhow::Result<T> {
    thread::scope(|scope| {
        let builder = thread::Builder::new().stack_size(STACK_BYTES);
        let thread = builder.spawn_scoped(scope, work)?;
        Ok(thread.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// The machine of a node that holds `memory`, and whose map contains the slots before `applied`.
///
/// # Errors
/// The two do not belong together.
pub(super) fn restore(
    memory: Memory,
    (seats, applied): (&Seats, Slot),
    node: NodeId,
    now: Instant,
    timing: Timing,
) -> anyhow::Result<Box<Machine>> {
    let config = seats.config(node);
    let config = config.context("the membership is invalid")?;
    // A longer election timeout adds rounds. Longer rounds would space out the heartbeats, and
    // need a longer lease, which must be the same on all members.
    let rounds = match seats.voters().len() {
        1 => 0,
        _ => (timing.extra_wait().as_micros()).div_ceil(ELECTION_TIMEOUT.as_micros()),
    };
    let rounds = u8::try_from(rounds).unwrap_or(u8::MAX);
    let restored = Machine::restore(config, memory, applied, rounds, seed(), now);
    let machine = restored.map_err(|error| anyhow!("the log cannot be used: {error:?}"))?;
    Ok(Box::new(machine.with_lease(
        now,
        LEASE,
        timing.drift.unwrap_or_default(),
    )))
}

/// The machine that takes the place of `old` when a node begins an epoch.
///
/// # Errors
/// The node is in that epoch already; otherwise as for [`restore`].
pub(super) fn begin(
    old: &Machine,
    (seats, applied): (&Seats, Slot),
    node: NodeId,
    now: Instant,
    timing: Timing,
) -> anyhow::Result<Box<Machine>> {
    with_room(|| {
        let memory = match applied.number().checked_sub(1) {
            Some(stop) => {
                let epoch = Epoch::new(seats.epoch()).context("the epochs are used up")?;
                let entered = old.enter(epoch, Slot::new(stop));
                entered.map_err(|error| anyhow!(error))?
            }
            None => Memory::blank(),
        };
        restore(memory, (seats, applied), node, now, timing)
    })?
}

/// The place of a write among all: that of its slot, then its number in the batch.
pub(super) fn place(slot: Slot, number: u64) -> LogIndex {
    LogIndex::new((slot.number() << 16) + number)
}

/// A number for people that grows with each leader: the epoch, then six digits of the round in it.
pub(super) fn term(seats: &Seats, machine: &Machine) -> u64 {
    term_at(seats, machine.ballot())
}

pub(super) fn term_at(seats: &Seats, ballot: Option<Ballot>) -> u64 {
    const ROUNDS: u64 = 1_000_000;
    let round = ballot.map_or(0, |ballot| ballot.round());
    u64::from(seats.epoch()) * ROUNDS + round.min(ROUNDS - 1)
}
