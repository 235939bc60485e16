//! The end of an epoch.
//!
//! Slots are independent, so a stop could be chosen without what its leader proposed before. Then it would end the epoch in a state
//! that its leader never had, and a [`Chain`](super::Chain) would pass over the value that says who goes on. So it is the one
//! entry that waits: its leader keeps it back until everything before it is chosen.
//!
//! Slots are independent, epochs are not: a log ends with a stop whose value names who goes on, and the next epoch is
//! another log with ballots of its own. Price: members change only there, and the application carries its state across.

use clocks::Canonical;
use quorum::System;

use super::node::Multi;
use super::phase::Phase;
use super::{Entry, ProposeError, Recovered, Slot};
use crate::{EnterError, Epoch};

impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize>
    Multi<V, P, A, N, W>
{
    /// Proposes that this epoch ends, for a change of members. Once the [`Entry::Stop`] is chosen nothing comes after it; the
    /// members that its value names begin with [`enter`](Self::enter), in the next epoch.
    ///
    /// Others hear of it when everything before it is chosen: until then it is lost with the office of this leader, and the epoch
    /// goes on.
    ///
    /// # Errors
    ///
    /// [`ProposeError`], with the value.
    pub fn stop(&mut self, next: V) -> Result<Slot, ProposeError<V>> {
        let slot = self.log.end();
        match &mut self.phase {
            Phase::Leading {
                is_sealed,
                is_stopping,
                ..
            } if !*is_sealed && slot < self.log.limit() => {
                (*is_sealed, *is_stopping) = (true, true);
            }
            // There is no place for anything, which it says.
            Phase::Leading { .. } | Phase::Preparing { .. } | Phase::Following => {
                return self.append(next, Entry::Stop);
            }
        }
        self.log.hold_back(Entry::Stop(next));
        self.maybe_stop();
        Ok(slot)
    }

    /// What this running member begins `epoch` with. `stop` is the slot that ended the epoch before,
    /// and the application must have durably stored a state that contains it. Pass the result to
    /// [`restore`](Self::restore) with the new configuration and a new seed, and drop this machine.
    ///
    /// A node that has no machine, because it was no member, calls [`Recovered::enter`].
    ///
    /// # Errors
    ///
    /// [`EnterError::Entered`] if this member is in `epoch` or a later one already. Keep this
    /// machine then: a new one would forget its promises and votes.
    pub fn enter(&self, epoch: Epoch, stop: Slot) -> Result<Recovered<V, W>, EnterError> {
        if self.config.epoch >= epoch {
            return Err(EnterError::Entered);
        }
        Ok(Recovered::starting_at(stop.plus(1)))
    }

    /// Proposes the end of the epoch once everything before it is chosen. So whoever finds it finds that too, and it counts.
    pub(super) fn maybe_stop(&mut self) {
        let slot = self.log.end();
        if let Phase::Leading {
            ballot,
            is_stopping,
            ..
        } = &mut self.phase
            && *is_stopping
            && self.log.chosen() == slot
        {
            *is_stopping = false;
            let stop = self.log.take_back();
            // Unless the window has moved beyond it, after others had taken over.
            if matches!(stop, Entry::Stop(_)) {
                self.log.accept(slot, *ballot, stop);
                self.unserved = self.others;
            }
        }
    }

    /// Whether the state of the application may contain the end of this epoch: then the members of the next one may have gone on. A
    /// member that was started with such a state learns only later whether that slot was chosen as its own vote has it.
    pub(super) fn may_be_over(&self) -> bool {
        self.is_over || self.log.kept(self.applied) < self.applied
    }
}
