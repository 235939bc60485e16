//! The recovery of one EPaxos instance after its *owner*, the member that proposed it, seems to
//! have failed, `[Ryabinin25]`.
//!
//! A quorum may show that the owner's proposal *may* have been committed on the fast path, without
//! showing that it was. Committing it regardless could leave two conflicting commands of which
//! neither depends on the other. So the quorum first validates it. Each member looks for a *rival*:
//! a conflicting instance that is not a dependency of the proposal, and does not depend on it.
//!
//! The paper has a `Waiting` message to break cycles of recoveries that wait for each other. It is
//! left out here, because such a cycle cannot last in a group of at most seven. Let n members
//! tolerate f failures, and e on the fast path. A *supporter* is a member that agreed to a proposal
//! unchanged. Two rivals keep waiting only if both owners are down and each has more than n − f − e
//! supporters. No member supports both, so that takes 2 + 2(n − f − e + 1) members. Groups of 3, 5
//! and 7 would need 6, 6 and 8, which is more than they have.

use quorum::{Member, MemberSet};

use super::command::Command;
use super::commit::others;
use super::instance::{Ballot, Instance, Vector, fast_path_faults, quorum};
use super::slot::{Phase, Recovery, Role, Slot, Step};
use super::wire::{Kind, Value, Verdict};

impl<C: Command, const N: usize> Slot<C, N> {
    /// Makes this member the coordinator of a new ballot, and counts its own promise.
    pub(super) fn begin_recovery(&mut self, me: Member) -> Step {
        let Some(ballot) = self.promised.next(me) else {
            return Step::Nothing;
        };
        let mut recovery = Recovery::default();
        let (kind, deps) = self.recover_reply();
        recovery.record_promise(me, &kind, deps.copied());
        (self.promised, self.role) = (ballot, Role::Recovering(recovery));
        Step::Store(others::<N>(me))
    }

    pub(super) fn on_recover(&mut self, from: MemberSet, ballot: Ballot) -> Step {
        if ballot < self.promised {
            return Step::Nothing;
        }
        self.role = Role::ReplyingToRecover;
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
        let Role::Recovering(mut recovery) = self.role else {
            return Step::Nothing;
        };
        let deps = value.map(|value| *self.record_command(&value));
        if matches!(kind, Kind::Promised) && deps.is_some() {
            self.proposed = deps;
        }
        recovery.record_promise(from, kind, deps);
        let mut step = Step::Nothing;
        if recovery.answered.len() >= quorum(N) {
            if let Some((_, deps)) = recovery.vote {
                return self.begin_accept(me, deps);
            }
            // Choose the no-op if there cannot have been a fast commit: either the owner has
            // promised, so it has not committed and never will, or too many members are not
            // supporters.
            let non_supporters = recovery.answered - recovery.supporters;
            if recovery.answered.contains(owner) || non_supporters.len() > fast_path_faults(N) {
                return self.begin_accept(me, None);
            }
            if recovery.validators.is_empty() {
                recovery.validators = recovery.answered;
                step = Step::Validate(recovery.validators & others::<N>(me));
            }
        }
        self.role = Role::Recovering(recovery);
        step
    }

    /// Stores the proposal to be validated, so that every later conflicting command depends on it.
    pub(super) fn on_validate(&mut self, from: MemberSet, value: Value<'_, C, N>) -> Step {
        let is_repeated = self.role == Role::ReplyingToValidate;
        self.role = Role::ReplyingToValidate;
        if is_repeated {
            return Step::Send(from);
        }
        self.proposed = Some(*self.record_command(&value));
        Step::Store(from)
    }

    /// Handles a validator's verdict. Proposes the no-op if a fast commit is ruled out, and the
    /// owner's proposal once no validator sees a rival.
    pub(super) fn on_validated(&mut self, me: Member, from: Member, verdict: Verdict) -> Step {
        let Role::Recovering(recovery) = &mut self.role else {
            return Step::Nothing;
        };
        if !recovery.validators.contains(from) {
            return Step::Nothing;
        }
        // If exactly e validators are not supporters, a fast quorum would have to include all other
        // members. But the owner of a rival cannot have been a supporter. So if such an owner is
        // not among the validators, there was no fast commit.
        let needs_all_others =
            (recovery.validators - recovery.supporters).len() == fast_path_faults(N);
        if verdict.is_refuted
            || (needs_all_others && !verdict.rivals.is_subset(recovery.validators))
        {
            return self.begin_accept(me, None);
        }
        if verdict.rivals.is_empty() {
            recovery.found_no_rival.insert(from);
        }
        if recovery.found_no_rival == recovery.validators {
            return self.begin_accept(me, self.proposed);
        }
        Step::Nothing
    }

    /// Whether this slot's instance is a rival of `instance`, whose slot is `proposal`. The caller
    /// has checked that it is not among the proposal's dependencies.
    pub(super) fn is_rival(&self, instance: Instance, proposal: &Self) -> bool {
        let deps = match self.phase {
            Phase::Committed => self.deps(),
            Phase::Empty | Phase::PreAccepted | Phase::Accepted | Phase::Decided => {
                self.proposed.as_ref()
            }
        };
        self.access.conflicts_with(proposal.access)
            && deps.is_some_and(|deps| !deps.covers(instance))
    }
}

impl<const N: usize> Recovery<N> {
    /// Counts the promise of `from`, with the vote or the support that it reports.
    fn record_promise(&mut self, from: Member, kind: &Kind<'_, N>, deps: Option<Vector<N>>) {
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
