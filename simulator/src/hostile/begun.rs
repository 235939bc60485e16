//! Tracks the reads and leadership transfers that the node has started and must complete.
//!
//! Whatever peers send, each ticket completes exactly once, in the same incarnation, within the
//! maximum election timeout (or the cluster's leader stickiness period, if that is longer). The
//! same holds for a transfer. The driver remembers a few tickets and checks that each completes.

use clocks::{Duration, Instant};
use heapless::Vec;
use raft_core::{ReadOutcome, ReadTicket};

use super::rules::{Broken, Rule, check};
use super::subject::{ELECTION_MAX, Subject};

/// The maximum number of pending reads.
const READS: usize = 12;

/// The pending reads and leadership transfers.
#[derive(Clone, Default, Debug)]
pub struct Begun {
    reads: Vec<(ReadTicket, Instant), READS>,
    /// The deadline of the pending leadership transfer.
    handover: Option<Instant>,
    /// How many reads ended.
    pub ended: u64,
}

impl Begun {
    /// Forgets all pending operations, because the node has been replaced.
    pub fn forget(&mut self) {
        self.reads.clear();
        self.handover = None;
    }
}

impl Subject {
    /// By when something that begins now must be over.
    fn over_by(&self) -> Instant {
        let stickiness = self.raft.stickiness();
        let longest = stickiness.max(ELECTION_MAX);
        let longest = longest.saturating_mul(self.raft.backoff_factor().into());
        // One microsecond more, because a timer is due at its deadline.
        let longest = longest.saturating_add(Duration::from_micros(1));
        self.now.saturating_add(longest)
    }

    /// Starts a read unless too many are pending. Returns whether it was rejected.
    pub fn begin_read(&mut self) -> Result<bool, Broken> {
        if self.begun.reads.is_full() {
            return Ok(false);
        }
        let over_by = self.over_by();
        let Ok(ticket) = self.raft.read(self.now) else {
            return Ok(true);
        };
        self.is_drained = false;
        let is_new = self.begun.reads.iter().all(|(known, _)| *known != ticket);
        check(is_new, Rule::Ends, || format!("{ticket:?} is given twice"))?;
        let kept = self.begun.reads.push((ticket, over_by));
        check(kept.is_ok(), Rule::Ends, || "no slot is left".into())?;
        Ok(false)
    }

    /// Starts a leadership transfer. Returns whether it was rejected.
    pub fn begin_handover(&mut self, to: quorum::NodeId) -> bool {
        let over_by = self.over_by();
        let is_refused = self.raft.transfer(self.now, to).is_err();
        if !is_refused {
            self.is_drained = false;
            self.begun.handover = Some(over_by);
        }
        is_refused
    }

    /// Collects the completed reads. `forgets` injects a fault: one is collected but not recorded.
    pub fn end_reads(&mut self, forgets: bool) -> Result<(), Broken> {
        while let Some(outcome) = self.raft.poll_read() {
            // The next one may go on now.
            self.is_drained = false;
            self.begun.ended += 1;
            let ticket = outcome.ticket();
            let known = self.begun.reads.iter().position(|(it, _)| *it == ticket);
            if !self.is_judged {
                continue;
            }
            check(known.is_some(), Rule::Ends, || {
                format!("{outcome:?} ends a read that is not pending")
            })?;
            if let (Some(place), false) = (known, forgets) {
                let _ = self.begun.reads.remove(place);
            }
            if let ReadOutcome::Ready { index, .. } = outcome {
                let delivered = self.raft.delivered();
                check(index <= delivered, Rule::Ends, || {
                    format!("{outcome:?}, and only {delivered} was delivered")
                })?;
            }
        }
        if !self.is_judged {
            self.begun.reads.clear();
            return Ok(());
        }
        let (known, begun) = (self.raft.reads(), self.begun.reads.len() as u64);
        check(known == begun, Rule::Ends, || {
            format!("{begun} reads are pending, and the machine knows of {known}")
        })
    }

    /// Checks that no read or transfer is overdue.
    pub fn look_for_overdue(&mut self) -> Result<(), Broken> {
        let (now, end) = (self.now, Instant::from_micros(u64::MAX));
        let is_overdue = |over_by: &Instant| *over_by <= now && *over_by < end;
        let late = self.begun.reads.iter().find(|(_, by)| is_overdue(by));
        check(late.is_none(), Rule::Ends, || {
            format!("at {now:?} {late:?} is still pending")
        })?;
        if self.raft.transferring_to().is_none() {
            self.begun.handover = None;
        }
        let late = self.begun.handover.filter(is_overdue);
        check(late.is_none(), Rule::Ends, || {
            format!("at {now:?} the leadership transfer with deadline {late:?} is still pending")
        })
    }
}
