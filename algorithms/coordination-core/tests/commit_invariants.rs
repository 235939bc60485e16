//! The invariants and the workload of atomic commit, however the coordinators store decisions.

use std::collections::{BTreeMap, BTreeSet};

use coordination_core::MemberSet;
use coordination_core::commit::{Decision, Transaction};
use proof_kit::*;
use serde::{Deserialize, Serialize};

use crate::commit_node::member;
use crate::commit_simulation::Peer;

/// A planted bug: coordinators take every vote for a yes.
pub(crate) const HASTY: &str = "hasty";
/// Under overload, many more than the tables have slots.
const CLIENTS: usize = 12;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct Work {
    pub(crate) participants: MemberSet,
    /// It travels by itself, and not with `Prepare`.
    pub(crate) is_apart: bool,
    /// The last participant needs several timeouts for it.
    pub(crate) is_slow: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// A client wants a transaction.
    Pay(usize, Work),
    /// An operator gives up on these participants.
    Retire(MemberSet),
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Fact {
    /// A participant has stored it, or a coordinator tells its client.
    Decided(Transaction, Decision),
    VotedNo(Transaction),
    Answered(usize),
    InquiredAboutForgotten,
    /// A machine has returned an error that no correct cluster causes.
    Failed(String),
}

#[derive(Clone, Default)]
pub(crate) struct Checker {
    decided: BTreeMap<Transaction, Decision>,
    refused: BTreeSet<Transaction>,
    answered: [u64; CLIENTS],
    /// A transaction that was requested after the faults has committed.
    is_served: bool,
    /// The greatest number that was used while there were faults.
    latest: Option<Transaction>,
}

/// The participants of which progress can be expected.
fn healthy<const COORDINATORS: usize>(group: &Group<'_, Peer<COORDINATORS>>) -> MemberSet {
    let participants = (COORDINATORS..group.len()).filter(|me| !group.is_faulty(*me));
    participants.map(member).collect()
}

impl<const COORDINATORS: usize> Judge<Peer<COORDINATORS>> for Checker {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "one-decision",
                "no two members decide differently, and none changes its mind",
                Fault::Forgets,
            ),
            law(
                "unanimous",
                "no participant of a committed transaction voted no",
                Fault::Own(HASTY),
            ),
            law(
                "no-error",
                "no machine reports a contradiction, and recovery has room",
                Fault::Own(HASTY),
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &[
            "commits",
            "aborts",
            "inquiries about a forgotten transaction",
        ]
    }

    fn look(
        &mut self,
        group: &Group<'_, Peer<COORDINATORS>>,
        event: &Event<'_, Peer<COORDINATORS>>,
        court: &mut Court,
    ) {
        let Event::Told(me, fact) = event else {
            return;
        };
        let what = || format!("{me}: {fact:?}");
        let transaction = match **fact {
            Fact::Answered(client) => return self.answered[client] += 1,
            Fact::InquiredAboutForgotten => {
                return court.meet("inquiries about a forgotten transaction", 1);
            }
            Fact::Failed(_) => return court.must("no-error", false, what),
            Fact::VotedNo(transaction) => {
                self.refused.insert(transaction);
                transaction
            }
            Fact::Decided(transaction, decision) => {
                let commits = decision == Decision::Commit;
                court.meet(if commits { "commits" } else { "aborts" }, 1);
                if !group.is_calm() {
                    self.latest = self.latest.max(Some(transaction));
                }
                self.is_served |= commits && Some(transaction) > self.latest;
                let known = *self.decided.entry(transaction).or_insert(decision);
                court.must("one-decision", known == decision, what);
                transaction
            }
        };
        let commits = self.decided.get(&transaction) == Some(&Decision::Commit);
        court.must(
            "unanimous",
            !commits || !self.refused.contains(&transaction),
            what,
        );
    }

    /// After the faults: slow transactions among the healthy participants, until one commits.
    fn wish(
        &self,
        group: &Group<'_, Peer<COORDINATORS>>,
        chance: &mut Random,
    ) -> Option<(usize, Request)> {
        let is_overload = matches!(group.struck(), Some((Hazard::Overload, _)));
        let client = chance.index(if is_overload { CLIENTS } else { 3 });
        let coordinator = client % COORDINATORS;
        let all: MemberSet = (COORDINATORS..group.len()).map(member).collect();
        let (participants, is_slow) = match group.is_calm() {
            true => (healthy(group), true),
            false => (all, false),
        };
        if participants != all && chance.chance(500) {
            return Some((coordinator, Request::Retire(all.difference(participants))));
        }
        let is_busy = || {
            group
                .members()
                .any(|(me, it, _)| it.has_clients() && !group.is_faulty(me))
        };
        let is_wanted = !group.is_calm() || !self.is_served && !is_busy();
        let work = Work {
            participants,
            is_apart: !is_slow && chance.chance(500),
            is_slow,
        };
        is_wanted.then_some((coordinator, Request::Pay(client, work)))
    }

    fn answered(&self, _: &Group<'_, Peer<COORDINATORS>>) -> Vec<u64> {
        self.answered.to_vec()
    }

    /// A new transaction has committed, and none is open. Two-phase commit blocks while the disk of
    /// its only coordinator hangs, as it does while that is down.
    fn is_well(&self, group: &Group<'_, Peer<COORDINATORS>>) -> bool {
        let is_blocked = (0..COORDINATORS).all(|me| group.is_faulty(me));
        let mut members = group.members();
        is_blocked
            || self.is_served && members.all(|(me, it, _)| it.is_idle() || group.is_faulty(me))
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.decided, &self.refused));
    }
}
