//! Evidence of equivocation: two conflicting signed prepares for one slot and view.
//!
//! A replica keeps one proof against each of at most F members, and forwards it. It leaves the view
//! of a primary that has equivocated, and skips that member's later views. Evidence is not
//! persisted: after a restart the others send it again.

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

    pub(super) fn liars(&self) -> Set {
        let mut liars = Set::EMPTY;
        self.evidence().for_each(|it| liars.insert(it.liar));
        liars
    }

    pub(super) fn can_convict(&self, member: u8) -> bool {
        !self.liars().contains(member) && self.liars().len() < F
    }

    /// Whether a vote of this member for another digest would be new evidence.
    pub(super) fn can_expose(&self, slot: &Slot<F, B>, member: u8) -> bool {
        self.can_convict(member) && slot.vote(member, self.view).is_some()
    }

    /// Records evidence if the signer has voted for another digest before, and returns whether it
    /// had.
    pub(super) fn maybe_expose(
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
        self.convict(&Evidence::new(
            (self.view, sequence),
            other,
            earlier,
            digest,
            vote,
        ));
        true
    }

    #[cold]
    pub(super) fn convict(&mut self, evidence: &Evidence) {
        if self.can_convict(evidence.liar)
            && let Some(place) = self.evidence.iter_mut().find(|it| it.is_none())
        {
            *place = Some(*evidence);
            self.mark_evidence(self.liars().without(Set::one(evidence.liar)), self.peers);
            self.mark_moved();
            if evidence.liar == self.primary() {
                self.become_changing(self.view + 1);
            }
        }
    }

    /// Schedules for `to` the evidence against all members that are not in `known`.
    pub(super) fn mark_evidence(&mut self, known: Set, to: Set) {
        for (evidence, unsent) in self.evidence.iter().zip(&mut self.unsent.evidence) {
            if evidence.as_ref().is_some_and(|it| !known.contains(it.liar)) {
                unsent.extend(to);
                self.unsent.has_news = true;
            }
        }
    }
}
