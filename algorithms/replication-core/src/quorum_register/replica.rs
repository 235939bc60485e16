//! The ABD replica, which stores one copy of the register.
//!
//! It answers a client's `Query` with its latest version. On a `Store` it keeps the version with
//! the higher tag, and replies once that version is durable. The stand-in of a sloppy register
//! reuses this type, which is why some fields are `pub(super)`.

use quorum::{Member, MemberSet};

use super::{Message, Round, Tag, Transmit, Version, pop, tag_of};

/// One copy of a register. It answers the members with an index below `MEMBERS`, and ignores all
/// others.
///
/// - *Inputs*: [`handle_message`](Self::handle_message),
///   [`handle_persisted`](Self::handle_persisted).
/// - *Outputs, returned once*: [`poll_transmit`](Self::poll_transmit).
/// - *Outputs, repeated until handled*: [`poll_persist`](Self::poll_persist).
/// - *Queries*: [`version`](Self::version).
///
/// It has no timer, because clients retransmit. At most two messages are pending for each member.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Replica<V, const MEMBERS: usize> {
    /// The version with the highest tag, which may not be durable yet.
    held: Option<Version<V>>,
    /// The tag of the latest durable version.
    pub(super) stored: Option<Tag>,
    /// The latest query of each member that has no answer yet.
    queries: [Option<Round>; MEMBERS],
    /// Members whose `Stored` reply waits for a write to storage.
    pub(super) waiting: MemberSet,
    /// Members to which `poll_transmit` must send a `Stored` reply.
    pub(super) due: MemberSet,
}

impl<V: Clone, const MEMBERS: usize> Replica<V, MEMBERS> {
    /// A copy of a register that was never written.
    #[must_use]
    pub fn new() -> Self {
        Self::restore(None)
    }

    /// The copy after a restart, with the version that was stored last.
    #[must_use]
    pub fn restore(stored: Option<Version<V>>) -> Self {
        Self {
            stored: tag_of(&stored),
            held: stored,
            queries: [None; MEMBERS],
            waiting: MemberSet::EMPTY,
            due: MemberSet::EMPTY,
        }
    }

    /// Handles a message. Late or duplicate ones are harmless.
    pub fn handle_message(&mut self, from: Member, message: &Message<V>) {
        let Some(query) = self.queries.get_mut(from.index()) else {
            return;
        };
        match message {
            Message::Query(round) => *query = Some(*round),
            Message::Store(version) => {
                self.adopt(version);
                // Reply only once this version, or a later one, is durable.
                if self.stored >= Some(version.tag) {
                    self.due.insert(from);
                } else {
                    self.waiting.insert(from);
                }
            }
            Message::Held { .. } | Message::Stored(_) | Message::Hint(..) | Message::Hinted(..) => {
            }
        }
    }

    /// Reports that the version with this tag, which [`poll_persist`](Self::poll_persist) gave, is
    /// durable.
    pub fn handle_persisted(&mut self, tag: Tag) {
        // Ignore a repeated report, and a tag above that of any version that was offered.
        if self.stored < Some(tag) && Some(tag) <= tag_of(&self.held) {
            self.stored = Some(tag);
            self.due = self.due | self.waiting;
            // If a newer version arrived during the write, some members may be waiting for that
            // one. They all get another reply after the next write.
            if self.poll_persist().is_none() {
                self.waiting = MemberSet::EMPTY;
            }
        }
    }

    /// The version to store, replacing the previous one. Keep only one write in flight.
    #[must_use]
    pub fn poll_persist(&self) -> Option<&Version<V>> {
        self.held
            .as_ref()
            .filter(|held| Some(held.tag) != self.stored)
    }

    /// The next message to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit<V>> {
        // Acknowledge the durable writes first, and then answer the queries.
        if let Some(tag) = self.stored
            && let Some(to) = pop(&mut self.due)
        {
            let message = Message::Stored(tag);
            return Some(Transmit { to, message });
        }

        let mut queries = self.queries.iter_mut().enumerate();
        let (to, round) =
            queries.find_map(|(index, query)| Member::new(index).zip(query.take()))?;
        let message = Message::Held {
            round,
            version: self.held.clone(),
            is_stored: self.poll_persist().is_none(),
        };
        Some(Transmit { to, message })
    }

    /// The latest version here. It may be older than that of the register, or not yet durable.
    #[must_use]
    pub fn version(&self) -> Option<&Version<V>> {
        self.held.as_ref()
    }

    /// Keeps `version` if its tag is higher than that of the version held.
    pub(super) fn adopt(&mut self, version: &Version<V>) {
        if tag_of(&self.held) < Some(version.tag) {
            self.held = Some(version.clone());
        }
    }
}

impl<V: Clone, const MEMBERS: usize> Default for Replica<V, MEMBERS> {
    fn default() -> Self {
        Self::new()
    }
}
