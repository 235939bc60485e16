//! The proposer role.
//!
//! A ballot must never have two values, on any code path: after a refusal, a lost reply or a
//! restart. The types enforce that, because each step of an attempt consumes the previous one and
//! none is `Clone`. [`Proposer::prepare`] returns a [`Preparation`], a quorum of promises turns it
//! into a [`Permit`], and proposing a value consumes the permit. The resulting proposal may be
//! retransmitted any number of times.
//!
//! ```compile_fail,E0382
//! # use paxos_core::synod::Permit;
//! fn both(permit: Permit<u8>) {
//!     let first = permit.accept(1);
//!     let second = permit.accept(2);
//! }
//! ```

use quorum::{Member, MemberSet, System};

use super::message::{Contradiction, Vote};
use crate::{Ballot, Epoch};

/// The proposer role, which issues each of a member's ballots at most once.
///
/// For that reason it is not `Clone`.
#[derive(PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Proposer {
    member: Member,
    epoch: Epoch,
    /// The highest ballot issued or observed. Only higher ones will be issued.
    above: Option<Ballot>,
}

impl Proposer {
    /// A proposer that issues ballots of `member` that are higher than `above`.
    ///
    /// After a restart, `above` must be at least the highest ballot that this member has ever used.
    /// If the local acceptor durably promises each ballot before it is sent, as in
    /// [`Synod`](super::Synod), pass [`Memory::promised`](super::Memory::promised).
    #[must_use]
    pub const fn new(epoch: Epoch, member: Member, above: Option<Ballot>) -> Self {
        Self {
            member,
            epoch,
            above,
        }
    }

    /// Records a ballot that an acceptor has promised, so that the next attempt uses a higher one.
    #[inline]
    pub fn observe(&mut self, ballot: Ballot) {
        if ballot.epoch() == self.epoch {
            self.above = self.above.max(Some(ballot));
        }
    }

    /// The highest ballot issued or observed.
    #[inline]
    #[must_use]
    pub const fn latest(&self) -> Option<Ballot> {
        self.above
    }

    /// Starts phase 1 with a new ballot. Returns `None` if the epoch has run out of ballots.
    pub fn prepare<V>(&mut self) -> Option<Preparation<V>> {
        let above = self.above.filter(|above| above.epoch() == self.epoch);
        let ballot = match above {
            Some(above) => above.next(self.member)?,
            None => Ballot::first(self.epoch, self.member),
        };
        self.above = Some(ballot);
        Some(Preparation {
            ballot,
            promised: MemberSet::EMPTY,
            highest_vote: None,
            reporters: MemberSet::EMPTY,
            witness_ballot: None,
            waiting_witnesses: MemberSet::EMPTY,
        })
    }

    /// A copy for a simulation that forks into branches. Each branch still uses each ballot once.
    pub(crate) const fn fork(&self) -> Self {
        Self { ..*self }
    }
}

/// Phase 1 of an attempt: collects promises, and the highest vote that they report.
#[derive(PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Preparation<V> {
    ballot: Ballot,
    promised: MemberSet,
    highest_vote: Option<Vote<V>>,
    /// The members that reported `highest_vote`.
    reporters: MemberSet,
    /// The ballot of the highest vote that a witness (an acceptor that stores no values) reported,
    /// while the value of that vote is unknown.
    witness_ballot: Option<Ballot>,
    /// The witnesses that reported `witness_ballot`. Their promises do not count yet.
    waiting_witnesses: MemberSet,
}

impl<V: Clone + Eq> Preparation<V> {
    /// The ballot to send in prepare requests, which may be retransmitted.
    #[inline]
    #[must_use]
    pub const fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// The members whose promises have been counted.
    #[inline]
    #[must_use]
    pub const fn promised(&self) -> MemberSet {
        self.promised
    }

    /// Counts a promise of `from`, with its last vote. A promise for another ballot is ignored, and
    /// a duplicate counts once.
    ///
    /// # Errors
    ///
    /// [`Contradiction`] if two members report different values for one ballot, or if the vote is
    /// not below this attempt's ballot, which has no value yet. The promise is not counted.
    pub fn handle_promise(
        &mut self,
        from: Member,
        ballot: Ballot,
        vote: Option<Vote<V>>,
    ) -> Result<(), Contradiction> {
        if ballot != self.ballot {
            return Ok(());
        }
        if let Some(vote) = vote {
            let reported = Some(vote.ballot);
            let highest = self.highest_vote.as_ref().map(|vote| vote.ballot);
            let is_conflicting =
                highest == Some(vote.ballot) && self.highest_vote.as_ref() != Some(&vote);
            if is_conflicting || vote.ballot >= ballot {
                return Err(Contradiction {
                    ballot: vote.ballot,
                });
            }
            // Keep the highest vote. It may have been chosen, and no other value can have been
            // chosen in a lower ballot.
            if highest < Some(vote.ballot) {
                self.highest_vote = Some(vote);
                self.reporters = MemberSet::EMPTY;
            }
            self.count_waiting_witnesses();
            if highest <= reported {
                self.reporters.insert(from);
            }
        }
        self.promised.insert(from);
        Ok(())
    }

    /// Handles the promise of a [witness](super::Witness), which reports the ballot of its last
    /// vote, `voted`, but has never seen the value.
    ///
    /// The promise counts only once another member has reported the value of that ballot or of a
    /// higher one.
    ///
    /// # Errors
    ///
    /// [`Contradiction`] if `voted` is not below this attempt's ballot, which has no value yet. The
    /// promise is not counted.
    pub fn handle_unseen(
        &mut self,
        from: Member,
        ballot: Ballot,
        voted: Ballot,
    ) -> Result<(), Contradiction> {
        if ballot != self.ballot {
            return Ok(());
        }
        if voted >= ballot {
            return Err(Contradiction { ballot: voted });
        }
        let highest = self.highest_vote.as_ref().map(|vote| vote.ballot);
        if highest >= Some(voted) {
            if highest == Some(voted) {
                self.reporters.insert(from);
            }
            self.promised.insert(from);
            return Ok(());
        }
        // Only the highest such vote is tracked. Witnesses with lower votes are asked again.
        if self.witness_ballot < Some(voted) {
            (self.witness_ballot, self.waiting_witnesses) = (Some(voted), MemberSet::EMPTY);
        }
        if self.witness_ballot == Some(voted) {
            self.waiting_witnesses.insert(from);
        }
        Ok(())
    }

    /// Whether a promise has reported a value.
    #[inline]
    pub(crate) const fn has_found(&self) -> bool {
        self.highest_vote.is_some()
    }

    /// Counts the waiting witnesses' promises, once a value of their vote's ballot or a higher one
    /// is known.
    fn count_waiting_witnesses(&mut self) {
        let highest = self.highest_vote.as_ref().map(|vote| vote.ballot);
        if self.witness_ballot > highest {
            return;
        }
        if self.witness_ballot == highest {
            self.reporters = self.waiting_witnesses;
        }
        self.promised = self.promised.union(self.waiting_witnesses);
        (self.witness_ballot, self.waiting_witnesses) = (None, MemberSet::EMPTY);
    }

    /// The chosen value, if a phase 2 quorum has reported the same vote.
    #[inline]
    #[must_use]
    pub fn chosen(&self, rule: &impl System) -> Option<&V> {
        let found = self.highest_vote.as_ref()?;
        rule.is_quorum(self.reporters).then_some(&found.value)
    }

    /// Ends phase 1 and returns the permit to propose one value.
    ///
    /// # Errors
    ///
    /// The unchanged preparation, if no phase 1 quorum has promised yet.
    pub fn permit(self, rule: &impl System) -> Result<Permit<V>, Self> {
        if rule.is_quorum(self.promised) {
            Ok(Permit {
                ballot: self.ballot,
                found: self.highest_vote.map(|vote| vote.value),
            })
        } else {
            Err(self)
        }
    }

    /// See [`Proposer::fork`].
    pub(crate) fn fork(&self) -> Self {
        Self {
            ballot: self.ballot,
            promised: self.promised,
            highest_vote: self.highest_vote.clone(),
            reporters: self.reporters,
            witness_ballot: self.witness_ballot,
            waiting_witnesses: self.waiting_witnesses,
        }
    }
}

/// Permission to propose one value in one ballot. Proposing consumes it, and it is not `Clone`.
#[derive(PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "nothing is proposed until `accept` is called"]
pub struct Permit<V> {
    pub(super) ballot: Ballot,
    pub(super) found: Option<V>,
}

impl<V> Permit<V> {
    /// The value of the highest vote found in phase 1, which may already be chosen.
    #[inline]
    pub const fn found(&self) -> Option<&V> {
        self.found.as_ref()
    }

    /// Returns the proposal for phase 2: the value found in phase 1, or `mine` if there was none.
    /// It may be retransmitted any number of times.
    #[inline]
    pub fn accept(self, mine: V) -> Vote<V> {
        Vote {
            ballot: self.ballot,
            value: self.found.unwrap_or(mine),
        }
    }

    /// The ballot that the permit is for.
    #[inline]
    pub const fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// See [`Proposer::fork`].
    pub(crate) fn fork(&self) -> Self
    where
        V: Clone,
    {
        Self {
            ballot: self.ballot,
            found: self.found.clone(),
        }
    }

    /// Proposes `next` even if a value was found. A register derives its next value from the found
    /// one.
    #[inline]
    pub(crate) fn replace(self, next: V) -> Vote<V> {
        Vote {
            ballot: self.ballot,
            value: next,
        }
    }
}
