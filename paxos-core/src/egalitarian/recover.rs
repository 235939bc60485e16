//! The recovery of one instance, `[Ryabinin25]`.
//!
//! A quorum may show that the owner's proposal *may* have been committed on the fast path, without
//! showing that it was. Committing it regardless could leave two conflicting commands of which
//! neither depends on the other. So the quorum first validates it. Each member looks for a *rival*:
//! a conflicting instance that is not a dependency of the proposal, and does not depend on it.
//!
//! The paper breaks cycles of recoveries that wait for each other with a `Waiting` message. It is
//! left out here. Let n members tolerate f failures, and e on the fast path. A *supporter* is a
//! member that agreed to a proposal unchanged. Two rivals wait for long only if both owners are
//! down and both have more than n − f − e supporters. No member supports both, so that takes 2 +
//! 2(n − f − e + 1) members: 6, 6 and 8 for groups of 3, 5 and 7.

use quorum::{Member, MemberSet};

use super::command::Command;
use super::commit::others;
use super::instance::{Ballot, Instance, Vector, fast_path_faults, quorum};
use super::slot::{Phase, Recovery, Role, Slot, Step};
use super::wire::{Kind, Value, Verdict};

impl<C: Command, const N: usize> Slot<C, N> {
    /// Becomes the coordinator in a new ballot, and counts its own promise.
    pub(super) fn begin_recovery(&mut self, me: Member) -> Step {
        let Some(ballot) = self.promised.next(me) else {
            return Step::Nothing;
        };
        let mut recovery = Recovery::default();
        let (kind, deps) = self.promise();
        recovery.count(me, &kind, deps.copied());
        (self.promised, self.role) = (ballot, Role::Recovers(recovery));
        Step::Store(others::<N>(me))
    }

    pub(super) fn on_recover(&mut self, from: MemberSet, ballot: Ballot) -> Step {
        if ballot < self.promised {
            return Step::Nothing;
        }
        self.role = Role::AnswersRecover;
        if ballot == self.promised {
            return Step::Send(from);
        }
        self.promised = ballot;
        Step::Store(from)
    }

    /// Handles a promise of the current ballot. Those that arrive during the validation count too.
    pub(super) fn on_promised(
        &mut self,
        (me, owner): (Member, Member),
        from: Member,
        kind: &Kind<'_, N>,
        value: Option<Value<'_, C, N>>,
    ) -> Step {
        let Role::Recovers(mut recovery) = self.role else {
            return Step::Nothing;
        };
        let deps = value.map(|value| *self.learn(&value));
        if matches!(kind, Kind::Promised) && deps.is_some() {
            self.proposed = deps;
        }
        recovery.count(from, kind, deps);
        let mut step = Step::Nothing;
        if recovery.answered.len() >= quorum(N) {
            if let Some((_, deps)) = recovery.vote {
                return self.begin_accept(me, deps);
            }
            // An owner that has promised has not committed on the fast path, and never will.
            let objectors = recovery.answered - recovery.supporters;
            if recovery.answered.contains(owner) || objectors.len() > fast_path_faults(N) {
                return self.begin_accept(me, None);
            }
            if recovery.validators.is_empty() {
                recovery.validators = recovery.answered;
                step = Step::Validate(recovery.validators & others::<N>(me));
            }
        }
        self.role = Role::Recovers(recovery);
        step
    }

    /// Stores the proposal to be validated, so that every later conflicting command depends on it.
    pub(super) fn on_validate(&mut self, from: MemberSet, value: Value<'_, C, N>) -> Step {
        let is_repeated = self.role == Role::AnswersValidate;
        self.role = Role::AnswersValidate;
        if is_repeated {
            return Step::Send(from);
        }
        self.proposed = Some(*self.learn(&value));
        Step::Store(from)
    }

    pub(super) fn on_validated(&mut self, me: Member, from: Member, verdict: Verdict) -> Step {
        let Role::Recovers(recovery) = &mut self.role else {
            return Step::Nothing;
        };
        if !recovery.validators.contains(from) {
            return Step::Nothing;
        }
        // If exactly e validators are not supporters, a fast quorum would have to include all other
        // members. But the owner of a rival cannot have been a supporter. So if such an owner is
        // not among the validators, there was no fast commit.
        let is_tight = (recovery.validators - recovery.supporters).len() == fast_path_faults(N);
        if verdict.is_refuted || (is_tight && !verdict.rivals.is_subset(recovery.validators)) {
            return self.begin_accept(me, None);
        }
        if verdict.rivals.is_empty() {
            recovery.cleared.insert(from);
        }
        if recovery.cleared == recovery.validators {
            return self.begin_accept(me, self.proposed);
        }
        Step::Nothing
    }

    /// Whether this slot is a rival of `instance`, given that it is not among the proposal's
    /// dependencies.
    pub(super) fn is_rival(&self, instance: Instance, of: &Self) -> bool {
        let deps = match self.phase {
            Phase::Committed => self.deps(),
            Phase::Empty | Phase::PreAccepted | Phase::Accepted | Phase::Decided => {
                self.proposed.as_ref()
            }
        };
        self.access.conflicts_with(of.access) && deps.is_some_and(|deps| !deps.covers(instance))
    }
}

impl<const N: usize> Recovery<N> {
    /// Counts the promise of `from`, with the vote or the support that it reports.
    fn count(&mut self, from: Member, kind: &Kind<'_, N>, deps: Option<Vector<N>>) {
        self.answered.insert(from);
        if let Kind::Voted(ballot) = *kind {
            if self.vote.is_none_or(|(latest, _)| ballot > latest) {
                self.vote = Some((ballot, deps));
            }
        } else if deps.is_some() {
            self.supporters.insert(from);
        }
    }
}
