//! Tracks which acceptor state is durable.
//!
//! An acceptor that forgets a promise in a crash can cause two values to be chosen. So promises and
//! votes are built from a [`Durable`] value, which exists only after the driver has returned the
//! [`Ticket`] of the write.
//!
//! An acceptor's state is small and always written whole, so a single flag says
//! whether it is durable. At most one write is outstanding, and changes made meanwhile go into the
//! next.

pub(crate) mod log;

use core::fmt;
use core::hash::{Hash, Hasher};

/// A reference to state that would survive a crash.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Durable<'a, F>(&'a F);

impl<'a, F> Durable<'a, F> {
    #[inline]
    pub(crate) const fn get(self) -> &'a F {
        self.0
    }
}

/// Identifies a write that the driver (the caller's I/O loop) has started. Return it to report the
/// result of the write.
///
/// A ticket may be cloned, and returning it twice has no further effect. It cannot be constructed
/// outside this crate:
///
/// ```compile_fail
/// let ticket = paxos_core::Ticket { incarnation: 1, write: 1 };
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "hand it back with handle_persisted or handle_persist_failed"]
pub struct Ticket {
    /// Identifies the run of the node, between two restarts, that issued the ticket.
    pub(crate) incarnation: u32,
    /// The number of the write within that incarnation.
    pub(crate) write: u32,
}

/// The driver returned a ticket of another node, or of an earlier incarnation of this one. The
/// node's state is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ForeignTicket;

impl fmt::Display for ForeignTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the ticket belongs to another node, or to this one before a restart")
    }
}

impl core::error::Error for ForeignTicket {}

/// A pending write, which replaces the stored state. If it is dropped without taking the ticket, it
/// is offered again.
#[derive(Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "store the acceptor state, then call into_ticket"]
pub struct Write<'a, F> {
    storage: &'a mut StorageState<F>,
}

impl<F> Write<'_, F> {
    /// The acceptor state to store. Add a checksum, so that a torn write is detected.
    #[inline]
    #[must_use]
    #[doc(alias = "state")]
    pub const fn fact(&self) -> &F {
        &self.storage.state
    }

    /// Marks the write as started. Return the ticket once the write is durable.
    pub const fn into_ticket(self) -> Ticket {
        let storage = self.storage;
        storage.durability = Durability::Writing;
        storage.write_count = storage.write_count.wrapping_add(1);
        Ticket {
            incarnation: storage.incarnation,
            write: storage.write_count,
        }
    }
}

/// How storage relates to the state in memory.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Durability {
    /// Storage holds the current state.
    Durable,
    /// Storage holds an older state, or part of a failed write.
    Dirty,
    /// The outstanding write has the current state.
    Writing,
    /// A write is outstanding, but the state has changed since that write started.
    WritingStale,
}

/// Acceptor state in memory, and whether it is durable.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct StorageState<F> {
    state: F,
    durability: Durability,
    /// Identifies this incarnation in tickets.
    incarnation: u32,
    /// Numbers the tickets. It is compared only for equality, so it may wrap.
    write_count: u32,
}

impl<F> StorageState<F> {
    /// Starts with `state` as durable: it was read from storage, or is the empty state.
    pub(crate) const fn new(state: F, incarnation: u32) -> Self {
        Self {
            state,
            durability: Durability::Durable,
            incarnation,
            write_count: 0,
        }
    }

    /// The state, whether or not it is durable.
    #[inline]
    pub(crate) const fn state(&self) -> &F {
        &self.state
    }

    /// The state, if it is durable.
    #[inline]
    pub(crate) const fn durable(&self) -> Option<Durable<'_, F>> {
        match self.durability {
            Durability::Durable => Some(Durable(&self.state)),
            Durability::Dirty | Durability::Writing | Durability::WritingStale => None,
        }
    }

    /// Mutable access to the state, which marks it as not durable.
    #[inline]
    pub(crate) const fn fact_mut(&mut self) -> &mut F {
        self.durability = match self.durability {
            Durability::Durable | Durability::Dirty => Durability::Dirty,
            Durability::Writing | Durability::WritingStale => Durability::WritingStale,
        };
        &mut self.state
    }

    /// The next write, if one is needed and none is in flight.
    #[inline]
    pub(crate) const fn poll_persist(&mut self) -> Option<Write<'_, F>> {
        match self.durability {
            Durability::Dirty => Some(Write { storage: self }),
            Durability::Durable | Durability::Writing | Durability::WritingStale => None,
        }
    }

    /// Reports that the write of this ticket is durable.
    pub(crate) fn persisted(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        if self.is_outstanding(ticket)? {
            self.durability = match self.durability {
                Durability::Writing | Durability::Durable => Durability::Durable,
                Durability::WritingStale | Durability::Dirty => Durability::Dirty,
            };
        }
        Ok(())
    }

    /// Reports that the write of this ticket failed. The contents of storage are then unknown, so
    /// the state is written again.
    pub(crate) fn persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        if self.is_outstanding(ticket)? {
            self.durability = Durability::Dirty;
        }
        Ok(())
    }

    /// Treats the outstanding write, if any, as failed, because its result will never be reported.
    pub(crate) const fn persist_abandoned(&mut self) {
        if matches!(
            self.durability,
            Durability::Writing | Durability::WritingStale
        ) {
            self.durability = Durability::Dirty;
        }
    }

    /// Whether the ticket is that of the outstanding write, not an earlier one of this incarnation.
    fn is_outstanding(&self, ticket: &Ticket) -> Result<bool, ForeignTicket> {
        if ticket.incarnation != self.incarnation {
            return Err(ForeignTicket);
        }
        let is_writing = matches!(
            self.durability,
            Durability::Writing | Durability::WritingStale
        );
        Ok(is_writing && ticket.write == self.write_count)
    }
}

/// Ignores the ticket counters, which depend only on history.
impl<F: PartialEq> PartialEq for StorageState<F> {
    fn eq(&self, other: &Self) -> bool {
        (&self.state, self.durability) == (&other.state, other.durability)
    }
}

impl<F: Eq> Eq for StorageState<F> {}

impl<F: Hash> Hash for StorageState<F> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.state, self.durability).hash(state);
    }
}

#[cfg(test)]
mod tests {
    use super::{ForeignTicket, StorageState, Ticket};

    fn take_ticket(storage: &mut StorageState<u8>) -> Ticket {
        storage
            .poll_persist()
            .expect("something to write")
            .into_ticket()
    }

    #[test]
    fn a_fact_is_durable_once_its_latest_change_is_written() {
        let mut storage = StorageState::new(1, 7);
        assert!(storage.durable().is_some());
        *storage.fact_mut() = 2;
        let first = take_ticket(&mut storage);
        assert!(storage.poll_persist().is_none(), "one write at a time");
        *storage.fact_mut() = 3;
        assert_eq!(storage.persisted(&first), Ok(()));
        assert!(storage.durable().is_none(), "3 was never written");
        let second = take_ticket(&mut storage);
        assert_eq!(storage.persisted(&first), Ok(()));
        assert!(storage.durable().is_none(), "an old ticket proves nothing");
        assert_eq!(storage.persisted(&second), Ok(()));
        assert_eq!(storage.durable().map(|state| *state.get()), Some(3));
    }

    #[test]
    fn a_write_that_failed_or_was_not_taken_is_offered_again() {
        let mut storage = StorageState::new(1, 7);
        *storage.fact_mut() = 2;
        assert!(storage.poll_persist().is_some());
        let ticket = take_ticket(&mut storage);
        assert_eq!(storage.persist_failed(&ticket), Ok(()));
        assert_eq!(storage.persisted(&ticket), Ok(()));
        assert!(storage.durable().is_none(), "a write ends once");
        assert!(storage.poll_persist().is_some());
    }

    #[test]
    fn tickets_of_another_incarnation_are_refused() {
        let mut storage = StorageState::new(1, 7);
        let mut later = StorageState::new(1, 8);
        (*storage.fact_mut(), *later.fact_mut()) = (2, 2);
        let ticket = take_ticket(&mut storage);
        let _ = take_ticket(&mut later);
        assert_eq!(later.persisted(&ticket), Err(ForeignTicket));
        assert_eq!(later.persist_failed(&ticket), Err(ForeignTicket));
        assert!(later.durable().is_none());
    }
}
