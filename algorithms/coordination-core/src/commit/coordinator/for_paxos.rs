//! The internal methods through which Paxos Commit drives a two-phase commit coordinator.
//!
//! `paxos.rs` wraps a `Coordinator` and acts as its storage: a decision counts as stored once Paxos
//! has chosen it. A *slot* is an index in the coordinator's table of transactions. An *inquiry* is
//! a request for the outcome from a participant in doubt. For a transaction that did not begin
//! here, it creates an entry that tries to have an abort chosen.

use clocks::Instant;

use super::{Coordinator, ForgetError, Phase, Record, Rules, Transaction, TransactionState};

/// The number of retransmission timeouts for which a coordinator tries to decide after an inquiry.
const GIVE_UP_TIMEOUTS: u64 = 32;

impl<const TRANSACTIONS: usize> Coordinator<TRANSACTIONS> {
    /// The pending record of the transaction in this slot.
    pub(in crate::commit) fn record(&self, slot: usize) -> Option<Record> {
        self.table.get(slot)?.record(&self.rules)
    }

    /// Whether the transaction waits for its decision to be stored, which here means chosen.
    pub(in crate::commit) fn is_deciding(&self, transaction: Transaction) -> bool {
        let mut table = self.table.iter();
        table.any(|entry| {
            entry.transaction == transaction && matches!(entry.phase, Phase::Deciding(_))
        })
    }

    /// The earliest deadline from `give_up_at` among all entries.
    pub(in crate::commit) fn give_up_timeout(&self) -> Option<Instant> {
        let table = self.table.iter();
        table
            .filter_map(|entry| give_up_at(entry, &self.rules))
            .min()
    }

    /// Drops the entries whose deadline from `give_up_at` has passed.
    pub(in crate::commit) fn maybe_give_up(&mut self, now: Instant) {
        let is_kept =
            |entry: &TransactionState| give_up_at(entry, &self.rules).is_none_or(|at| now < at);
        self.table.retain(is_kept);
    }

    /// The current time, as `observe` last returned it.
    pub(in crate::commit) const fn now(&self) -> Instant {
        self.latest.now()
    }

    /// Frees the slot of a decided transaction, and deletes no record.
    pub(in crate::commit) fn release(
        &mut self,
        transaction: Transaction,
    ) -> Result<(), ForgetError> {
        let (entry, decision) = self.decided(transaction)?;
        entry.phase = Phase::Over(decision);
        Ok(())
    }

    /// Frees the slot of a transaction that only waited for its record to be deleted.
    pub(in crate::commit) fn mark_forgotten(&mut self, transaction: Transaction) {
        if let Some(entry) = self.find(transaction) {
            entry.mark_forgotten();
        }
    }
}

/// When to give up on a decision that only answers an inquiry. `None` for all other entries.
///
/// A late inquiry about a deleted transaction starts a second Paxos instance, which reuses ballots
/// and may never finish. So an attempt that only answers an inquiry has a deadline. A participant
/// that is still in doubt asks again.
fn give_up_at(entry: &TransactionState, rules: &Rules) -> Option<Instant> {
    let is_for_inquiry = !entry.is_own && matches!(entry.phase, Phase::Deciding(_));
    let span = rules.patience.saturating_mul(GIVE_UP_TIMEOUTS);
    // In such an entry, `until` is the time at which the inquiry arrived.
    is_for_inquiry.then(|| entry.until.saturating_add(span))
}
