//! Reconfiguration: the stop command that ends an epoch.
//!
//! The value of a stop names the members of the next epoch, which is a separate log with its own
//! ballots. So membership changes only between epochs, and the application carries its state
//! across.
//!
//! Slots are independent, so a stop could be chosen without the commands proposed before it. The
//! epoch would then end in a state that its leader never had, and a [`Chain`](super::Chain) would
//! skip the value that names the next members. The leader therefore holds a stop back until all
//! earlier slots are chosen.

use clocks::Canonical;
use quorum::System;

use super::node::Multi;
use super::phase::Phase;
use super::{Entry, ProposeError, Recovered, Slot};
use crate::{EnterError, Epoch};

impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize>
    Multi<V, P, A, N, W>
{
    /// Proposes to end this epoch, in order to change the membership. Once the [`Entry::Stop`] is
    /// chosen, no entry follows it. The members that its value names start the next epoch with
    /// [`enter`](Self::enter).
    ///
    /// The stop is sent only when all earlier slots are chosen. If this leader steps down before
    /// then, the stop is lost and the epoch continues.
    ///
    /// # Errors
    ///
    /// [`ProposeError`], which returns the value.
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
            // `append` fails in all these cases, and picks the right error.
            Phase::Leading { .. } | Phase::Preparing { .. } | Phase::Following => {
                return self.append(next, Entry::Stop);
            }
        }
        self.log.park_stop(Entry::Stop(next));
        self.maybe_stop();
        Ok(slot)
    }

    /// The state with which this running member starts `epoch`.
    ///
    /// `stop` is the slot that ended the previous epoch, and the application must have durably
    /// stored a state that covers it. Pass the result to [`restore`](Self::restore) with the new
    /// configuration and a new seed, and drop this node.
    ///
    /// A new member, which has no running node, calls [`Recovered::enter`].
    ///
    /// # Errors
    ///
    /// [`EnterError::Entered`] if this member is already in `epoch` or a later one. Keep this node
    /// then, because a new one would forget its promises and votes.
    pub fn enter(&self, epoch: Epoch, stop: Slot) -> Result<Recovered<V, W>, EnterError> {
        if self.config.epoch >= epoch {
            return Err(EnterError::Entered);
        }
        Ok(Recovered::starting_at(stop.plus(1)))
    }

    /// Proposes the held-back stop once all earlier slots are chosen. A later leader that finds the
    /// stop then also finds those slots, so a `Chain` never skips it.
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
            let stop = self.log.take_parked_stop();
            // The stop is gone if the window moved past it after another leader took over.
            if matches!(stop, Entry::Stop(_)) {
                self.log.accept(slot, *ballot, stop);
                self.request_due = self.others;
            }
        }
    }

    /// Whether the application's state may contain this epoch's stop, in which case the next epoch
    /// may have newer writes. A member that restarted with such a state learns only later whether
    /// its own vote for the stop was the chosen entry.
    pub(super) fn may_be_stopped(&self) -> bool {
        self.is_stopped || self.log.first_to_keep(self.applied) < self.applied
    }
}
