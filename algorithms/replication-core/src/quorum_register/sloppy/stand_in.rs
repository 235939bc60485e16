//! Hinted handoff: a stand-in stores a write for unreachable owners, and delivers it to them later.
//!
//! The *owners* are the replicas that normally hold the register, and a *stand-in* is a fallback
//! node. A sloppy client sends it a `Hint` message with the value and a silent owner. The stand-in
//! then sends that owner a `Store` after each interval, until the owner replies `Stored`.

use clocks::{Duration, Instant};
use quorum::{Member, MemberSet};

use crate::quorum_register::{Message, Replica, Tag, Transmit, Version, pop};
use crate::timer::Timer;

/// The durable record of a stand-in.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Hint<V> {
    /// The latest value that the stand-in was given.
    pub version: Version<V>,
    /// The owners that have not confirmed it.
    pub owners: MemberSet,
}

/// A fallback node for hinted handoff: it keeps a value for owners that could not be reached, and
/// hands it to them. It serves the members below `MEMBERS`.
///
/// - *Inputs*: [`handle_message`](Self::handle_message), [`handle_timeout`](Self::handle_timeout),
///   [`handle_persisted`](Self::handle_persisted).
/// - *Outputs, returned once*: [`poll_transmit`](Self::poll_transmit).
/// - *Outputs, repeated until handled*: [`poll_persist`](Self::poll_persist),
///   [`poll_timeout`](Self::poll_timeout).
/// - *Queries*: [`owners`](Self::owners).
///
/// At most three messages are pending for each member.
#[doc(alias("hinted handoff", "fallback"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct StandIn<V, const MEMBERS: usize> {
    /// Holds the value, and tracks the replies that are due to clients.
    replica: Replica<V, MEMBERS>,
    /// The owners that have not confirmed the value.
    owners: MemberSet,
    /// The owners in the latest durable hint.
    stored_owners: MemberSet,
    /// The owners to which `poll_transmit` must still offer the value.
    unsent: MemberSet,
    /// When the value is offered again.
    timer: Timer,
}

impl<V: Clone, const MEMBERS: usize> StandIn<V, MEMBERS> {
    /// Restores a stand-in from its stored hint, if any. It offers the value to the owners after
    /// each `interval`.
    #[must_use]
    pub fn restore(stored: Option<Hint<V>>, interval: Duration) -> Self {
        let owners = stored.as_ref().map_or(MemberSet::EMPTY, |hint| hint.owners);
        Self {
            replica: Replica::restore(stored.map(|hint| hint.version)),
            owners,
            stored_owners: owners,
            unsent: MemberSet::EMPTY,
            timer: Timer::new(Instant::ZERO, interval),
        }
    }

    /// Handles a message. Late or duplicate ones are harmless.
    pub fn handle_message(&mut self, from: Member, message: &Message<V>) {
        match message {
            Message::Query(_) => self.replica.handle_message(from, message),
            Message::Hint(version, owner) if from.index().max(owner.index()) < MEMBERS => {
                self.replica.adopt(version);
                self.owners.insert(*owner);
                // Reply only once both the value and its owners are durable.
                if self.is_stored() {
                    self.replica.due.insert(from);
                } else {
                    self.replica.waiting.insert(from);
                }
            }
            // The handoff to this owner is complete: it has the value, or a later one.
            Message::Stored(tag) if self.replica.version().is_some_and(|held| held.tag <= *tag) => {
                self.owners.remove(from);
                self.unsent.remove(from);
            }
            Message::Held { .. }
            | Message::Store(_)
            | Message::Stored(_)
            | Message::Hint(..)
            | Message::Hinted(..) => {}
        }
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.timer.fire(now, self.poll_timeout()) {
            // Offer the value only to the owners that the durable hint names too.
            self.unsent = self.owners & self.stored_owners;
        }
    }

    /// Reports that the hint with this tag and these owners, which
    /// [`poll_persist`](Self::poll_persist) gave, is durable.
    pub fn handle_persisted(&mut self, tag: Tag, owners: MemberSet) {
        let replica = &mut self.replica;
        // Ignore a late report, and a tag above that of any version that was offered.
        if Some(tag) < replica.stored || replica.version().is_none_or(|held| held.tag < tag) {
            return;
        }

        replica.stored = Some(tag);
        self.stored_owners = owners;
        replica.due = replica.due | replica.waiting;
        // If the hint changed during the write, the clients get another reply after the next one.
        if self.is_stored() {
            self.replica.waiting = MemberSet::EMPTY;
        }
    }

    /// The hint to store, replacing the previous one. Keep only one write in flight.
    #[must_use]
    pub fn poll_persist(&self) -> Option<Hint<V>> {
        let version = self.replica.version().filter(|_| !self.is_stored())?;
        Some(Hint {
            version: version.clone(),
            owners: self.owners,
        })
    }

    /// The next message to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit<V>> {
        if let Some(mut transmit) = self.replica.poll_transmit() {
            // A client must not take a stand-in's reply for that of an owner.
            if let Message::Stored(tag) = transmit.message {
                transmit.message = Message::Hinted(tag, self.stored_owners);
            }
            return Some(transmit);
        }

        let to = pop(&mut self.unsent)?;
        let message = Message::Store(self.replica.version()?.clone());
        Some(Transmit { to, message })
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        (!(self.owners & self.stored_owners).is_empty()).then(|| self.timer.timeout(self.timer.due))
    }

    /// The owners that still lack the value. When there are none, the stand-in and its stored hint
    /// can be dropped.
    #[must_use]
    pub fn owners(&self) -> MemberSet {
        self.owners
    }

    /// Whether the current value and the current owners are both durable.
    fn is_stored(&self) -> bool {
        self.replica.poll_persist().is_none() && self.owners == self.stored_owners
    }
}
