//! Who tries.
//!
//! One ballot must never have two values. That is a rule about what a program does *not* do, over all of its paths: after a
//! refusal, after a lost answer, after a restart. So an attempt is a chain of values that cannot be copied, each made of the
//! one before: [`Proposer::prepare`] gives a [`Preparation`], a quorum of promises makes a [`Permit`] of it, and the permit is
//! used up by the one value that it is for. What comes of it may be repeated as often as messages get lost.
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

/// Where a member's ballots come from: each is given once.
///
/// Not `Clone`, for that reason.
#[derive(PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Proposer {
    member: Member,
    epoch: Epoch,
    /// Neither this ballot nor one before it will be given.
    above: Option<Ballot>,
}

impl Proposer {
    /// The ballots of `member`, all later than `above`.
    ///
    /// After a restart, `above` must be the latest ballot that this member ever used, or a later one. Who lets the acceptor
    /// in the same process promise a ballot durably before anybody else hears of it, as [`Synod`](super::Synod) does, finds
    /// it there: [`Memory::promised`](super::Memory::promised).
    #[must_use]
    pub const fn new(epoch: Epoch, member: Member, above: Option<Ballot>) -> Self {
        Self {
            member,
            epoch,
            above,
        }
    }

    /// Somebody has promised this ballot: an earlier one has no chance any more.
    #[inline]
    pub fn observe(&mut self, ballot: Ballot) {
        if ballot.epoch() == self.epoch {
            self.above = self.above.max(Some(ballot));
        }
    }

    /// The latest ballot that it knows of.
    #[inline]
    #[must_use]
    pub const fn latest(&self) -> Option<Ballot> {
        self.above
    }

    /// Begins an attempt. `None` if there is no further ballot in this epoch.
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
            found: None,
            holders: MemberSet::EMPTY,
            unseen: None,
            witnesses: MemberSet::EMPTY,
        })
    }

    /// For a machine that is copied with the whole world it lives in: there each copy uses its ballots once.
    pub(crate) const fn fork(&self) -> Self {
        Self { ..*self }
    }
}

/// The first phase of an attempt: gathers promises, and the latest vote that they tell of.
#[derive(PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Preparation<V> {
    ballot: Ballot,
    promised: MemberSet,
    found: Option<Vote<V>>,
    /// Who has told of the vote that was found.
    holders: MemberSet,
    /// The latest vote that a witness has told of, while its value is unknown.
    unseen: Option<Ballot>,
    /// Who has told of it.
    witnesses: MemberSet,
}

impl<V: Clone + Eq> Preparation<V> {
    /// To be asked of the acceptors, as often as it takes.
    #[inline]
    #[must_use]
    pub const fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// Whose promises count.
    #[inline]
    #[must_use]
    pub const fn promised(&self) -> MemberSet {
        self.promised
    }

    /// `from` has promised `ballot`, and said what it had accepted. A promise for another attempt counts nothing, a repeated
    /// one counts once.
    ///
    /// # Errors
    ///
    /// [`Contradiction`] if two members tell of different values in one ballot, or one of a vote in this very attempt, which
    /// has no value yet. The promise does not count.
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
            let told = Some(vote.ballot);
            let known = self.found.as_ref().map(|found| found.ballot);
            let is_other = known == Some(vote.ballot) && self.found.as_ref() != Some(&vote);
            if is_other || vote.ballot >= ballot {
                return Err(Contradiction {
                    ballot: vote.ballot,
                });
            }
            // The latest vote counts, whoever tells of it: it may have been chosen, and then so was nothing else before.
            if known < Some(vote.ballot) {
                self.found = Some(vote);
                self.holders = MemberSet::EMPTY;
            }
            self.count_witnesses();
            if known <= told {
                self.holders.insert(from);
            }
        }
        self.promised.insert(from);
        Ok(())
    }

    /// `from`, a [witness](super::Witness), has promised `ballot`, and had accepted the value of `voted` without keeping it.
    /// The promise counts as soon as somebody has told the value of that ballot or of a later one.
    ///
    /// # Errors
    ///
    /// [`Contradiction`] if that is a vote in this very attempt, which has no value yet. The promise does not count.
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
        let known = self.found.as_ref().map(|found| found.ballot);
        if known >= Some(voted) {
            if known == Some(voted) {
                self.holders.insert(from);
            }
            self.promised.insert(from);
            return Ok(());
        }
        // Who told of an earlier vote than another one is asked again.
        if self.unseen < Some(voted) {
            (self.unseen, self.witnesses) = (Some(voted), MemberSet::EMPTY);
        }
        if self.unseen == Some(voted) {
            self.witnesses.insert(from);
        }
        Ok(())
    }

    /// Whether a promise has reported a value.
    #[inline]
    pub(crate) const fn has_found(&self) -> bool {
        self.found.is_some()
    }

    /// A vote without a value hides nothing any more once a value of its ballot or a later one is known.
    fn count_witnesses(&mut self) {
        let known = self.found.as_ref().map(|found| found.ballot);
        if self.unseen > known {
            return;
        }
        if self.unseen == known {
            self.holders = self.witnesses;
        }
        self.promised = self.promised.union(self.witnesses);
        (self.unseen, self.witnesses) = (None, MemberSet::EMPTY);
    }

    /// The value, if a quorum of the second phase tells of the same vote: it is chosen already.
    #[inline]
    #[must_use]
    pub fn chosen(&self, rule: &impl System) -> Option<&V> {
        let found = self.found.as_ref()?;
        rule.is_quorum(self.holders).then_some(&found.value)
    }

    /// The right to propose one value, if a quorum of the first phase has promised; otherwise this, to go on with.
    ///
    /// # Errors
    ///
    /// The preparation itself, unchanged.
    pub fn permit(self, rule: &impl System) -> Result<Permit<V>, Self> {
        if rule.is_quorum(self.promised) {
            Ok(Permit {
                ballot: self.ballot,
                found: self.found.map(|vote| vote.value),
            })
        } else {
            Err(self)
        }
    }

    /// As that of [`Proposer`].
    pub(crate) fn fork(&self) -> Self {
        Self {
            ballot: self.ballot,
            promised: self.promised,
            found: self.found.clone(),
            holders: self.holders,
            unseen: self.unseen,
            witnesses: self.witnesses,
        }
    }
}

/// The right to propose one value in one ballot. It ends with its use, and cannot be copied.
#[derive(PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "nothing is proposed until `accept` is called"]
pub struct Permit<V> {
    pub(super) ballot: Ballot,
    pub(super) found: Option<V>,
}

impl<V> Permit<V> {
    /// What may have been chosen already, if anything.
    #[inline]
    pub const fn found(&self) -> Option<&V> {
        self.found.as_ref()
    }

    /// The proposal: `mine`, unless something may have been chosen already. Ask the acceptors to accept it, as often as it
    /// takes.
    #[inline]
    pub fn accept(self, mine: V) -> Vote<V> {
        Vote {
            ballot: self.ballot,
            value: self.found.unwrap_or(mine),
        }
    }

    /// The attempt.
    #[inline]
    pub const fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// As [`Preparation::fork`].
    pub(crate) fn fork(&self) -> Self
    where
        V: Clone,
    {
        Self {
            ballot: self.ballot,
            found: self.found.clone(),
        }
    }

    /// The proposal of a register, whose next value is made from the one found.
    #[inline]
    pub(crate) fn replace(self, next: V) -> Vote<V> {
        Vote {
            ballot: self.ballot,
            value: next,
        }
    }
}
