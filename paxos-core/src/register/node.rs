//! The CASPaxos node, which is both proposer and acceptor.
//!
//! A *turn* is the caller's chance to choose the next value, after phase 1. An *epoch* is a period
//! of fixed membership, which a *stop* ends. `Memory` is an acceptor's stable storage, and a
//! `Permit` is the right to propose one value in one ballot. `config.patience` is the timeout, and
//! `rule.read()` gives the phase 1 quorums.

use clocks::Instant;
use quorum::{Member, MemberSet, System};

use super::turn::{State, Turn};
use crate::Ballot;
use crate::config::{Backoff, Config};
use crate::durable::{ForeignTicket, Ticket, Write};
use crate::synod::{
    Acceptor, Dropped, Learner, Memory, Message, Permit, Preparation, Proposer, Transmit, Vote,
    WitnessError, check_witnesses,
};

/// The result of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Outcome<'a, V> {
    /// The write or deletion is chosen, and visible to all later requests.
    Applied(&'a State<V>),
    /// The value is unchanged, or `None` if there is none. Later requests see this value or a newer
    /// one.
    Kept(Option<&'a State<V>>),
    /// The write took effect at most once, but another member has changed the value since, which
    /// hides whether it did.
    ///
    /// This is the current value, or `None` if it was deleted. If that value stopped the epoch, the
    /// next request reports that.
    Unknown(Option<&'a State<V>>),
    /// The epoch has ended with this state, which the next epoch may already have changed. Unless
    /// the request was this stop, it has not taken effect and never will.
    Stopped(&'a State<V>),
}

/// A request is in progress, or its outcome has not been polled. The node's state is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Busy;

/// How a change ended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum OutcomeKind {
    Applied,
    Kept,
    Unknown,
}

#[derive(PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Phase<V> {
    /// No request is in progress. Holds the state of the last outcome.
    Idle(Option<State<V>>),
    /// Idle after a write. The members that accepted it have promised the next ballot.
    Written(Learner<State<V>>),
    /// Backing off before a retry.
    BackingOff,
    Preparing(Preparation<State<V>>),
    /// The caller has a turn. The flag says whether the found state is known to be chosen.
    Deciding(Permit<State<V>>, bool),
    /// Phase 2, with the outcome to report once the state is chosen.
    Writing(Learner<State<V>>, OutcomeKind),
}

/// A write of the current request that an acceptor may have accepted.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct OwnWrite {
    /// The ballot in which it was first proposed.
    pub(super) first_ballot: Ballot,
    /// Its version, or the lowest one if it was proposed several times.
    pub(super) version: u32,
}

/// One node of a CASPaxos register: a value that several processes share.
///
/// ```text
/// request ──▶ poll_turn ──▶ Turn::write or keep ──▶ poll_outcome
///                 ▲                  │
///                 └── preempted by another member
/// ```
///
/// - *Inputs*: [`handle_message`](Self::handle_message), [`handle_timeout`](Self::handle_timeout),
///   [`handle_persisted`](Self::handle_persisted),
///   [`handle_persist_failed`](Self::handle_persist_failed),
///   [`handle_persist_abandoned`](Self::handle_persist_abandoned).
/// - *Requests*: [`request`](Self::request).
/// - *Outputs, returned once*: [`poll_transmit`](Self::poll_transmit),
///   [`poll_outcome`](Self::poll_outcome).
/// - *Outputs, repeated until handled*: [`poll_turn`](Self::poll_turn),
///   [`poll_persist`](Self::poll_persist), [`poll_timeout`](Self::poll_timeout).
/// - *Queries*: [`resting`](Self::resting).
///
/// ```
/// use paxos_core::register::{Outcome, Register};
/// use paxos_core::synod::Memory;
///
/// # use clocks::{Duration, Instant};
/// # use paxos_core::{Config, Epoch};
/// # use quorum::{Member, MemberSet, systems::Sizes};
/// # let rule = Sizes { read: 1, write: 1 }.among(MemberSet::first(1))?;
/// # let (learners, timeout) = (MemberSet::EMPTY, Duration::from_millis(50));
/// # let config = Config::new(Member::FIRST, Epoch::FIRST, rule, learners, timeout)?;
/// # let now = Instant::ZERO;
/// // A group of one, and a lock that is taken if it is free.
/// let mut node = Register::restore(config, Memory::BLANK, 42);
/// node.request(now)?;
/// loop {
///     if let Some(turn) = node.poll_turn(now) {
///         match turn.current() {
///             None => turn.write("mine"),
///             Some(_) => turn.keep(),
///         }
///     }
///     if let Some(outcome) = node.poll_outcome() {
///         core::assert_matches!(outcome, Outcome::Applied(state) if *state.value() == "mine");
///         break;
///     }
///     if let Some(write) = node.poll_persist() {
///         // Store write.fact() here.
///         let ticket = write.into_ticket();
///         node.handle_persisted(now, &ticket)?;
///     }
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "CASPaxos")]
#[derive(PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Register<V, P, A> {
    pub(super) config: Config<P, A>,
    pub(super) acceptor: Acceptor<State<V>>,
    pub(super) proposer: Proposer,
    pub(super) phase: Phase<V>,
    pub(super) own_write: Option<OwnWrite>,
    /// The outcome of the request, until it is polled.
    pub(super) outcome: Option<OutcomeKind>,
    /// The members that are still to be sent this phase's request.
    pub(super) unsent: MemberSet,
    pub(super) backoff: Backoff,
    pub(super) witnesses: MemberSet,
}

impl<V: Clone + Eq, P: System, A: System> Register<V, P, A> {
    /// Restores a member from storage. Pass [`Memory::BLANK`] only if it has never taken part.
    ///
    /// If the register existed in the previous epoch, every voter except witnesses must start from
    /// [`Memory::enter`], even a new one. Only a learner may start empty there.
    ///
    /// `seed` must differ between members and at every start.
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "32 bits of the seed are enough"
    )]
    pub fn restore(config: Config<P, A>, memory: Memory<State<V>>, seed: u64) -> Self {
        let config = config.with_min_timeout();
        Self {
            proposer: Proposer::new(
                config.epoch,
                config.me,
                config.if_current_epoch(memory.promised()),
            ),
            acceptor: Acceptor::restore(memory, seed as u32),
            phase: Phase::Idle(None),
            own_write: None,
            outcome: None,
            unsent: MemberSet::EMPTY,
            backoff: Backoff::new(seed),
            witnesses: MemberSet::EMPTY,
            config,
        }
    }

    /// Declares which members are [witnesses](crate::synod::Witness): voters that store no values.
    /// All members must use the same set.
    ///
    /// A witness cannot tell a deletion from a value, so a group with witnesses never removes a
    /// deleted register from storage. See
    /// [`Witness`](crate::synod::Witness#choosing-the-quorum-system) for suitable quorum systems.
    ///
    /// # Errors
    ///
    /// [`WitnessError`] if the set does not fit the configuration.
    pub fn with_witnesses(mut self, witnesses: MemberSet) -> Result<Self, WitnessError> {
        self.witnesses = check_witnesses(&self.config, witnesses)?;
        Ok(self)
    }

    /// Requests a [`Turn`], to read or change the value.
    ///
    /// # Errors
    ///
    /// [`Busy`] until the outcome of the previous request has been polled.
    pub fn request(&mut self, now: Instant) -> Result<(), Busy> {
        if self.outcome.is_some() {
            return Err(Busy);
        }
        if self.last_state().is_some_and(State::is_stop) {
            // Answer locally, because the other members may have left the epoch.
            self.outcome = Some(OutcomeKind::Kept);
            return Ok(());
        }
        let next_permit = match &self.phase {
            Phase::Idle(_) => None,
            Phase::Written(learner) => learner.next_permit(self.config.me, self.config.rule.read()),
            Phase::BackingOff | Phase::Preparing(_) | Phase::Deciding(..) | Phase::Writing(..) => {
                return Err(Busy);
            }
        };
        match next_permit {
            // Skip phase 1, unless the local acceptor has promised a higher ballot since.
            Some(permit) if self.acceptor.memory().promised() == Some(permit.ballot()) => {
                self.proposer.observe(permit.ballot());
                self.phase = Phase::Deciding(permit, false);
            }
            Some(_) | None => self.become_preparing(now),
        }
        Ok(())
    }

    /// The caller's turn to decide on the value, once phase 1 is complete. If another member
    /// preempts the change, a new turn is offered, and the caller must decide again from its value.
    #[inline]
    pub fn poll_turn(&mut self, now: Instant) -> Option<Turn<'_, V, P, A>> {
        matches!(self.phase, Phase::Deciding(..)).then_some(Turn {
            register: self,
            now,
        })
    }

    /// The outcome of the request, returned once.
    #[inline]
    pub fn poll_outcome(&mut self) -> Option<Outcome<'_, V>> {
        let outcome = self.outcome.take()?;
        let state = self.last_state();
        let value = state.filter(|state| !state.is_deleted());
        Some(match (outcome, state) {
            (OutcomeKind::Applied | OutcomeKind::Kept, Some(state)) if state.is_stop() => {
                Outcome::Stopped(state)
            }
            (OutcomeKind::Applied, Some(state)) => Outcome::Applied(state),
            (OutcomeKind::Kept, _) => Outcome::Kept(value),
            (OutcomeKind::Applied, None) | (OutcomeKind::Unknown, _) => Outcome::Unknown(value),
        })
    }

    /// The state of the last outcome, while no request is in progress.
    pub(super) fn last_state(&self) -> Option<&State<V>> {
        match &self.phase {
            Phase::Idle(state) => state.as_ref(),
            Phase::Written(learner) => Some(&learner.vote().value),
            Phase::BackingOff | Phase::Preparing(_) | Phase::Deciding(..) | Phase::Writing(..) => {
                None
            }
        }
    }

    /// The stored state of an idle register, which is all that must be kept of it. You may then
    /// drop this node, and [`restore`](Self::restore) it from that state when a request or a
    /// message arrives. Its next change takes two round trips.
    ///
    /// Returns `None` while anything is pending: a request or its outcome, a reply, a write, or a
    /// deletion that some member has not accepted.
    #[doc(alias = "idle")]
    #[must_use]
    pub fn resting(&self) -> Option<&Memory<State<V>>> {
        let is_idle = matches!(self.phase, Phase::Idle(_) | Phase::Written(_))
            && self.outcome.is_none()
            && self.backoff.timer().is_none()
            && self.acceptor.has_no_pending_reply();
        self.acceptor.stored().filter(|_| is_idle)
    }

    /// Handles a received message. A late or duplicate one is harmless and returns `Ok`.
    ///
    /// # Errors
    ///
    /// [`Dropped`] if the sender or the contents of the message are invalid.
    pub fn handle_message(
        &mut self,
        now: Instant,
        from: Member,
        message: Message<State<V>>,
    ) -> Result<(), Dropped> {
        let ballot = match &message {
            Message::Prepare { ballot }
            | Message::Promise { ballot, .. }
            | Message::PromiseUnseen { ballot, .. }
            | Message::Accept(Vote { ballot, .. })
            | Message::Accepted { ballot }
            | Message::Refused { promised: ballot } => *ballot,
            // A register has no final value, so a correct member never sends this.
            Message::Chosen { .. } => return Err(Dropped::Contradiction),
            // This is phase 2a without the value, meant for a witness, which this member is not.
            Message::AcceptUnseen { .. } => return Err(Dropped::Stranger),
        };
        if ballot.epoch() > self.config.epoch {
            // Checked before membership, because the sender may be new in that epoch.
            return Err(Dropped::LaterEpoch);
        }
        if ballot.epoch() < self.config.epoch {
            let is_request = matches!(message, Message::Prepare { .. } | Message::Accept(_));
            if is_request && from != self.config.me {
                // Refuse even a non-member, so that removed members learn of the later epoch.
                self.acceptor.refuse(from);
            }
            return Ok(());
        }
        if !self.config.others().contains(from) {
            return Err(Dropped::Stranger);
        }
        match message {
            Message::Prepare { ballot } => {
                if self.check_owner(from, ballot)? {
                    self.acceptor.handle_prepare(ballot);
                }
            }
            Message::Accept(vote) => {
                if !self.check_owner(from, vote.ballot)? {
                    return Ok(());
                }
                let next = vote.ballot.next(from).unwrap_or(vote.ballot);
                let deleted_version = vote.value.is_deleted().then_some(vote.value.version);
                self.acceptor.accept(vote, next)?;
                self.note_deleted(deleted_version);
            }
            Message::Promise { ballot, vote } => {
                let vote = vote.filter(|_| self.uses_vote_of(from));
                if let Phase::Preparing(preparation) = &mut self.phase {
                    preparation.handle_promise(from, ballot, vote)?;
                    self.maybe_offer_turn(now);
                }
            }
            Message::Accepted { ballot } => self.on_accepted(now, from, ballot),
            Message::Refused { promised } => self.on_refused(now, promised)?,
            // A witness's promise, which has the ballot of its vote but not the value.
            Message::PromiseUnseen { ballot, voted } => {
                if let Phase::Preparing(preparation) = &mut self.phase {
                    preparation.handle_unseen(from, ballot, voted)?;
                    self.maybe_offer_turn(now);
                }
            }
            Message::Chosen { .. } | Message::AcceptUnseen { .. } => {}
        }
        self.backoff.correct_clock(now, self.config.patience);
        Ok(())
    }

    /// Fires the timers that are due. Calling it early is harmless.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.backoff.correct_clock(now, self.config.patience);
        if !self.backoff.has_expired(now) {
            return;
        }
        let answered = match &self.phase {
            Phase::BackingOff => return self.retry(now),
            Phase::Preparing(preparation) => preparation.promised(),
            Phase::Writing(learner, _) => learner.accepted(),
            // Back off: a member that has not accepted the deletion may be down for a long time.
            Phase::Written(learner) => {
                self.unsent = self.config.others().difference(learner.accepted());
                return self.backoff.back_off(now, self.config.patience);
            }
            Phase::Idle(_) | Phase::Deciding(..) => return self.backoff.stop(),
        };
        self.unsent = self.config.others().difference(answered);
        self.backoff.schedule_retransmit(now, self.config.patience);
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next, or `None` while the register is
    /// idle.
    #[inline]
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        self.backoff.timer()
    }

    /// The write that must be durable before the next promise or vote is sent.
    #[inline]
    pub const fn poll_persist(&mut self) -> Option<Write<'_, Memory<State<V>>>> {
        self.acceptor.poll_persist()
    }

    /// Reports that the write of this ticket is durable.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`] if another node or an earlier incarnation issued the ticket.
    pub fn handle_persisted(&mut self, now: Instant, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.acceptor.handle_persisted(ticket)?;
        self.on_local_state_stored(now);
        self.backoff.correct_clock(now, self.config.patience);
        Ok(())
    }

    /// Reports that the write of this ticket failed. It is offered again, and messages that depend
    /// on it wait.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`] if another node or an earlier incarnation issued the ticket.
    pub fn handle_persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.acceptor.handle_persist_failed(ticket)
    }

    /// Reports that the ticket of the outstanding write was dropped, so that it is offered again.
    /// Read [`Acceptor::handle_persist_abandoned`] first.
    pub const fn handle_persist_abandoned(&mut self) {
        self.acceptor.handle_persist_abandoned();
    }

    /// The next message to send. Requests from an earlier epoch are answered too, even those of
    /// non-members.
    pub fn poll_transmit(&mut self) -> Option<Transmit<State<V>>> {
        while let Some((to, message)) = self.acceptor.poll_transmit() {
            if to != self.config.me {
                return Some(Transmit { to, message });
            }
        }
        let to = self.recipients().iter().next()?;
        let message = match &self.phase {
            // A ballot is sent only after it is stored here, so that a restart cannot reuse it.
            Phase::Preparing(preparation) if preparation.promised().contains(self.config.me) => {
                Message::Prepare {
                    ballot: preparation.ballot(),
                }
            }
            Phase::Writing(learner, _) => self.accept_request(learner, to),
            Phase::Written(learner) if learner.vote().value.is_deleted() => {
                self.accept_request(learner, to)
            }
            Phase::Idle(_)
            | Phase::Written(_)
            | Phase::BackingOff
            | Phase::Preparing(_)
            | Phase::Deciding(..) => return None,
        };
        self.unsent.remove(to);
        Some(Transmit { to, message })
    }

    /// The members that can be sent a message now. A witness is asked to accept a value only after
    /// this member has stored it, so that the value of every witness vote survives a crash.
    fn recipients(&self) -> MemberSet {
        match &self.phase {
            Phase::Writing(learner, _) | Phase::Written(learner)
                if !learner.accepted().contains(self.config.me) =>
            {
                self.unsent.difference(self.witnesses)
            }
            _ => self.unsent,
        }
    }

    /// The accept request for `to`, which also asks it to promise this member's next ballot.
    fn accept_request(&self, learner: &Learner<State<V>>, to: Member) -> Message<State<V>> {
        let ballot = learner.vote().ballot;
        let next = ballot.next(self.config.me).unwrap_or(ballot);
        learner.request(to, self.witnesses, next)
    }
}
