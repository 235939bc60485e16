//! From a request to its outcome.

use clocks::Instant;
use quorum::{Member, MemberSet, System};

use super::node::{End, Phase, Register, Sent};
use super::turn::{Kind, State};
use crate::synod::{Dropped, Learner, Permit, Preparation, Vote};
use crate::{Ballot, Epoch};

/// Rounds that a repeated attempt skips: more than a busy writer uses during one round trip.
const HEAD_START: u64 = 8;

impl Sent {
    /// Whether a state was made by this change of `me`.
    fn made<V>(&self, me: Member, state: &State<V>) -> bool {
        state.origin.member() == me && state.origin >= self.since
    }
}

impl<V: Clone + Eq, P: System, A: System> Register<V, P, A> {
    /// What the caller decides about.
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

    /// Uses up the turn for a new value.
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

    /// Uses up the turn and leaves the value as it is.
    pub(super) fn keep(&mut self, now: Instant) {
        let Some((permit, is_chosen)) = self.take_permit() else {
            return;
        };
        // An earlier write of this request may still lie with somebody: then what is read has to be proposed once more, so that
        // the write can never come back.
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

    /// A quorum has promised: is it the caller's turn, or has the change happened already?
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
        self.pace.stop();
        let state = permit.found().cloned();
        let (end, state) = match (self.sent, state) {
            (Some(sent), Some(state)) if sent.made(self.config.me, &state) => (End::Applied, state),
            // Each change makes the version one larger. If this one is among those that led here, it is not the latest, and
            // nobody remembers the others. Versions end, and are the same from then on.
            (Some(sent), Some(state))
                if state.version > sent.version || state.version == u32::MAX =>
            {
                (End::Unknown, state)
            }
            // The register was deleted since, and everybody else has forgotten it.
            (Some(Sent { version: 0, .. }), None) => return self.become_idle(End::Unknown, None),
            // Nobody has a turn after the end, and what was wanted here will never be.
            (Some(_) | None, Some(state)) if state.is_last() => (End::Kept, state),
            (Some(_) | None, _) => {
                self.phase = Phase::Deciding(permit, is_chosen);
                return;
            }
        };
        if is_chosen {
            self.become_idle(end, Some(state));
        } else {
            // What nobody is known to have chosen may never be: the caller must not be told of it before.
            self.become_writing(now, permit.replace(state), end);
        }
    }

    /// Whether the promises so far can all have missed the value that the epoch began with. Only
    /// voters that keep values are sure to enter with it, and witnesses alone can be a quorum.
    fn may_miss_first_value(&self, preparation: &Preparation<State<V>>) -> bool {
        let keepers = || self.config.voters().difference(self.witnesses);
        self.config.epoch > Epoch::FIRST
            && !preparation.has_found()
            && preparation.promised().intersection(keepers()).is_empty()
    }

    /// Whether what this member has accepted says anything of the value. That of a learner decides nothing, and it may have missed
    /// that the register was deleted. With witnesses it can be the only one that knows a value, and nothing is forgotten.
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
            // Too late for the outcome, but not for the next turn, nor for the end of a deletion.
            Phase::Wrote(learner) => {
                learner.handle_accepted(from, ballot);
                self.maybe_clear(now);
            }
            Phase::Idle(_) | Phase::Waiting | Phase::Preparing(_) | Phase::Deciding(..) => {}
        }
    }

    /// Somebody has promised a later attempt: this one gives way for a while.
    pub(super) fn on_refused(&mut self, now: Instant, promised: Ballot) -> Result<(), Dropped> {
        let promised = self.config.reach(self.proposer.latest(), promised);
        let promised = promised.ok_or(Dropped::ForeignBallot)?;
        self.proposer.observe(promised);
        let ballot = match &self.phase {
            Phase::Preparing(preparation) => preparation.ballot(),
            Phase::Writing(learner, _) | Phase::Wrote(learner) => learner.vote().ballot,
            Phase::Idle(_) | Phase::Waiting | Phase::Deciding(..) => return Ok(()),
        };
        if ballot < promised {
            match self.phase {
                // Somebody has gone on from there, or has forgotten the register already.
                Phase::Wrote(_) => self.pace.stop(),
                _ => self.become_waiting(now),
            }
        }
        Ok(())
    }

    /// The acceptor in this member answers without a message, but not before its answer is stored.
    pub(super) fn hear_myself(&mut self, now: Instant) {
        let (me, sent, counts) = (self.config.me, self.sent, self.counts(self.config.me));
        let Some(stored) = self.acceptor.stored() else {
            return;
        };
        match &mut self.phase {
            Phase::Preparing(preparation) => {
                let ballot = preparation.ballot();
                if stored.promised() == Some(ballot) {
                    // What it has accepted is older than the ballot, and its own vote contradicts nobody's.
                    let is_known = |vote: &&Vote<State<V>>| {
                        counts || sent.is_some_and(|sent| sent.made(me, &vote.value))
                    };
                    let vote = stored.vote().filter(is_known).cloned();
                    let _ = preparation.handle_promise(self.config.me, ballot, vote);
                    self.maybe_decide(now);
                } else if !preparation.promised().contains(self.config.me) {
                    // Another attempt came in between, before anybody heard of this one.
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
                    // It has accepted a later one before this one was stored, and nobody would ever ask it again.
                    self.become_waiting(now);
                }
            }
            Phase::Idle(_) | Phase::Waiting | Phase::Deciding(..) => {}
        }
    }

    /// Tries again after another member was in the way.
    ///
    /// A member that writes without a pause uses a new round for each write. It would have passed the
    /// next round before a request for it arrived, and keep the register for ever. So the attempt
    /// skips some rounds, unless the epoch has seen too few for such a writer.
    pub(super) fn retry(&mut self, now: Instant) {
        let latest = self.proposer.latest();
        let busy = latest.filter(|latest| latest.round() > HEAD_START);
        let skip =
            |latest| (0..HEAD_START).try_fold(latest, |it: Ballot, _| it.next(self.config.me));
        if let Some(skipped) = busy.and_then(skip) {
            self.proposer.observe(skipped);
        }
        self.become_preparing(now);
    }

    pub(super) fn become_preparing(&mut self, now: Instant) {
        self.pace.stop();
        // With each vote this member has promised a ballot that it was not asked for.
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
        self.pace.repeat(now, self.config.patience);
    }

    fn become_writing(&mut self, now: Instant, vote: Vote<State<V>>, end: End) {
        let next = vote.ballot.next(self.config.me).unwrap_or(vote.ballot);
        if self.acceptor.memory().promised() > Some(vote.ballot) {
            // Somebody else is at it, and has the word of this member. Nobody has heard of this vote.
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
            // What the first attempt was built on need not have been chosen.
            sent.version = sent.version.min(version);
        }
        // It has promised nothing later, and the ballot is new.
        let _ = self.acceptor.accept(vote.clone(), next);
        self.phase = Phase::Writing(Learner::new(vote), end);
        self.unsent = self.config.others();
        self.pace.repeat(now, self.config.patience);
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
        self.pace.succeed();
        if self.latest().is_some_and(State::is_deleted) {
            // For those who have not accepted it yet.
            self.pace.repeat(now, self.config.patience);
            self.maybe_clear(now);
        }
    }

    fn become_idle(&mut self, end: End, state: Option<State<V>>) {
        self.phase = Phase::Idle(state);
        (self.end, self.sent, self.unsent) = (Some(end), None, MemberSet::EMPTY);
        self.pace.succeed();
    }

    fn become_waiting(&mut self, now: Instant) {
        self.phase = Phase::Waiting;
        self.pace.defeat(now, self.config.patience);
    }

    /// Requests come from the owner of their ballot. Says whether this member can take part in it: if it is too far ahead, the
    /// owner will ask again.
    pub(super) fn check_owner(&mut self, from: Member, ballot: Ballot) -> Result<bool, Dropped> {
        let reached = self.config.reach(self.proposer.latest(), ballot);
        let reached = reached.filter(|_| ballot.member() == from);
        let reached = reached.ok_or(Dropped::ForeignBallot)?;
        self.proposer.observe(reached);
        Ok(reached == ballot)
    }
}

/// To fork a world: a copy is another member in another history, and must never talk to those of this one.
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
            pace: self.pace.clone(),
            witnesses: self.witnesses,
        }
    }
}
