//! Evidence of equivocation: two conflicting prepares that one member has signed for the same slot
//! and view. The code calls such a Byzantine member a *liar*.
//!
//! A replica keeps one proof against each of at most F members, the most that can be Byzantine, and
//! forwards it. It leaves the view of a primary that has equivocated, and skips that member's later
//! views. Evidence is not persisted: after a restart the others send it again.

use super::Replica;
use super::slot::Slot;
use crate::members::Set;
use crate::{Digest, Evidence, Keys, Sequence, Vote};

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// The evidence collected against Byzantine members. Any party with the public keys can verify
    /// it with [`Evidence::is_proof`].
    pub fn evidence(&self) -> impl Iterator<Item = &Evidence> {
        self.evidence.iter().flatten()
    }

    /// The members against which this replica has evidence.
    pub(super) fn liars(&self) -> Set {
        let mut liars = Set::EMPTY;
        self.evidence()
            .for_each(|evidence| liars.insert(evidence.liar));
        liars
    }

    /// Whether evidence against this member would be kept: there is none yet, and there is room.
    pub(super) fn can_keep_evidence(&self, member: u8) -> bool {
        !self.liars().contains(member) && self.liars().len() < F
    }

    /// Whether a vote of this member for another digest would be new evidence.
    pub(super) fn would_be_evidence(&self, slot: &Slot<F, B>, member: u8) -> bool {
        self.can_keep_evidence(member) && slot.vote(member, self.view).is_some()
    }

    /// Records evidence if the signer has voted for another digest before, and returns whether it
    /// has. Such a vote must not be counted.
    pub(super) fn detect_equivocation(
        &mut self,
        sequence: Sequence,
        digest: &Digest,
        vote: &Vote,
    ) -> bool {
        let earlier = self.slot(sequence).and_then(|slot| {
            let other = slot.digest.as_ref().filter(|other| *other != digest)?;
            Some((other, slot.vote(vote.signer, self.view)?))
        });
        let Some((other, earlier)) = earlier else {
            return false;
        };
        self.keep_evidence(&Evidence::new(
            (self.view, sequence),
            other,
            earlier,
            digest,
            vote,
        ));
        true
    }

    /// Keeps and broadcasts new evidence, and leaves the view if it is against the primary.
    #[cold]
    pub(super) fn keep_evidence(&mut self, evidence: &Evidence) {
        if self.can_keep_evidence(evidence.liar)
            && let Some(free) = self.evidence.iter_mut().find(|entry| entry.is_none())
        {
            *free = Some(*evidence);
            // Send only the new evidence.
            self.schedule_evidence(self.liars().without(Set::one(evidence.liar)), self.peers);
            self.mark_status_changed();
            if evidence.liar == self.primary() {
                self.start_view_change(self.view + 1);
            }
        }
    }

    /// Schedules evidence for the members in `to`, except that against the members in `known`.
    pub(super) fn schedule_evidence(&mut self, known: Set, to: Set) {
        for (evidence, unsent) in self.evidence.iter().zip(&mut self.unsent.evidence) {
            if evidence
                .as_ref()
                .is_some_and(|proof| !known.contains(proof.liar))
            {
                unsent.extend(to);
                self.unsent.has_general = true;
            }
        }
    }
}
