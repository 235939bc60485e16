//! What must hold of transactions, however coordinators remember what they decide.

use std::collections::BTreeMap;

use coordination_core::commit::{Decision, Transaction, Vote};
use proof_kit::{Court, Event, Fault, Group, Judge, Law, Out, Print, Process, Random, law, write};
use serde::Serialize;

/// Coordinators take every vote for a yes.
pub(crate) const HASTY: &str = "hasty";

/// Members of which the first ones coordinate, and the others take part.
pub(crate) trait Jury: Process<Fact = Fact, Wish = ()> {
    const COORDINATORS: usize;
}

/// What a participant says to a transaction. In the first one all say yes.
pub(crate) fn vote(transaction: Transaction, member: usize) -> Vote {
    match transaction.0.wrapping_mul(7) % 16 + member as u64 {
        11 => Vote::No,
        13 | 15 => Vote::ReadOnly,
        _ => Vote::Yes,
    }
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Fact {
    /// It is stored.
    Decided(Transaction, Decision),
}

/// One write at a time.
pub(crate) fn store<T: Serialize + Copy>(
    writing: &mut Option<T>,
    next: Option<T>,
    out: &mut Out<Fact>,
) {
    if writing.is_none()
        && let Some(next) = next
    {
        out.append(0, &write(&next));
        *writing = Some(next);
    }
}

/// Whether no transaction is under way.
fn is_idle<P: Process>(group: &Group<'_, P>) -> bool {
    let mut members = group.members();
    members.all(|(_, member, _)| member.poll_timeout().is_none())
}

#[derive(Clone, Default, Hash)]
pub(crate) struct Laws {
    decided: BTreeMap<u64, bool>,
    /// Somebody has wanted one since the storm, and one was committed.
    is_wanted: bool,
    is_served: bool,
}

impl<P: Jury> Judge<P> for Laws {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "one-decision",
                "no two members decide differently, and none changes its mind",
                Fault::Forgets,
            ),
            law(
                "unanimous",
                "what is committed was refused by nobody",
                Fault::Own(HASTY),
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &["commits", "aborts"]
    }

    fn look(&mut self, group: &Group<'_, P>, event: &Event<'_, P>, court: &mut Court) {
        let Event::Told(me, Fact::Decided(transaction, decision)) = event else {
            self.is_wanted |= group.is_calm() && matches!(event, Event::Asked(..));
            return;
        };
        let commits = *decision == Decision::Commit;
        court.meet(if commits { "commits" } else { "aborts" }, 1);
        self.is_served |= commits && group.is_calm();
        let known = *self.decided.entry(transaction.0).or_insert(commits);
        let what = || format!("{me} decides {decision:?} for {transaction:?}");
        court.must("one-decision", known == commits, what);
        let refused =
            (P::COORDINATORS..group.len()).any(|member| vote(*transaction, member) == Vote::No);
        court.must("unanimous", !commits || !refused, what);
    }

    /// After the storm one at a time, until one is committed.
    fn wish(&self, group: &Group<'_, P>, chance: &mut Random) -> Option<(usize, ())> {
        let is_wanted = !group.is_calm() || !self.is_served && is_idle(group);
        is_wanted.then(|| (chance.index(P::COORDINATORS), ()))
    }

    /// Nobody is in doubt any more, and what all agree to is committed.
    fn is_well(&self, group: &Group<'_, P>) -> bool {
        (self.is_served || !self.is_wanted) && is_idle(group)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }
}
