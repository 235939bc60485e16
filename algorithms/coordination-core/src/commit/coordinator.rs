//! The two-phase commit coordinator.
//!
//! It keeps a table with one `TransactionState` (see `state.rs`) for each transaction. Inputs
//! update the entries, and the `poll_` methods derive the records to store and the messages to send
//! from them. The [`Presumption`] (presumed abort, commit or nothing) decides which records are
//! needed.
//!
//! An *inquiry* is a request for the outcome from a participant that has voted yes and is still in
//! doubt. `handlers.rs` handles votes and inquiries, and `operator.rs` has the calls for operators.

#[cfg(feature = "paxos")]
mod for_paxos;
mod handlers;
mod operator;

use core::fmt;

use clocks::{Duration, Instant, Latest, Reading};
use heapless::Vec;
use quorum::{Member, MemberSet};

use super::state::{Phase, Rules, TransactionState};
use super::{Decision, Full, Message, Presumption, Transaction, Transmit};

pub use operator::{ForgetError, Pending};

/// A record that a coordinator has to store.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Record {
    /// The transaction has begun with these participants. Without a later record, recovery aborts
    /// it.
    Began(Transaction, MemberSet),
    /// The decision, and the participants that must acknowledge it.
    Decided(Transaction, MemberSet, Decision),
    /// The transaction has ended, and its records can be deleted.
    Over(Transaction),
}

/// Why a transaction could not begin. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum BeginError {
    /// Too many transactions are in flight. Try again later.
    Full,
    /// The transaction id is already in use.
    Known,
    /// The transaction has no participants.
    Nobody,
}

impl fmt::Display for BeginError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Full => "too many transactions are in flight; try again later",
            Self::Known => "this transaction has begun before: use another name",
            Self::Nobody => "a transaction needs a participant",
        })
    }
}

impl core::error::Error for BeginError {}

/// The transaction is decided, or not known. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct TooLate;

impl fmt::Display for TooLate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this transaction is decided, or not known")
    }
}

impl core::error::Error for TooLate {}

/// A two-phase commit coordinator that decides up to `TRANSACTIONS` transactions at a time.
///
/// - *Inputs*: [`handle_message`](Self::handle_message), [`handle_timeout`](Self::handle_timeout),
///   [`handle_persisted`](Self::handle_persisted).
/// - *Commands*: [`begin`](Self::begin), [`abort`](Self::abort).
/// - *Outputs, returned once*: [`poll_transmit`](Self::poll_transmit).
/// - *Outputs, repeated until handled*: [`poll_persist`](Self::poll_persist),
///   [`poll_timeout`](Self::poll_timeout).
/// - *Queries*: [`decision`](Self::decision).
/// - *For operators*: [`transactions`](Self::transactions), [`forget`](Self::forget),
///   [`set_retired`](Self::set_retired).
///
/// After a restart hand each stored record to [`recover`](Self::recover).
///
/// ```
/// use coordination_core::commit::*;
/// use coordination_core::{Duration, Instant, Member, MemberSet};
///
/// // One process for both roles; a real one sends the messages.
/// let (now, patience) = (Instant::ZERO, Duration::from_millis(100));
/// let until = now.saturating_add(Duration::from_secs(1));
/// let mut coordinator = Coordinator::<8>::new(Presumption::Abort, patience);
/// let mut bank = Participant::<8>::new(patience);
/// let me = Member::FIRST;
/// let parties = Parties { coordinators: MemberSet::single(me), participants: MemberSet::EMPTY };
///
/// let payment = Transaction(4711);
/// coordinator.begin(now, payment, MemberSet::single(me), until)?;
/// bank.join(payment, parties, until)?;
/// bank.vote(payment, Vote::Yes)?;
/// loop {
///     if let Some(it) = coordinator.poll_transmit().or_else(|| bank.poll_transmit()) {
///         match it.message.is_for_coordinator() {
///             true => coordinator.handle_message(now, me, it.transaction, it.message),
///             false => bank.handle_message(me, it.transaction, it.message)?,
///         }
///     } else if let Some(record) = coordinator.poll_persist() {
///         // Store it here.
///         coordinator.handle_persisted(now, record);
///     } else if let Some(promise) = bank.poll_persist() {
///         // Store it here, with what it means for the accounts.
///         bank.handle_persisted(now, promise);
///     } else {
///         break;
///     }
/// }
/// assert_eq!(coordinator.decision(payment), Some(Decision::Commit));
/// assert_eq!(bank.standing(payment), Some(Standing::Decided(Decision::Commit)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias("2PC", "TransactionManager"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Coordinator<const TRANSACTIONS: usize> {
    rules: Rules,
    /// The current time: the latest clock reading, corrected if it was far in the future.
    latest: Latest,
    /// The participants that an operator has declared gone. They are never told a presumed outcome.
    retired: MemberSet,
    /// The transactions, oldest first. A finished one stays until its slot is needed.
    table: Vec<TransactionState, TRANSACTIONS>,
    /// The pending reply to an inquiry. If it is lost, the participant asks again.
    answer: Option<Transmit>,
}

impl<const TRANSACTIONS: usize> Coordinator<TRANSACTIONS> {
    /// Creates a coordinator without transactions. `patience` is the retransmission timeout, and
    /// should cover a few round trips with a write each.
    #[must_use]
    pub fn new(presumption: Presumption, patience: Duration) -> Self {
        Self {
            rules: Rules {
                presumption,
                patience: patience.max(Duration::from_micros(1)),
            },
            latest: Latest::new(Instant::ZERO),
            retired: MemberSet::EMPTY,
            table: Vec::new(),
            answer: None,
        }
    }

    /// Replays a stored record after a restart. Pass all records in order, or only the latest of
    /// each transaction.
    ///
    /// # Errors
    ///
    /// [`Full`] if the table has no room. The coordinator must not run without this record.
    pub fn recover(&mut self, now: Instant, stored: Record) -> Result<(), Full> {
        let (transaction, participants, decision) = match stored {
            // The votes were lost in the crash, and no commit was stored, so abort.
            Record::Began(transaction, participants) => {
                (transaction, participants, Decision::Abort)
            }
            Record::Decided(transaction, participants, decision) => {
                (transaction, participants, decision)
            }
            Record::Over(transaction) => {
                self.table.retain(|entry| entry.transaction != transaction);
                return Ok(());
            }
        };

        let mut entry = TransactionState::new(transaction, participants, now);
        // A record without participants may have been created by an inquiry about an unknown
        // transaction, which did not begin here.
        entry.is_own = !participants.is_empty();
        entry.become_telling(now, &self.rules, decision);
        self.insert(entry)?;
        self.observe(now);
        Ok(())
    }

    /// Begins a transaction by asking all participants to vote. It aborts at `until` if a vote is
    /// missing.
    ///
    /// A participant that is asked before it has joined votes no, so send the work first. The
    /// coordinator keeps no queue: after [`BeginError::Full`], retry requests in their order of
    /// arrival.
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
        if participants.is_empty() {
            return Err(BeginError::Nobody);
        }
        if self.find(transaction).is_some() {
            return Err(BeginError::Known);
        }
        if self.table.is_full() && self.oldest_over().is_none() {
            return Err(BeginError::Full);
        }

        let now = self.observe(now);
        let mut entry = TransactionState::new(transaction, participants, until);
        // Presumed commit must store `Began` first, or a crash would make the transaction look
        // committed.
        if self.rules.presumption != Presumption::Commit {
            entry.become_asking(now, self.rules.patience);
        }
        self.insert(entry).map_err(|Full| BeginError::Full)
    }

    /// Aborts an undecided transaction.
    ///
    /// # Errors
    ///
    /// [`TooLate`].
    pub fn abort(&mut self, now: Instant, transaction: Transaction) -> Result<(), TooLate> {
        let rules = self.rules;
        let entry = self.find(transaction).ok_or(TooLate)?;
        if !matches!(entry.phase, Phase::Beginning | Phase::Asking) {
            return Err(TooLate);
        }
        entry.become_deciding(now, &rules, Decision::Abort);
        self.observe(now);
        Ok(())
    }

    /// Handles a message. Late or duplicate ones are harmless.
    pub fn handle_message(
        &mut self,
        now: Instant,
        from: Member,
        transaction: Transaction,
        message: Message,
    ) {
        let now = self.observe(now);
        match message {
            Message::Voted(vote) => self.on_voted(now, from, transaction, vote),
            Message::Acknowledged => {
                let rules = self.rules;
                if let Some(entry) = self.find(transaction)
                    && let Phase::Telling(_) = entry.phase
                {
                    entry.missing.remove(from);
                    entry.unsent.remove(from);
                    entry.maybe_over(&rules);
                }
            }
            Message::Inquire => self.on_inquire(now, from, transaction),
            Message::Prepare | Message::Decided { .. } | Message::Ask | Message::InDoubt => {}
        }
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        let now = self.observe(now);
        let rules = self.rules;
        for entry in &mut self.table {
            if entry.timeout(&rules).is_none_or(|timeout| now < timeout) {
                continue;
            }
            match entry.phase {
                Phase::Beginning | Phase::Asking if now >= entry.until => {
                    entry.become_deciding(now, &rules, Decision::Abort);
                }
                // Otherwise the retransmission timer has expired.
                _ => entry.queue_for_missing(now, rules.patience),
            }
        }
    }

    /// Reports that a record is durable. Store the records of one transaction in the order given.
    ///
    /// If storage already holds the opposite decision, pass the stored record instead, because the
    /// stored decision wins.
    pub fn handle_persisted(&mut self, now: Instant, stored: Record) {
        let now = self.observe(now);
        self.on_persisted(now, stored);
    }

    /// Like `handle_persisted`, but `now` is an already corrected time and not a new clock reading.
    pub(super) fn on_persisted(&mut self, now: Instant, stored: Record) {
        let rules = self.rules;
        let (Record::Began(transaction, _)
        | Record::Decided(transaction, ..)
        | Record::Over(transaction)) = stored;
        let Some(entry) = self.find(transaction) else {
            return;
        };

        match (entry.phase, stored) {
            (Phase::Beginning, Record::Began(..)) => entry.become_asking(now, rules.patience),
            (Phase::Deciding(_), Record::Decided(.., decision)) => {
                entry.become_telling(now, &rules, decision);
            }
            // Under presumed commit, deleting `Began` is what makes a commit durable.
            (Phase::Deciding(decision), Record::Over(_))
                if !rules.presumption.remembers(decision) =>
            {
                entry.become_telling(now, &rules, decision);
            }
            (_, Record::Over(_)) => entry.mark_forgotten(),
            _ => {}
        }
    }

    /// The next record to store. It is repeated until [`handle_persisted`](Self::handle_persisted)
    /// confirms it or a later record supersedes it.
    #[must_use]
    pub fn poll_persist(&self) -> Option<Record> {
        self.table
            .iter()
            .find_map(|entry| entry.record(&self.rules))
    }

    /// The next message to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        if let Some(answer) = self.answer.take() {
            return Some(answer);
        }

        let rules = self.rules;
        self.table.iter_mut().find_map(|entry| {
            let message = match entry.phase {
                Phase::Asking => Message::Prepare,
                Phase::Telling(decision) => Message::Decided {
                    decision,
                    // An entry that an inquiry created has no participants to wait for, so it wants
                    // no acknowledgement.
                    wants_answer: entry.is_own && rules.presumption.remembers(decision),
                },
                _ => return None,
            };
            let to = entry.unsent.iter().next()?;
            entry.unsent.remove(to);
            // A decision that needs no acknowledgements is finished once it was sent to all.
            entry.maybe_over(&rules);
            Some(Transmit {
                to,
                transaction: entry.transaction,
                message,
            })
        })
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let mut next = self.latest.poll_timeout();
        for entry in &self.table {
            if let Some(timeout) = entry.timeout(&self.rules)
                && next.is_none_or(|next| timeout < next)
            {
                next = Some(timeout);
            }
        }
        next
    }

    /// The decision on a transaction that began here. `None` until the decision is final, and again
    /// once the transaction's slot in the table is reused.
    #[must_use]
    pub fn decision(&self, transaction: Transaction) -> Option<Decision> {
        let mut table = self.table.iter().filter(|entry| entry.is_own);
        let entry = table.find(|entry| entry.transaction == transaction)?;
        entry.decision()
    }

    /// Takes a clock reading and returns the current time. A clock correction moves all timers
    /// back.
    #[inline(never)]
    pub(super) fn observe(&mut self, now: Instant) -> Instant {
        if let Reading::Corrected { by } = self.latest.observe(now) {
            for entry in &mut self.table {
                entry.timer = entry.timer.saturating_sub(by);
                entry.until = entry.until.saturating_sub(by);
            }
        }
        self.latest.now()
    }

    #[inline(never)]
    fn find(&mut self, transaction: Transaction) -> Option<&mut TransactionState> {
        let mut table = self.table.iter_mut();
        table.find(|entry| entry.transaction == transaction)
    }

    /// Inserts a transaction, replacing its earlier entry or, in a full table, the oldest finished
    /// one.
    fn insert(&mut self, entry: TransactionState) -> Result<(), Full> {
        let displaced = match self.find(entry.transaction) {
            Some(_) => Some(entry.transaction),
            None => self.oldest_over().filter(|_| self.table.is_full()),
        };
        if let Some(displaced) = displaced {
            self.table.retain(|other| other.transaction != displaced);
        }
        self.table.push(entry).map_err(|_| Full)
    }

    /// The oldest finished transaction, whose slot can be reused.
    #[inline(never)]
    fn oldest_over(&self) -> Option<Transaction> {
        let oldest = self.table.iter().find(|entry| entry.is_over());
        oldest.map(|entry| entry.transaction)
    }
}
