//! The coordinator's handling of votes and inquiries.
//!
//! `Coordinator::handle_message` calls these methods. An *inquiry* is a request for the outcome
//! from a participant that has voted yes and is still in doubt. If the coordinator has no record of
//! the transaction, its [`Presumption`] gives the answer.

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

        // A participant that is done is not sent the decision. Under presumed commit, a participant
        // that voted no must acknowledge the abort too: it may have prepared after it sent that
        // vote, and would later be told to commit.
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
            // If all votes were read-only, no record is needed. The exception is presumed commit,
            // where the stored `Began` record means an abort until it is deleted.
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
            // A participant that an operator has retired (see `set_retired`) gets no presumed
            // answer, because the coordinator may have forgotten the real outcome.
            Some(_) => return,
            None if is_retired => return,
            None => match rules.presumption {
                Presumption::Nothing => {
                    // Decide to abort, and store that before replying. Reply once and expect no
                    // acknowledgement, because the inquiry may be a late duplicate.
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
