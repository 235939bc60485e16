//! The two-phase commit participant.
//!
//! The application joins a transaction, does its work and casts its vote. The participant then
//! exchanges messages with the coordinator and, while it is *in doubt* (prepared, but without the
//! outcome), with the other participants. `handlers.rs` handles their messages.
//!
//! It keeps a table with one `Part` for each transaction. A yes vote or an acknowledgement is sent
//! only once the matching record, a [`Promise`], is stored.

mod handlers;
pub(super) mod manager;
mod values;

use clocks::{Duration, Instant, Latest, Reading};
use heapless::Vec;
use quorum::{Member, MemberSet};

use super::{Contradiction, Decision, Full, Message, Parties, Transaction, Transmit, Vote};

pub use values::{JoinError, Promise, Standing, VoteError};

/// The progress of a transaction at this participant.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Phase {
    /// The application has joined, and has not voted yet.
    Working,
    /// The work is done, but `Prepare` has not arrived yet.
    Ready,
    /// `Prepared` is being stored, after which the yes vote is sent.
    Voting,
    /// `Prepared` is stored, and the participant is in doubt.
    Prepared,
    /// The decision is being stored.
    Deciding(Decision),
    /// Finished, or read-only if `None`. It is kept to answer peers until the slot is needed.
    Over(Option<Decision>),
}

/// This participant's state for one transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Part {
    transaction: Transaction,
    parties: Parties,
    phase: Phase,
    /// Whether `Prepared` may have been stored. If so, a crash before the decision is stored leaves
    /// the participant in doubt again.
    may_be_prepared: bool,
    /// The coordinator that waits for the vote or the acknowledgement.
    asked: Option<Member>,
    /// The coordinator that has sent `Prepare` since the last inquiry, which shows that it is still
    /// collecting votes.
    collector: Option<Member>,
    /// The nodes to which `poll_transmit` must still send an inquiry about the outcome.
    unsent: Parties,
    /// The peers that have replied that they are in doubt too.
    uncertain: MemberSet,
    /// The deadline of the work or, in doubt, the time of the next inquiry.
    timer: Instant,
}

const NO_PARTIES: Parties = Parties {
    coordinators: MemberSet::EMPTY,
    participants: MemberSet::EMPTY,
};

impl Part {
    /// Starts to store the decision. `asked` is the coordinator that wants an acknowledgement.
    fn become_deciding(&mut self, decision: Decision, asked: Option<Member>) {
        self.may_be_prepared = matches!(self.phase, Phase::Voting | Phase::Prepared);
        self.phase = Phase::Deciding(decision);
        self.asked = asked;
        self.unsent = NO_PARTIES;
        self.collector = None;
    }

    /// Queues inquiries about the outcome. An inquiry at a peer or at another coordinator can abort
    /// the transaction, so those nodes are asked only when the coordinator that collects the votes
    /// is silent.
    fn queue_inquiries(&mut self, now: Instant, patience: Duration) {
        self.unsent = match self.collector.take() {
            Some(collector) => Parties {
                coordinators: MemberSet::single(collector),
                ..NO_PARTIES
            },
            None => self.parties,
        };
        self.timer = now.saturating_add(patience);
    }

    const fn standing(&self) -> Standing {
        match self.phase {
            Phase::Working | Phase::Ready | Phase::Voting => Standing::Working,
            Phase::Prepared => Standing::InDoubt {
                uncertain: self.uncertain,
            },
            Phase::Deciding(decision) | Phase::Over(Some(decision)) => Standing::Decided(decision),
            Phase::Over(None) => Standing::ReadOnly,
        }
    }

    const fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over(_))
    }

    const fn has_timer(&self) -> bool {
        matches!(self.phase, Phase::Working | Phase::Ready | Phase::Prepared)
    }
}

/// A two-phase commit participant in up to `TRANSACTIONS` transactions at a time. It works with any
/// [`Presumption`](super::Presumption) of the coordinator.
///
/// - *Inputs*: [`handle_message`](Self::handle_message), [`handle_timeout`](Self::handle_timeout),
///   [`handle_persisted`](Self::handle_persisted).
/// - *Commands*: [`join`](Self::join), [`vote`](Self::vote).
/// - *Outputs, returned once*: [`poll_transmit`](Self::poll_transmit).
/// - *Outputs, repeated until handled*: [`poll_persist`](Self::poll_persist),
///   [`poll_timeout`](Self::poll_timeout).
/// - *Queries*: [`standing`](Self::standing), [`transactions`](Self::transactions).
///
/// It relies on the caller never to [`join`](Self::join) a transaction twice or too late.
/// [`ResourceManager`](super::ResourceManager) enforces that itself, and lets an operator force an
/// outcome. Prefer it if your transaction numbers increase.
///
/// After each input or command, call the `poll_` methods. [`poll_persist`](Self::poll_persist) is
/// also how the application learns the outcome. After a restart, pass each stored promise to
/// [`recover`](Self::recover).
///
/// A transaction takes about 70 bytes, and each call scans all of them.
#[doc(alias = "cohort")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Participant<const TRANSACTIONS: usize> {
    /// The timeout between two inquiries while in doubt.
    patience: Duration,
    /// The current time: the latest clock reading, corrected if it was far in the future.
    latest: Latest,
    /// The transactions, oldest first. A finished one stays until its slot is needed.
    parts: Vec<Part, TRANSACTIONS>,
    /// The pending reply. If it is lost, the other node asks again.
    answer: Option<Transmit>,
}

impl<const TRANSACTIONS: usize> Participant<TRANSACTIONS> {
    /// Creates a participant. The timeout `patience` should cover a few round trips with a write
    /// each.
    ///
    /// In doubt, it asks the coordinator after each `patience`. If the coordinator does not answer
    /// within another `patience`, or after a restart, it asks all [`Parties`]. A peer that has not
    /// voted yet then aborts.
    #[must_use]
    pub const fn new(patience: Duration) -> Self {
        Self {
            patience,
            latest: Latest::new(Instant::ZERO),
            parts: Vec::new(),
            answer: None,
        }
    }

    /// Restores the latest stored promise of a transaction after a restart. Work that had not been
    /// voted on is lost, and the caller must roll it back.
    ///
    /// # Errors
    ///
    /// [`Full`] if the table has no room. The participant must not run without this promise.
    pub fn recover(&mut self, now: Instant, stored: Promise) -> Result<(), Full> {
        let (transaction, parties, phase) = match stored {
            Promise::Prepared(transaction, parties) => (transaction, parties, Phase::Prepared),
            Promise::Decided(transaction, decision) => {
                (transaction, NO_PARTIES, Phase::Over(Some(decision)))
            }
        };

        // A prepared transaction asks all parties for its outcome at once.
        self.insert(Part {
            transaction,
            parties,
            phase,
            may_be_prepared: true,
            asked: None,
            collector: None,
            unsent: parties,
            uncertain: MemberSet::EMPTY,
            timer: now.saturating_add(self.patience),
        })?;
        self.observe(now);
        Ok(())
    }

    /// Begins to work for a transaction. Unless it has voted yes, it is aborted at `until`.
    ///
    /// Join each transaction at most once, also across restarts: after a second `join` this
    /// participant could deny an outcome that it has forgotten. Under
    /// [`Presumption::Commit`](super::Presumption::Commit), also never join after any message about
    /// the transaction has arrived, or the late work may commit alone.
    /// [`ResourceManager`](super::ResourceManager) enforces both rules.
    ///
    /// Pass the clock reading from which `until` was computed to
    /// [`handle_timeout`](Self::handle_timeout) first, so that a wrong one can be corrected.
    ///
    /// # Errors
    ///
    /// [`JoinError`].
    pub fn join(
        &mut self,
        transaction: Transaction,
        parties: Parties,
        until: Instant,
    ) -> Result<(), JoinError> {
        if self.find(transaction).is_some() {
            return Err(JoinError::Known);
        }
        let part = Part {
            transaction,
            parties,
            phase: Phase::Working,
            may_be_prepared: false,
            asked: None,
            collector: None,
            unsent: NO_PARTIES,
            uncertain: MemberSet::EMPTY,
            timer: until,
        };
        self.insert(part).map_err(|Full| JoinError::Full)
    }

    /// Casts this participant's vote. After [`Vote::Yes`], only the decision can roll the work
    /// back.
    ///
    /// # Errors
    ///
    /// [`VoteError`].
    pub fn vote(&mut self, transaction: Transaction, vote: Vote) -> Result<(), VoteError> {
        let part = self.find(transaction).ok_or(VoteError::Unknown)?;
        if part.phase != Phase::Working {
            return Err(VoteError::Over);
        }

        let asked = part.asked;
        match vote {
            // Do not prepare before `Prepare` arrives. Under presumed commit, only that message
            // shows that the coordinator has stored `Began`.
            Vote::Yes if asked.is_none() => part.phase = Phase::Ready,
            Vote::Yes => part.phase = Phase::Voting,
            Vote::No => part.become_deciding(Decision::Abort, None),
            Vote::ReadOnly => {
                part.phase = Phase::Over(None);
                part.asked = None;
            }
        }

        // Only a yes vote has to wait for a write.
        if let Some(to) = asked.filter(|_| vote != Vote::Yes) {
            self.answer(to, transaction, Message::Voted(vote));
        }
        Ok(())
    }

    /// Handles a message. Late or duplicate ones are harmless, and return `Ok`.
    ///
    /// # Errors
    ///
    /// [`Contradiction`]. A coordinator that has forgotten a transaction answers a late inquiry by
    /// its presumption. That answer is ignored if the outcome is known here.
    pub fn handle_message(
        &mut self,
        from: Member,
        transaction: Transaction,
        message: Message,
    ) -> Result<(), Contradiction> {
        let answer = match message {
            Message::Prepare => self.on_prepare(from, transaction),
            Message::Decided {
                decision,
                wants_answer,
            } => {
                let asked = wants_answer.then_some(from);
                self.on_decided(from, transaction, decision, asked)?
            }
            Message::Ask => Some(self.on_ask(transaction)),
            Message::InDoubt => {
                if let Some(part) = self.find(transaction) {
                    part.uncertain.insert(from);
                }
                None
            }
            Message::Voted(_) | Message::Acknowledged | Message::Inquire => None,
        };
        if let Some(message) = answer {
            self.answer(from, transaction, message);
        }
        Ok(())
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        let now = self.observe(now);
        let patience = self.patience.max(Duration::from_micros(1));
        for part in self.parts.iter_mut().filter(|part| now >= part.timer) {
            match part.phase {
                // Without a yes vote, the participant may abort on its own.
                Phase::Working | Phase::Ready => part.become_deciding(Decision::Abort, None),
                Phase::Prepared => part.queue_inquiries(now, patience),
                Phase::Voting | Phase::Deciding(_) | Phase::Over(_) => {}
            }
        }
    }

    /// Reports that a promise and its effects on the data are durable. Store the promises of one
    /// transaction in the order given.
    pub fn handle_persisted(&mut self, now: Instant, stored: Promise) {
        let now = self.observe(now);
        let patience = self.patience;
        let (Promise::Prepared(transaction, _) | Promise::Decided(transaction, _)) = stored;
        let Some(part) = self.find(transaction) else {
            return;
        };

        match (part.phase, stored) {
            (Phase::Voting, Promise::Prepared(..)) => {
                part.phase = Phase::Prepared;
                part.timer = now.saturating_add(patience);
            }
            (Phase::Deciding(decision), Promise::Decided(_, known)) if decision == known => {
                part.phase = Phase::Over(Some(decision));
            }
            _ => {}
        }
    }

    /// The next promise to store. It is repeated until [`handle_persisted`](Self::handle_persisted)
    /// confirms it or a later one supersedes it.
    #[must_use]
    pub fn poll_persist(&self) -> Option<Promise> {
        self.parts.iter().find_map(|part| match part.phase {
            Phase::Voting => Some(Promise::Prepared(part.transaction, part.parties)),
            Phase::Deciding(decision) => Some(Promise::Decided(part.transaction, decision)),
            Phase::Working | Phase::Ready | Phase::Prepared | Phase::Over(_) => None,
        })
    }

    /// The next message to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        if let Some(answer) = self.answer.take() {
            return Some(answer);
        }

        self.parts.iter_mut().find_map(|part| {
            // A yes vote and an acknowledgement both wait until their promise is stored.
            let answer = match part.phase {
                Phase::Prepared => Some(Message::Voted(Vote::Yes)),
                Phase::Over(_) => Some(Message::Acknowledged),
                Phase::Working | Phase::Ready | Phase::Voting | Phase::Deciding(_) => None,
            };
            let answer = answer.and_then(|message| Some((part.asked.take()?, message)));
            let (to, message) = match answer {
                Some(answer) => answer,
                // With no reply due, send the inquiries, to the coordinators first.
                None => {
                    let unsent = &mut part.unsent;
                    if let Some(to) = unsent.coordinators.iter().next() {
                        unsent.coordinators.remove(to);
                        (to, Message::Inquire)
                    } else {
                        let to = unsent.participants.iter().next()?;
                        unsent.participants.remove(to);
                        (to, Message::Ask)
                    }
                }
            };
            Some(Transmit {
                to,
                transaction: part.transaction,
                message,
            })
        })
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let mut next = self.latest.poll_timeout();
        for part in self.parts.iter().filter(|part| part.has_timer()) {
            next = Some(next.map_or(part.timer, |next| next.min(part.timer)));
        }
        next
    }

    /// The status of a transaction, as long as this participant knows it.
    #[doc(alias = "status")]
    #[must_use]
    pub fn standing(&self, transaction: Transaction) -> Option<Standing> {
        let mut parts = self.parts.iter();
        let part = parts.find(|part| part.transaction == transaction)?;
        Some(part.standing())
    }

    /// The transactions that occupy a slot, oldest first.
    #[doc(alias = "xa_recover")]
    pub fn transactions(&self) -> impl Iterator<Item = (Transaction, Standing)> {
        let open = self.parts.iter().filter(|part| !part.is_over());
        open.map(|part| (part.transaction, part.standing()))
    }

    /// Takes a clock reading and returns the current time. A clock correction moves all timers
    /// back.
    #[inline(never)]
    fn observe(&mut self, now: Instant) -> Instant {
        if let Reading::Corrected { by } = self.latest.observe(now) {
            for part in &mut self.parts {
                part.timer = part.timer.saturating_sub(by);
            }
        }
        self.latest.now()
    }

    #[inline(never)]
    fn find(&mut self, transaction: Transaction) -> Option<&mut Part> {
        let mut parts = self.parts.iter_mut();
        parts.find(|part| part.transaction == transaction)
    }

    /// Inserts a transaction, replacing its earlier entry or, in a full table, the oldest finished
    /// one.
    // The coordinator has the same code. Sharing it costs each 600 bytes of flash on a Cortex-M0.
    fn insert(&mut self, part: Part) -> Result<(), Full> {
        if let Some(displaced) = self.displaced(part.transaction) {
            self.parts.retain(|other| other.transaction != displaced);
        }
        self.parts.push(part).map_err(|_| Full)
    }

    /// The transaction whose slot `transaction` would take: itself if it is in the table, or else
    /// the oldest finished one if the table is full.
    fn displaced(&mut self, transaction: Transaction) -> Option<Transaction> {
        if self.find(transaction).is_some() {
            return Some(transaction);
        }
        let oldest = self.parts.iter().find(|part| part.is_over())?;
        self.parts.is_full().then_some(oldest.transaction)
    }

    /// Sets the pending reply, and replaces one that was not polled.
    fn answer(&mut self, to: Member, transaction: Transaction, message: Message) {
        self.answer = Some(Transmit {
            to,
            transaction,
            message,
        });
    }
}
