//! Evidence against liars: two signed prepares for one slot and view.
//!
//! A replica keeps one piece against each of at most F members, and passes it on. It leaves the view of a primary that is proven to
//! lie, and skips that member's later views. Evidence is not stored: after a restart the others send it again.

use super::Replica;
use super::slot::Slot;
use crate::members::Set;
use crate::{Digest, Evidence, Keys, Sequence, Vote};

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// What it has against liars. [`Evidence::is_proof`] convinces anybody who has the public keys.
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

    /// Convicts the signer if it has voted for another digest before, and says whether it had.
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

    /// Owes these members the evidence against all liars that they do not know.
    pub(super) fn mark_evidence(&mut self, known: Set, to: Set) {
        for (evidence, owed) in self.evidence.iter().zip(&mut self.owed.evidence) {
            if evidence.as_ref().is_some_and(|it| !known.contains(it.liar)) {
                owed.extend(to);
                self.owed.has_news = true;
            }
        }
    }
}
