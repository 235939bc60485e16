//! Computes the members of the next configuration, without allocating.
//!
//! Vocabulary:
//!
//! - A *slot* is a member's row in the member table.
//! - A `Seat` is a member of a configuration, and its `Standing` is its role, such as voter or
//!   learner.
//! - In a joint configuration, `Incoming` voters are only in the new set, and `Outgoing` and
//!   `Demoted` ones only in the old.
//! - A *witness* is a voter that stores no payloads.

use quorum::NodeId;

use crate::configuration::{Change, Seat, Standing};
use crate::slot::Slot;

/// Iterates over the members after `changes`, in order of node id. With no changes, yields the
/// members that remain when joint consensus ends.
#[derive(Clone)]
pub(super) struct NextMembers<'a> {
    slots: &'a [Slot],
    changes: &'a [Change],
    /// The node id visited last.
    previous: Option<NodeId>,
}

impl<'a> NextMembers<'a> {
    pub(super) const fn new(slots: &'a [Slot], changes: &'a [Change]) -> Self {
        NextMembers {
            slots,
            changes,
            previous: None,
        }
    }
}

impl Iterator for NextMembers<'_> {
    type Item = Seat;

    // Not inlined, so that its many callers share one copy of the code.
    #[inline(never)]
    fn next(&mut self) -> Option<Seat> {
        loop {
            let old = self.slots.iter().map(|slot| slot.identity.node);
            let new = self.changes.iter().map(Change::node);
            let later = old.chain(new).filter(|node| Some(*node) > self.previous);
            let node = later.min()?;
            self.previous = Some(node);
            let slot = self.slots.iter().find(|slot| slot.identity.node == node);
            let change = self.changes.iter().find(|change| change.node() == node);
            let seat = match slot {
                Some(slot) if self.changes.is_empty() => {
                    slot.standing.after_joint().map(|standing| Seat {
                        identity: slot.identity,
                        standing,
                    })
                }
                _ => member_after(slot, change),
            };
            if seat.is_some() {
                return seat;
            }
        }
    }
}

/// One node's role after the change, or `None` if it is then not a member.
fn member_after(slot: Option<&Slot>, change: Option<&Change>) -> Option<Seat> {
    match (slot, change) {
        (Some(slot), None) => Some(Seat {
            identity: slot.identity,
            standing: slot.standing,
        }),
        (None, Some(Change::AddLearner(identity))) => Some(Seat {
            identity: *identity,
            standing: Standing::Learner,
        }),
        (None, Some(Change::AddVoter(identity))) => Some(Seat {
            identity: *identity,
            standing: Standing::Incoming,
        }),
        (None, Some(Change::AddWitness(identity))) => Some(Seat {
            identity: *identity,
            standing: Standing::IncomingWitness,
        }),
        (Some(slot), Some(Change::Remove(_))) if slot.is_witness() => Some(Seat {
            identity: slot.identity,
            standing: Standing::OutgoingWitness,
        }),
        (Some(slot), Some(Change::Promote(_))) => Some(Seat {
            identity: slot.identity,
            standing: Standing::Incoming,
        }),
        (Some(slot), Some(Change::Demote(_))) => Some(Seat {
            identity: slot.identity,
            standing: Standing::Demoted,
        }),
        (Some(slot), Some(Change::Remove(_))) if slot.standing != Standing::Learner => Some(Seat {
            identity: slot.identity,
            standing: Standing::Outgoing,
        }),
        _ => None,
    }
}
