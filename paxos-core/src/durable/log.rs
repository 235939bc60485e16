//! A Multi-Paxos acceptor's votes, in a ring buffer of `W` slots, and which of them are durable.
//!
//! Slots are accepted in any order and written in batches, so each record tracks its own
//! durability. Each write also notes the range of slots that it covers, so that a call scans only
//! that range and not the whole window.

mod stall;
mod write;

use core::hash::{Hash, Hasher};

use super::{Durable, ForeignTicket, Ticket};
use crate::Ballot;
use crate::entry::{Entry, Slot};

pub use write::{Recovered, Write};

/// Whether a vote or the promise is durable, unwritten (`Dirty`) or being written.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Durability {
    #[default]
    Durable,
    Dirty,
    /// The outstanding write has the current value.
    Writing,
}

/// The vote in one slot.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct SlotVote<V> {
    /// The [packed](Ballot::pack) ballot of the vote, or `None` if the slot is empty.
    ballot: [u8; 8],
    entry: Entry<V>,
    durability: Durability,
}

impl<V> SlotVote<V> {
    const EMPTY: Self = Self {
        ballot: Ballot::pack(None),
        entry: Entry::Noop,
        durability: Durability::Durable,
    };

    #[inline]
    const fn ballot(&self) -> Option<Ballot> {
        Ballot::unpack(self.ballot)
    }
}

/// A half-open range of slots.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Span(u64, u64);

impl Span {
    fn add(&mut self, slot: u64) {
        let Span(from, to) = *self;
        *self = if from < to {
            Span(from.min(slot), to.max(slot + 1))
        } else {
            Span(slot, slot + 1)
        };
    }

    fn join(&mut self, other: Self) {
        if other.0 < other.1 {
            self.add(other.0);
            self.add(other.1 - 1);
        }
    }

    const fn is_empty(self) -> bool {
        self.0 >= self.1
    }
}

/// An acceptor's promise and votes.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct Log<V, const W: usize> {
    promised: Option<Ballot>,
    promise: Durability,
    /// The first slot of the window.
    base: u64,
    /// Every slot before this one is chosen, and durable here.
    chosen: u64,
    /// The leader has reported all slots before this one as chosen with the entries of the promised
    /// ballot. This member may not have them yet.
    leader_chosen: u64,
    /// All earlier slots are durable here, and are chosen or accepted in the promised ballot.
    stored: u64,
    /// This slot and all later ones are empty.
    end: u64,
    records: [SlotVote<V>; W],
    /// The slots for the next write. `writing` has those of the outstanding one.
    dirty: Span,
    writing: Span,
    is_writing: bool,
    /// Election rounds that have ended with unwritten changes since the last successful write.
    /// `rounds_waited_max` is the persist timeout, in rounds.
    rounds_waited: u16,
    rounds_waited_max: u16,
    /// A random incarnation number that differs at each restart, so that older tickets are
    /// recognised.
    start: u32,
    writes: u32,
}

impl<V: Clone + Eq, const W: usize> Log<V, W> {
    const MASK: u64 = {
        assert!(W.is_power_of_two(), "a window has 1, 2, 4, 8 ... slots");
        W as u64 - 1
    };

    pub(crate) const fn blank(start: u32) -> Self {
        Self {
            promised: None,
            promise: Durability::Durable,
            base: 0,
            chosen: 0,
            leader_chosen: 0,
            stored: 0,
            end: 0,
            records: [const { SlotVote::EMPTY }; W],
            dirty: Span(0, 0),
            writing: Span(0, 0),
            is_writing: false,
            rounds_waited: 0,
            rounds_waited_max: u16::MAX,
            start,
            writes: 0,
        }
    }

    #[inline]
    pub(crate) const fn promised(&self) -> Option<Ballot> {
        self.promised
    }

    /// The first slot to keep if the application has applied everything before `applied`. A stop
    /// command, which ends the epoch, is kept so that nothing is proposed after it even if all
    /// members restart.
    pub(crate) fn first_to_keep(&self, applied: Slot) -> Slot {
        let last = Slot::new(applied.number().saturating_sub(1));
        match self.vote(last) {
            Some((_, Entry::Stop(_))) => last,
            Some(_) | None => applied,
        }
    }

    /// Hashes the observable state, without fields that depend only on history.
    pub(crate) fn canonical(&self, hasher: &mut impl Hasher)
    where
        V: Hash,
    {
        // Exhaustive, so that a new field does not compile until it is considered here.
        let Self {
            promised,
            promise,
            base,
            chosen,
            leader_chosen,
            stored,
            end,
            records: _,
            dirty,
            writing: _,
            is_writing,
            rounds_waited,
            rounds_waited_max: _,
            start: _,
            writes: _,
        } = self;
        (
            promised,
            promise,
            is_writing,
            rounds_waited,
            dirty.is_empty(),
        )
            .hash(hasher);
        // `leader_chosen` matters only if it is ahead of `chosen`, for entries that arrive later.
        (base, chosen, leader_chosen.max(chosen), stored, end).hash(hasher);
        (*base..*end).for_each(|slot| self.record(slot).hash(hasher));
        // The record after the last slot may hold a stop command that `park_stop` parked.
        let parked = usize::try_from(*end & Self::MASK);
        let parked = parked.ok().and_then(|index| self.records.get(index));
        parked.map(|record| &record.entry).hash(hasher);
    }

    /// The first slot of the window.
    #[inline]
    pub(crate) const fn base(&self) -> Slot {
        Slot::new(self.base)
    }

    /// The end of the prefix that is known to be chosen and is durable here.
    #[inline]
    pub(crate) const fn chosen(&self) -> Slot {
        Slot::new(self.chosen)
    }

    /// The slot after the last vote.
    #[inline]
    pub(crate) const fn end(&self) -> Slot {
        Slot::new(self.end)
    }

    /// The first slot beyond the window.
    #[inline]
    pub(crate) const fn limit(&self) -> Slot {
        Slot::new(self.base.saturating_add(W as u64))
    }

    #[inline]
    fn record(&self, slot: u64) -> Option<&SlotVote<V>> {
        let index = usize::try_from(slot & Self::MASK).ok()?;
        let record = self.records.get(index)?;
        (self.base <= slot && slot < self.end).then_some(record)
    }

    /// What was accepted in a slot of the window, and in which ballot.
    #[inline]
    pub(crate) fn vote(&self, slot: Slot) -> Option<(Ballot, &Entry<V>)> {
        let record = self.record(slot.number())?;
        Some((record.ballot()?, &record.entry))
    }

    /// Promises to reject ballots below `ballot`.
    pub(crate) fn promise(&mut self, ballot: Ballot) {
        if self.promised < Some(ballot) {
            self.promised = Some(ballot);
            self.promise = Durability::Dirty;
            // Earlier votes, and the earlier leader's reports, do not count for the new ballot.
            (self.stored, self.leader_chosen) = (self.chosen, self.chosen);
        }
    }

    /// Accepts `entry`. Returns `false` if the slot is beyond the window. A slot that is already
    /// chosen is left unchanged.
    #[inline]
    pub(crate) fn accept(&mut self, slot: Slot, ballot: Ballot, entry: Entry<V>) -> bool {
        let slot = slot.number();
        if slot >= self.base.saturating_add(W as u64) {
            return false;
        }
        if slot < self.chosen {
            return true;
        }
        // Appending leaves no gap to clear, and the record is overwritten below.
        let is_next = slot == self.end;
        self.end += u64::from(is_next);
        self.extend_to(slot);
        let Some(record) = record_at(&mut self.records, slot & Self::MASK) else {
            return false;
        };
        // A ballot has only one value, so a second entry in the same ballot is ignored.
        if is_next || record.ballot() != Some(ballot) {
            *record = SlotVote {
                ballot: Ballot::pack(Some(ballot)),
                entry,
                durability: Durability::Dirty,
            };
            self.dirty.add(slot);
        }
        true
    }

    /// Parks a stop command in the free record after the last slot, until all earlier slots are
    /// chosen. That is not a vote: it is neither stored nor sent.
    pub(crate) fn park_stop(&mut self, entry: Entry<V>) {
        if let Some(record) = record_at(&mut self.records, self.end & Self::MASK) {
            record.entry = entry;
        }
    }

    /// Removes and returns the entry that `park_stop` parked.
    pub(crate) fn take_parked_stop(&mut self) -> Entry<V> {
        record_at(&mut self.records, self.end & Self::MASK).map_or(Entry::Noop, |record| {
            core::mem::replace(&mut record.entry, Entry::Noop)
        })
    }

    /// Extends the used part of the window to include `slot`, and clears the new records.
    #[inline]
    fn extend_to(&mut self, slot: u64) {
        while self.end <= slot {
            if let Some(record) = record_at(&mut self.records, self.end & Self::MASK) {
                *record = SlotVote::EMPTY;
            }
            self.end += 1;
        }
    }

    /// Advances `stored` over the durable votes of the promised ballot.
    #[inline]
    fn advance(&mut self) {
        while let Some(record) = self.record(self.stored)
            && record.ballot() == self.promised
            && record.durability == Durability::Durable
        {
            self.stored += 1;
        }
    }

    /// Records that all slots before `chosen` are chosen with the entries of the promised ballot.
    /// The chosen prefix grows only over slots that are durable here; a later call covers the rest.
    /// Returns whether it grew.
    #[inline]
    pub(crate) fn learn(&mut self, chosen: Slot) -> bool {
        self.leader_chosen = self.leader_chosen.max(chosen.number());
        let known = self.leader_chosen.min(self.stored);
        let is_progress = known > self.chosen;
        self.chosen = self.chosen.max(known);
        is_progress
    }

    /// The promised ballot, if it is durable.
    #[inline]
    pub(crate) fn durable_promise(&self) -> Option<Durable<'_, Ballot>> {
        match (&self.promised, self.promise) {
            (Some(ballot), Durability::Durable) => Some(Durable(ballot)),
            _ => None,
        }
    }

    /// The first slot neither known to be chosen nor durably accepted in the promised ballot.
    #[inline]
    pub(crate) const fn stored(&self) -> Slot {
        Slot::new(self.stored)
    }

    /// A bitmap of the 64 slots after [`stored`](Self::stored), set where the slot is durably
    /// accepted in the promised ballot.
    pub(crate) fn accepted_bitmap(&self) -> u64 {
        let first = self.stored.saturating_add(1);
        let last = self.end.min(first.saturating_add(64));
        (first..last).fold(0, |beyond, slot| {
            let has = self.record(slot).is_some_and(|record| {
                record.ballot() == self.promised && record.durability == Durability::Durable
            });
            beyond | u64::from(has) << (slot - first)
        })
    }

    /// Drops the chosen slots before `slot`, which the application's durable state covers, and
    /// returns the new base. The next write records the base. A restart before that only keeps more
    /// slots than necessary.
    pub(crate) fn compact(&mut self, slot: Slot) -> Slot {
        let base = slot.number().min(self.chosen);
        if base > self.base {
            self.forget(base);
            // Time spent waiting for a snapshot does not count against the next write.
            if self.promise == Durability::Durable && !self.has_unstored() {
                self.rounds_waited = 0;
            }
        }
        self.base()
    }

    /// Advances the base. The entries before it are dropped now, because they may own heap memory.
    fn forget(&mut self, base: u64) {
        for slot in self.base..base.min(self.end) {
            if let Some(record) = record_at(&mut self.records, slot & Self::MASK) {
                *record = SlotVote::EMPTY;
            }
        }
        self.base = self.base.max(base);
    }

    /// Skips to `slot` after a snapshot was installed. All earlier slots are chosen.
    pub(crate) fn install(&mut self, slot: Slot) {
        let slot = slot.number();
        if slot > self.chosen {
            self.forget(slot);
            self.chosen = slot;
            self.stored = self.stored.max(slot);
            self.end = self.end.max(slot);
            self.promise = Durability::Dirty;
            self.advance();
        }
    }

    /// The next write, if one is needed and none is in flight.
    #[inline]
    pub(crate) fn poll_persist(&mut self) -> Option<Write<'_, V, W>> {
        let is_dirty = self.promise == Durability::Dirty || !self.dirty.is_empty();
        (is_dirty && !self.is_writing).then_some(Write { log: self })
    }

    /// A write of the whole window, unless a write is in flight.
    pub(crate) fn persist_everything(&mut self) -> Option<Write<'_, V, W>> {
        (!self.is_writing).then(|| Write { log: self }.everything())
    }

    /// Marks the write of this ticket as durable. Returns whether it contained votes.
    #[inline]
    pub(crate) fn persisted(&mut self, ticket: &Ticket) -> Result<bool, ForeignTicket> {
        if !self.finish_write(ticket)? {
            return Ok(false);
        }
        self.settle(Durability::Durable);
        self.rounds_waited = 0;
        let votes = core::mem::take(&mut self.writing);
        self.advance();
        Ok(!votes.is_empty())
    }

    /// Whether some votes are not durable yet.
    #[inline]
    pub(crate) const fn has_unstored(&self) -> bool {
        !self.dirty.is_empty() || !self.writing.is_empty()
    }

    /// Queues the contents of a failed write for the next one.
    pub(crate) fn persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        if self.finish_write(ticket)? {
            self.settle(Durability::Dirty);
            self.dirty.join(core::mem::take(&mut self.writing));
        }
        Ok(())
    }

    /// The outstanding write, if there is one, will never be reported. It counts as failed.
    pub(crate) fn persist_abandoned(&mut self) {
        let (start, write) = (self.start, self.writes);
        // Its own ticket is never foreign.
        let _ = self.persist_failed(&Ticket { start, write });
    }

    /// Recovery only: advances the window to at least `base`.
    fn move_to(&mut self, base: Slot) {
        let base = base.number();
        self.forget(base);
        self.chosen = self.chosen.max(base);
        self.end = self.end.max(base);
    }

    /// Recovery only: drops the promise and the votes of an epoch that has ended. Slots after its
    /// stop are decided again in the next epoch, even those that were chosen.
    pub(crate) fn forget_epoch(&mut self) {
        let base = self.base;
        self.forget(self.end);
        (self.promised, self.base, self.end) = (None, base, base);
        (self.chosen, self.stored) = (base, base);
    }

    /// Recovery only: restores a vote, which replaces any with the same or a lower ballot. The
    /// caller has checked that the slot fits the window.
    fn restore(&mut self, slot: Slot, ballot: Ballot, entry: Entry<V>) {
        let slot = slot.number();
        if slot >= self.base {
            self.extend_to(slot);
            if let Some(record) = record_at(&mut self.records, slot & Self::MASK)
                && record.ballot() <= Some(ballot)
            {
                *record = SlotVote {
                    ballot: Ballot::pack(Some(ballot)),
                    entry,
                    durability: Durability::Durable,
                };
            }
        }
    }

    /// Recovery only: starts a new incarnation, whose tickets differ from earlier ones.
    pub(crate) fn begin(&mut self, start: u32) {
        self.start = start;
        self.advance();
    }

    /// Ends the outstanding write if the ticket belongs to it, and returns whether it does.
    fn finish_write(&mut self, ticket: &Ticket) -> Result<bool, ForeignTicket> {
        if ticket.start != self.start {
            return Err(ForeignTicket);
        }
        let finish_write = self.is_writing && ticket.write == self.writes;
        self.is_writing &= !finish_write;
        Ok(finish_write)
    }

    /// Gives the new status to everything in the outstanding write that has not changed since.
    fn settle(&mut self, durability: Durability) {
        if self.promise == Durability::Writing {
            self.promise = durability;
        }
        let Span(from, to) = self.writing;
        for slot in from.max(self.base)..to {
            if let Some(record) = record_at(&mut self.records, slot & Self::MASK)
                && record.durability == Durability::Writing
            {
                record.durability = durability;
            }
        }
    }
}

#[inline]
fn record_at<V, const W: usize>(
    records: &mut [SlotVote<V>; W],
    index: u64,
) -> Option<&mut SlotVote<V>> {
    records.get_mut(usize::try_from(index).ok()?)
}
