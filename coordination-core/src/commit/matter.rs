//! A transaction, as its coordinator sees it.

use clocks::{Duration, Instant};
use quorum::MemberSet;

use super::{Decision, Presumption, Record, Transaction};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Phase {
    /// That it begins has to be stored before anybody is asked.
    Beginning,
    Asking,
    /// This has to be stored before anybody hears of it.
    Deciding(Decision),
    Telling(Decision),
    /// All have confirmed it, so it can be forgotten.
    Forgetting(Decision),
    /// Kept for those that ask, while there is room.
    Over(Decision),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Matter {
    pub(super) transaction: Transaction,
    /// Those that the decision concerns.
    pub(super) participants: MemberSet,
    /// Whose vote or confirmation is missing.
    pub(super) missing: MemberSet,
    /// Those that are to be sent the question or the decision now.
    pub(super) unsent: MemberSet,
    pub(super) phase: Phase,
    /// When it asks or tells again.
    pub(super) timer: Instant,
    /// When it has to be decided.
    pub(super) until: Instant,
    /// It was begun here. Otherwise somebody has asked for it.
    pub(super) is_own: bool,
}

impl Matter {
    pub(super) const fn new(
        transaction: Transaction,
        participants: MemberSet,
        until: Instant,
    ) -> Self {
        Self {
            transaction,
            participants,
            missing: participants,
            unsent: MemberSet::EMPTY,
            phase: Phase::Beginning,
            timer: until,
            until,
            is_own: true,
        }
    }

    pub(super) fn become_asking(&mut self, now: Instant, patience: Duration) {
        self.phase = Phase::Asking;
        self.mark_missing(now, patience);
    }

    pub(super) fn become_deciding(&mut self, now: Instant, rules: &Rules, decision: Decision) {
        if rules.presumption.stores(decision) {
            self.phase = Phase::Deciding(decision);
            self.unsent = MemberSet::EMPTY;
        } else {
            self.become_telling(now, rules, decision);
        }
    }

    pub(super) fn become_telling(&mut self, now: Instant, rules: &Rules, decision: Decision) {
        self.phase = Phase::Telling(decision);
        self.missing = self.participants;
        let unsent = self.unsent;
        self.mark_missing(now, rules.patience);
        self.unsent = self.unsent.union(unsent);
        self.maybe_over(rules);
    }

    /// It is over when all were told the decision, and have confirmed it if they have to.
    pub(super) fn maybe_over(&mut self, rules: &Rules) {
        if let Phase::Telling(decision) = self.phase
            && self.unsent.is_empty()
        {
            self.phase = match rules.presumption.remembers(decision) {
                true if self.missing.is_empty() => Phase::Forgetting(decision),
                true => return,
                false => Phase::Over(decision),
            };
        }
    }

    pub(super) fn mark_missing(&mut self, now: Instant, patience: Duration) {
        self.unsent = self.missing;
        self.timer = now.saturating_add(patience);
    }

    /// Frees the place of a transaction that waits only for that.
    pub(super) const fn mark_forgotten(&mut self) {
        if let Phase::Forgetting(decision) = self.phase {
            self.phase = Phase::Over(decision);
        }
    }

    /// The decision, once it may be told.
    pub(super) const fn decision(&self) -> Option<Decision> {
        match self.phase {
            Phase::Telling(decision) | Phase::Forgetting(decision) | Phase::Over(decision) => {
                Some(decision)
            }
            Phase::Beginning | Phase::Asking | Phase::Deciding(_) => None,
        }
    }

    pub(super) const fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over(_))
    }

    /// What has to be stored before it goes on.
    pub(super) const fn record(&self, rules: &Rules) -> Option<Record> {
        let (transaction, participants) = (self.transaction, self.participants);
        match self.phase {
            Phase::Beginning => Some(Record::Began(transaction, participants)),
            Phase::Deciding(decision) if rules.presumption.remembers(decision) => {
                Some(Record::Decided(transaction, participants, decision))
            }
            Phase::Deciding(_) | Phase::Forgetting(_) => Some(Record::Over(transaction)),
            Phase::Asking | Phase::Telling(_) | Phase::Over(_) => None,
        }
    }

    pub(super) fn timeout(&self, rules: &Rules) -> Option<Instant> {
        match self.phase {
            Phase::Beginning => Some(self.until),
            Phase::Asking => Some(self.until.min(self.timer)),
            Phase::Telling(decision) if rules.presumption.remembers(decision) => Some(self.timer),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Rules {
    pub(super) presumption: Presumption,
    pub(super) patience: Duration,
}
