//! Instantiates `paxos-core`'s Multi-Paxos state machine (the *machine*) for this server.
//!
//! A machine serves one *epoch*, a period of fixed membership that ends with a *stop* entry.
//! `setup` builds the first one with `restore`, from the replayed *journal* (the write-ahead log).
//! `receive` replaces it with `begin` at each membership change. The machine keeps the tail of the
//! log in memory, in a *window* of *slots* (log positions). The *map* is the replicated key-value
//! state.
//!
//! The functions at the end translate slots and ballots into Raft's indexes and terms, for the code
//! that both engines share.

use anyhow::{Context, anyhow};
use clocks::{Duration, Instant};
use paxos_core::multi::{Multi, Recovered, Slot, SlotVote};
use paxos_core::{Ballot, Epoch};
use quorum::NodeId;
use raft_core::LogIndex;

use super::batch::Batch;
use super::state::{ELECTION_TIMEOUT, Members, Rule};
use crate::base::random::seed;
use crate::io::settings::Timing;
use crate::replicate::engine::machine::MEMBERS_MAX;

/// The capacity of the window, in slots. A slot holds many writes.
pub(super) const SLOTS: usize = 16 * 1024;

/// How long an acceptor stays with its leader after accepting. Lease reads rely on this, and each
/// leader decides for itself whether to use them.
const LEASE: Duration = Duration::from_micros(3 * ELECTION_TIMEOUT.as_micros());

/// The memory of the window.
type Window = Vec<SlotVote<Batch>>;
/// A node's state machine, which identifies members by their *rank* in id order. It has one spare
/// rank, which a node uses while it is not a member.
pub(super) type Machine = Multi<Batch, Rule, Rule, { MEMBERS_MAX + 1 }, SLOTS, Window>;
/// The promise and the votes that replaying a journal yields.
pub(super) type RecoveredLog = Recovered<Batch, SLOTS, Window>;

/// Allocates a window without a promise or votes.
pub(super) fn blank_log() -> RecoveredLog {
    RecoveredLog::blank_in(vec![SlotVote::EMPTY; SLOTS]).expect("the memory has SLOTS elements")
}

/// Builds the machine of a node whose map contains the slots before `applied`.
///
/// # Errors
/// The membership is invalid, or `recovered` does not match the map.
pub(super) fn restore(
    recovered: RecoveredLog,
    (members, applied): (&Members, Slot),
    node: NodeId,
    now: Instant,
    timing: Timing,
) -> anyhow::Result<Box<Machine>> {
    let config = members.config(node);
    let config = config.context("the membership is invalid")?;

    // A longer election timeout is realised as extra election rounds of the usual length. Longer
    // rounds would space out the heartbeats, and need a longer lease, which must be the same on all
    // members. A single voter has no other leader to wait for.
    let extra_rounds = match members.voters().len() {
        1 => 0,
        _ => timing
            .extra_wait()
            .as_micros()
            .div_ceil(ELECTION_TIMEOUT.as_micros()),
    };
    let extra_rounds = u8::try_from(extra_rounds).unwrap_or(u8::MAX);

    let restored = Machine::restore(config, recovered, applied, extra_rounds, seed(), now);
    let machine = restored.map_err(|error| anyhow!("the log cannot be used: {error:?}"))?;
    Ok(Box::new(machine.with_lease(
        now,
        LEASE,
        timing.drift.unwrap_or_default(),
    )))
}

/// Builds the machine that replaces `old` when a node enters the epoch of `members`.
///
/// # Errors
/// The node is in that epoch already; otherwise as for [`restore`].
pub(super) fn begin(
    old: &Machine,
    (members, applied): (&Members, Slot),
    node: NodeId,
    now: Instant,
    timing: Timing,
) -> anyhow::Result<Box<Machine>> {
    // The last applied slot is passed as the stop of the previous epoch.
    let recovered = match applied.number().checked_sub(1) {
        Some(stop) => {
            let epoch = Epoch::new(members.epoch()).context("the epochs are used up")?;
            let entered = old.enter_in(epoch, Slot::new(stop), blank_log());
            entered.map_err(|error| anyhow!(error))?
        }
        None => blank_log(),
    };
    restore(recovered, (members, applied), node, now, timing)
}

/// Returns the position of a write among all writes: its slot in the high bits, and its `number` in
/// that slot's batch in the low 16 bits. Writes count from 1, so number 0 is the position just
/// before the slot.
pub(super) fn write_index(slot: Slot, number: u64) -> LogIndex {
    LogIndex::new((slot.number() << 16) + number)
}

/// The term that operators see. It grows with each leader: the epoch, followed by six decimal
/// digits for the round.
pub(super) fn term_at(members: &Members, ballot: Option<Ballot>) -> u64 {
    const ROUNDS: u64 = 1_000_000;
    let round = ballot.map_or(0, |ballot| ballot.round());
    u64::from(members.epoch()) * ROUNDS + round.min(ROUNDS - 1)
}
