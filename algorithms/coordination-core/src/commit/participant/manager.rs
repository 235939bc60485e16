//! A two-phase commit participant that refuses late work, and whose transactions an operator can
//! force to an outcome.
//!
//! It wraps a `Participant`, and adds two things. The *watermark* is a stored transaction number
//! that bounds all transactions about which it has sent a reply. The list of *heuristics* holds the
//! forced outcomes, which XA calls heuristic decisions.

mod values;

use clocks::{Duration, Instant};
use heapless::Vec;
use quorum::Member;

use super::{JoinError, Participant, Phase, Promise, Standing, VoteError};
use crate::commit::{Contradiction, Decision, Full, Message, Parties, Transaction, Transmit, Vote};

pub use values::{AdmitError, Branch, Change, Entry, HeuristicError};

/// An outcome that an operator has forced.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Heuristic {
    transaction: Transaction,
    forced: Decision,
    /// The transaction's record: `Forced`, then `Mismatch` if the real outcome differs. After
    /// `forget` it is `Closed`, until that is stored.
    state: Change,
    /// Whether `state` is durable.
    is_stored: bool,
}

/// A participant in up to `TRANSACTIONS` transactions at a time that is safe under every
/// presumption, however late or often the request for the work arrives.
///
/// It has the same methods as [`Participant`], but stores an [`Entry`] instead of a [`Promise`].
/// For operators it has [`transactions`](Self::transactions), [`force`](Self::force) and
/// [`forget`](Self::forget). A call takes `TRANSACTIONS`² steps at most.
///
/// # The watermark
///
/// A participant that has voted no or acknowledged an abort lets the coordinator forget the
/// transaction. If it did the work afterwards, a delayed `Prepare` would leave it in doubt, and a
/// presumed commit would commit it alone. So a reply about a transaction is sent only once the
/// stored *watermark* is at least that transaction's number, and [`join`](Self::join) refuses any
/// transaction that may have been answered. The watermark is part of every entry. It costs a write
/// of its own only before a read-only vote, or an answer about a transaction that was not joined.
///
/// **Transaction numbers must increase**, over all coordinators that use this participant. Safety
/// does not depend on that, but work with an old number is refused. Work may arrive out of order
/// until a later transaction has left the table or was refused, or the participant restarts.
///
/// To replace a [`Participant`], first store an entry without a change whose watermark is the
/// greatest number that any coordinator has used, also if there are no promises. Then recover that
/// entry, and each promise as an entry with the same watermark.
///
/// ```
/// use coordination_core::commit::*;
/// use coordination_core::{Duration, Instant, Member, MemberSet};
///
/// let (now, coordinator, payment) = (Instant::ZERO, Member::FIRST, Transaction(7));
/// let mut bank = ResourceManager::<8>::new(Duration::from_millis(100));
///
/// // The question overtakes the work. The answer waits for the watermark.
/// bank.handle_message(now, coordinator, payment, Message::Prepare)?;
/// assert_eq!(bank.poll_transmit(), None);
/// let entry = bank.poll_persist().expect("the watermark has moved");
/// bank.handle_persisted(now, entry); // once it is durable
/// assert_eq!(bank.poll_transmit().map(|it| it.message), Some(Message::Voted(Vote::No)));
///
/// // The work is refused, also after a restart.
/// let mut bank = ResourceManager::<8>::new(Duration::from_millis(100));
/// bank.recover(now, entry)?;
/// let coordinators = MemberSet::single(coordinator);
/// let parties = Parties { coordinators, participants: MemberSet::EMPTY };
/// let joined = bank.join(now, payment, parties, Instant::MAX);
/// assert_eq!(joined, Err(AdmitError::Late { watermark: payment }));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias("XA", "XAResource"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ResourceManager<const TRANSACTIONS: usize> {
    participant: Participant<TRANSACTIONS>,
    /// The greatest transaction that was joined or answered.
    watermark: Option<Transaction>,
    /// The greatest transaction that may have been answered and is not in the table. `join` refuses
    /// all numbers up to this one.
    floor: Option<Transaction>,
    /// The watermark that must be stored even if no promise is written, so that a reply can be
    /// sent.
    required_watermark: Option<Transaction>,
    /// The watermark in storage.
    stored_watermark: Option<Transaction>,
    /// Replies that wait for the watermark to be stored. A reply that does not fit is dropped, and
    /// the other node asks again.
    held_replies: Vec<Transmit, TRANSACTIONS>,
    /// The forced outcomes that have not been closed yet.
    heuristics: Vec<Heuristic, TRANSACTIONS>,
}

impl<const TRANSACTIONS: usize> ResourceManager<TRANSACTIONS> {
    /// A resource manager without transactions. For `patience` see [`Participant::new`].
    #[must_use]
    pub const fn new(patience: Duration) -> Self {
        Self {
            participant: Participant::new(patience),
            watermark: None,
            floor: None,
            required_watermark: None,
            stored_watermark: None,
            held_replies: Vec::new(),
            heuristics: Vec::new(),
        }
    }

    /// Replays a stored entry after a restart, before any other call. Pass all entries in order, or
    /// only those that [`Entry`] says to keep. Work that was not prepared is lost; roll it back.
    ///
    /// # Errors
    ///
    /// [`Full`]: more transactions are open than there is room for. The resource manager must not
    /// run without this entry.
    pub fn recover(&mut self, now: Instant, stored: Entry) -> Result<(), Full> {
        if let Some(change) = stored.change {
            self.recover_change(now, change)?;
        }
        self.mark_stored(stored.watermark);
        // Before the restart, any transaction up to the watermark may have been answered.
        self.floor = self.stored_watermark;
        Ok(())
    }

    /// Begins to work for a transaction. Unless it has voted yes, it is aborted at `until`.
    ///
    /// # Errors
    ///
    /// [`AdmitError`].
    pub fn join(
        &mut self,
        now: Instant,
        transaction: Transaction,
        parties: Parties,
        until: Instant,
    ) -> Result<(), AdmitError> {
        // A transaction that is still in the table is reported as `Known` below, and not as `Late`.
        let displaced = self.participant.displaced(transaction);
        if Some(transaction) <= self.floor && displaced != Some(transaction) {
            let watermark = self.watermark.unwrap_or(transaction);
            return Err(AdmitError::Late { watermark });
        }

        let joined = self.participant.join(transaction, parties, until);
        joined.map_err(|error| match error {
            JoinError::Full => AdmitError::Full,
            JoinError::Known => AdmitError::Known,
        })?;
        self.participant.observe(now);
        // `until` was computed from this reading, so a correction must not move it.
        if let Some(part) = self.participant.find(transaction) {
            part.timer = until;
        }

        // The displaced transaction has left the table, so only the floor can refuse it from now
        // on.
        raise(&mut self.floor, displaced);
        raise(&mut self.watermark, Some(transaction));
        Ok(())
    }

    /// Casts this participant's vote. After [`Vote::Yes`], only the decision can roll the work
    /// back.
    ///
    /// # Errors
    ///
    /// [`VoteError`].
    pub fn vote(&mut self, transaction: Transaction, vote: Vote) -> Result<(), VoteError> {
        self.participant.vote(transaction, vote)?;
        // The other votes store a promise, which carries the watermark.
        if vote == Vote::ReadOnly {
            raise(&mut self.required_watermark, Some(transaction));
        }
        Ok(())
    }

    /// Handles a message. Late or duplicate ones are harmless, and return `Ok`.
    ///
    /// # Errors
    ///
    /// [`Contradiction`], as for [`Participant::handle_message`].
    pub fn handle_message(
        &mut self,
        now: Instant,
        from: Member,
        transaction: Transaction,
        message: Message,
    ) -> Result<(), Contradiction> {
        self.participant
            .handle_message(from, transaction, message)?;
        self.participant.observe(now);

        // A no vote or an acknowledgement for an unknown transaction lets the coordinator forget
        // it. The transaction must not be joined afterwards, even after a restart.
        let may_be_answered = matches!(message, Message::Prepare | Message::Decided { .. });
        if may_be_answered && self.participant.find(transaction).is_none() {
            for number in [
                &mut self.watermark,
                &mut self.floor,
                &mut self.required_watermark,
            ] {
                raise(number, Some(transaction));
            }
        }
        Ok(())
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.participant.handle_timeout(now);
    }

    /// Reports that an entry and its effects on the data are durable. Store entries in the order
    /// given.
    pub fn handle_persisted(&mut self, now: Instant, stored: Entry) {
        self.participant.observe(now);
        self.mark_stored(stored.watermark);
        let Some(change) = stored.change else {
            return;
        };
        self.participant.handle_persisted(now, promise(change));

        let Some(heuristic) = self.heuristic_mut(change.transaction()) else {
            return;
        };
        match (heuristic.state, change) {
            (_, Change::Closed(transaction, _)) => self.close(transaction),
            (Change::Forced(..), Change::Forced(..) | Change::Mismatch(..)) => {
                heuristic.state = change;
                heuristic.is_stored = true;
            }
            _ => {}
        }
    }

    /// The next entry to store. It is repeated until [`handle_persisted`](Self::handle_persisted)
    /// confirms it or a later one supersedes it.
    #[must_use]
    pub fn poll_persist(&self) -> Option<Entry> {
        // An operator's change comes first, and then the participant's next promise.
        let unstored = self
            .heuristics
            .iter()
            .find(|heuristic| !heuristic.is_stored);
        let change = unstored.map(|heuristic| heuristic.state).or_else(|| {
            let promise = self.participant.poll_persist()?;
            let Promise::Decided(transaction, real) = promise else {
                return Some(Change::Promise(promise));
            };
            // The data of a forced transaction is already committed or undone, so its real outcome
            // is only compared with the forced one.
            Some(match self.forced(transaction) {
                None => Change::Promise(promise),
                Some(forced) if forced == real => Change::Closed(transaction, real),
                Some(_) => Change::Mismatch(transaction, real),
            })
        });

        // Without a change, a write is due only if an answer waits for the watermark.
        let watermark = self.watermark?;
        (change.is_some() || self.required_watermark > self.stored_watermark)
            .then_some(Entry { watermark, change })
    }

    /// The next message to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        let stored = self.stored_watermark;
        // `InDoubt` promises nothing, so it need not wait.
        let can_send = |transmit: &Transmit| {
            Some(transmit.transaction) <= stored || transmit.message == Message::InDoubt
        };
        if let Some(ready) = self.held_replies.iter().copied().find(can_send) {
            self.held_replies.retain(|held| *held != ready);
            return Some(ready);
        }

        loop {
            let next = self.participant.poll_transmit()?;
            // After a forced abort the work is undone, so withhold the yes vote, and the
            // coordinator aborts too. A "no" would let a coordinator of release 2 forget the
            // transaction, and then presume a commit.
            if next.message == Message::Voted(Vote::Yes)
                && self.forced(next.transaction) == Some(Decision::Abort)
            {
                continue;
            }
            if can_send(&next) {
                return Some(next);
            }
            self.held_replies.push(next).unwrap_or(());
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.participant.poll_timeout()
    }

    /// The status of a transaction in the protocol, as long as it is in the table.
    #[doc(alias = "status")]
    #[must_use]
    pub fn standing(&self, transaction: Transaction) -> Option<Standing> {
        self.participant.standing(transaction)
    }

    /// The open transactions, oldest first, and then the mismatches that are not forgotten yet.
    #[doc(alias = "xa_recover")]
    pub fn transactions(&self) -> impl Iterator<Item = Branch> {
        let mismatches = self
            .heuristics
            .iter()
            .filter_map(|heuristic| match heuristic.state {
                Change::Mismatch(transaction, real) | Change::Closed(transaction, real) => {
                    Some((transaction, Standing::Decided(real)))
                }
                Change::Promise(_) | Change::Forced(..) => None,
            });
        let all = self.participant.transactions().chain(mismatches);
        all.map(|(transaction, standing)| Branch {
            transaction,
            standing,
            forced: self.forced(transaction),
        })
    }

    /// Forces the outcome of a transaction that is in doubt, to free its locks. **It may differ
    /// from the outcome elsewhere.** Apply it when [`poll_persist`](Self::poll_persist) offers
    /// [`Change::Forced`].
    ///
    /// No other node is told. The transaction keeps its slot and asks for the real outcome, also
    /// after a restart, and ends with [`Change::Closed`] or [`Change::Mismatch`]. If its
    /// coordinator is lost for good, establish one outcome for all participants, and pass it to
    /// their [`handle_message`](Self::handle_message) as a [`Message::Decided`].
    ///
    /// # Errors
    ///
    /// [`HeuristicError`].
    #[doc(alias("heuristic commit", "heuristic rollback"))]
    pub fn force(
        &mut self,
        transaction: Transaction,
        decision: Decision,
    ) -> Result<(), HeuristicError> {
        if self.forced(transaction).is_some() {
            return Err(HeuristicError::AlreadyForced);
        }
        let part = self.participant.find(transaction);
        let part = part.filter(|part| part.phase == Phase::Prepared);
        let parties = part.ok_or(HeuristicError::NotInDoubt)?.parties;
        let heuristic = Heuristic {
            transaction,
            forced: decision,
            state: Change::Forced(transaction, parties, decision),
            is_stored: false,
        };
        let pushed = self.heuristics.push(heuristic);
        pushed.map_err(|_| HeuristicError::Full)
    }

    /// Reports that the operator has repaired a mismatch. The transaction leaves the list once
    /// [`Change::Closed`] is stored.
    ///
    /// # Errors
    ///
    /// [`HeuristicError::NoMismatch`].
    #[doc(alias = "xa_forget")]
    pub fn forget(&mut self, transaction: Transaction) -> Result<(), HeuristicError> {
        let heuristic = self.heuristic_mut(transaction);
        let heuristic = heuristic.ok_or(HeuristicError::NoMismatch)?;
        let Change::Mismatch(_, real) = heuristic.state else {
            return Err(HeuristicError::NoMismatch);
        };
        heuristic.state = Change::Closed(transaction, real);
        heuristic.is_stored = false;
        Ok(())
    }

    /// Replays a stored change into the participant and the list of forced outcomes.
    fn recover_change(&mut self, now: Instant, change: Change) -> Result<(), Full> {
        let transaction = change.transaction();
        let forced = match change {
            Change::Forced(.., forced) => Some(forced),
            // A mismatch stores the real outcome, so the forced one is its opposite.
            Change::Mismatch(_, Decision::Commit) => Some(Decision::Abort),
            Change::Mismatch(_, Decision::Abort) => Some(Decision::Commit),
            Change::Promise(_) | Change::Closed(..) => None,
        };
        // Check for room first, so that an error changes nothing.
        if forced.is_some() && self.heuristics.is_full() && self.forced(transaction).is_none() {
            return Err(Full);
        }

        let promise = promise(change);
        // A transaction that has ended needs no slot, because the watermark covers it.
        if self.participant.recover(now, promise).is_err()
            && matches!(promise, Promise::Prepared(..))
        {
            return Err(Full);
        }

        // This change supersedes any earlier one of the transaction.
        self.close(transaction);
        let Some(forced) = forced else {
            return Ok(());
        };
        let heuristic = Heuristic {
            transaction,
            forced,
            state: change,
            is_stored: true,
        };
        self.heuristics.push(heuristic).map_err(|_| Full)
    }

    /// Records that `watermark` is durable.
    fn mark_stored(&mut self, watermark: Transaction) {
        raise(&mut self.stored_watermark, Some(watermark));
        raise(&mut self.watermark, Some(watermark));
    }

    /// Removes a transaction from the list of forced outcomes.
    fn close(&mut self, transaction: Transaction) {
        self.heuristics
            .retain(|heuristic| heuristic.transaction != transaction);
    }

    /// The outcome that an operator has forced on a transaction, if any.
    fn forced(&self, transaction: Transaction) -> Option<Decision> {
        let mut heuristics = self.heuristics.iter();
        let heuristic = heuristics.find(|heuristic| heuristic.transaction == transaction)?;
        Some(heuristic.forced)
    }

    fn heuristic_mut(&mut self, transaction: Transaction) -> Option<&mut Heuristic> {
        let mut heuristics = self.heuristics.iter_mut();
        heuristics.find(|heuristic| heuristic.transaction == transaction)
    }
}

/// The promise that a change amounts to. To the protocol, a forced transaction is still in doubt.
const fn promise(change: Change) -> Promise {
    match change {
        Change::Promise(promise) => promise,
        Change::Forced(transaction, parties, _) => Promise::Prepared(transaction, parties),
        Change::Mismatch(transaction, real) | Change::Closed(transaction, real) => {
            Promise::Decided(transaction, real)
        }
    }
}

/// Raises `number` to at least `to`. `None` is below every transaction.
fn raise(number: &mut Option<Transaction>, to: Option<Transaction>) {
    *number = to.max(*number);
}
