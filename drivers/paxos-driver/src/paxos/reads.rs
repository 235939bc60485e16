//! Linearizable quorum reads, at any member.
//!
//! A `Survey` queries a quorum, and reports when this node has learned every write that completed
//! before the query. One survey is in flight at a time. It covers all reads that began before it,
//! and the reads that arrive meanwhile share the next one.
//!
//! The driver calls `begin` for each read. A read is *confirmed* when its survey has completed, and
//! *ended* when `poll` has returned it, which waits until the state machine has caught up.

use paxos_core::multi::{ReadState, SurveyTicket};
use raft_core::{LogIndex, ReadOutcome, ReadTicket, adapter};

use super::{Acceptor, Paxos};
use crate::Value;

/// The progress of this node's reads. They are numbered from one, and complete in that order.
#[derive(Clone, Debug, Default)]
pub(super) struct Reads {
    /// The number of the latest read.
    begun: u64,
    /// The survey in flight: the last read that it covers, and its ticket.
    asked: Option<(u64, SurveyTicket)>,
    /// The last confirmed read, and the index that must be delivered before it can be answered.
    confirmed: (u64, LogIndex),
    /// The number of the last read that `poll` has returned.
    ended: u64,
}

impl Reads {
    /// Registers a new read, and returns its ticket.
    pub(super) const fn begin(&mut self) -> ReadTicket {
        self.begun = self.begun.saturating_add(1);
        adapter::read_ticket(self.begun)
    }

    /// Discards the survey in flight when the membership changes. The new members may already have
    /// committed newer writes, so the reads need a survey among them.
    pub(super) const fn discard_survey(&mut self) {
        self.asked = None;
    }

    /// Returns the next confirmed read, once the log is delivered up to its index.
    pub(super) fn poll(&mut self, delivered: LogIndex) -> Option<ReadOutcome> {
        let (last, index) = self.confirmed;
        (self.ended < last && index <= delivered).then(|| {
            self.ended = self.ended.saturating_add(1);
            ReadOutcome::Ready {
                ticket: adapter::read_ticket(self.ended),
                index,
                valid_until: None,
            }
        })
    }
}

impl<B, V, const N: usize, const W: usize> Paxos<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    /// Starts a survey for the unconfirmed reads, and confirms them when it has completed.
    pub(super) fn advance_reads(&mut self) {
        let Some(Acceptor { multi, survey }) = &mut self.acceptor else {
            return;
        };
        let reads = &mut self.reads;

        while reads.confirmed.0 < reads.begun {
            let start_survey = || (reads.begun, survey.read(self.clock.now(), multi));
            let (last, ticket) = reads.asked.get_or_insert_with(start_survey);

            // All confirmed reads share one index, so the earlier ones must end first. Raising the
            // index while they wait could starve them.
            if survey.read_state(ticket, multi) != ReadState::Ready
                || reads.ended < reads.confirmed.0
            {
                return;
            }
            reads.confirmed = (*last, self.log.end.id.index);
            reads.asked = None;
        }
    }
}
