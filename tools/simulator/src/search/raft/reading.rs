//! Reads and leadership transfers.
//!
//! A completed read must see everything that any node had committed when it began,
//! `[Ongaro14 §6.4]`. That commit point is recorded in the [`Past`], in the order of the node's
//! requests, which is also the order of its tickets.

use raft_core::ReadOutcome;

use super::ghost::Past;
use super::names::name;
use super::step::Acting;
use crate::model;

/// A read that ended in a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Ended {
    /// Its position among the node's pending reads.
    place: usize,
    /// The last index of the state that answered it; `None` if it failed.
    index: Option<u32>,
}

impl Ended {
    pub(super) fn is_answer(&self) -> bool {
        self.index.is_some()
    }
}

/// The invariant that reads are checked against.
const INVARIANT: &str = "linearizability";

impl Acting<'_> {
    pub(super) fn read(&mut self) {
        if let Ok(ticket) = self.local.machine.read(self.local.now) {
            self.local.tickets.push(ticket);
            self.was_asked = true;
        }
        self.stepped(&model::Input::Nothing);
    }

    /// A leader refuses proposals during a transfer, or its successor might never catch up.
    pub(super) fn propose(&mut self) {
        let is_leaving = self.local.machine.transferring_to().is_some();
        if self.local.machine.propose(&[]).is_ok() && is_leaving {
            self.report_violation("transfer");
        }
        self.stepped(&model::Input::Propose);
    }

    pub(super) fn transfer(&mut self, to: u8) {
        let _ = self
            .local
            .machine
            .transfer(self.local.now, name(usize::from(to)));
        self.stepped(&model::Input::Nothing);
    }

    /// Fetches the outcomes of reads. Returns whether there was one.
    pub(super) fn end_reads(&mut self) -> bool {
        let mut any = false;
        while let Some(outcome) = self.local.machine.poll_read() {
            any = true;
            self.stepped(&model::Input::Nothing);
            let mut tickets = self.local.tickets.iter();
            let Some(place) = tickets.position(|ticket| *ticket == outcome.ticket()) else {
                self.report_violation("tickets");
                break;
            };
            let _ = self.local.tickets.remove(place);
            let index = match outcome {
                ReadOutcome::Failed { .. } => None,
                // Too late to be answered: the clock was looked at again.
                ReadOutcome::Ready {
                    valid_until: Some(until),
                    ..
                } if self.local.now >= until => None,
                ReadOutcome::Ready { index, .. } => {
                    // The state is that which was handed over.
                    if index > self.local.machine.delivered() {
                        self.report_violation(INVARIANT);
                    }
                    Some(index.value() as u32)
                }
            };
            self.ended.push(Ended { place, index });
        }
        if self.local.machine.reads() != self.local.tickets.len() as u64 {
            self.report_violation("tickets");
        }
        any
    }
}

impl Past {
    /// The node at a place is asked to read: all of the log up to `floor` is committed.
    pub(super) fn ask(&mut self, place: usize, floor: u32) {
        self.reads[place].push(floor);
    }

    /// Reads of the node at a place end.
    pub(super) fn end(&mut self, place: usize, ended: &[Ended]) -> Result<(), &'static str> {
        for read in ended {
            let reads = &mut self.reads[place];
            if read.place >= reads.len() {
                return Err("tickets");
            }
            let floor = reads.remove(read.place);
            if read.index.is_some_and(|index| index < floor) {
                return Err(INVARIANT);
            }
        }
        Ok(())
    }
}
