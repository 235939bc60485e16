//! The acceptor role and its stable storage.

use clocks::{BufferTooSmall, Canonical, DecodeError};
use quorum::{Member, MemberSet};

use super::message::{Contradiction, Message, Vote};
use crate::Ballot;
use crate::durable::{Durable, ForeignTicket, StorageState, Ticket, Write};

/// An acceptor's stable storage: its promise and its last vote.
#[doc(alias = "stable_storage")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Memory<V> {
    promised: Option<Ballot>,
    vote: Option<Vote<V>>,
}

impl<V> Memory<V> {
    /// The empty state of an acceptor that has never answered. **Never** give it to one that has:
    /// an acceptor that forgets a promise can cause two values to be chosen.
    #[doc(alias = "EMPTY")]
    pub const BLANK: Self = Self {
        promised: None,
        vote: None,
    };

    /// A state with this promise and vote, such as the one with which a register starts after a
    /// reconfiguration. The vote's ballot must not exceed the promise.
    #[inline]
    pub(crate) const fn new(promised: Option<Ballot>, vote: Option<Vote<V>>) -> Self {
        Self { promised, vote }
    }

    /// The highest ballot that the acceptor has promised.
    #[inline]
    #[must_use]
    pub const fn promised(&self) -> Option<Ballot> {
        self.promised
    }

    /// The proposal that the acceptor accepted last.
    #[inline]
    #[must_use]
    pub const fn vote(&self) -> Option<&Vote<V>> {
        self.vote.as_ref()
    }
}

/// The stored form: a count of the fields that are present (0 to 2), the promise, and the vote.
impl<V: Canonical> Canonical for Memory<V> {
    const LEN_MAX: usize = 1 + Ballot::LEN_MAX + Vote::<V>::LEN_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let (promised, vote) = (self.promised.iter(), self.vote.iter());
        let field_count = promised.len() + vote.len();
        let buffer = u8::try_from(field_count).unwrap_or(0).put(buffer)?;
        let buffer = promised
            .into_iter()
            .try_fold(buffer, |buffer, promised| promised.put(buffer))?;
        vote.into_iter()
            .try_fold(buffer, |buffer, vote| vote.put(buffer))
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (field_count, rest) = u8::take(bytes)?;
        if field_count == 0 {
            return Ok((Self::BLANK, rest));
        }
        let (promised, rest) = Ballot::take(rest)?;
        let (vote, rest) = match field_count {
            1 => (None, rest),
            2 => Vote::take(rest).map(|(vote, rest)| (Some(vote), rest))?,
            _ => return Err(DecodeError::NotCanonical),
        };
        if vote
            .as_ref()
            .is_some_and(|vote: &Vote<V>| vote.ballot > promised)
        {
            return Err(DecodeError::NotCanonical);
        }
        let promised = Some(promised);
        Ok((Self { promised, vote }, rest))
    }
}

/// Replies that are still to be sent: to the owner of the promised ballot, and refusals to the
/// owners of lower ballots.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct PendingReplies {
    promise: bool,
    accepted: bool,
    refusals: MemberSet,
}

/// The acceptor role, which answers prepare and accept requests.
///
/// After each `handle_*` call, store what [`poll_persist`](Self::poll_persist) offers, and confirm
/// the write by passing its [`Ticket`] to [`handle_persisted`](Self::handle_persisted). Then send
/// what [`poll_transmit`](Self::poll_transmit) yields. A promise or a vote is sent only after it is
/// durable.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Acceptor<V> {
    storage: StorageState<Memory<V>>,
    pending: PendingReplies,
}

impl<V: Clone + Eq> Acceptor<V> {
    /// Restores an acceptor from storage. Pass [`Memory::BLANK`] only if it has never stored
    /// anything.
    ///
    /// `incarnation` must differ at every start, so that tickets (write receipts) from before a
    /// restart are recognised.
    #[must_use]
    pub const fn restore(memory: Memory<V>, incarnation: u32) -> Self {
        Self {
            storage: StorageState::new(memory, incarnation),
            pending: PendingReplies {
                promise: false,
                accepted: false,
                refusals: MemberSet::EMPTY,
            },
        }
    }

    /// The current state, which may not be durable yet.
    #[inline]
    #[must_use]
    pub const fn memory(&self) -> &Memory<V> {
        self.storage.state()
    }

    /// The current state, if it is durable.
    #[inline]
    #[must_use]
    pub fn stored(&self) -> Option<&Memory<V>> {
        self.storage.durable().map(Durable::get)
    }

    /// Whether no reply is pending.
    #[inline]
    pub(crate) fn has_no_pending_reply(&self) -> bool {
        self.pending == PendingReplies::default()
    }

    /// Queues a refusal to `rejected` with the promised ballot, if there is one.
    #[inline]
    pub(crate) fn refuse(&mut self, rejected: Member) {
        if self.memory().promised.is_some() {
            self.pending.refusals.insert(rejected);
        }
    }

    /// Handles a prepare request (phase 1a). A duplicate is answered again.
    pub fn handle_prepare(&mut self, ballot: Ballot) {
        let promised = self.memory().promised;
        if promised > Some(ballot) {
            self.pending.refusals.insert(ballot.member());
            return;
        }
        if promised != Some(ballot) {
            self.storage.fact_mut().promised = Some(ballot);
        }
        self.pending.promise = true;
    }

    /// Handles an accept request (phase 2a).
    ///
    /// # Errors
    ///
    /// [`Contradiction`] if the acceptor has accepted a different value in the same ballot.
    pub fn handle_accept(&mut self, vote: Vote<V>) -> Result<(), Contradiction> {
        let promised = vote.ballot;
        self.accept(vote, promised)
    }

    /// Like [`handle_accept`](Self::handle_accept), but also promises `next`, which is the vote's
    /// ballot or a higher one of the same owner.
    pub(crate) fn accept(&mut self, vote: Vote<V>, next: Ballot) -> Result<(), Contradiction> {
        let ballot = vote.ballot;
        let last = self.memory().vote.as_ref();
        if let Some(last) = last.filter(|last| last.ballot == ballot) {
            // A duplicate. It is acknowledged again, even if a higher ballot was promised since.
            if last.value != vote.value {
                return Err(Contradiction { ballot });
            }
        } else if self.memory().promised > Some(ballot) {
            self.pending.refusals.insert(ballot.member());
            return Ok(());
        } else {
            // Accepting implies a promise: an acceptor that missed phase 1 must still reject lower
            // ballots from now on.
            *self.storage.fact_mut() = Memory {
                promised: Some(next),
                vote: Some(vote),
            };
            // The proposer is past phase 1 and no longer needs the promise.
            self.pending.promise = false;
        }
        self.pending.accepted = true;
        Ok(())
    }

    /// The write that must be durable before the next reply is sent.
    #[inline]
    pub const fn poll_persist(&mut self) -> Option<Write<'_, Memory<V>>> {
        self.storage.poll_persist()
    }

    /// Reports that the write of this ticket is durable.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`] if another node or an earlier incarnation issued the ticket.
    pub fn handle_persisted(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.storage.persisted(ticket)
    }

    /// Reports that the write of this ticket failed. It is offered again, and promises and votes
    /// wait until a write succeeds.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`] if another node or an earlier incarnation issued the ticket.
    pub fn handle_persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.storage.persist_failed(ticket)
    }

    /// Reports that the ticket of the outstanding write was dropped, for example with a cancelled
    /// future. [`poll_persist`](Self::poll_persist) offers the write again. Without an outstanding
    /// write nothing changes, and returning the dropped ticket later changes nothing either.
    ///
    /// First make sure that the dropped write can no longer reach storage: if it landed after a
    /// later write, it would bring back an earlier promise.
    pub const fn handle_persist_abandoned(&mut self) {
        self.storage.persist_abandoned();
    }

    /// The next reply and its recipient.
    pub fn poll_transmit(&mut self) -> Option<(Member, Message<V>)> {
        let promised = self.memory().promised?;
        if let Some(rejected) = self.pending.refusals.iter().next() {
            // A refusal commits the acceptor to nothing, so it need not wait for storage.
            self.pending.refusals.remove(rejected);
            return Some((rejected, Message::Refused { promised }));
        }
        let durable = self.storage.durable()?;
        if core::mem::take(&mut self.pending.accepted) {
            return accepted(durable);
        }
        core::mem::take(&mut self.pending.promise).then(|| promise(durable, promised))
    }
}

/// Builds phase 1b. Taking a `Durable` ensures that the promise is stored.
fn promise<V: Clone>(memory: Durable<'_, Memory<V>>, ballot: Ballot) -> (Member, Message<V>) {
    let vote = memory.get().vote.clone();
    (ballot.member(), Message::Promise { ballot, vote })
}

/// Builds phase 2b. Taking a `Durable` ensures that the vote is stored.
fn accepted<V>(memory: Durable<'_, Memory<V>>) -> Option<(Member, Message<V>)> {
    let ballot = memory.get().vote.as_ref()?.ballot;
    Some((ballot.member(), Message::Accepted { ballot }))
}
