//! Linearizable quorum reads. Reads that arrive during one round (a `Survey`) share the next.

use paxos_core::multi::{ReadState, SurveyTicket};
use raft_core::{LogIndex, ReadOutcome, ReadTicket, adapter};

use super::{Acceptor, Paxos};
use crate::Value;

/// Reads are numbered from one, and complete in that order.
#[derive(Clone, Debug, Default)]
pub(super) struct Reads {
    begun: u64,
    /// The last read that the survey in flight covers.
    asked: Option<(u64, SurveyTicket)>,
    /// The reads up to this one may see the state at this index.
    confirmed: (u64, LogIndex),
    ended: u64,
}

impl Reads {
    pub(super) const fn begin(&mut self) -> ReadTicket {
        self.begun = self.begun.saturating_add(1);
        adapter::read_ticket(self.begun)
    }

    /// Discards the survey in flight after an epoch ends, since the next one may have committed
    /// more.
    pub(super) const fn ask_again(&mut self) {
        self.asked = None;
    }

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
    pub(super) fn advance_reads(&mut self) {
        let (Some(Acceptor { multi, survey }), reads) = (&mut self.acceptor, &mut self.reads)
        else {
            return;
        };
        while reads.confirmed.0 < reads.begun {
            let ask = || (reads.begun, survey.read(self.clock.now(), multi));
            let (last, ticket) = reads.asked.get_or_insert_with(ask);
            // Raising the index of reads that still wait could starve them.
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
