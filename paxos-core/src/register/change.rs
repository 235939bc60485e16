//! The proposer of a register: takes a request through both phases to its outcome.
//!
//! A *turn* is the caller's chance to choose the next value, after phase 1. A `Permit` is the right
//! to propose one value in one ballot. A state's `origin` is the ballot in which it was first
//! proposed. An *epoch* is a period of fixed membership, which a *stop* ends. A *witness* is a
//! voter that stores no values, unlike a *full* voter.
//!
//! `config.patience` is the timeout. `rule.read()` and `rule.write()` are the quorums of phases 1
//! and 2.

use clocks::Instant;
use quorum::{Member, MemberSet, System};

use super::node::{OutcomeKind, OwnWrite, Phase, Register};
use super::turn::{Kind, State};
use crate::synod::{Dropped, Learner, Permit, Preparation, Vote};
use crate::{Ballot, Epoch};

/// Rounds that a repeated attempt skips: more than a busy writer uses during one round trip.
const RETRY_ROUNDS_SKIPPED: u64 = 8;

impl OwnWrite {
    /// Whether `state` is the result of this write by `me`.
    fn produced<V>(&self, me: Member, state: &State<V>) -> bool {
        state.origin.member() == me && state.origin >= self.first_ballot
    }
}

impl<V: Clone + Eq, P: System, A: System> Register<V, P, A> {
    /// The state that phase 1 found, while the caller has a turn.
    pub(super) fn found(&self) -> Option<&State<V>> {
        match &self.phase {
            Phase::Deciding(permit, _) => permit.found(),
            Phase::Idle(_)
            | Phase::Written(_)
            | Phase::BackingOff
            | Phase::Preparing(_)
            | Phase::Writing(..) => None,
        }
    }

    /// Consumes the turn and proposes a new value.
    pub(super) fn write(&mut self, now: Instant, value: V, kind: Kind) {
        let Some((permit, _)) = self.take_permit() else {
            return;
        };
        let origin = permit.ballot();
        let version = permit
            .found()
            .map_or(1, |state| state.version.saturating_add(1));
        let state = State {
            origin,
            version,
            kind,
            value,
        };
        self.become_writing(now, permit.replace(state), OutcomeKind::Applied);
    }

    /// Consumes the turn and leaves the value unchanged.
    pub(super) fn keep(&mut self, now: Instant) {
        let Some((permit, is_chosen)) = self.take_permit() else {
            return;
        };
        // An acceptor may still hold a write from an earlier attempt of this request. Then the
        // value that was read must be proposed again, so that the earlier write can never be
        // chosen.
        let never_wrote = self.own_write.is_none();
        match permit.found().cloned() {
            Some(state) if never_wrote && is_chosen => {
                self.become_idle(OutcomeKind::Kept, Some(state))
            }
            Some(state) => self.become_writing(now, permit.replace(state), OutcomeKind::Kept),
            None if never_wrote => self.become_idle(OutcomeKind::Kept, None),
            None => self.become_idle(OutcomeKind::Unknown, None),
        }
    }

    /// Ends the turn. Returns its permit, and whether the state found in phase 1 is known to be
    /// chosen.
    fn take_permit(&mut self) -> Option<(Permit<State<V>>, bool)> {
        match core::mem::replace(&mut self.phase, Phase::BackingOff) {
            Phase::Deciding(permit, is_chosen) => Some((permit, is_chosen)),
            other => {
                self.phase = other;
                None
            }
        }
    }

    /// Ends phase 1 if a quorum has promised. Offers a turn, unless the found state settles the
    /// request.
    pub(super) fn maybe_offer_turn(&mut self, now: Instant) {
        let preparation = match core::mem::replace(&mut self.phase, Phase::BackingOff) {
            Phase::Preparing(preparation) => preparation,
            other => {
                self.phase = other;
                return;
            }
        };
        if self.may_miss_first_value(&preparation) {
            self.phase = Phase::Preparing(preparation);
            return;
        }
        let is_chosen = preparation.chosen(self.config.rule.write()).is_some();
        let permit = match preparation.permit(self.config.rule.read()) {
            Ok(permit) => permit,
            Err(preparation) => {
                self.phase = Phase::Preparing(preparation);
                return;
            }
        };
        self.backoff.stop();
        let state = permit.found().cloned();
        let (outcome, state) = match (self.own_write, state) {
            (Some(own_write), Some(state)) if own_write.produced(self.config.me, &state) => {
                (OutcomeKind::Applied, state)
            }
            // Each change increments the version. The found version is higher, so it may have been
            // built on this request's write, but no history is kept to tell. The same goes for a
            // version that has saturated at `u32::MAX`.
            (Some(own_write), Some(state))
                if state.version > own_write.version || state.version == u32::MAX =>
            {
                (OutcomeKind::Unknown, state)
            }
            // `note_deleted` set the version to 0: the register was deleted after this request's
            // write, and the other members have removed it from storage.
            (Some(OwnWrite { version: 0, .. }), None) => {
                return self.become_idle(OutcomeKind::Unknown, None);
            }
            // The epoch has ended, so there is no turn and the change will never happen.
            (Some(_) | None, Some(state)) if state.is_stop() => (OutcomeKind::Kept, state),
            (Some(_) | None, _) => {
                self.phase = Phase::Deciding(permit, is_chosen);
                return;
            }
        };
        if is_chosen {
            self.become_idle(outcome, Some(state));
        } else {
            // The state may not be chosen yet. Get it chosen before reporting it to the caller.
            self.become_writing(now, permit.replace(state), outcome);
        }
    }

    /// Whether all promises so far may have missed the value with which the epoch began. Only full
    /// voters are sure to enter with it, and witnesses alone can be a phase 1 quorum.
    fn may_miss_first_value(&self, preparation: &Preparation<State<V>>) -> bool {
        let full_voters = || self.config.voters().difference(self.witnesses);
        self.config.epoch > Epoch::FIRST
            && !preparation.has_found()
            && preparation
                .promised()
                .intersection(full_voters())
                .is_empty()
    }

    /// Whether phase 1 uses the vote that `member` reports.
    ///
    /// A non-voting learner's vote is normally ignored: it decides nothing, and the learner may
    /// have missed a deletion. In a group with witnesses it is used, because the learner may hold
    /// the only copy of a value, and deleted registers are never removed from storage.
    pub(super) fn uses_vote_of(&self, member: Member) -> bool {
        !self.witnesses.is_empty() || self.config.voters().contains(member)
    }

    #[inline]
    pub(super) fn on_accepted(&mut self, now: Instant, from: Member, ballot: Ballot) {
        match &mut self.phase {
            Phase::Writing(learner, _) => {
                learner.handle_accepted(from, ballot);
                self.maybe_finish_write(now);
            }
            // The outcome is settled, but late votes still help to skip phase 1 or to complete a
            // deletion.
            Phase::Written(learner) => {
                learner.handle_accepted(from, ballot);
                self.maybe_propose_gone(now);
            }
            Phase::Idle(_) | Phase::BackingOff | Phase::Preparing(_) | Phase::Deciding(..) => {}
        }
    }

    /// Handles a refusal: abandons the current attempt and backs off if a higher ballot was
    /// promised.
    pub(super) fn on_refused(&mut self, now: Instant, promised: Ballot) -> Result<(), Dropped> {
        let promised = self.config.cap_jump(self.proposer.latest(), promised);
        let promised = promised.ok_or(Dropped::ForeignBallot)?;
        self.proposer.observe(promised);
        let ballot = match &self.phase {
            Phase::Preparing(preparation) => preparation.ballot(),
            Phase::Writing(learner, _) | Phase::Written(learner) => learner.vote().ballot,
            Phase::Idle(_) | Phase::BackingOff | Phase::Deciding(..) => return Ok(()),
        };
        if ballot < promised {
            match self.phase {
                // The acceptor has moved past this write, or has already forgotten the register.
                Phase::Written(_) => self.backoff.stop(),
                _ => self.become_backing_off(now),
            }
        }
        Ok(())
    }

    /// Counts the local acceptor's promise or vote once it is durable. No message is involved.
    pub(super) fn on_local_state_stored(&mut self, now: Instant) {
        let (me, own_write, uses_own_vote) = (
            self.config.me,
            self.own_write,
            self.uses_vote_of(self.config.me),
        );
        let Some(stored) = self.acceptor.stored() else {
            return;
        };
        match &mut self.phase {
            Phase::Preparing(preparation) => {
                let ballot = preparation.ballot();
                if stored.promised() == Some(ballot) {
                    // `handle_promise` cannot fail: the local vote is below the ballot, and
                    // contradicts no other vote.
                    let is_usable = |vote: &&Vote<State<V>>| {
                        uses_own_vote
                            || own_write
                                .is_some_and(|own_write| own_write.produced(me, &vote.value))
                    };
                    let vote = stored.vote().filter(is_usable).cloned();
                    let _ = preparation.handle_promise(self.config.me, ballot, vote);
                    self.maybe_offer_turn(now);
                } else if !preparation.promised().contains(self.config.me) {
                    // A higher ballot preempted this one before it was sent.
                    self.become_backing_off(now);
                }
            }
            Phase::Writing(learner, _) | Phase::Written(learner) => {
                let (ballot, accepted_by) = (learner.vote().ballot, learner.accepted());
                if stored.vote().is_some_and(|vote| vote.ballot == ballot) {
                    self.on_accepted(now, self.config.me, ballot);
                } else if matches!(self.phase, Phase::Writing(..))
                    && !accepted_by.contains(self.config.me)
                {
                    // The local acceptor accepted a higher proposal before this one was stored.
                    // Requests are never retransmitted to the local acceptor, so its vote would
                    // never come.
                    self.become_backing_off(now);
                }
            }
            Phase::Idle(_) | Phase::BackingOff | Phase::Deciding(..) => {}
        }
    }

    /// Retries after being preempted.
    ///
    /// A member that writes continuously uses a new round for each write. By the time a retry in
    /// the next round arrived, that member would be past it, so the others would starve. The retry
    /// therefore skips some rounds, unless so few have been used in this epoch that there can be no
    /// such writer.
    pub(super) fn retry(&mut self, now: Instant) {
        let latest = self.proposer.latest();
        let skip_from = latest.filter(|latest| latest.round() > RETRY_ROUNDS_SKIPPED);
        let skip = |latest| {
            (0..RETRY_ROUNDS_SKIPPED)
                .try_fold(latest, |ballot: Ballot, _| ballot.next(self.config.me))
        };
        if let Some(skipped) = skip_from.and_then(skip) {
            self.proposer.observe(skipped);
        }
        self.become_preparing(now);
    }

    pub(super) fn become_preparing(&mut self, now: Instant) {
        self.backoff.stop();
        // Accepting a write also promises its owner's next ballot, which the proposer has not
        // observed yet.
        if let Some(promised) = self.acceptor.memory().promised() {
            self.proposer.observe(promised);
        }
        let Some(preparation) = self.proposer.prepare() else {
            // No ballot is left in this epoch.
            self.become_idle(OutcomeKind::Unknown, None);
            return;
        };
        self.acceptor.handle_prepare(preparation.ballot());
        self.phase = Phase::Preparing(preparation);
        self.unsent = self.config.others();
        self.backoff.schedule_retransmit(now, self.config.patience);
    }

    fn become_writing(&mut self, now: Instant, vote: Vote<State<V>>, outcome: OutcomeKind) {
        let next = vote.ballot.next(self.config.me).unwrap_or(vote.ballot);
        if self.acceptor.memory().promised() > Some(vote.ballot) {
            // The local acceptor has promised another member's higher ballot. This proposal was
            // never sent.
            return self.become_backing_off(now);
        }
        if outcome == OutcomeKind::Applied {
            let State {
                origin, version, ..
            } = vote.value;
            let own_write = self.own_write.get_or_insert(OwnWrite {
                first_ballot: origin,
                version,
            });
            // The first attempt may have built on a state that was never chosen, so keep the lowest
            // version.
            own_write.version = own_write.version.min(version);
        }
        // Cannot fail: nothing higher is promised, and the ballot is new.
        let _ = self.acceptor.accept(vote.clone(), next);
        self.phase = Phase::Writing(Learner::new(vote), outcome);
        self.unsent = self.config.others();
        self.backoff.schedule_retransmit(now, self.config.patience);
    }

    /// Settles the outcome once a phase 2 quorum has accepted the write.
    fn maybe_finish_write(&mut self, now: Instant) {
        let learner = match core::mem::replace(&mut self.phase, Phase::BackingOff) {
            Phase::Writing(learner, outcome)
                if learner.chosen(self.config.rule.write()).is_some() =>
            {
                self.outcome = Some(outcome);
                learner
            }
            other => {
                self.phase = other;
                return;
            }
        };
        self.phase = Phase::Written(learner);
        self.own_write = None;
        self.backoff.reset();
        if self.last_state().is_some_and(State::is_deleted) {
            // Keep retransmitting, because all members must accept a deletion.
            self.backoff.schedule_retransmit(now, self.config.patience);
            self.maybe_propose_gone(now);
        }
    }

    fn become_idle(&mut self, outcome: OutcomeKind, state: Option<State<V>>) {
        self.phase = Phase::Idle(state);
        (self.outcome, self.own_write, self.unsent) = (Some(outcome), None, MemberSet::EMPTY);
        self.backoff.reset();
    }

    fn become_backing_off(&mut self, now: Instant) {
        self.phase = Phase::BackingOff;
        self.backoff.back_off(now, self.config.patience);
    }

    /// Checks that a request comes from the owner of its ballot. One message may raise the highest
    /// known ballot only by a bounded step. Returns `false` if `ballot` is further ahead than that;
    /// the owner will retransmit.
    pub(super) fn check_owner(&mut self, from: Member, ballot: Ballot) -> Result<bool, Dropped> {
        let capped = self.config.cap_jump(self.proposer.latest(), ballot);
        let capped = capped.filter(|_| ballot.member() == from);
        let capped = capped.ok_or(Dropped::ForeignBallot)?;
        self.proposer.observe(capped);
        Ok(capped == ballot)
    }
}

/// For forking a simulation. A clone reuses the original's ballots, so the two must never talk to
/// the same group.
impl<V: Clone + Eq, P: Clone, A: Clone> Clone for Register<V, P, A> {
    fn clone(&self) -> Self {
        Self {
            config: self.config.clone(),
            acceptor: self.acceptor.clone(),
            proposer: self.proposer.fork(),
            phase: match &self.phase {
                Phase::Idle(state) => Phase::Idle(state.clone()),
                Phase::Written(learner) => Phase::Written(learner.clone()),
                Phase::BackingOff => Phase::BackingOff,
                Phase::Preparing(preparation) => Phase::Preparing(preparation.fork()),
                Phase::Deciding(permit, is_chosen) => Phase::Deciding(permit.fork(), *is_chosen),
                Phase::Writing(learner, outcome) => Phase::Writing(learner.clone(), *outcome),
            },
            own_write: self.own_write,
            outcome: self.outcome,
            unsent: self.unsent,
            backoff: self.backoff.clone(),
            witnesses: self.witnesses,
        }
    }
}
