//! Paxos Commit: non-blocking atomic commit, in which several coordinators agree on each decision
//! `[Gray06]`.
//!
//! # The idea
//!
//! Under [`Presumption::Nothing`], every decision is stored before it is sent. Here "stored" means
//! "chosen by Paxos": the coordinators run one [`Synod`](paxos_core::synod::Synod), an instance of
//! single-decree Paxos, for each transaction. The coordinator that began it proposes the result of
//! the votes. Any other coordinator proposes to abort when a participant in doubt asks it. Each
//! then tells the participants the chosen decision.
//!
//! Transactions finish as long as a majority of the coordinators can talk to each other. With one
//! coordinator this is two-phase commit. Participants are the usual
//! [`Participant`](super::Participant), with all coordinators in their [`Parties`](super::Parties).
//!
//! # What is stored, and for how long
//!
//! Storage holds one [`Memory`] of at most 18 bytes for each open transaction. The coordinator
//! caches a few in RAM and fetches others on demand. So a restart reads nothing, and other
//! coordinators cannot fill this one's table.
//!
//! When every participant has confirmed the outcome, the coordinator that began the transaction
//! tells the others, and all delete their records. A record stays if that message is lost, or if
//! that coordinator has crashed. This is safe. The application may delete such a record once no
//! participant is in doubt about the transaction.
//!
//! # Deviations
//!
//! `[Gray06 §4]` runs a Paxos instance for each vote, and this module one for each decision. That
//! takes more message delays but fewer instances. It is safe because only the coordinator that has
//! counted all votes proposes to commit.

#[cfg(feature = "serde")]
mod bytes;
mod choice;

use clocks::{BufferTooSmall, Canonical, DecodeError, Duration, Instant};
use paxos_core::{Config, Epoch, synod};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet};

use super::{
    BeginError, Decision, ForgetError, Pending, Presumption, TooLate, Transaction, Transmit,
};
use choice::Choice;

pub use paxos_core::ConfigError;

/// A coordinator's durable Paxos state for one transaction: its promise and its accepted value.
pub type Memory = synod::Memory<Decision>;

/// A Paxos Commit message about one transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Message {
    /// To or from a participant.
    Commit(super::Message),
    /// Among coordinators: a step of Paxos.
    Agree(#[cfg_attr(feature = "serde", serde(with = "bytes"))] synod::Message<Decision>),
    /// Among coordinators: every participant has stored this outcome.
    Over(Decision),
}

/// A change that a coordinator has to make in its storage.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Record {
    /// Replace the transaction's record with this state.
    Open(
        Transaction,
        #[cfg_attr(feature = "serde", serde(with = "bytes"))] Memory,
    ),
    /// Delete the transaction's record.
    Over(Transaction),
}

/// One of several coordinators. It decides up to `TRANSACTIONS` transactions at a time, and helps
/// the others with any number.
///
/// - *Inputs*: [`handle_message`](Self::handle_message), [`handle_timeout`](Self::handle_timeout),
///   [`handle_persisted`](Self::handle_persisted), [`handle_fetched`](Self::handle_fetched).
/// - *Commands*: [`begin`](Self::begin), [`abort`](Self::abort).
/// - *Outputs, returned once*: [`poll_transmit`](Self::poll_transmit).
/// - *Outputs, repeated until handled*: [`poll_persist`](Self::poll_persist),
///   [`poll_fetch`](Self::poll_fetch), [`poll_timeout`](Self::poll_timeout).
/// - *Queries*: [`decision`](Self::decision).
/// - *For operators*: [`transactions`](Self::transactions), [`forget`](Self::forget).
///
/// Do one read or write at a time. A call takes `TRANSACTIONS`³ steps at most.
/// `examples/paxos_commit.rs` has a whole group.
///
/// ```
/// use std::collections::BTreeMap;
///
/// use coordination_core::commit::paxos::{Coordinator, Record};
/// use coordination_core::commit::{Decision, Transaction};
/// use coordination_core::{Duration, Instant, Member, MemberSet};
///
/// // A group of one, which gives up a payment.
/// let (now, me, payment) = (Instant::ZERO, Member::FIRST, Transaction(4711));
/// let mut coordinator = Coordinator::<8>::new(me, MemberSet::single(me), Duration::from_millis(100), 42)?;
/// coordinator.begin(now, payment, MemberSet::from_bits(0b110), Instant::MAX)?;
/// coordinator.abort(now, payment)?;
///
/// let mut medium = BTreeMap::new();
/// loop {
///     if let Some(transaction) = coordinator.poll_fetch() {
///         coordinator.handle_fetched(now, transaction, medium.get(&transaction).copied());
///     } else if let Some(record) = coordinator.poll_persist() {
///         match record {
///             Record::Open(transaction, memory) => medium.insert(transaction, memory),
///             Record::Over(transaction) => medium.remove(&transaction),
///         };
///         coordinator.handle_persisted(now, record);
///     } else if let Some(it) = coordinator.poll_transmit() {
///         // Send it here.
///     } else {
///         break;
///     }
/// }
/// assert_eq!(coordinator.decision(payment), Some(Decision::Abort));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Coordinator<const TRANSACTIONS: usize> {
    config: Config<Threshold, Threshold>,
    /// The RNG seed. Each Paxos instance combines it with its transaction id.
    seed: u64,
    /// Talks to the participants. It "stores" a decision by having Paxos choose it.
    two_phase: super::Coordinator<TRANSACTIONS>,
    /// The cached Paxos instances. There are `2 * TRANSACTIONS` slots, or busy coordinators would
    /// have no room to serve each other.
    choices: [[Option<Choice>; TRANSACTIONS]; 2],
}

impl<const TRANSACTIONS: usize> Coordinator<TRANSACTIONS> {
    /// Creates a coordinator, at its first start or after a restart. All must use the same
    /// `coordinators`.
    ///
    /// `patience` is the retransmission timeout, and should cover a few round trips with a write
    /// each. `seed` must differ at every start.
    ///
    /// # Errors
    ///
    /// [`ConfigError::Stranger`] if `me` is not among the coordinators.
    pub fn new(
        me: Member,
        coordinators: MemberSet,
        patience: Duration,
        seed: u64,
    ) -> Result<Self, ConfigError> {
        let majority = coordinators.len() / 2 + 1;
        // Majorities always intersect, so this fails only for an empty set.
        let rule =
            read_write(coordinators, majority, majority).map_err(|_| ConfigError::Stranger)?;
        Ok(Self {
            config: Config::new(me, Epoch::FIRST, rule, MemberSet::EMPTY, patience)?,
            seed,
            two_phase: super::Coordinator::new(Presumption::Nothing, patience),
            choices: [const { [const { None }; TRANSACTIONS] }; 2],
        })
    }

    /// Begins a transaction by asking all participants to vote. It aborts at `until` if a vote is
    /// missing.
    ///
    /// # Errors
    ///
    /// [`BeginError`].
    pub fn begin(
        &mut self,
        now: Instant,
        transaction: Transaction,
        participants: MemberSet,
        until: Instant,
    ) -> Result<(), BeginError> {
        let before = self.two_phase.now();
        self.two_phase
            .begin(now, transaction, participants, until)?;
        self.follow_clock(before);
        Ok(())
    }

    /// Proposes to abort a transaction that began here.
    ///
    /// # Errors
    ///
    /// [`TooLate`].
    pub fn abort(&mut self, now: Instant, transaction: Transaction) -> Result<(), TooLate> {
        let before = self.two_phase.now();
        self.two_phase.abort(now, transaction)?;
        let now = self.follow_clock(before);
        self.drive_paxos(now);
        Ok(())
    }

    /// Handles a message. Late or duplicate ones are harmless, and Paxos messages from nodes other
    /// than the coordinators are ignored.
    pub fn handle_message(
        &mut self,
        now: Instant,
        from: Member,
        transaction: Transaction,
        message: Message,
    ) {
        if !matches!(message, Message::Commit(_)) && !self.others().contains(from) {
            return;
        }

        // `two_phase` takes the clock reading, and the Paxos instances take the corrected time.
        let reading = now;
        let now = self.observe(reading);
        match message {
            Message::Commit(message) => {
                self.two_phase
                    .handle_message(reading, from, transaction, message);
            }
            // If there is no room, the message is dropped like any lost packet.
            Message::Agree(message) => {
                if let Some(choice) = self.open(now, transaction) {
                    choice.handle_message(now, from, message);
                }
            }
            Message::Over(decision) => {
                if let Some(choice) = self.open(now, transaction) {
                    choice.become_over(decision, MemberSet::EMPTY);
                }
            }
        }
        self.drive_paxos(now);
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        let reading = now;
        let now = self.observe(reading);
        self.two_phase.handle_timeout(reading);
        self.two_phase.maybe_give_up(now);

        // As in `poll_timeout`, only the instances whose outcome is awaited here run timers.
        for choice in self.choices.as_flattened_mut().iter_mut().flatten() {
            if self.two_phase.is_deciding(choice.transaction) {
                choice.handle_timeout(now);
            }
        }
        self.drive_paxos(now);
    }

    /// Supplies the stored record of the transaction that [`poll_fetch`](Self::poll_fetch) named.
    ///
    /// Never pass `None` for a record that cannot be read: a forgotten promise can give a
    /// transaction two outcomes.
    pub fn handle_fetched(
        &mut self,
        now: Instant,
        transaction: Transaction,
        stored: Option<Memory>,
    ) {
        let now = self.observe(now);
        let config = self.config;
        let seed = self.seed ^ transaction.0;
        if let Some(choice) = self.find(transaction) {
            choice.handle_fetched(now, config, stored.unwrap_or(Memory::BLANK), seed);
        }
        self.drive_paxos(now);
    }

    /// Reports that this record is durable.
    pub fn handle_persisted(&mut self, now: Instant, stored: Record) {
        let now = self.observe(now);
        let (Record::Open(transaction, _) | Record::Over(transaction)) = stored;
        if let Some(choice) = self.find(transaction) {
            choice.handle_persisted(now, stored);
        }
        self.drive_paxos(now);
    }

    /// The transaction whose record must be read next. It is repeated until
    /// [`handle_fetched`](Self::handle_fetched) supplies it.
    #[must_use]
    pub fn poll_fetch(&self) -> Option<Transaction> {
        self.choices().find_map(Choice::poll_fetch)
    }

    /// The next record to store. It is repeated until [`handle_persisted`](Self::handle_persisted)
    /// confirms it or a later record supersedes it.
    #[must_use]
    pub fn poll_persist(&self) -> Option<Record> {
        self.choices().find_map(Choice::poll_persist)
    }

    /// The next message to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit<Message>> {
        let Some(transmit) = self.two_phase.poll_transmit() else {
            return self.choices_mut().find_map(Choice::poll_transmit);
        };
        if self.decision(transmit.transaction).is_none() {
            // The message may be the reply to an inquiry about a transaction that did not begin
            // here. Free its slot, but keep the stored record, because other participants may still
            // be in doubt.
            self.two_phase.mark_forgotten(transmit.transaction);
        }
        Some(Transmit {
            to: transmit.to,
            transaction: transmit.transaction,
            message: Message::Commit(transmit.message),
        })
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        // Only a coordinator that waits for an outcome runs timers. The others just reply, so they
        // never keep each other awake.
        let awaited = self
            .choices()
            .filter(|choice| self.two_phase.is_deciding(choice.transaction));
        let own = [
            self.two_phase.poll_timeout(),
            self.two_phase.give_up_timeout(),
        ];
        awaited.map(Choice::poll_timeout).chain(own).flatten().min()
    }

    /// The decision on a transaction that began here since the last restart, until its slot is
    /// reused.
    #[must_use]
    pub fn decision(&self, transaction: Transaction) -> Option<Decision> {
        self.two_phase.decision(transaction)
    }

    /// The transactions that occupy a slot, oldest first.
    #[doc(alias = "xa_recover")]
    pub fn transactions(&self) -> impl Iterator<Item = Pending> {
        self.two_phase.transactions()
    }

    /// Stops waiting for the acknowledgements of a decided transaction, and frees its slot.
    ///
    /// This is always safe. The coordinators keep their records, so a participant that returns
    /// still learns the outcome.
    ///
    /// # Errors
    ///
    /// [`ForgetError::Unknown`] or [`ForgetError::Undecided`].
    #[doc(alias = "xa_forget")]
    pub fn forget(&mut self, transaction: Transaction) -> Result<(), ForgetError> {
        self.two_phase.release(transaction)
    }

    /// Takes a clock reading and returns the current time.
    fn observe(&mut self, now: Instant) -> Instant {
        let before = self.two_phase.now();
        self.two_phase.observe(now);
        self.follow_clock(before)
    }

    /// Restarts the Paxos instances if the time has gone back since `before`. Returns the time.
    fn follow_clock(&mut self, before: Instant) -> Instant {
        let now = self.two_phase.now();
        if now < before {
            self.choices_mut().for_each(|choice| choice.mark_stale(now));
        }
        now
    }

    /// Acts as the storage of `two_phase`: proposes each decision that it wants stored, and reports
    /// the chosen one as durable.
    fn drive_paxos(&mut self, now: Instant) {
        let others = self.others();
        for slot in 0..TRANSACTIONS {
            // Paxos may choose the opposite of `wanted`, and `two_phase` then adopts that.
            if let Some(super::Record::Decided(transaction, participants, wanted)) =
                self.two_phase.record(slot)
                && let Some(choice) = self.open(now, transaction)
                && let Some(chosen) = choice.propose(now, wanted)
            {
                let stored = super::Record::Decided(transaction, participants, chosen);
                self.two_phase.on_persisted(now, stored);
            }

            // All participants have acknowledged, so every coordinator can delete its record.
            if let Some(super::Record::Over(transaction)) = self.two_phase.record(slot)
                && let Some(decision) = self.decision(transaction)
                && let Some(choice) = self.open(now, transaction)
            {
                choice.become_over(decision, others);
                self.two_phase.mark_forgotten(transaction);
            }
        }
        self.choices_mut().for_each(Choice::maybe_write);
    }

    /// Returns the Paxos instance of a transaction. A new instance takes a free slot, or evicts the
    /// oldest idle one. Returns `None` if every slot is busy.
    ///
    /// To Paxos, an eviction is a crash and a restart.
    fn open(&mut self, now: Instant, transaction: Transaction) -> Option<&mut Choice> {
        // The borrow checker does not allow returning the result of the first lookup.
        if self.find(transaction).is_some() {
            return self.find(transaction);
        }

        let two_phase = &self.two_phase;
        let can_evict =
            |choice: &Choice| choice.is_idle() && !two_phase.is_deciding(choice.transaction);
        let slots = self.choices.as_flattened_mut().iter_mut();
        let slots = slots.filter(|slot| slot.as_ref().is_none_or(can_evict));
        // `None` sorts first, so a free slot is taken before any instance is evicted.
        let slot = slots.min_by_key(|slot| slot.as_ref().map(|choice| choice.since))?;
        Some(slot.insert(Choice::new(now, transaction)))
    }

    fn find(&mut self, transaction: Transaction) -> Option<&mut Choice> {
        self.choices_mut()
            .find(|choice| choice.transaction == transaction)
    }

    fn choices(&self) -> impl Iterator<Item = &Choice> {
        self.choices.as_flattened().iter().flatten()
    }

    fn choices_mut(&mut self) -> impl Iterator<Item = &mut Choice> {
        self.choices.as_flattened_mut().iter_mut().flatten()
    }

    /// The other coordinators.
    fn others(&self) -> MemberSet {
        let coordinators = quorum::System::members(self.config.rule.read());
        coordinators.difference(MemberSet::single(self.config.me))
    }
}

/// One byte: 0 to abort, 1 to commit.
impl Canonical for Decision {
    const LEN_MAX: usize = 1;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        u8::from(*self == Self::Commit).put(buffer)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        match u8::take(bytes)? {
            (0, rest) => Ok((Self::Abort, rest)),
            (1, rest) => Ok((Self::Commit, rest)),
            _ => Err(DecodeError::NotCanonical),
        }
    }
}
