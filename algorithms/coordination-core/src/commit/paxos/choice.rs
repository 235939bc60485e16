//! One coordinator's Paxos instance for one transaction, in Paxos Commit.
//!
//! A `Choice` wraps a `Synod` (single-decree Paxos) that chooses between commit and abort. The
//! `Coordinator` in `paxos.rs` caches a fixed number of them. An instance is read from storage when
//! it is needed, and can be evicted from RAM while no read or write is in flight.

use clocks::Instant;
use paxos_core::synod::{self, Synod};
use paxos_core::{Config, Ticket};
use quorum::systems::Threshold;
use quorum::{Member, MemberSet};

use super::{Memory, Message, Record};
use crate::commit::{Decision, Transaction, Transmit};

/// A cached Paxos instance, which chooses the decision on one transaction.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Choice {
    pub(super) transaction: Transaction,
    /// When it was loaded into RAM.
    pub(super) since: Instant,
    phase: Phase,
    /// Whether its timers may stem from a wrong clock reading, so that it must be reloaded.
    is_stale: bool,
}

/// The lifecycle of an instance.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[expect(
    clippy::large_enum_variant,
    reason = "there is no heap, and most choices are in that phase"
)]
enum Phase {
    /// Its record is being read from storage. The field holds the latest message and its sender
    /// until the read completes.
    Fetching(Option<(Member, synod::Message<Decision>)>),
    /// Paxos is running.
    Agreeing {
        synod: Synod<Decision, Threshold, Threshold>,
        /// The write in flight, and the ticket that confirms it to the synod.
        writing: Option<(Memory, Ticket)>,
    },
    /// Every participant has stored the outcome. None can be in doubt again, so it is harmless if
    /// late messages start another instance.
    Over {
        decision: Decision,
        /// The coordinators that still have to be told.
        unsent: MemberSet,
        /// Whether the deletion of the record is durable.
        is_deleted: bool,
    },
}

impl Choice {
    pub(super) const fn new(now: Instant, transaction: Transaction) -> Self {
        Self {
            transaction,
            since: now,
            phase: Phase::Fetching(None),
            is_stale: false,
        }
    }

    /// Proposes `wanted`, unless this instance has made a proposal already. Returns the chosen
    /// decision once it is known, which may differ from `wanted`.
    pub(super) fn propose(&mut self, now: Instant, wanted: Decision) -> Option<Decision> {
        match &mut self.phase {
            Phase::Fetching(_) => None,
            Phase::Agreeing { synod, .. } => {
                let _ = synod.propose(now, wanted);
                synod.chosen().copied()
            }
            Phase::Over { decision, .. } => Some(*decision),
        }
    }

    pub(super) fn handle_message(
        &mut self,
        now: Instant,
        from: Member,
        message: synod::Message<Decision>,
    ) {
        match &mut self.phase {
            Phase::Fetching(waiting) => *waiting = Some((from, message)),
            Phase::Agreeing { synod, .. } => {
                // A second instance for a finished transaction may contradict the first. That is
                // not an error.
                let _ = synod.handle_message(now, from, message);
            }
            // The sender still runs Paxos, so tell it that the transaction is over.
            Phase::Over { unsent, .. } => {
                unsent.insert(from);
            }
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        if let Phase::Agreeing { synod, .. } = &mut self.phase {
            synod.handle_timeout(now);
        }
    }

    /// Restores the synod from its stored state, and handles the message that was held meanwhile.
    pub(super) fn handle_fetched(
        &mut self,
        now: Instant,
        config: Config<Threshold, Threshold>,
        memory: Memory,
        seed: u64,
    ) {
        let Phase::Fetching(waiting) = self.phase else {
            return;
        };
        self.phase = Phase::Agreeing {
            synod: Synod::restore(config, memory, seed, now),
            writing: None,
        };
        if let Some((from, message)) = waiting {
            self.handle_message(now, from, message);
        }
    }

    pub(super) fn handle_persisted(&mut self, now: Instant, stored: Record) {
        // Ignore the completion of a write that a later one has superseded.
        if self.poll_persist() != Some(stored) {
            return;
        }
        match &mut self.phase {
            Phase::Fetching(_) => {}
            Phase::Agreeing { synod, writing } => {
                if let Some((_, ticket)) = writing.take() {
                    // This cannot fail, because the ticket came from this synod.
                    let _ = synod.handle_persisted(now, &ticket);
                }
            }
            Phase::Over { is_deleted, .. } => *is_deleted = true,
        }
    }

    pub(super) fn poll_fetch(&self) -> Option<Transaction> {
        matches!(self.phase, Phase::Fetching(_)).then_some(self.transaction)
    }

    pub(super) fn poll_persist(&self) -> Option<Record> {
        match &self.phase {
            Phase::Fetching(_) => None,
            Phase::Agreeing { writing, .. } => {
                let (memory, _) = writing.as_ref()?;
                Some(Record::Open(self.transaction, *memory))
            }
            Phase::Over { is_deleted, .. } => {
                (!is_deleted).then_some(Record::Over(self.transaction))
            }
        }
    }

    pub(super) fn poll_transmit(&mut self) -> Option<Transmit<Message>> {
        let (to, message) = match &mut self.phase {
            Phase::Fetching(_) => return None,
            Phase::Agreeing { synod, .. } => {
                let transmit = synod.poll_transmit()?;
                (transmit.to, Message::Agree(transmit.message))
            }
            Phase::Over {
                decision, unsent, ..
            } => {
                let to = unsent.iter().next()?;
                unsent.remove(to);
                (to, Message::Over(*decision))
            }
        };
        Some(Transmit {
            to,
            transaction: self.transaction,
            message,
        })
    }

    pub(super) const fn poll_timeout(&self) -> Option<Instant> {
        match &self.phase {
            Phase::Agreeing { synod, .. } => synod.poll_timeout(),
            Phase::Fetching(_) | Phase::Over { .. } => None,
        }
    }

    /// Whether no read or write is in flight. Only an idle instance may be evicted, or a late
    /// completion could be mistaken for one of the reloaded instance.
    pub(super) fn is_idle(&self) -> bool {
        self.poll_fetch().is_none() && self.poll_persist().is_none()
    }

    /// Ends the instance, and queues the outcome for the coordinators in `unsent`.
    pub(super) fn become_over(&mut self, decision: Decision, unsent: MemberSet) {
        if !matches!(self.phase, Phase::Over { .. }) {
            self.phase = Phase::Over {
                decision,
                unsent,
                is_deleted: false,
            };
        }
    }

    /// Takes the write that Paxos offers, so that [`poll_persist`](Self::poll_persist) can repeat
    /// it.
    pub(super) fn maybe_write(&mut self) {
        if let Phase::Agreeing { synod, writing } = &mut self.phase
            && let Some(write) = synod.poll_persist()
        {
            *writing = Some((*write.fact(), write.into_ticket()));
        }
        self.maybe_restart();
    }

    /// Handles a correction of the clock to `now`, which invalidates the synod's timers.
    pub(super) fn mark_stale(&mut self, now: Instant) {
        self.since = now;
        self.is_stale = matches!(self.phase, Phase::Agreeing { .. });
        self.maybe_restart();
    }

    /// Reloads a stale instance from storage, which gives it new timers, once no write is in
    /// flight.
    fn maybe_restart(&mut self) {
        if self.is_stale && matches!(self.phase, Phase::Agreeing { writing: None, .. }) {
            *self = Self::new(self.since, self.transaction);
        }
    }
}
