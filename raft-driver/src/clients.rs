//! Clients that wait, in lent memory.
//!
//! A command's index is known when it is proposed, and indexes come one after the other: so a client's place is the index modulo the
//! capacity, and nothing is searched. The same holds of the numbers of commands on their way to the leader.

use core::marker::PhantomData;

use clocks::{Duration, Instant};
use raft_core::{Entry, EntryId, LogIndex, ReadTicket};

use crate::disk::low_half;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Key {
    /// A command with its place in the log.
    Entry(EntryId),
    /// A command on its way to the leader: its number, and the commit index when it left.
    Sent(u32, LogIndex),
    Read(ReadTicket),
}

impl Key {
    const fn is_sent(self, count: u32) -> bool {
        matches!(self, Key::Sent(sent, _) if sent == count)
    }
}

#[derive(Clone, Debug)]
struct Waiting<C> {
    key: Key,
    since: Instant,
    client: C,
}

/// A slot for one client that waits for its command or read.
#[doc(alias = "slot")]
#[derive(Clone, Debug)]
pub struct Place<C>(Option<Waiting<C>>);

impl<C> Place<C> {
    /// The client waits for an entry. Returns who waited for another at this place, which may still take effect.
    pub(crate) fn put(&mut self, id: EntryId, since: Instant, client: C) -> Option<C> {
        let key = Key::Entry(id);
        let before = self.0.take();
        self.0 = Some(Waiting { key, since, client });
        before.map(|waiting| waiting.client)
    }
}

impl<C> Default for Place<C> {
    fn default() -> Self {
        Place(None)
    }
}

/// Half of the places are for commands in the log, a quarter for those on their way to the leader, a quarter for reads.
#[derive(Clone, Debug)]
pub(crate) struct Clients<C, W> {
    places: W,
    count: usize,
    /// Nobody waits for an entry up to here.
    settled: LogIndex,
    /// Nobody has waited for longer, if anybody waits.
    oldest: Instant,
    clients: PhantomData<C>,
}

impl<C, W: AsMut<[Place<C>]>> Clients<C, W> {
    pub(crate) const fn new(places: W) -> Self {
        Clients {
            places,
            count: 0,
            settled: LogIndex::ZERO,
            oldest: Instant::ZERO,
            clients: PhantomData,
        }
    }

    fn parts(&mut self) -> [&mut [Place<C>]; 3] {
        let places = self.places.as_mut();
        let (half, quarter) = (places.len() / 2, places.len() / 4);
        let (entries, rest) = places.split_at_mut(half);
        let (sent, reads) = rest.split_at_mut(quarter);
        [entries, sent, reads]
    }

    /// Where a client waits for the entry at `index`.
    fn entry(&mut self, index: LogIndex) -> Option<&mut Place<C>> {
        let places = self.places.as_mut();
        // The low half will do, and is quicker to divide.
        let number = low_half(index.value()) as usize;
        let at = number.checked_rem(places.len() / 2)?;
        places.get_mut(at)
    }

    /// Where a client waits for the answer to the command with this number.
    fn letter(&mut self, count: u32) -> Option<&mut Place<C>> {
        let [_, sent, _] = self.parts();
        let at = (count as usize).checked_rem(sent.len())?;
        sent.get_mut(at)
    }

    /// Somebody has a place who had none.
    pub(crate) fn note(&mut self, since: Instant) {
        if self.count == 0 || since < self.oldest {
            self.oldest = since;
        }
        self.count += 1;
    }

    /// Where the client of an entry at `index` could wait.
    pub(crate) fn room(&mut self, index: LogIndex) -> Option<&mut Place<C>> {
        self.entry(index).filter(|place| match &place.0 {
            None => true,
            // What stands at this index or behind it was overwritten here.
            Some(waiting) => matches!(waiting.key, Key::Entry(other) if other.index >= index),
        })
    }

    /// An entry is committed: who waited for its index, and whether it is the entry that was waited for.
    pub(crate) fn decide(&mut self, id: EntryId) -> Option<(C, bool)> {
        let waiting = self.take_entry(id.index, id.index)?;
        Some((waiting.client, waiting.key == Key::Entry(id)))
    }

    /// Who waits at the place of the entry at `index`, for one up to `delivered`.
    fn take_entry(&mut self, index: LogIndex, delivered: LogIndex) -> Option<Waiting<C>> {
        if self.count == 0 {
            return None;
        }
        let is_over = |waiting: &mut Waiting<C>| matches!(waiting.key, Key::Entry(id) if id.index <= delivered);
        let waiting = self.entry(index)?.0.take_if(is_over)?;
        self.count -= 1;
        Some(waiting)
    }

    /// All entries up to `delivered` are decided: the next client that still waits for one, and gets no answer from it.
    pub(crate) fn next_over(&mut self, delivered: LogIndex) -> Option<C> {
        if self.count == 0 {
            self.settled = delivered;
            return None;
        }
        // A place comes round again after so many entries.
        let capacity = self.parts()[0].len() as u64;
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

    /// Whether a command with this number could be on its way.
    pub(crate) fn can_send(&mut self, count: u32) -> bool {
        self.letter(count).is_some_and(|place| place.0.is_none())
    }

    /// Whether the command with this number is on its way.
    pub(crate) fn is_sent(&mut self, count: u32) -> bool {
        let waiting = self.letter(count).and_then(|place| place.0.as_ref());
        waiting.is_some_and(|waiting| waiting.key.is_sent(count))
    }

    /// Whether a client waits for this entry.
    pub(crate) fn is_awaited(&mut self, id: EntryId) -> bool {
        let waiting = self.entry(id.index).and_then(|place| place.0.as_ref());
        waiting.is_some_and(|waiting| waiting.key == Key::Entry(id))
    }

    /// Whether the command with this number is on its way, and could have become this entry.
    pub(crate) fn may_have_sent(&mut self, count: u32, entry: &Entry<'_>) -> bool
    where
        C: AsRef<[u8]>,
    {
        let waiting = self.letter(count).and_then(|place| place.0.as_ref());
        waiting.is_some_and(|waiting| {
            matches!(waiting.key, Key::Sent(sent, commit) if sent == count && commit < entry.id.index)
                && waiting.client.as_ref() == entry.payload
        })
    }

    /// A command leaves for the leader, and its client waits at a place that is free.
    pub(crate) fn send(&mut self, count: u32, commit: LogIndex, since: Instant, client: C) {
        let key = Key::Sent(count, commit);
        if let Some(place) = self.letter(count) {
            place.0 = Some(Waiting { key, since, client });
            self.note(since);
        }
    }

    /// The leader has answered: who waited for that, and since when.
    pub(crate) fn sent(&mut self, count: u32) -> Option<(Instant, C)> {
        let is_it = |waiting: &mut Waiting<C>| waiting.key.is_sent(count);
        let waiting = self.letter(count)?.0.take_if(is_it)?;
        self.count -= 1;
        Some((waiting.since, waiting.client))
    }

    /// All commands on their way to the leader, with their numbers.
    pub(crate) fn each_sent(&mut self, mut each: impl FnMut(u32, &C)) {
        let [_, sent, _] = self.parts();
        for waiting in sent.iter().filter_map(|place| place.0.as_ref()) {
            if let Key::Sent(count, _) = waiting.key {
                each(count, &waiting.client);
            }
        }
    }

    /// The leader is gone, and nobody knows what it did with the commands that were on their way.
    pub(crate) fn forget_sent(&mut self, mut each: impl FnMut(C)) {
        let mut forgotten = 0;
        let [_, sent, _] = self.parts();
        for waiting in sent.iter_mut().filter_map(|place| place.0.take()) {
            forgotten += 1;
            each(waiting.client);
        }
        self.count -= forgotten;
    }

    /// Whether another can read.
    pub(crate) fn can_read(&mut self) -> bool {
        let [_, _, reads] = self.parts();
        reads.iter().any(|place| place.0.is_none())
    }

    /// A client waits until it may read. Gives it back if there is no place.
    pub(crate) fn read(&mut self, ticket: ReadTicket, since: Instant, client: C) -> Option<C> {
        let [_, _, reads] = self.parts();
        let Some(place) = reads.iter_mut().find(|place| place.0.is_none()) else {
            return Some(client);
        };
        let key = Key::Read(ticket);
        place.0 = Some(Waiting { key, since, client });
        self.note(since);
        None
    }

    pub(crate) fn reader(&mut self, ticket: ReadTicket) -> Option<C> {
        let [_, _, reads] = self.parts();
        let is_it = |waiting: &mut Waiting<C>| waiting.key == Key::Read(ticket);
        let waiting = reads.iter_mut().find_map(|place| place.0.take_if(is_it))?;
        self.count -= 1;
        Some(waiting.client)
    }

    /// Those who have waited for so long, and whether they wanted to read.
    pub(crate) fn expire(
        &mut self,
        now: Instant,
        patience: Duration,
        mut each: impl FnMut(C, bool),
    ) {
        let is_over = |since: Instant| since.saturating_add(patience) <= now;
        if self.count == 0 || !is_over(self.oldest) {
            return;
        }
        (self.oldest, self.count) = (now, 0);
        for place in self.places.as_mut() {
            if let Some(waiting) = place.0.take_if(|waiting| is_over(waiting.since)) {
                each(waiting.client, matches!(waiting.key, Key::Read(_)));
            } else if let Some(waiting) = &place.0 {
                self.oldest = self.oldest.min(waiting.since);
                self.count += 1;
            }
        }
    }

    /// The clock was corrected: a client that waits since a later time waits since `now`.
    pub(crate) fn restart_waits(&mut self, now: Instant) {
        self.oldest = self.oldest.min(now);
        let places = self.places.as_mut().iter_mut();
        for waiting in places.filter_map(|place| place.0.as_mut()) {
            waiting.since = waiting.since.min(now);
        }
    }

    /// Since when the first of those waits who wait.
    pub(crate) fn oldest(&self) -> Option<Instant> {
        (self.count > 0).then_some(self.oldest)
    }
}

#[cfg(feature = "defmt")]
impl<C> defmt::Format for Place<C> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Place {{ is_taken: {} }}", self.0.is_some());
    }
}
