//! An operator's calls at a two-phase commit coordinator: list the open transactions, and forget
//! one.
//!
//! A transaction occupies a *slot* of the coordinator's fixed table until its participants have
//! acknowledged the decision, so a participant that is gone for good would block that slot. The
//! operator can *retire* the participant, and then forget the transaction.

use core::fmt;

use quorum::MemberSet;

use super::{Coordinator, Decision, Phase, Presumption, Transaction, TransactionState};

/// A transaction that occupies a slot of a coordinator.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Pending {
    /// The transaction's id.
    pub transaction: Transaction,
    /// The outcome, once it is final.
    pub decision: Option<Decision>,
    /// The participants that have not voted or, after the decision, have not acknowledged it.
    pub missing: MemberSet,
}

/// Why a coordinator does not forget a transaction. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ForgetError {
    /// The transaction occupies no slot.
    Unknown,
    /// The transaction has no final outcome yet. Abort it, or wait until its decision is stored.
    Undecided,
    /// These participants may be in doubt, and would be told the wrong outcome. Wait for them, or
    /// retire them with [`Coordinator::set_retired`].
    Unacknowledged(MemberSet),
}

impl fmt::Display for ForgetError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "this transaction is not open here",
            Self::Undecided => "this transaction is undecided; abort it or wait",
            Self::Unacknowledged(_) => "a participant may be in doubt; wait for it or retire it",
        })
    }
}

impl core::error::Error for ForgetError {}

impl<const TRANSACTIONS: usize> Coordinator<TRANSACTIONS> {
    /// The transactions that occupy a slot, oldest first.
    #[doc(alias = "xa_recover")]
    pub fn transactions(&self) -> impl Iterator<Item = Pending> {
        let open = self.table.iter().filter(|entry| !entry.is_over());
        open.map(|entry| Pending {
            transaction: entry.transaction,
            decision: entry.decision(),
            missing: entry.missing,
        })
    }

    /// Declares which participants are gone for good, so that [`forget`](Self::forget) need not
    /// wait for them.
    ///
    /// A retired participant that returns is never told a presumed outcome. It learns the real one
    /// from a peer or stays in doubt. The set is configuration: store it before this call, and set
    /// it again at each start before any message is handled. Remove a participant from it only when
    /// that participant is not in doubt about any transaction. Under presumed commit it must also
    /// have restarted with a stored [watermark](crate::commit::ResourceManager#the-watermark) that
    /// covers every transaction forgotten meanwhile, or late work could commit alone.
    pub const fn set_retired(&mut self, participants: MemberSet) {
        self.retired = participants;
    }

    /// Stops waiting for the acknowledgements of a decided transaction. Its slot is free once the
    /// record that [`poll_persist`](Self::poll_persist) offers is stored.
    ///
    /// # Errors
    ///
    /// [`ForgetError`]. It refuses whenever forgetting could give a participant the wrong outcome.
    #[doc(alias = "xa_forget")]
    pub fn forget(&mut self, transaction: Transaction) -> Result<(), ForgetError> {
        let presumed = match self.rules.presumption {
            Presumption::Nothing | Presumption::Abort => Decision::Abort,
            Presumption::Commit => Decision::Commit,
        };
        let retired = self.retired;
        let (entry, decision) = self.decided(transaction)?;

        // Once the record is deleted, a participant that inquires is told the presumed outcome.
        let misled = entry.missing.difference(retired);
        if decision != presumed && !misled.is_empty() {
            return Err(ForgetError::Unacknowledged(misled));
        }
        entry.phase = Phase::Forgetting(decision);
        Ok(())
    }

    /// Returns the entry of an unfinished transaction and its final decision, or the reason why the
    /// transaction cannot be forgotten.
    pub(super) fn decided(
        &mut self,
        transaction: Transaction,
    ) -> Result<(&mut TransactionState, Decision), ForgetError> {
        let entry = self.find(transaction).filter(|entry| !entry.is_over());
        let entry = entry.ok_or(ForgetError::Unknown)?;
        let decision = entry.decision().ok_or(ForgetError::Undecided)?;
        Ok((entry, decision))
    }
}
