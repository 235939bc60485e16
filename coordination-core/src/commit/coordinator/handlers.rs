//! The coordinator's handling of votes and inquiries.

use clocks::Instant;
use quorum::{Member, MemberSet};

use super::{Coordinator, Phase, TransactionState};
use crate::commit::{Decision, Message, Presumption, Transaction, Transmit, Vote};

impl<const TRANSACTIONS: usize> Coordinator<TRANSACTIONS> {
    /// Counts a vote, and decides after the first no or once all votes are in.
    pub(super) fn on_voted(
        &mut self,
        now: Instant,
        from: Member,
        transaction: Transaction,
        vote: Vote,
    ) {
        let rules = self.rules;
        let Some(entry) = self.find(transaction) else {
            return;
        };
        if entry.phase != Phase::Asking || !entry.participants.contains(from) {
            return;
        }
        entry.missing.remove(from);
        entry.unsent.remove(from);

        // A participant that is done is not sent the decision. Under presumed commit, one that
        // voted no must acknowledge the abort too, because its vote may be older than a promise
        // that it has stored.
        let is_done = match vote {
            Vote::Yes => false,
            Vote::No => rules.presumption != Presumption::Commit,
            Vote::ReadOnly => true,
        };
        if is_done {
            entry.participants.remove(from);
        }

        if vote == Vote::No {
            entry.become_deciding(now, &rules, Decision::Abort);
        } else if entry.missing.is_empty() {
            // A read-only transaction needs no record, except that a stored `Began` means an abort
            // until it is deleted.
            if entry.participants.is_empty() && rules.presumption != Presumption::Commit {
                entry.phase = Phase::Over(Decision::Commit);
            } else {
                entry.become_deciding(now, &rules, Decision::Commit);
            }
        }
    }

    /// Handles an inquiry from a participant in doubt.
    pub(super) fn on_inquire(&mut self, now: Instant, from: Member, transaction: Transaction) {
        let rules = self.rules;
        let is_retired = self.retired.contains(from);
        let decision = match self.find(transaction) {
            Some(entry) if entry.is_own || !is_retired => {
                if entry.phase == Phase::Asking && entry.participants.contains(from) {
                    // Another `Prepare` shows that this coordinator still collects votes.
                    entry.unsent.insert(from);
                }
                // If there is no decision yet, the participant gets it later.
                let Some(decision) = entry.decision() else {
                    return;
                };
                decision
            }
            // A retired participant gets no presumed answer, because an operator may have made the
            // coordinator forget the real outcome.
            Some(_) => return,
            None if is_retired => return,
            None => match rules.presumption {
                Presumption::Nothing => {
                    // Reply once and expect no acknowledgement, because the inquiry may be a late
                    // duplicate.
                    let mut entry = TransactionState::new(transaction, MemberSet::EMPTY, now);
                    entry.become_deciding(now, &rules, Decision::Abort);
                    entry.unsent = MemberSet::single(from);
                    entry.is_own = false;
                    // If the table is full, the participant asks again.
                    return self.insert(entry).unwrap_or(());
                }
                Presumption::Abort => Decision::Abort,
                Presumption::Commit => Decision::Commit,
            },
        };

        let message = Message::Decided {
            decision,
            wants_answer: false,
        };
        self.answer = Some(Transmit {
            to: from,
            transaction,
            message,
        });
    }
}
