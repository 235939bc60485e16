//! The two-phase commit coordinator's state for one transaction.
//!
//! `coordinator.rs` keeps a table of these entries, one per *slot*. Which phases a transaction
//! passes through depends on the [`Presumption`]: `stores` tells whether a decision is written
//! before it is sent, and `remembers` whether it is kept until all participants have acknowledged
//! it.

use clocks::{Duration, Instant};
use quorum::MemberSet;

use super::{Decision, Presumption, Record, Transaction};

/// The progress of a transaction, in the order in which the phases follow each other.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Phase {
    /// Presumed commit only: the `Began` record must be stored before `Prepare` is sent.
    Beginning,
    /// The votes are being collected.
    Asking,
    /// The decision must be stored before it is sent.
    Deciding(Decision),
    /// The decision is final, and is being sent to the participants.
    Telling(Decision),
    /// All participants have acknowledged, so the record can be deleted.
    Forgetting(Decision),
    /// Finished, and kept to answer inquiries until the slot is needed.
    Over(Decision),
}

/// An entry of the coordinator's table.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct TransactionState {
    pub(super) transaction: Transaction,
    /// The participants that need the decision.
    pub(super) participants: MemberSet,
    /// The participants whose vote or acknowledgement is missing.
    pub(super) missing: MemberSet,
    /// The participants to which `Prepare` or the decision must still be sent.
    pub(super) unsent: MemberSet,
    pub(super) phase: Phase,
    /// When to retransmit.
    pub(super) timer: Instant,
    /// The deadline for the votes.
    pub(super) until: Instant,
    /// Whether the transaction began here. Otherwise this entry was created when a participant in
    /// doubt inquired about an unknown transaction.
    pub(super) is_own: bool,
}

impl TransactionState {
    pub(super) const fn new(
        transaction: Transaction,
        participants: MemberSet,
        until: Instant,
    ) -> Self {
        Self {
            transaction,
            participants,
            missing: participants,
            unsent: MemberSet::EMPTY,
            phase: Phase::Beginning,
            timer: until,
            until,
            is_own: true,
        }
    }

    /// Starts to collect the votes. `patience` is the retransmission timeout.
    pub(super) fn become_asking(&mut self, now: Instant, patience: Duration) {
        self.phase = Phase::Asking;
        self.queue_for_missing(now, patience);
    }

    /// Decides. The decision is sent at once, unless the presumption requires storing it first.
    pub(super) fn become_deciding(&mut self, now: Instant, rules: &Rules, decision: Decision) {
        if rules.presumption.stores(decision) {
            self.phase = Phase::Deciding(decision);
            self.unsent = MemberSet::EMPTY;
        } else {
            self.become_telling(now, rules, decision);
        }
    }

    /// Makes the decision final, and queues it for all participants.
    pub(super) fn become_telling(&mut self, now: Instant, rules: &Rules, decision: Decision) {
        self.phase = Phase::Telling(decision);
        self.missing = self.participants;
        // Keep the recipients that are already queued. The sender of an inquiry about an unknown
        // transaction is not among the participants.
        let unsent = self.unsent;
        self.queue_for_missing(now, rules.patience);
        self.unsent = self.unsent.union(unsent);
        self.maybe_over(rules);
    }

    /// Finishes once all participants were sent the decision and, if required, have acknowledged
    /// it.
    pub(super) fn maybe_over(&mut self, rules: &Rules) {
        if let Phase::Telling(decision) = self.phase
            && self.unsent.is_empty()
        {
            self.phase = if !rules.presumption.remembers(decision) {
                Phase::Over(decision)
            } else if self.missing.is_empty() {
                Phase::Forgetting(decision)
            } else {
                return;
            };
        }
    }

    /// Queues the phase's message for the participants that have not replied, and restarts the
    /// retransmission timer.
    pub(super) fn queue_for_missing(&mut self, now: Instant, patience: Duration) {
        self.unsent = self.missing;
        self.timer = now.saturating_add(patience);
    }

    /// Frees the slot of a transaction that only waited for its record to be deleted.
    pub(super) const fn mark_forgotten(&mut self) {
        if let Phase::Forgetting(decision) = self.phase {
            self.phase = Phase::Over(decision);
        }
    }

    /// The decision, once it may be sent.
    pub(super) const fn decision(&self) -> Option<Decision> {
        match self.phase {
            Phase::Telling(decision) | Phase::Forgetting(decision) | Phase::Over(decision) => {
                Some(decision)
            }
            Phase::Beginning | Phase::Asking | Phase::Deciding(_) => None,
        }
    }

    pub(super) const fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over(_))
    }

    /// The record that must be stored before the transaction can advance.
    pub(super) const fn record(&self, rules: &Rules) -> Option<Record> {
        let transaction = self.transaction;
        let participants = self.participants;
        match self.phase {
            Phase::Beginning => Some(Record::Began(transaction, participants)),
            Phase::Deciding(decision) if rules.presumption.remembers(decision) => {
                Some(Record::Decided(transaction, participants, decision))
            }
            // Under presumed commit, a commit is stored by deleting `Began`.
            Phase::Deciding(_) | Phase::Forgetting(_) => Some(Record::Over(transaction)),
            Phase::Asking | Phase::Telling(_) | Phase::Over(_) => None,
        }
    }

    /// The next deadline: for the votes, or for a retransmission.
    pub(super) fn timeout(&self, rules: &Rules) -> Option<Instant> {
        match self.phase {
            Phase::Beginning => Some(self.until),
            Phase::Asking => Some(self.until.min(self.timer)),
            Phase::Telling(decision) if rules.presumption.remembers(decision) => Some(self.timer),
            _ => None,
        }
    }
}

/// The coordinator's settings.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Rules {
    pub(super) presumption: Presumption,
    /// The retransmission timeout.
    pub(super) patience: Duration,
}
