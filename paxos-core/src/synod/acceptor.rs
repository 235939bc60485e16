//! Who remembers.

use clocks::{BufferTooSmall, Canonical, DecodeError};
use quorum::{Member, MemberSet};

use super::message::{Contradiction, Message, Vote};
use crate::Ballot;
use crate::durable::{Durable, ForeignTicket, Ticket, Vault, Write};

/// An acceptor's stable storage: what it must not forget in a crash.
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

    /// For protocols that know what an acceptor has to begin with. No vote is later than the promise.
    #[inline]
    pub(crate) const fn new(promised: Option<Ballot>, vote: Option<Vote<V>>) -> Self {
        Self { promised, vote }
    }

    /// The latest attempt that it takes part in.
    #[inline]
    #[must_use]
    pub const fn promised(&self) -> Option<Ballot> {
        self.promised
    }

    /// What it accepted last.
    #[inline]
    #[must_use]
    pub const fn vote(&self) -> Option<&Vote<V>> {
        self.vote.as_ref()
    }
}

/// What stands on the medium: how many of the two there are, the promise, the vote.
impl<V: Canonical> Canonical for Memory<V> {
    const LEN_MAX: usize = 1 + Ballot::LEN_MAX + Vote::<V>::LEN_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let (promised, vote) = (self.promised.iter(), self.vote.iter());
        let parts = promised.len() + vote.len();
        let buffer = u8::try_from(parts).unwrap_or(0).put(buffer)?;
        let buffer = promised
            .into_iter()
            .try_fold(buffer, |buffer, promised| promised.put(buffer))?;
        vote.into_iter()
            .try_fold(buffer, |buffer, vote| vote.put(buffer))
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (parts, rest) = u8::take(bytes)?;
        if parts == 0 {
            return Ok((Self::BLANK, rest));
        }
        let (promised, rest) = Ballot::take(rest)?;
        let (vote, rest) = match parts {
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

/// What an acceptor owes to the owner of the ballot that it has promised, and to those who came too late.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Owed {
    promise: bool,
    accepted: bool,
    refusals: MemberSet,
}

/// The role of an acceptor: promises, accepts, remembers.
///
/// After each `handle_*`, store what [`poll_persist`](Self::poll_persist) offers, hand back the ticket, and send what
/// [`poll_transmit`](Self::poll_transmit) gives. Answers rest on what is stored, so none comes before it is.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Acceptor<V> {
    vault: Vault<Memory<V>>,
    owed: Owed,
}

impl<V: Clone + Eq> Acceptor<V> {
    /// An acceptor with the memory that its medium holds, [`Memory::BLANK`] only if it never had any.
    ///
    /// `start` must differ from start to start: it tells tickets of earlier lives apart.
    #[must_use]
    pub const fn restore(memory: Memory<V>, start: u32) -> Self {
        Self {
            vault: Vault::new(memory, start),
            owed: Owed {
                promise: false,
                accepted: false,
                refusals: MemberSet::EMPTY,
            },
        }
    }

    /// What it remembers, stored or not.
    #[inline]
    #[must_use]
    pub const fn memory(&self) -> &Memory<V> {
        self.vault.fact()
    }

    /// What it remembers, if it is stored as it is.
    #[inline]
    #[must_use]
    pub fn stored(&self) -> Option<&Memory<V>> {
        self.vault.durable().map(Durable::get)
    }

    /// Whether nobody waits for anything that it has to say.
    #[inline]
    pub(crate) fn is_silent(&self) -> bool {
        self.owed == Owed::default()
    }

    /// Tells `late` what was promised, if anything was.
    #[inline]
    pub(crate) fn refuse(&mut self, late: Member) {
        if self.memory().promised.is_some() {
            self.owed.refusals.insert(late);
        }
    }

    /// Somebody prepares `ballot`. A repeated request gets the answer once more.
    pub fn handle_prepare(&mut self, ballot: Ballot) {
        let promised = self.memory().promised;
        if promised > Some(ballot) {
            self.owed.refusals.insert(ballot.member());
            return;
        }
        if promised != Some(ballot) {
            self.vault.change().promised = Some(ballot);
        }
        self.owed.promise = true;
    }

    /// Somebody asks to accept a value.
    ///
    /// # Errors
    ///
    /// [`Contradiction`] if this very ballot came with another value before.
    pub fn handle_accept(&mut self, vote: Vote<V>) -> Result<(), Contradiction> {
        let promised = vote.ballot;
        self.accept(vote, promised)
    }

    /// As [`handle_accept`](Self::handle_accept), and promises `next` by it: the ballot itself or a later one of its owner.
    pub(crate) fn accept(&mut self, vote: Vote<V>, next: Ballot) -> Result<(), Contradiction> {
        let ballot = vote.ballot;
        let last = self.memory().vote.as_ref();
        if let Some(last) = last.filter(|last| last.ballot == ballot) {
            // Once more. That it was accepted stays true, whatever has been promised since.
            if last.value != vote.value {
                return Err(Contradiction { ballot });
            }
        } else if self.memory().promised > Some(ballot) {
            self.owed.refusals.insert(ballot.member());
            return Ok(());
        } else {
            // To accept is to promise: an acceptor that never heard the first phase must not join an earlier attempt later.
            *self.vault.change() = Memory {
                promised: Some(next),
                vote: Some(vote),
            };
            // Whoever proposes needs no promise any more.
            self.owed.promise = false;
        }
        self.owed.accepted = true;
        Ok(())
    }

    /// What the medium has to hold before the next answer leaves.
    #[inline]
    pub const fn poll_persist(&mut self) -> Option<Write<'_, Memory<V>>> {
        self.vault.poll_persist()
    }

    /// The write of this ticket is on the medium.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`].
    pub fn handle_persisted(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.vault.persisted(ticket)
    }

    /// The write of this ticket failed. It is offered again; nothing leaves until one succeeds.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`].
    pub fn handle_persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.vault.persist_failed(ticket)
    }

    /// The ticket of the outstanding write was dropped, for example with a cancelled future.
    /// [`poll_persist`](Self::poll_persist) offers the write again. Without an outstanding write
    /// nothing changes, and returning the dropped ticket later changes nothing either.
    ///
    /// First make sure that the dropped write can no longer reach storage: if it landed after a
    /// later write, it would bring back an earlier promise.
    pub const fn handle_persist_abandoned(&mut self) {
        self.vault.persist_abandoned();
    }

    /// The next answer, and whom it is for.
    pub fn poll_transmit(&mut self) -> Option<(Member, Message<V>)> {
        let promised = self.memory().promised?;
        if let Some(late) = self.owed.refusals.iter().next() {
            // This binds nobody, so it need not wait for the medium.
            self.owed.refusals.remove(late);
            return Some((late, Message::Refused { promised }));
        }
        let durable = self.vault.durable()?;
        if core::mem::take(&mut self.owed.accepted) {
            return accepted(durable);
        }
        core::mem::take(&mut self.owed.promise).then(|| promise(durable, promised))
    }
}

/// Only a stored promise can be given.
fn promise<V: Clone>(memory: Durable<'_, Memory<V>>, ballot: Ballot) -> (Member, Message<V>) {
    let vote = memory.get().vote.clone();
    (ballot.member(), Message::Promise { ballot, vote })
}

/// Only a stored vote counts.
fn accepted<V>(memory: Durable<'_, Memory<V>>) -> Option<(Member, Message<V>)> {
    let ballot = memory.get().vote.as_ref()?.ballot;
    Some((ballot.member(), Message::Accepted { ballot }))
}
