//! The proposals and acceptances of each ballot, which alone determine the chosen value.

use paxos_core::Ballot;
use proof_kit::Court;

use super::NODES;
use super::judge::{
    AGREEMENT, HAS_PROMISES, KNOWN_IS_CHOSEN, ONE_VALUE, SAFE_VALUE, VALUE_IS_KEPT,
};

/// Rounds of which ballots are remembered.
const ROUNDS: usize = 8;
const PLACES: usize = ROUNDS * NODES;

/// A value as a number that is not 0.
pub(super) type Value = u16;

/// The quorums and the consistency rule that a decision is checked against.
#[derive(Clone, Copy)]
pub(super) struct Rule<'a> {
    /// How many must promise, and how many must accept.
    pub(super) quorums: (usize, usize),
    /// Whether what is proposed later is in accord with what was chosen earlier.
    pub(super) accord: fn(earlier: Value, later: Value) -> bool,
    /// The latest place that each member has promised, counted from 1.
    pub(super) promised: &'a [u8; NODES],
}

/// The history of one consensus instance.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Votes {
    proposed: [Value; PLACES],
    /// A bit for each member.
    voted: [u8; PLACES],
    known: Value,
}

impl Votes {
    /// A member proposes a value.
    pub(super) fn propose(
        &mut self,
        rule: Rule<'_>,
        ballot: Ballot,
        value: Value,
        court: &mut Court,
    ) {
        let place = place(ballot);
        let known = self.proposed[place];
        if known != 0 {
            let words = || format!("{ballot:?} has {known} and {value}");
            return court.must(ONE_VALUE, known == value, words);
        }
        self.proposed[place] = value;
        let promised = rule.promised.iter();
        let promised = promised
            .filter(|latest| usize::from(**latest) > place)
            .count();
        let words = || format!("{ballot:?} has {promised} promises");
        court.must(HAS_PROMISES, promised >= rule.quorums.0, words);
        for earlier in 0..place {
            let chosen = self.proposed[earlier];
            let is_safe = !self.is_chosen(rule, earlier) || (rule.accord)(chosen, value);
            let words = || format!("{ballot:?} has {value} after {chosen} was chosen");
            court.must(SAFE_VALUE, is_safe, words);
        }
    }

    /// A disk holds a vote for what was proposed.
    pub(super) fn vote(&mut self, rule: Rule<'_>, who: usize, ballot: Ballot, court: &mut Court) {
        let place = place(ballot);
        if self.voted[place] & 1 << who != 0 {
            return;
        }
        self.voted[place] |= 1 << who;
        if !self.is_chosen(rule, place) {
            return;
        }
        let value = self.proposed[place];
        for other in 0..PLACES {
            let proposed = self.proposed[other];
            let is_accord = match other > place {
                true => (rule.accord)(value, proposed),
                false => (rule.accord)(proposed, value),
            };
            let is_fine = proposed == 0 || is_accord;
            let words = || format!("{value} is chosen in {ballot:?}, and there is {proposed}");
            if self.is_chosen(rule, other) {
                court.must(AGREEMENT, is_fine, words);
            } else if other > place {
                court.must(SAFE_VALUE, is_fine, words);
            }
        }
    }

    /// A witness has a vote, so its proposer has to have the value.
    pub(super) fn witness(
        &mut self,
        rule: Rule<'_>,
        who: usize,
        ballot: Ballot,
        court: &mut Court,
    ) {
        let is_kept = self.voted[place(ballot)] & 1 << ballot.member().index() != 0;
        let words = || format!("{ballot:?} has no value on the disk of its proposer");
        court.must(VALUE_IS_KEPT, is_kept, words);
        self.vote(rule, who, ballot, court);
    }

    /// A member learns that this value is chosen.
    pub(super) fn know(&mut self, rule: Rule<'_>, value: Value, court: &mut Court) {
        let known = std::mem::replace(&mut self.known, value);
        let is_accord = (rule.accord)(known, value) || (rule.accord)(value, known);
        let words = || format!("{value} and {known} are known");
        court.must(AGREEMENT, known == 0 || is_accord, words);
        let words = || format!("{value} is known and not chosen");
        court.must(KNOWN_IS_CHOSEN, self.has_chosen(rule, value), words);
    }

    pub(super) fn has_chosen(&self, rule: Rule<'_>, value: Value) -> bool {
        (0..PLACES).any(|place| self.proposed[place] == value && self.is_chosen(rule, place))
    }

    fn is_chosen(&self, rule: Rule<'_>, place: usize) -> bool {
        self.voted[place].count_ones() as usize >= rule.quorums.1
    }
}

/// The rank of a ballot among all ballots, from 0.
pub(super) fn place(ballot: Ballot) -> usize {
    (ballot.round() as usize - 1) * NODES + ballot.member().index()
}
