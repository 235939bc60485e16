//! The table of waiting clients, in memory that the caller provides.
//!
//! A *client* is the application's value for one command or read. A [`Node`](crate::Node) keeps it
//! here until it can hand it back with an outcome. A command that a follower has forwarded to the
//! leader waits under its sequence number until the leader reports its log index, and under that
//! index from then on.
//!
//! A command's log index is known when it is proposed, and indexes are consecutive. So a client's
//! slot is the index modulo the capacity, and no search is needed. Forwarded commands are placed by
//! their sequence numbers in the same way.

use core::marker::PhantomData;

use clocks::{Duration, Instant};
use raft_core::{Entry, EntryId, LogIndex, ReadTicket};

use crate::disk::low_half;

/// The event that a client waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Key {
    /// A command that was appended to the log as this entry.
    Entry(EntryId),
    /// A forwarded command: its sequence number, and the commit index when it was sent.
    Forwarded(u32, LogIndex),
    /// A linearizable read.
    Read(ReadTicket),
}

impl Key {
    const fn is_forwarded(self, sequence: u32) -> bool {
        matches!(self, Key::Forwarded(sent, _) if sent == sequence)
    }
}

#[derive(Clone, Debug)]
struct Waiting<C> {
    key: Key,
    /// When the client began to wait. Its timeout counts from then.
    since: Instant,
    client: C,
}

/// A slot for one client that waits for its command or read.
#[doc(alias = "slot")]
#[derive(Clone, Debug)]
pub struct Place<C>(Option<Waiting<C>>);

impl<C> Place<C> {
    /// Makes the client wait for an entry. Returns the client that it displaces, whose command may
    /// still take effect.
    pub(crate) fn put(&mut self, id: EntryId, since: Instant, client: C) -> Option<C> {
        let key = Key::Entry(id);
        let displaced = self.0.take();
        self.0 = Some(Waiting { key, since, client });
        displaced.map(|waiting| waiting.client)
    }
}

impl<C> Default for Place<C> {
    fn default() -> Self {
        Place(None)
    }
}

/// The waiting clients. Half of the slots are for commands in the log, a quarter for forwarded
/// commands, and a quarter for reads.
#[derive(Clone, Debug)]
pub(crate) struct Clients<C, W> {
    /// The slots, in the three regions that `regions` returns.
    places: W,
    /// The number of occupied slots.
    occupied: usize,
    /// No client waits for an entry up to this index.
    settled: LogIndex,
    /// If any client waits, none has waited since before this time.
    oldest: Instant,
    clients: PhantomData<C>,
}

impl<C, W: AsMut<[Place<C>]>> Clients<C, W> {
    pub(crate) const fn new(places: W) -> Self {
        Clients {
            places,
            occupied: 0,
            settled: LogIndex::ZERO,
            oldest: Instant::ZERO,
            clients: PhantomData,
        }
    }

    /// The slots for commands in the log, for forwarded commands, and for reads.
    fn regions(&mut self) -> [&mut [Place<C>]; 3] {
        let places = self.places.as_mut();
        let half = places.len() / 2;
        let quarter = places.len() / 4;
        let (entries, rest) = places.split_at_mut(half);
        let (forwarded, reads) = rest.split_at_mut(quarter);
        [entries, forwarded, reads]
    }

    /// The slot for the entry at `index`.
    fn entry_slot(&mut self, index: LogIndex) -> Option<&mut Place<C>> {
        let places = self.places.as_mut();
        // The low 32 bits suffice, and are faster to divide.
        let number = low_half(index.value()) as usize;
        let position = number.checked_rem(places.len() / 2)?;
        places.get_mut(position)
    }

    /// The slot for the forwarded command with this number.
    fn forwarded_slot(&mut self, sequence: u32) -> Option<&mut Place<C>> {
        let [_, forwarded, _] = self.regions();
        let position = (sequence as usize).checked_rem(forwarded.len())?;
        forwarded.get_mut(position)
    }

    /// Counts a client that has taken an empty slot. Call it when [`Place::put`] displaces no
    /// client.
    pub(crate) fn note_waiting(&mut self, since: Instant) {
        if self.occupied == 0 || since < self.oldest {
            self.oldest = since;
        }
        self.occupied += 1;
    }

    /// The slot for the entry at `index`, if it is empty or its client can be displaced.
    pub(crate) fn available_slot(&mut self, index: LogIndex) -> Option<&mut Place<C>> {
        self.entry_slot(index).filter(|place| match &place.0 {
            None => true,
            // A client that waits for this index or a later one has had its entry overwritten in
            // the local log.
            Some(waiting) => matches!(waiting.key, Key::Entry(other) if other.index >= index),
        })
    }

    /// Takes the client that waits for the index of the committed entry `id`. The flag is `true` if
    /// the entry is the client's command, and `false` if another leader has overwritten the
    /// command.
    pub(crate) fn take_committed(&mut self, id: EntryId) -> Option<(C, bool)> {
        let waiting = self.take_entry(id.index, id.index)?;
        Some((waiting.client, waiting.key == Key::Entry(id)))
    }

    /// Takes the client from the slot of `index`, if it waits for an entry up to `delivered`.
    fn take_entry(&mut self, index: LogIndex, delivered: LogIndex) -> Option<Waiting<C>> {
        if self.occupied == 0 {
            return None;
        }
        let is_delivered = |waiting: &mut Waiting<C>| match waiting.key {
            Key::Entry(id) => id.index <= delivered,
            _ => false,
        };
        let waiting = self.entry_slot(index)?.0.take_if(is_delivered)?;
        self.occupied -= 1;
        Some(waiting)
    }

    /// Takes the next client that still waits for an entry up to `delivered`. Those entries are
    /// already applied, so the client would never get an answer.
    pub(crate) fn take_next_overtaken(&mut self, delivered: LogIndex) -> Option<C> {
        if self.occupied == 0 {
            self.settled = delivered;
            return None;
        }

        // Slots repeat after `capacity` entries, so the last `capacity` indexes cover all of them.
        let capacity = self.regions()[0].len() as u64;
        let first = LogIndex::new(delivered.value().saturating_sub(capacity));
        self.settled = self.settled.max(first);
        while self.settled < delivered {
            self.settled = self.settled.next();
            if let Some(waiting) = self.take_entry(self.settled, delivered) {
                return Some(waiting.client);
            }
        }
        None
    }

    /// Whether the slot for forwarding a command with this number is free.
    pub(crate) fn can_forward(&mut self, sequence: u32) -> bool {
        self.forwarded_slot(sequence)
            .is_some_and(|place| place.0.is_none())
    }

    /// Whether the forwarded command with this number is in flight.
    pub(crate) fn is_forwarded(&mut self, sequence: u32) -> bool {
        let waiting = self
            .forwarded_slot(sequence)
            .and_then(|place| place.0.as_ref());
        waiting.is_some_and(|waiting| waiting.key.is_forwarded(sequence))
    }

    /// Whether a client waits for this entry.
    pub(crate) fn is_awaited(&mut self, id: EntryId) -> bool {
        let waiting = self.entry_slot(id.index).and_then(|place| place.0.as_ref());
        waiting.is_some_and(|waiting| waiting.key == Key::Entry(id))
    }

    /// Whether the forwarded command with this number is in flight, and `entry` could be that
    /// command.
    pub(crate) fn may_have_forwarded(&mut self, sequence: u32, entry: &Entry<'_>) -> bool
    where
        C: AsRef<[u8]>,
    {
        let waiting = self
            .forwarded_slot(sequence)
            .and_then(|place| place.0.as_ref());
        waiting.is_some_and(|waiting| {
            // An entry that was committed before the command was sent cannot be that command.
            matches!(waiting.key, Key::Forwarded(sent, commit) if sent == sequence && commit < entry.id.index)
                && waiting.client.as_ref() == entry.payload
        })
    }

    /// Puts the client of a forwarded command into its slot, which must be free.
    pub(crate) fn put_forwarded(
        &mut self,
        sequence: u32,
        commit: LogIndex,
        since: Instant,
        client: C,
    ) {
        let key = Key::Forwarded(sequence, commit);
        if let Some(place) = self.forwarded_slot(sequence) {
            place.0 = Some(Waiting { key, since, client });
            self.note_waiting(since);
        }
    }

    /// Takes the client of a forwarded command that the leader has answered. Also returns when the
    /// client began to wait.
    pub(crate) fn take_forwarded(&mut self, sequence: u32) -> Option<(Instant, C)> {
        let is_match = |waiting: &mut Waiting<C>| waiting.key.is_forwarded(sequence);
        let waiting = self.forwarded_slot(sequence)?.0.take_if(is_match)?;
        self.occupied -= 1;
        Some((waiting.since, waiting.client))
    }

    /// Visits all forwarded commands in flight, with their numbers.
    pub(crate) fn each_forwarded(&mut self, mut each: impl FnMut(u32, &C)) {
        let [_, forwarded, _] = self.regions();
        for waiting in forwarded.iter().filter_map(|place| place.0.as_ref()) {
            if let Key::Forwarded(sequence, _) = waiting.key {
                each(sequence, &waiting.client);
            }
        }
    }

    /// Takes the clients of all forwarded commands. The leader is gone, so their outcomes are
    /// unknown.
    pub(crate) fn drain_forwarded(&mut self, mut each: impl FnMut(C)) {
        let mut forgotten = 0;
        let [_, forwarded, _] = self.regions();
        for waiting in forwarded.iter_mut().filter_map(|place| place.0.take()) {
            forgotten += 1;
            each(waiting.client);
        }
        self.occupied -= forgotten;
    }

    /// Whether a slot for a read is free.
    pub(crate) fn can_read(&mut self) -> bool {
        let [_, _, reads] = self.regions();
        reads.iter().any(|place| place.0.is_none())
    }

    /// Makes a client wait for its read. Returns the client if no slot is free.
    pub(crate) fn put_reader(
        &mut self,
        ticket: ReadTicket,
        since: Instant,
        client: C,
    ) -> Option<C> {
        let [_, _, reads] = self.regions();
        let Some(place) = reads.iter_mut().find(|place| place.0.is_none()) else {
            return Some(client);
        };
        let key = Key::Read(ticket);
        place.0 = Some(Waiting { key, since, client });
        self.note_waiting(since);
        None
    }

    /// Takes the client that waits for this read.
    pub(crate) fn take_reader(&mut self, ticket: ReadTicket) -> Option<C> {
        let [_, _, reads] = self.regions();
        let is_match = |waiting: &mut Waiting<C>| waiting.key == Key::Read(ticket);
        let waiting = reads
            .iter_mut()
            .find_map(|place| place.0.take_if(is_match))?;
        self.occupied -= 1;
        Some(waiting.client)
    }

    /// Takes the clients that have timed out. Passes each to `each`, with `true` if it waited for a
    /// read.
    pub(crate) fn expire(
        &mut self,
        now: Instant,
        client_timeout: Duration,
        mut each: impl FnMut(C, bool),
    ) {
        let has_expired = |since: Instant| since.saturating_add(client_timeout) <= now;
        if self.occupied == 0 || !has_expired(self.oldest) {
            return;
        }

        // `oldest` and `occupied` are computed again from the clients that remain.
        self.oldest = now;
        self.occupied = 0;
        for place in self.places.as_mut() {
            if let Some(waiting) = place.0.take_if(|waiting| has_expired(waiting.since)) {
                each(waiting.client, matches!(waiting.key, Key::Read(_)));
            } else if let Some(waiting) = &place.0 {
                self.oldest = self.oldest.min(waiting.since);
                self.occupied += 1;
            }
        }
    }

    /// After a clock correction, moves start times that lie in the future to `now`.
    pub(crate) fn restart_waits(&mut self, now: Instant) {
        self.oldest = self.oldest.min(now);
        let places = self.places.as_mut().iter_mut();
        for waiting in places.filter_map(|place| place.0.as_mut()) {
            waiting.since = waiting.since.min(now);
        }
    }

    /// The start time of the longest wait, if any client waits.
    pub(crate) fn oldest(&self) -> Option<Instant> {
        (self.occupied > 0).then_some(self.oldest)
    }
}

#[cfg(feature = "defmt")]
impl<C> defmt::Format for Place<C> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Place {{ is_taken: {} }}", self.0.is_some());
    }
}
