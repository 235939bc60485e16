//! A node that combines proposer, acceptor and learner, with timers.
//!
//! A ballot is sent only after the local acceptor has stored a promise for it. So a restart cannot
//! reuse a ballot, and there is no separate counter to store. The cost is one write at the start of
//! each attempt.
//!
//! `config.patience` is the timeout. `rule.read()` and `rule.write()` are the quorums of phases 1
//! and 2. A *witness* is a voter that stores no values; the `Unseen` messages are its forms of
//! promise and accept request, without the value.

use clocks::Instant;
use quorum::{Member, MemberSet, System};

use super::acceptor::{Acceptor, Memory};
use super::error::{Dropped, ProposeError, WitnessError};
use super::learner::Learner;
use super::message::{Message, Transmit, Vote};
use super::proposer::{Preparation, Proposer};
use super::witness::check_witnesses;
use crate::Ballot;
use crate::config::{Backoff, Config};

/// The proposer's progress.
#[derive(PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Phase<V> {
    /// No attempt is in progress. The timer starts the next one.
    Waiting,
    Preparing(Preparation<V>),
    Accepting(Learner<V>),
    Chosen(V),
}

/// One node of single-decree Paxos, in which several processes agree on one value.
///
/// - *Inputs*: [`handle_message`](Self::handle_message), [`handle_timeout`](Self::handle_timeout),
///   [`handle_persisted`](Self::handle_persisted),
///   [`handle_persist_failed`](Self::handle_persist_failed),
///   [`handle_persist_abandoned`](Self::handle_persist_abandoned).
/// - *Requests*: [`propose`](Self::propose), [`ask`](Self::ask).
/// - *Outputs, returned once*: [`poll_transmit`](Self::poll_transmit).
/// - *Outputs, repeated until handled*: [`poll_persist`](Self::poll_persist),
///   [`poll_timeout`](Self::poll_timeout).
/// - *Queries*: [`chosen`](Self::chosen).
///
/// A node that does not know the chosen value asks for it a few times after it starts, and after
/// each attempt that it sees. If it misses a decision after that, call [`ask`](Self::ask).
///
/// ```
/// use paxos_core::synod::{Memory, Synod};
///
/// # use clocks::{Duration, Instant};
/// # use paxos_core::{Config, Epoch};
/// # use quorum::{Member, MemberSet, systems::Sizes};
/// # let rule = Sizes { read: 1, write: 1 }.among(MemberSet::first(1))?;
/// # let (learners, timeout) = (MemberSet::EMPTY, Duration::from_millis(50));
/// # let config = Config::new(Member::FIRST, Epoch::FIRST, rule, learners, timeout)?;
/// # let now = Instant::ZERO;
/// // A group of one: `config` has no other members.
/// let mut node = Synod::restore(config, Memory::BLANK, 42, now);
/// node.propose(now, "left")?;
/// while let Some(write) = node.poll_persist() {
///     // Store write.fact() here. No promise is sent before that.
///     let ticket = write.into_ticket();
///     node.handle_persisted(now, &ticket)?;
/// }
/// assert_eq!(node.chosen(), Some(&"left"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "single-decree")]
#[derive(PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Synod<V, P, A> {
    pub(super) config: Config<P, A>,
    pub(super) acceptor: Acceptor<V>,
    proposer: Proposer,
    /// The value passed to `propose`.
    own_value: Option<V>,
    pub(super) phase: Phase<V>,
    /// The members that are still to be sent this phase's message: a request, the chosen value or,
    /// while waiting, a query.
    pub(super) unsent: MemberSet,
    /// Queries sent since this node last saw an attempt.
    pub(super) queries_sent: u8,
    pub(super) backoff: Backoff,
    witnesses: MemberSet,
}

impl<V: Clone + Eq, P: System, A: System> Synod<V, P, A> {
    /// Restores a node from its stable storage. Pass the empty state, [`Memory::BLANK`], only if it
    /// has never taken part.
    ///
    /// `seed` must differ between nodes and at every start.
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "32 bits of the seed are enough"
    )]
    pub fn restore(config: Config<P, A>, memory: Memory<V>, seed: u64, now: Instant) -> Self {
        let config = config.with_min_timeout();
        let timeout = config.patience;
        let mut synod = Self {
            proposer: Proposer::new(
                config.epoch,
                config.me,
                config.if_current_epoch(memory.promised()),
            ),
            acceptor: Acceptor::restore(memory, seed as u32),
            own_value: None,
            phase: Phase::Waiting,
            unsent: MemberSet::EMPTY,
            queries_sent: 0,
            backoff: Backoff::new(seed),
            witnesses: MemberSet::EMPTY,
            config,
        };
        synod.backoff.wait_random(now, timeout);
        synod
    }

    /// Declares which members are [witnesses](super::Witness). All members must use the same set.
    ///
    /// See [`Witness`](super::Witness#choosing-the-quorum-system) for suitable quorum rules.
    ///
    /// # Errors
    ///
    /// [`WitnessError`] if the set does not fit the configuration.
    pub fn with_witnesses(mut self, witnesses: MemberSet) -> Result<Self, WitnessError> {
        self.witnesses = check_witnesses(&self.config, witnesses)?;
        Ok(self)
    }

    /// The chosen value, once this node has learned it. It never changes.
    #[inline]
    #[must_use]
    pub const fn chosen(&self) -> Option<&V> {
        match &self.phase {
            Phase::Chosen(value) => Some(value),
            Phase::Waiting | Phase::Preparing(_) | Phase::Accepting(_) => None,
        }
    }

    /// Proposes `value`. [`chosen`](Self::chosen) eventually returns it, or another node's value.
    ///
    /// # Errors
    ///
    /// [`ProposeError`] if a value is already chosen, or this node is already proposing one.
    pub fn propose(&mut self, now: Instant, value: V) -> Result<(), ProposeError> {
        if self.chosen().is_some() {
            return Err(ProposeError::Chosen);
        }
        if self.own_value.is_some() {
            return Err(ProposeError::Proposing);
        }
        self.own_value = Some(value);
        if matches!(self.phase, Phase::Waiting) {
            self.become_preparing(now);
        }
        Ok(())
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
        message: Message<V>,
    ) -> Result<(), Dropped> {
        if !self.config.others().contains(from) {
            return Err(Dropped::Stranger);
        }
        match message {
            Message::Prepare { ballot } => self.on_request(now, from, ballot, None),
            Message::Accept(Vote { ballot, value }) => {
                self.on_request(now, from, ballot, Some(value))
            }
            Message::Promise { ballot, vote } => self.on_promise(now, from, ballot, vote),
            Message::Accepted { ballot } => {
                self.on_accepted(from, ballot);
                Ok(())
            }
            Message::Refused { promised } => self.on_refused(now, from, promised),
            Message::Chosen { value } => self.on_chosen(value),
            Message::PromiseUnseen { ballot, voted } => {
                if let Phase::Preparing(preparation) = &mut self.phase {
                    preparation.handle_unseen(from, ballot, voted)?;
                    self.maybe_start_phase_2(now);
                }
                Ok(())
            }
            // This node is not a witness.
            Message::AcceptUnseen { .. } => Err(Dropped::Stranger),
        }?;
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
            Phase::Waiting => return self.become_preparing(now),
            Phase::Preparing(preparation) => preparation.promised(),
            Phase::Accepting(learner) => learner.accepted(),
            Phase::Chosen(_) => {
                self.backoff.stop();
                return;
            }
        };
        self.unsent = self.config.others().difference(answered);
        self.backoff.schedule_retransmit(now, self.config.patience);
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[inline]
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        self.backoff.timer()
    }

    /// The next message to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit<V>> {
        while let Some((to, message)) = self.acceptor.poll_transmit() {
            if to != self.config.me {
                return Some(Transmit { to, message });
            }
        }
        let to = self.recipients().iter().next()?;
        let message = match &self.phase {
            // A query: a node that knows the chosen value answers with it. See `ask.rs`.
            Phase::Waiting => Message::Refused {
                promised: self.query_ballot(),
            },
            // A ballot is sent only after it is stored here, so that a restart cannot reuse it.
            Phase::Preparing(preparation) if !preparation.promised().contains(self.config.me) => {
                return None;
            }
            Phase::Preparing(preparation) => Message::Prepare {
                ballot: preparation.ballot(),
            },
            Phase::Accepting(learner) => learner.request(to, self.witnesses, learner.vote().ballot),
            Phase::Chosen(value) => Message::Chosen {
                value: value.clone(),
            },
        };
        self.unsent.remove(to);
        Some(Transmit { to, message })
    }

    /// The members that can be sent a message now. A witness is asked to accept a value only after
    /// this node has stored it, so that the value of every witness vote survives a crash.
    fn recipients(&self) -> MemberSet {
        let includes_witnesses = match &self.phase {
            Phase::Preparing(_) => true,
            Phase::Accepting(learner) => learner.accepted().contains(self.config.me),
            Phase::Waiting | Phase::Chosen(_) => false,
        };
        match includes_witnesses {
            true => self.unsent,
            false => self.unsent.difference(self.witnesses),
        }
    }

    /// Handles a prepare request or, if there is a `value`, an accept request.
    fn on_request(
        &mut self,
        now: Instant,
        from: Member,
        ballot: Ballot,
        value: Option<V>,
    ) -> Result<(), Dropped> {
        let capped = self.config.cap_jump(self.proposer.latest(), ballot);
        let capped = capped.filter(|_| ballot.member() == from);
        let capped = capped.ok_or(Dropped::ForeignBallot)?;
        if self.chosen().is_some() {
            self.unsent.insert(from);
            return Ok(());
        }
        self.proposer.observe(capped);
        if capped != ballot {
            // One message may raise the highest known ballot only by a bounded step, and this
            // ballot is further ahead. The sender will retransmit.
            return Ok(());
        }
        match value {
            Some(value) => self.acceptor.handle_accept(Vote { ballot, value })?,
            None => self.acceptor.handle_prepare(ballot),
        }
        // Give the sender time to finish, but keep a timer running in case it crashes.
        self.queries_sent = 0;
        if matches!(self.phase, Phase::Waiting) {
            self.backoff.wait_random(now, self.config.patience);
        }
        Ok(())
    }

    fn on_promise(
        &mut self,
        now: Instant,
        from: Member,
        ballot: Ballot,
        vote: Option<Vote<V>>,
    ) -> Result<(), Dropped> {
        if let Phase::Preparing(preparation) = &mut self.phase {
            preparation.handle_promise(from, ballot, vote)?;
            self.maybe_start_phase_2(now);
        }
        Ok(())
    }

    fn on_accepted(&mut self, from: Member, ballot: Ballot) {
        if let Phase::Accepting(learner) = &mut self.phase {
            learner.handle_accepted(from, ballot);
            self.maybe_chosen();
        }
    }

    /// Handles a refusal: abandons the current attempt and backs off if a higher ballot was
    /// promised.
    fn on_refused(&mut self, now: Instant, from: Member, promised: Ballot) -> Result<(), Dropped> {
        let promised = self.config.cap_jump(self.proposer.latest(), promised);
        let promised = promised.ok_or(Dropped::ForeignBallot)?;
        if self.chosen().is_some() {
            self.unsent.insert(from);
        }
        if promised == self.lowest_ballot() {
            // The lowest ballot preempts nothing, so this is only a query.
            return Ok(());
        }
        self.proposer.observe(promised);
        if self.ballot().is_some_and(|ballot| ballot < promised) {
            self.become_waiting();
            self.backoff.back_off(now, self.config.patience);
        }
        Ok(())
    }

    fn on_chosen(&mut self, value: V) -> Result<(), Dropped> {
        match &self.phase {
            Phase::Chosen(known) if *known != value => Err(Dropped::Contradiction),
            Phase::Chosen(_) => Ok(()),
            Phase::Waiting | Phase::Preparing(_) | Phase::Accepting(_) => {
                self.become_chosen(value, MemberSet::EMPTY);
                Ok(())
            }
        }
    }

    /// Counts the local acceptor's promise or vote once it is durable. No message is involved.
    pub(super) fn on_local_state_stored(&mut self, now: Instant) {
        let Some(stored) = self.acceptor.stored() else {
            return;
        };
        match &mut self.phase {
            Phase::Waiting | Phase::Chosen(_) => {}
            Phase::Preparing(preparation) => {
                let ballot = preparation.ballot();
                if stored.promised() == Some(ballot) {
                    // Cannot fail: the local vote is below the ballot, and contradicts no other
                    // vote.
                    let _ =
                        preparation.handle_promise(self.config.me, ballot, stored.vote().cloned());
                    self.maybe_start_phase_2(now);
                } else if !preparation.promised().contains(self.config.me) {
                    // A higher ballot preempted this one before it was sent.
                    self.become_waiting();
                    self.backoff.wait_random(now, self.config.patience);
                }
            }
            Phase::Accepting(learner) => {
                if let Some(vote) = stored.vote() {
                    learner.handle_accepted(self.config.me, vote.ballot);
                }
                if learner.accepted().contains(self.config.me) {
                    return self.maybe_chosen();
                }
                // The local acceptor accepted a higher proposal before this one was stored.
                self.become_waiting();
                self.backoff.back_off(now, self.config.patience);
            }
        }
    }

    /// Starts phase 1 or, if this node has no value to propose, asks for the chosen one.
    pub(super) fn become_preparing(&mut self, now: Instant) {
        self.backoff.stop();
        let has_value = self.own_value.is_some() || self.acceptor.memory().vote().is_some();
        if !has_value {
            return self.maybe_query(now);
        }
        if let Some(preparation) = self.proposer.prepare() {
            self.acceptor.handle_prepare(preparation.ballot());
            self.phase = Phase::Preparing(preparation);
            self.unsent = self.config.others();
            self.backoff.schedule_retransmit(now, self.config.patience);
        }
    }

    fn become_waiting(&mut self) {
        (self.phase, self.unsent) = (Phase::Waiting, MemberSet::EMPTY);
    }

    /// Starts phase 2 once a quorum has promised, unless the promises show that a value is chosen.
    fn maybe_start_phase_2(&mut self, now: Instant) {
        let Phase::Preparing(preparation) = core::mem::replace(&mut self.phase, Phase::Waiting)
        else {
            return;
        };
        if let Some(value) = preparation.chosen(self.config.rule.write()) {
            let value = value.clone();
            return self.become_chosen(value, self.config.others());
        }
        let last_voted_value = || self.acceptor.memory().vote().map(|vote| vote.value.clone());
        let permit = match preparation.permit(self.config.rule.read()) {
            Ok(permit) => permit,
            Err(preparation) => {
                self.phase = Phase::Preparing(preparation);
                return;
            }
        };
        self.unsent = MemberSet::EMPTY;
        let Some(own_value) = self.own_value.clone().or_else(last_voted_value) else {
            return;
        };
        if self.acceptor.memory().promised() > Some(permit.ballot()) {
            // The local acceptor has promised another proposer's higher ballot.
            return self.backoff.back_off(now, self.config.patience);
        }
        let vote = permit.accept(own_value);
        // Cannot fail: nothing higher is promised, and the ballot is new.
        let _ = self.acceptor.handle_accept(vote.clone());
        self.phase = Phase::Accepting(Learner::new(vote));
        self.unsent = self.config.others();
        self.backoff.schedule_retransmit(now, self.config.patience);
    }

    fn maybe_chosen(&mut self) {
        if let Phase::Accepting(learner) = &self.phase
            && let Some(value) = learner.chosen(self.config.rule.write())
        {
            let value = value.clone();
            self.become_chosen(value, self.config.others());
        }
    }

    fn become_chosen(&mut self, value: V, unsent: MemberSet) {
        self.phase = Phase::Chosen(value);
        (self.own_value, self.unsent) = (None, unsent);
        self.backoff.reset();
    }

    /// The ballot of the attempt in progress.
    fn ballot(&self) -> Option<Ballot> {
        match &self.phase {
            Phase::Waiting | Phase::Chosen(_) => None,
            Phase::Preparing(preparation) => Some(preparation.ballot()),
            Phase::Accepting(learner) => Some(learner.vote().ballot),
        }
    }
}

/// For forking a simulation. A clone reuses the original's ballots, so the two must never talk to
/// the same group.
impl<V: Clone + Eq, P: Clone, A: Clone> Clone for Synod<V, P, A> {
    fn clone(&self) -> Self {
        Self {
            config: self.config.clone(),
            acceptor: self.acceptor.clone(),
            proposer: self.proposer.fork(),
            own_value: self.own_value.clone(),
            phase: match &self.phase {
                Phase::Waiting => Phase::Waiting,
                Phase::Preparing(preparation) => Phase::Preparing(preparation.fork()),
                Phase::Accepting(learner) => Phase::Accepting(learner.clone()),
                Phase::Chosen(value) => Phase::Chosen(value.clone()),
            },
            unsent: self.unsent,
            queries_sent: self.queries_sent,
            backoff: self.backoff.clone(),
            witnesses: self.witnesses,
        }
    }
}
