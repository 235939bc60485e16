//! The proposer of a register: takes a request through both phases to its outcome.
//!
//! A *turn* is the caller's chance to choose the next value, after phase 1. An *epoch* is a period
//! of fixed membership, which a *stop* command ends.

use clocks::Instant;
use quorum::{Member, MemberSet, System};

use super::node::{End, Phase, Register, Sent};
use super::turn::{Kind, State};
use crate::synod::{Dropped, Learner, Permit, Preparation, Vote};
use crate::{Ballot, Epoch};

/// Rounds that a repeated attempt skips: more than a busy writer uses during one round trip.
const RETRY_ROUNDS_SKIPPED: u64 = 8;

impl Sent {
    /// Whether `state` was written by this change of `me`.
    fn made<V>(&self, me: Member, state: &State<V>) -> bool {
        state.origin.member() == me && state.origin >= self.since
    }
}

impl<V: Clone + Eq, P: System, A: System> Register<V, P, A> {
    /// The state that phase 1 found, while the caller has a turn.
    pub(super) fn found(&self) -> Option<&State<V>> {
        match &self.phase {
            Phase::Deciding(permit, _) => permit.found(),
            Phase::Idle(_)
            | Phase::Wrote(_)
            | Phase::Waiting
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
        self.become_writing(now, permit.replace(state), End::Applied);
    }

    /// Consumes the turn and leaves the value unchanged.
    pub(super) fn keep(&mut self, now: Instant) {
        let Some((permit, is_chosen)) = self.take_permit() else {
            return;
        };
        // An acceptor may still hold an earlier write of this request. Then the value that was read
        // must be proposed again, so that the write can never resurface.
        let is_clean = self.sent.is_none();
        match permit.found().cloned() {
            Some(state) if is_clean && is_chosen => self.become_idle(End::Kept, Some(state)),
            Some(state) => self.become_writing(now, permit.replace(state), End::Kept),
            None if is_clean => self.become_idle(End::Kept, None),
            None => self.become_idle(End::Unknown, None),
        }
    }

    fn take_permit(&mut self) -> Option<(Permit<State<V>>, bool)> {
        match core::mem::replace(&mut self.phase, Phase::Waiting) {
            Phase::Deciding(permit, is_chosen) => Some((permit, is_chosen)),
            other => {
                self.phase = other;
                None
            }
        }
    }

    /// Ends phase 1 if a quorum has promised. Offers a turn, unless the found state settles the
    /// request.
    pub(super) fn maybe_decide(&mut self, now: Instant) {
        let preparation = match core::mem::replace(&mut self.phase, Phase::Waiting) {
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
        let (end, state) = match (self.sent, state) {
            (Some(sent), Some(state)) if sent.made(self.config.me, &state) => (End::Applied, state),
            // Each change increments the version. So this change may be an ancestor of the found
            // state, but no history is kept to tell. Versions saturate at `u32::MAX`.
            (Some(sent), Some(state))
                if state.version > sent.version || state.version == u32::MAX =>
            {
                (End::Unknown, state)
            }
            // The register was deleted since, and all other members have forgotten it.
            (Some(Sent { version: 0, .. }), None) => return self.become_idle(End::Unknown, None),
            // The epoch has ended, so there is no turn and the change will never happen.
            (Some(_) | None, Some(state)) if state.is_last() => (End::Kept, state),
            (Some(_) | None, _) => {
                self.phase = Phase::Deciding(permit, is_chosen);
                return;
            }
        };
        if is_chosen {
            self.become_idle(end, Some(state));
        } else {
            // The state may not be chosen yet. Get it chosen before reporting it to the caller.
            self.become_writing(now, permit.replace(state), end);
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

    /// Whether phase 1 uses this member's vote. A learner's vote is ignored, because it decides
    /// nothing and the learner may have missed a deletion. With witnesses it is used: the learner
    /// may hold the only copy of a value, and registers are never forgotten.
    pub(super) fn counts(&self, member: Member) -> bool {
        !self.witnesses.is_empty() || self.config.voters().contains(member)
    }

    #[inline]
    pub(super) fn on_accepted(&mut self, now: Instant, from: Member, ballot: Ballot) {
        match &mut self.phase {
            Phase::Writing(learner, _) => {
                learner.handle_accepted(from, ballot);
                self.maybe_end(now);
            }
            // The outcome is settled, but late votes still help to skip phase 1 or to complete a
            // deletion.
            Phase::Wrote(learner) => {
                learner.handle_accepted(from, ballot);
                self.maybe_clear(now);
            }
            Phase::Idle(_) | Phase::Waiting | Phase::Preparing(_) | Phase::Deciding(..) => {}
        }
    }

    /// Handles a refusal: abandons the current attempt and backs off if a higher ballot was
    /// promised.
    pub(super) fn on_refused(&mut self, now: Instant, promised: Ballot) -> Result<(), Dropped> {
        let promised = self.config.step_toward(self.proposer.latest(), promised);
        let promised = promised.ok_or(Dropped::ForeignBallot)?;
        self.proposer.observe(promised);
        let ballot = match &self.phase {
            Phase::Preparing(preparation) => preparation.ballot(),
            Phase::Writing(learner, _) | Phase::Wrote(learner) => learner.vote().ballot,
            Phase::Idle(_) | Phase::Waiting | Phase::Deciding(..) => return Ok(()),
        };
        if ballot < promised {
            match self.phase {
                // The acceptor has moved past this write, or has already forgotten the register.
                Phase::Wrote(_) => self.backoff.stop(),
                _ => self.become_waiting(now),
            }
        }
        Ok(())
    }

    /// Counts the local acceptor's promise or vote once it is durable. No message is involved.
    pub(super) fn on_local_state_stored(&mut self, now: Instant) {
        let (me, sent, counts) = (self.config.me, self.sent, self.counts(self.config.me));
        let Some(stored) = self.acceptor.stored() else {
            return;
        };
        match &mut self.phase {
            Phase::Preparing(preparation) => {
                let ballot = preparation.ballot();
                if stored.promised() == Some(ballot) {
                    // `handle_promise` cannot fail: the local vote is below the ballot, and
                    // contradicts no other vote.
                    let is_known = |vote: &&Vote<State<V>>| {
                        counts || sent.is_some_and(|sent| sent.made(me, &vote.value))
                    };
                    let vote = stored.vote().filter(is_known).cloned();
                    let _ = preparation.handle_promise(self.config.me, ballot, vote);
                    self.maybe_decide(now);
                } else if !preparation.promised().contains(self.config.me) {
                    // A higher ballot preempted this one before it was sent.
                    self.become_waiting(now);
                }
            }
            Phase::Writing(learner, _) | Phase::Wrote(learner) => {
                let (ballot, has_accepted) = (learner.vote().ballot, learner.accepted());
                if stored.vote().is_some_and(|vote| vote.ballot == ballot) {
                    self.on_accepted(now, self.config.me, ballot);
                } else if matches!(self.phase, Phase::Writing(..))
                    && !has_accepted.contains(self.config.me)
                {
                    // The local acceptor accepted a higher proposal before this one was stored. It
                    // gets no retransmissions, so its vote would never come.
                    self.become_waiting(now);
                }
            }
            Phase::Idle(_) | Phase::Waiting | Phase::Deciding(..) => {}
        }
    }

    /// Retries after being preempted.
    ///
    /// A member that writes continuously uses a new round for each write. It would pass the next
    /// round before a request for that round arrived, and starve the others. So the retry skips
    /// some rounds, unless the epoch has used too few for such a writer to exist.
    pub(super) fn retry(&mut self, now: Instant) {
        let latest = self.proposer.latest();
        let busy = latest.filter(|latest| latest.round() > RETRY_ROUNDS_SKIPPED);
        let skip = |latest| {
            (0..RETRY_ROUNDS_SKIPPED).try_fold(latest, |it: Ballot, _| it.next(self.config.me))
        };
        if let Some(skipped) = busy.and_then(skip) {
            self.proposer.observe(skipped);
        }
        self.become_preparing(now);
    }

    pub(super) fn become_preparing(&mut self, now: Instant) {
        self.backoff.stop();
        // Each vote also promised the next ballot, which the proposer has not observed yet.
        if let Some(promised) = self.acceptor.memory().promised() {
            self.proposer.observe(promised);
        }
        let Some(preparation) = self.proposer.prepare() else {
            // No ballot is left in this epoch.
            self.become_idle(End::Unknown, None);
            return;
        };
        self.acceptor.handle_prepare(preparation.ballot());
        self.phase = Phase::Preparing(preparation);
        self.unsent = self.config.others();
        self.backoff.repeat(now, self.config.patience);
    }

    fn become_writing(&mut self, now: Instant, vote: Vote<State<V>>, end: End) {
        let next = vote.ballot.next(self.config.me).unwrap_or(vote.ballot);
        if self.acceptor.memory().promised() > Some(vote.ballot) {
            // The local acceptor has promised another member's higher ballot. This proposal was
            // never sent.
            return self.become_waiting(now);
        }
        if end == End::Applied {
            let State {
                origin, version, ..
            } = vote.value;
            let sent = self.sent.get_or_insert(Sent {
                since: origin,
                version,
            });
            // The first attempt may have built on a state that was never chosen, so keep the lowest
            // version.
            sent.version = sent.version.min(version);
        }
        // Cannot fail: nothing higher is promised, and the ballot is new.
        let _ = self.acceptor.accept(vote.clone(), next);
        self.phase = Phase::Writing(Learner::new(vote), end);
        self.unsent = self.config.others();
        self.backoff.repeat(now, self.config.patience);
    }

    fn maybe_end(&mut self, now: Instant) {
        let learner = match core::mem::replace(&mut self.phase, Phase::Waiting) {
            Phase::Writing(learner, end) if learner.chosen(self.config.rule.write()).is_some() => {
                self.end = Some(end);
                learner
            }
            other => {
                self.phase = other;
                return;
            }
        };
        self.phase = Phase::Wrote(learner);
        self.sent = None;
        self.backoff.succeed();
        if self.latest().is_some_and(State::is_deleted) {
            // Keep retransmitting, because all members must accept a deletion.
            self.backoff.repeat(now, self.config.patience);
            self.maybe_clear(now);
        }
    }

    fn become_idle(&mut self, end: End, state: Option<State<V>>) {
        self.phase = Phase::Idle(state);
        (self.end, self.sent, self.unsent) = (Some(end), None, MemberSet::EMPTY);
        self.backoff.succeed();
    }

    fn become_waiting(&mut self, now: Instant) {
        self.phase = Phase::Waiting;
        self.backoff.back_off(now, self.config.patience);
    }

    /// Checks that a request comes from the owner of its ballot. Returns `false` if the ballot is
    /// still too far ahead, in which case the owner will retransmit.
    pub(super) fn check_owner(&mut self, from: Member, ballot: Ballot) -> Result<bool, Dropped> {
        let reached = self.config.step_toward(self.proposer.latest(), ballot);
        let reached = reached.filter(|_| ballot.member() == from);
        let reached = reached.ok_or(Dropped::ForeignBallot)?;
        self.proposer.observe(reached);
        Ok(reached == ballot)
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
                Phase::Wrote(learner) => Phase::Wrote(learner.clone()),
                Phase::Waiting => Phase::Waiting,
                Phase::Preparing(preparation) => Phase::Preparing(preparation.fork()),
                Phase::Deciding(permit, is_chosen) => Phase::Deciding(permit.fork(), *is_chosen),
                Phase::Writing(learner, end) => Phase::Writing(learner.clone(), *end),
            },
            sent: self.sent,
            end: self.end,
            unsent: self.unsent,
            backoff: self.backoff.clone(),
            witnesses: self.witnesses,
        }
    }
}
