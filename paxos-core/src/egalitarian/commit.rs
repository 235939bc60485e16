//! The commit protocol of one instance: the fast path, and the slow path of classic Paxos.
//!
//! A coordinator counts its own vote at once. That is safe because its request is sent only when
//! the vote is durable, and every quorum needs a reply to that request.
//!
//! An *instance* is one position in the command sequence of one member, its *owner*. A *slot* holds
//! this member's state for one instance. Each handler returns a `Step`, which tells the node what
//! to store and which members to send the slot's message to.

use clocks::Instant;
use quorum::{Member, MemberSet};

use super::command::Command;
use super::instance::{Ballot, Vector, fast_path_faults, quorum};
use super::pace::Wait;
use super::slot::{Phase, Role, Slot, Step};
use super::wire::Value;

/// All members but `me`.
#[inline]
pub(super) const fn others<const N: usize>(me: Member) -> MemberSet {
    MemberSet::first(N).difference(MemberSet::single(me))
}

impl<C: Command, const N: usize> Slot<C, N> {
    /// Starts the pre-accept phase for this member's own command.
    pub(super) fn propose(&mut self, me: Member, value: Value<'_, C, N>) -> Step {
        let deps = self.record_command(&value);
        self.proposed = Some(*deps);
        self.set_value(Phase::PreAccepted, Some(deps));
        self.role = Role::PreAccepting {
            answered: MemberSet::single(me),
            agreed: MemberSet::single(me),
            union: *deps,
            wait: Wait::Write,
        };
        Step::Store(others::<N>(me))
    }

    /// Handles `PreAccept`. `conflicts` holds, for each owner, the latest instance that this member
    /// knows to conflict with the command. They are added to the proposed dependencies.
    pub(super) fn on_pre_accept(
        &mut self,
        from: MemberSet,
        value: &Value<'_, C, N>,
        conflicts: &mut Vector<N>,
    ) -> Step {
        if self.promised != Ballot::INITIAL || self.phase == Phase::Accepted {
            return Step::Nothing;
        }
        self.role = Role::ReplyingToPreAccept;
        if self.phase == Phase::PreAccepted {
            return Step::Send(from);
        }
        conflicts.join(value.deps);
        self.proposed = Some(*self.record_command(value));
        self.set_value(Phase::PreAccepted, Some(conflicts));
        Step::Store(from)
    }

    /// Handles a reply to `PreAccept`. `amended` has the sender's dependencies if they differ from
    /// the proposal. The fast path does not wait for the `silent` members, which have not been
    /// heard from for a timeout, and only briefly for the others.
    pub(super) fn on_pre_accepted(
        &mut self,
        me: Member,
        from: Member,
        amended: Option<&Vector<N>>,
        silent: MemberSet,
        now: Instant,
    ) -> Step {
        let Role::PreAccepting {
            answered,
            agreed,
            union,
            wait,
        } = &mut self.role
        else {
            return Step::Nothing;
        };
        answered.insert(from);
        match amended {
            Some(deps) => union.join(deps),
            None => _ = agreed.insert(from),
        }
        if agreed.len() >= N - fast_path_faults(N) {
            // A fast quorum agrees. `Decided` becomes `Committed` once it is durable.
            (self.phase, self.role) = (Phase::Decided, Role::Idle);
            return Step::Store(MemberSet::EMPTY);
        }
        if answered.len() < quorum(N) {
            return Step::Nothing;
        }
        // Take the slow path if too many members disagree or are silent to leave a fast quorum.
        if ((*answered | silent) - *agreed).len() > fast_path_faults(N) {
            let deps = *union;
            return self.begin_accept(me, Some(deps));
        }
        wait.on_majority(now);
        Step::Nothing
    }

    /// Starts the accept phase in the promised ballot, for the command with `deps` or for the
    /// no-op.
    pub(super) fn begin_accept(&mut self, me: Member, deps: Option<Vector<N>>) -> Step {
        self.voted = self.promised;
        self.set_value(Phase::Accepted, deps.as_ref());
        let answered = MemberSet::single(me);
        self.role = Role::Accepting { answered };
        Step::Store(others::<N>(me))
    }

    pub(super) fn on_accept(
        &mut self,
        from: MemberSet,
        ballot: Ballot,
        value: Option<Value<'_, C, N>>,
    ) -> Step {
        if ballot < self.promised {
            return Step::Nothing;
        }
        self.role = Role::ReplyingToAccept;
        if self.phase == Phase::Accepted && self.voted == ballot {
            return Step::Send(from);
        }
        (self.promised, self.voted) = (ballot, ballot);
        let deps = value.map(|value| self.record_command(&value));
        self.set_value(Phase::Accepted, deps);
        Step::Store(from)
    }

    /// Handles an `Accepted` reply in the promised ballot, and commits once a majority has replied.
    pub(super) fn on_accepted(&mut self, me: Member, from: Member) -> Step {
        if let Role::Accepting { answered } = &mut self.role
            && answered.insert(from)
            && answered.len() >= quorum(N)
        {
            (self.phase, self.role) = (Phase::Committed, Role::Idle);
            return Step::Commit(others::<N>(me));
        }
        Step::Nothing
    }

    /// Records a commit. It needs no write, because a member that forgets it will learn it again.
    pub(super) fn on_commit(&mut self, value: Option<Value<'_, C, N>>) -> Step {
        let deps = value.map(|value| self.record_command(&value));
        self.set_value(Phase::Committed, deps);
        self.role = Role::Idle;
        Step::Commit(MemberSet::EMPTY)
    }

    /// Retransmits a request that timed out, or falls back to the slow path.
    pub(super) fn retransmit(&mut self, me: Member) -> Step {
        if let Role::PreAccepting {
            answered, union, ..
        } = self.role
            && answered.len() >= quorum(N)
        {
            return self.begin_accept(me, Some(union));
        }
        self.awaited(me).map_or(Step::Nothing, Step::Send)
    }

    /// The members whose replies are missing, if `me` coordinates this instance.
    pub(super) fn awaited(&self, me: Member) -> Option<MemberSet> {
        match self.role {
            Role::PreAccepting { answered, .. } | Role::Accepting { answered } => {
                Some(others::<N>(me) - answered)
            }
            Role::Recovering(recovery) => {
                // Skip the members that have promised, unless they still have to validate.
                let finished = recovery.answered - (recovery.validators - recovery.found_no_rival);
                Some(others::<N>(me) - finished)
            }
            Role::Idle
            | Role::ReplyingToPreAccept
            | Role::ReplyingToAccept
            | Role::ReplyingToRecover
            | Role::ReplyingToValidate => None,
        }
    }
}
