//! Reconfiguration: the stop command that ends an epoch.
//!
//! The value of a stop names the members of the next epoch, which is a separate log with its own
//! ballots. So membership changes only between epochs, and the application carries its state
//! across.
//!
//! Slots are independent, so a stop could be chosen without the commands proposed before it. The
//! epoch would then end in a state that its leader never had. Also, a [`Chain`](super::Chain),
//! which skips every entry whose predecessor was lost, would skip the stop's value. The leader
//! therefore holds a stop back (*parks* it) until all earlier slots are chosen.

use clocks::Canonical;
use quorum::System;

use super::node::Multi;
use super::phase::Phase;
use super::{Entry, ProposeError, Recovered, Slot, WindowMemory};
use crate::{EnterError, Epoch};

/// # Changes of members
impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// Proposes to end this epoch, in order to change the membership. Once the [`Entry::Stop`] is
    /// chosen, no entry follows it. The members that its value names start the next epoch with
    /// [`enter`](Self::enter).
    ///
    /// The stop is sent only when all earlier slots are chosen. If this leader steps down before
    /// then, the stop is lost and the epoch continues.
    ///
    /// The driver must tell the next members, and keep the old ones running until the state has
    /// arrived. Store the epoch and its members with the state, because a member whose state
    /// contains the stop must never run in the old epoch again.
    ///
    /// # Errors
    ///
    /// [`ProposeError`], which returns the value.
    pub fn stop(&mut self, next: V) -> Result<Slot, ProposeError<V>> {
        let slot = self.log.end();
        match &mut self.phase {
            Phase::Leading {
                has_stop,
                is_stop_parked,
                ..
            } if !*has_stop && slot < self.log.window_end() => {
                (*has_stop, *is_stop_parked) = (true, true);
            }
            // `append` fails in all these cases, and picks the right error.
            Phase::Leading { .. } | Phase::Preparing { .. } | Phase::Following => {
                return self.append(next, Entry::Stop);
            }
        }
        self.log.park_stop(Entry::Stop(next));
        self.maybe_propose_stop();
        Ok(slot)
    }

    /// As [`enter`](Multi::enter), for a window in the caller's memory. Make `blank` with
    /// [`Recovered::blank_in`].
    ///
    /// A member with memory for only one window restarts instead: it calls
    /// [`into_memory`](Self::into_memory), replays its journal, and passes the new configuration to
    /// [`restore`](Self::restore).
    ///
    /// # Errors
    ///
    /// [`EnterError::Entered`] if this member is already in `epoch` or a later one. Keep this node.
    /// An error drops `blank`, so check the epoch first if its memory is a static.
    pub fn enter_in(
        &self,
        epoch: Epoch,
        stop: Slot,
        mut blank: Recovered<V, W, M>,
    ) -> Result<Recovered<V, W, M>, EnterError> {
        if self.config.epoch >= epoch {
            return Err(EnterError::Entered);
        }
        blank.enter_in_place(epoch, stop)?;
        Ok(blank)
    }

    /// Proposes the parked stop once all earlier slots are chosen. A later leader that finds the
    /// stop then also finds those slots, so a `Chain` never skips it.
    pub(super) fn maybe_propose_stop(&mut self) {
        let slot = self.log.end();
        if let Phase::Leading {
            ballot,
            is_stop_parked,
            ..
        } = &mut self.phase
            && *is_stop_parked
            && self.log.chosen() == slot
        {
            *is_stop_parked = false;
            let stop = self.log.take_parked_stop();
            // The parked stop is lost if another leader took over and the log has advanced past its
            // slot.
            if matches!(stop, Entry::Stop(_)) {
                self.log.accept(slot, *ballot, stop);
                self.request_due = self.others;
            }
        }
    }

    /// Whether the application may have applied this epoch's stop, in which case the next epoch may
    /// have newer writes.
    ///
    /// The second condition is for a member that has restarted: its vote in the last applied slot
    /// is a stop, but it does not know yet whether that vote was the chosen entry.
    pub(super) fn may_be_stopped(&self) -> bool {
        self.is_stopped || self.log.first_to_keep(self.applied) < self.applied
    }
}

impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize>
    Multi<V, P, A, N, W>
{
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
}
