//! The two-phase commit participant's handling of `Prepare`, of decisions, and of `Ask`, with which
//! a peer in doubt asks for the outcome.
//!
//! `Participant::handle_message` calls these methods, and sends the reply that they return. A reply
//! that must wait for a write is recorded in the transaction's `asked` field instead, and
//! `poll_transmit` sends it later.

use quorum::Member;

use super::{Participant, Phase};
use crate::commit::{Contradiction, Decision, Message, Transaction, Vote};

impl<const TRANSACTIONS: usize> Participant<TRANSACTIONS> {
    /// Handles a request for the vote. Returns the reply, if it need not wait for a write.
    pub(super) fn on_prepare(&mut self, from: Member, transaction: Transaction) -> Option<Message> {
        // An unknown transaction is not prepared here: its work was lost, or it has finished.
        let Some(part) = self.find(transaction) else {
            return Some(Message::Voted(Vote::No));
        };

        if part.phase == Phase::Ready {
            part.phase = Phase::Voting;
        }
        match part.phase {
            // The vote is sent later: by `vote`, or by `poll_transmit` once `Prepared` is stored.
            Phase::Working | Phase::Ready | Phase::Voting | Phase::Prepared => {
                part.asked = Some(from);
                part.collector = Some(from);
            }
            Phase::Over(None) => return Some(Message::Voted(Vote::ReadOnly)),
            // Stay silent until the abort is stored; the coordinator asks again. After a "no" the
            // coordinator may forget the transaction. A crash would then leave this participant in
            // doubt, and a presumed commit would be wrong.
            Phase::Deciding(Decision::Abort) if part.may_be_prepared => {}
            Phase::Deciding(Decision::Abort) | Phase::Over(Some(Decision::Abort)) => {
                return Some(Message::Voted(Vote::No));
            }
            // A late duplicate.
            Phase::Deciding(Decision::Commit) | Phase::Over(Some(Decision::Commit)) => {}
        }
        None
    }

    /// Handles an outcome from a coordinator or a peer. `asked` is the sender, if it wants an
    /// acknowledgement. Returns the reply, if it need not wait for a write.
    pub(super) fn on_decided(
        &mut self,
        from: Member,
        transaction: Transaction,
        decision: Decision,
        asked: Option<Member>,
    ) -> Result<Option<Message>, Contradiction> {
        let Some(part) = self.find(transaction) else {
            // Nothing is left to store for an unknown transaction.
            return Ok(asked.map(|_| Message::Acknowledged));
        };

        match part.phase {
            Phase::Prepared => part.become_deciding(decision, asked),
            Phase::Working | Phase::Ready | Phase::Voting => {
                // This participant has not sent a yes vote, so a commit is impossible.
                if decision == Decision::Commit {
                    return Err(Contradiction);
                }
                part.become_deciding(decision, asked);
            }
            Phase::Deciding(known) | Phase::Over(Some(known)) if known != decision => {
                // A coordinator that has forgotten the transaction answers a late inquiry with its
                // presumed outcome. Only that answer may differ from the known outcome. Such an
                // answer follows a `Prepared`, comes from a coordinator, and wants no
                // acknowledgement.
                let peers = part
                    .parties
                    .participants
                    .difference(part.parties.coordinators);
                if !part.may_be_prepared || peers.contains(from) || asked.is_some() {
                    return Err(Contradiction);
                }
            }
            // The outcome changes nothing. `poll_transmit` acknowledges it once nothing is left to
            // store.
            Phase::Deciding(_) | Phase::Over(_) => part.asked = asked.or(part.asked),
        }
        Ok(None)
    }

    /// Answers a peer that is in doubt.
    pub(super) fn on_ask(&mut self, transaction: Transaction) -> Message {
        // An unknown transaction may have finished here with either outcome.
        let Some(part) = self.find(transaction) else {
            return Message::InDoubt;
        };
        if matches!(part.phase, Phase::Working | Phase::Ready) {
            // This participant has not sent a vote yet, so it may abort, which unblocks the peer.
            part.become_deciding(Decision::Abort, None);
        }
        match part.phase {
            Phase::Deciding(decision) | Phase::Over(Some(decision)) => Message::Decided {
                decision,
                wants_answer: false,
            },
            _ => Message::InDoubt,
        }
    }
}
