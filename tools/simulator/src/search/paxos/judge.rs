//! The invariants, and the history variables needed to check them.

use paxos_core::Ballot;
use proof_kit::{Court, Event, Fault, Group, Judge, Law, Print, law};

use super::NODES;
use super::log::SLOTS;
use super::node::Node;
use super::register::BASE;
use super::votes::{Rule, Value, Votes, place};

/// Defines each invariant's name, its statement, and the fault that it detects on its own.
macro_rules! laws {
    ($($id:ident $name:literal $says:literal $fault:expr;)*) => {
        $(pub(super) const $id: &str = $name;)*

        fn all() -> Vec<Law> {
            vec![$(law($name, $says, $fault)),*]
        }
    };
}

laws! {
    AGREEMENT "agreement" "members never know different values" RULES_DIFFER;
    KNOWN_IS_CHOSEN "known-is-chosen" "what a member knows was accepted by a quorum" RULES_DIFFER;
    HAS_PROMISES "has-promises" "a ballot has the promises of a quorum" RULES_DIFFER;
    ONE_VALUE "one-value" "a ballot has one value" CHANGES_VALUES;
    SAFE_VALUE "safe-value" "what is proposed after a choice agrees with it" HIDES_VOTES;
    VOTE_IS_PROMISED "vote-is-promised" "a vote is promised too" Fault::Own("votes-ahead");
    PROMISE_KEPT "promise-kept" "a disk never promises less than before" Fault::Forgets;
    SENT_IS_STORED "sent-is-stored" "nothing leaves that the disk does not hold" Fault::ReportsEarly;
    VALUE_IS_KEPT "value-is-kept" "a witness accepts what its proposer has stored" VOTES_EARLY;
    IN_ORDER "in-order" "slots are delivered in order" Fault::Own("skips-slots");
    ONCE "applied-once" "no change of a register happens twice" Fault::Own("changes-twice");
    OUTCOME "outcome" "what a register says of a change is true" HIDES_VOTES;
    REAL_TIME "real-time" "answers respect the order of requests" Fault::Own("forgets-early");
}

/// The first member asks one for promises, the others ask all.
const RULES_DIFFER: Fault = Fault::Own("rules-differ");

/// Promises omit the accepted value: the packet is cut after the ballot.
pub(super) const HIDES_VOTES: Fault = Fault::Bends("hides-votes", |packet| {
    if let [kind @ (3 | 9), ..] = packet.as_mut_slice() {
        *kind = 2;
        packet.truncate(9);
    }
    true
});

/// Proposals arrive with another value.
const CHANGES_VALUES: Fault = Fault::Bends("changes-values", |packet| {
    if let [4, .., value] = packet.as_mut_slice() {
        *value ^= 3;
    }
    true
});

/// Witnesses accept what they are only asked to promise: there, two ballots follow.
const VOTES_EARLY: Fault = Fault::Bends("votes-early", |packet| {
    if let [kind @ 1, ..] = packet.as_mut_slice() {
        *kind = 8;
        packet.extend_from_within(1..);
    }
    true
});

/// An observation of a member's messages or disk.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Fact {
    /// Its disk has this promise, or none.
    Promised(Option<Ballot>),
    /// It has asked others to accept this value in a slot.
    Proposed(usize, Ballot, Value),
    /// Its disk has the vote.
    Voted(usize, Ballot, Value),
    /// Its disk has the vote, but not the value.
    Witnessed(Ballot),
    /// It takes this value for chosen.
    Knows(usize, Value),
    /// It says that it has what is chosen, and has this.
    Holds(usize, Value),
    /// The member's disk or application state violates this invariant.
    Breaks(&'static str),
    /// A request of a register begins.
    Began,
    /// It ends: with the digit of the change, whether it was tried or not, and the list of all
    /// changes.
    Ended(End, Value, Value),
}

/// What has become of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum End {
    Applied,
    Deleted,
    Kept,
    Unknown,
    Stopped,
}

/// The history variables.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Past {
    slots: [Votes; SLOTS],
    /// The latest place that each member has promised, counted from 1.
    promised: [u8; NODES],
    /// What clients had been told when each member's request began.
    known: [Known; NODES],
    latest: Known,
    /// Changes that are said never to have happened, a bit for each digit.
    undone: u8,
}

/// What was told.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Known {
    /// The longest list.
    list: Value,
    /// Changes that were deleted, a bit for each digit.
    deleted: u8,
    /// The epoch has ended.
    is_over: bool,
}

impl Judge<Node> for Past {
    fn laws() -> Vec<Law> {
        all()
    }

    fn look(&mut self, group: &Group<'_, Node>, event: &Event<'_, Node>, court: &mut Court) {
        let Event::Told(who, fact) = event else {
            return;
        };
        let (who, promised) = (*who, self.promised);
        let rule = Rule {
            quorums: group.plan.quorums,
            accord: group.plan.accord(),
            promised: &promised,
        };
        match **fact {
            Fact::Promised(ballot) => {
                let place = ballot.map_or(0, |ballot| place(ballot) as u8 + 1);
                let words = || format!("{who} has promised more than {ballot:?}");
                court.must(PROMISE_KEPT, place >= promised[who], words);
                self.promised[who] = place.max(promised[who]);
            }
            Fact::Proposed(slot, ballot, value) => {
                self.slots[slot].propose(rule, ballot, value, court);
            }
            Fact::Voted(slot, ballot, value) => {
                self.slots[slot].propose(rule, ballot, value, court);
                self.slots[slot].vote(rule, who, ballot, court);
            }
            Fact::Witnessed(ballot) => self.slots[0].witness(rule, who, ballot, court),
            Fact::Knows(slot, value) => self.slots[slot].know(rule, value, court),
            Fact::Holds(slot, value) => {
                let is_chosen = self.slots[slot].has_chosen(rule, value);
                let words = || format!("{who} has {value} in slot {slot}, which is not chosen");
                court.must(SENT_IS_STORED, is_chosen, words);
            }
            Fact::Breaks(law) => court.must(law, false, || format!("{who} contradicts its disk")),
            Fact::Began => self.known[who] = self.latest,
            Fact::Ended(end, digit, list) => self.end(rule, who, (end, digit, list), court),
        }
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }
}

/// Whether the later list extends the earlier one.
pub(super) fn goes_on(earlier: Value, mut later: Value) -> bool {
    while later > earlier {
        later /= BASE;
    }
    later == earlier
}

fn digits(mut list: Value) -> impl Iterator<Item = Value> {
    std::iter::from_fn(move || {
        let digit = list % BASE;
        list /= BASE;
        (digit > 0).then_some(digit)
    })
}

impl Past {
    fn end(
        &mut self,
        rule: Rule<'_>,
        who: usize,
        (end, digit, list): (End, Value, Value),
        court: &mut Court,
    ) {
        let known = std::mem::take(&mut self.known[who]);
        let count = |wanted| digits(list).filter(|digit| *digit == wanted).count();
        let is_right = match end {
            End::Applied => list % BASE == digit && count(digit) == 1 && !known.is_over,
            End::Deleted => !known.is_over,
            End::Kept => count(digit) == 0 && !known.is_over,
            // Others have changed it, unless nothing is known at all.
            End::Unknown => list == 0 || list % BASE != digit,
            End::Stopped => list % BASE == digit || count(digit) == 0,
        };
        if end == End::Kept || end == End::Stopped && count(digit) == 0 {
            self.undone |= 1 << digit;
        }
        let is_undone = digits(list).any(|digit| self.undone & 1 << digit != 0);
        let words = || format!("change {digit} of {who}: {end:?}, {list:o}");
        court.must(OUTCOME, is_right && !is_undone, words);
        let is_twice = digits(list).any(|digit| count(digit) > 1);
        court.must(ONCE, !is_twice, words);
        if end == End::Deleted {
            // Changes that existed when the deletion began must be invisible to requests that begin
            // now.
            digits(known.list).for_each(|digit| self.latest.deleted |= 1 << digit);
            return;
        }
        if end == End::Unknown && list == 0 {
            return;
        }
        let (latest, accord) = (self.latest.list, rule.accord);
        let is_back = digits(list).any(|digit| known.deleted & 1 << digit != 0);
        let is_accord = accord(latest, list) || accord(list, latest);
        let is_later = !is_back && accord(known.list, list) && is_accord;
        court.must(REAL_TIME, is_later, words);
        // Nothing comes after the end.
        let is_after = self.latest.is_over && list > latest || end == End::Stopped && list < latest;
        court.must(OUTCOME, !is_after, words);
        self.latest.list = latest.max(list);
        self.latest.is_over |= end == End::Stopped;
        if list > 0 {
            self.slots[0].know(rule, list, court);
        }
    }
}
