//! Catches up members that need slots from before a Paxos leader's in-memory window.
//!
//! The slots are read from the journal and proposed again, one frame at a time, in ordinary frames
//! that every release accepts. Meanwhile the member gets nothing from the window: it could not
//! apply that, and would store it again with each frame.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant as Clock};

use paxos_core::Ballot;
use paxos_core::multi::Slot;
use quorum::NodeId;

use super::Engine;
use super::batch::BATCH_BYTES_MAX;
use super::message::Body;
use super::speak::send;
use crate::io::storage::Loan;

/// After how long a loan that has brought no progress is sent again.
const RESEND_DELAY: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Loans {
    /// Those that are being read, in order: for which member, from which slot, and in which leadership.
    reading: VecDeque<(NodeId, Slot, Option<Ballot>)>,
    /// The latest one for each member.
    begun: BTreeMap<NodeId, (Slot, Clock)>,
}

impl Engine {
    /// The members that lack something from before the window, each with the first such slot.
    pub(super) fn laggards(&self) -> Vec<(NodeId, Slot)> {
        let place = |member| self.state.seats.node(member).zip(self.machine.held(member));
        self.machine.lagging().iter().filter_map(place).collect()
    }

    /// Begins the loans that are due.
    pub(super) fn lend(&mut self) {
        let laggards = self.laggards();
        let (loans, common) = (&mut self.loans, &mut self.common);
        loans.begun.retain(|node, (first, at)| {
            let is_carried = common
                .links
                .find(*node)
                .is_some_and(|link| link.is_carrying());
            laggards.contains(&(*node, *first)) && (is_carried || at.elapsed() < RESEND_DELAY)
        });
        for (node, first) in laggards {
            let is_begun =
                loans.begun.contains_key(&node) || loans.reading.iter().any(|it| it.0 == node);
            let is_ready = common.links.find(node).is_some_and(|link| link.is_ready());
            if is_ready && !is_begun && common.log.reaches(first.number()) {
                let last = self.machine.window().start.number();
                common
                    .log
                    .lend(first.number(), last, BATCH_BYTES_MAX, &common.storage);
                loans.reading.push_back((node, first, self.leadership));
                loans.begun.insert(node, (first, Clock::now()));
            }
        }
    }

    /// Sends the oldest loan, if it was read.
    pub(super) fn lent(&mut self, loan: Option<Loan>) {
        if let (Some((node, first, leadership)), Some(loan)) =
            (self.loans.reading.pop_front(), loan)
            && leadership == self.machine.ballot()
        {
            self.send_slots(node, first, &loan.entries);
        }
    }

    /// Without entries this is a heartbeat, to which the member says how far it is.
    pub(super) fn send_slots(&mut self, to: NodeId, first: Slot, entries: &[u8]) {
        let here = self.whereabouts();
        if let Some(frame) = self.machine.catch_up_frame(first, entries, &mut self.frame) {
            send(&self.common.links, here, to, &Body::Frame(frame));
        }
    }
}
