//! The steps that are not part of a move: adopting slots that no shard serves, resuming after the
//! loss of log entries, and forgetting a shard that is gone.
//!
//! Each shard, a replicated group, has a [`Handoff`] that says which hash slots it holds. Slots
//! normally change owner by a two-phase commit, a *move*. These steps serve to bootstrap a cluster,
//! and to repair it after data was lost. A [`Claim`] names a slot's owner, and the claim with the
//! higher generation wins.

use super::{Claim, Handoff, Slot, Slots, StepError, generation_after};

/// How far [`Handoff::adopt`] raises the generation, which counts a slot's changes of owner. The
/// result must exceed any generation that a lost shard may have issued unnoticed.
const ADOPTION_GAP: u32 = 256;

impl<const SLOTS: usize, const SOURCES: usize> Handoff<SLOTS, SOURCES> {
    /// Takes ownership, without data, of each of the `slots` that this shard does not hold.
    ///
    /// The caller must know that no other shard serves them.
    ///
    /// # Errors
    /// The slots do not exist, or the generation would overflow.
    pub fn adopt(&mut self, slots: Slots) -> Result<(), StepError> {
        // Start from the highest generation of any slot, not only of the adopted ones.
        let generation = generation_after(&self.slots, ADOPTION_GAP)?;
        let adopted = Slot::held(Claim {
            generation,
            owner: self.id,
        });
        let range = self.slots_mut(slots)?;
        for slot in range.iter_mut().filter(|slot| !slot.is_held) {
            *slot = adopted;
        }
        Ok(())
    }

    /// Resumes after the tail of this shard's log was lost. `next_number` must exceed every move
    /// number that the shard may have used.
    ///
    /// The shard must not serve or freeze until every other shard has [closed](Self::close) all
    /// numbers below that one, and this shard has then [learnt](Self::learn) each one's claims.
    pub fn recover(&mut self, next_number: u64) {
        self.next_number = self.next_number.max(next_number);
        self.abort();
    }

    /// Ends all moves from and to a shard that is gone for good. The caller must reject its chunks
    /// from now on.
    pub fn forget(&mut self, shard: u16) {
        self.outgoing.take_if(|(of, _)| of.target == shard);

        // Close the gap, so that the entries in use still come first.
        let mut kept = self
            .inbound
            .into_iter()
            .flatten()
            .filter(|entry| entry.source != shard);
        self.inbound.fill_with(|| kept.next());
    }
}
