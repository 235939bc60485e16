//! The votes of an acceptor for the slots of a window, and which of them are durable.
//!
//! Slots are accepted in any order and written in batches, so each record says for itself how far the medium is behind. The
//! spans that a write covers bound the search: a call looks at what changed, not at the window.

mod stall;
mod write;

use core::hash::{Hash, Hasher};

use super::{Durable, ForeignTicket, Ticket};
use crate::Ballot;
use crate::entry::{Entry, Slot};

pub use write::{Recovered, Write};

/// What the medium holds of a record.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Medium {
    #[default]
    Current,
    Behind,
    /// The same as memory, once the outstanding write ends.
    Writing,
}

/// What was accepted in a slot.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Record<V> {
    /// [Packed](Ballot::pack); nothing was, if there is none.
    ballot: [u8; 8],
    entry: Entry<V>,
    medium: Medium,
}

impl<V> Record<V> {
    const EMPTY: Self = Self {
        ballot: Ballot::pack(None),
        entry: Entry::Noop,
        medium: Medium::Current,
    };

    #[inline]
    const fn ballot(&self) -> Option<Ballot> {
        Ballot::unpack(self.ballot)
    }
}

/// Slots from the first on, up to and without the second.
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
    promise: Medium,
    /// The first slot of the window.
    base: u64,
    /// Every slot before this one is chosen, and durable here.
    chosen: u64,
    /// Every slot before this one is chosen as the promised ballot has it, whether it is here or not.
    told: u64,
    /// Every slot before this one is chosen or accepted in the promised ballot, and durable.
    stored: u64,
    /// Nothing is accepted from here on.
    end: u64,
    records: [Record<V>; W],
    /// What the next write covers, and what the outstanding one does.
    behind: Span,
    writing: Span,
    is_writing: bool,
    /// The election rounds that have ended with something unstored since a write last succeeded,
    /// and how many of them are tolerated.
    waited: u16,
    waited_max: u16,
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
            promise: Medium::Current,
            base: 0,
            chosen: 0,
            told: 0,
            stored: 0,
            end: 0,
            records: [const { Record::EMPTY }; W],
            behind: Span(0, 0),
            writing: Span(0, 0),
            is_writing: false,
            waited: 0,
            waited_max: u16::MAX,
            start,
            writes: 0,
        }
    }

    #[inline]
    pub(crate) const fn promised(&self) -> Option<Ballot> {
        self.promised
    }

    /// The first slot that is still needed if the application has everything before `applied`. The end of an epoch stays, so
    /// that nobody proposes anything after it, not even if all have restarted.
    pub(crate) fn kept(&self, applied: Slot) -> Slot {
        let last = Slot::new(applied.number().saturating_sub(1));
        match self.vote(last) {
            Some((_, Entry::Stop(_))) => last,
            Some(_) | None => applied,
        }
    }

    /// Feeds `form` with what is known and stored, not with how it came about.
    pub(crate) fn canonical(&self, form: &mut impl Hasher)
    where
        V: Hash,
    {
        // All fields by name: a new one has to be thought of here.
        let Self {
            promised,
            promise,
            base,
            chosen,
            told,
            stored,
            end,
            records: _,
            behind,
            writing: _,
            is_writing,
            waited,
            waited_max: _,
            start: _,
            writes: _,
        } = self;
        (promised, promise, is_writing, waited, behind.is_empty()).hash(form);
        // What is chosen, but not here, counts when it is.
        (base, chosen, told.max(chosen), stored, end).hash(form);
        (*base..*end).for_each(|slot| self.record(slot).hash(form));
        let kept = usize::try_from(*end & Self::MASK);
        let kept = kept.ok().and_then(|place| self.records.get(place));
        kept.map(|record| &record.entry).hash(form);
    }

    /// The first slot that it still knows.
    #[inline]
    pub(crate) const fn base(&self) -> Slot {
        Slot::new(self.base)
    }

    /// The first slot that it does not know to be chosen, and hold durably.
    #[inline]
    pub(crate) const fn chosen(&self) -> Slot {
        Slot::new(self.chosen)
    }

    /// The first slot from which on nothing is accepted.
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
    fn record(&self, slot: u64) -> Option<&Record<V>> {
        let place = usize::try_from(slot & Self::MASK).ok()?;
        let record = self.records.get(place)?;
        (self.base <= slot && slot < self.end).then_some(record)
    }

    /// What was accepted in a slot of the window, and in which ballot.
    #[inline]
    pub(crate) fn vote(&self, slot: Slot) -> Option<(Ballot, &Entry<V>)> {
        let record = self.record(slot.number())?;
        Some((record.ballot()?, &record.entry))
    }

    /// Takes part in no earlier ballot any more.
    pub(crate) fn promise(&mut self, ballot: Ballot) {
        if self.promised < Some(ballot) {
            self.promised = Some(ballot);
            self.promise = Medium::Behind;
            // What was accepted before counts for its own ballot only.
            (self.stored, self.told) = (self.chosen, self.chosen);
        }
    }

    /// Accepts `entry`. Says whether the slot has room: what is before the window is chosen anyway, what is beyond must wait.
    #[inline]
    pub(crate) fn accept(&mut self, slot: Slot, ballot: Ballot, entry: Entry<V>) -> bool {
        let slot = slot.number();
        if slot >= self.base.saturating_add(W as u64) {
            return false;
        }
        if slot < self.chosen {
            return true;
        }
        // The next slot leaves no gap, and its place is written anyway.
        let is_next = slot == self.end;
        self.end += u64::from(is_next);
        self.reach(slot);
        let Some(record) = place(&mut self.records, slot & Self::MASK) else {
            return false;
        };
        // One ballot has one value: whoever says another one later is not believed.
        if is_next || record.ballot() != Some(ballot) {
            *record = Record {
                ballot: Ballot::pack(Some(ballot)),
                entry,
                medium: Medium::Behind,
            };
            self.behind.add(slot);
        }
        true
    }

    /// Keeps `entry` in the place after the last slot. Nobody has accepted it there: it is neither stored nor told.
    pub(crate) fn hold_back(&mut self, entry: Entry<V>) {
        if let Some(record) = place(&mut self.records, self.end & Self::MASK) {
            record.entry = entry;
        }
    }

    /// Gives back what was kept there.
    pub(crate) fn take_back(&mut self) -> Entry<V> {
        place(&mut self.records, self.end & Self::MASK).map_or(Entry::Noop, |record| {
            core::mem::replace(&mut record.entry, Entry::Noop)
        })
    }

    /// Makes the window's used part reach beyond `slot`; what lies between is empty.
    #[inline]
    fn reach(&mut self, slot: u64) {
        while self.end <= slot {
            if let Some(record) = place(&mut self.records, self.end & Self::MASK) {
                *record = Record::EMPTY;
            }
            self.end += 1;
        }
    }

    /// Moves on over what is accepted in the promised ballot and durable.
    #[inline]
    fn advance(&mut self) {
        while let Some(record) = self.record(self.stored)
            && record.ballot() == self.promised
            && record.medium == Medium::Current
        {
            self.stored += 1;
        }
    }

    /// Every slot before `chosen` is chosen with the entry that the promised ballot proposes. Counts as far as this acceptor has
    /// it durably, and the rest when it has. Says whether that is news.
    #[inline]
    pub(crate) fn learn(&mut self, chosen: Slot) -> bool {
        self.told = self.told.max(chosen.number());
        let known = self.told.min(self.stored);
        let is_news = known > self.chosen;
        self.chosen = self.chosen.max(known);
        is_news
    }

    /// What it can tell its leader.
    #[inline]
    pub(crate) fn held(&self) -> Option<Durable<'_, Ballot>> {
        match (&self.promised, self.promise) {
            (Some(ballot), Medium::Current) => Some(Durable(ballot)),
            _ => None,
        }
    }

    /// The first slot that is neither known to be chosen nor durably accepted in the promised ballot.
    #[inline]
    pub(crate) const fn stored(&self) -> Slot {
        Slot::new(self.stored)
    }

    /// Of the 64 slots after [`stored`](Self::stored), those that are durably accepted in the promised ballot.
    pub(crate) fn beyond(&self) -> u64 {
        let first = self.stored.saturating_add(1);
        let last = self.end.min(first.saturating_add(64));
        (first..last).fold(0, |beyond, slot| {
            let has = self.record(slot).is_some_and(|record| {
                record.ballot() == self.promised && record.medium == Medium::Current
            });
            beyond | u64::from(has) << (slot - first)
        })
    }

    /// The application keeps what everything before `slot` has led to. Says up to where the window has moved. The next write tells
    /// the medium; who restarts before it only remembers more than it has to.
    pub(crate) fn compact(&mut self, slot: Slot) -> Slot {
        let base = slot.number().min(self.chosen);
        if base > self.base {
            self.forget(base);
            // The wait for a snapshot says nothing about the next write.
            if self.promise == Medium::Current && !self.has_unstored() {
                self.waited = 0;
            }
        }
        self.base()
    }

    /// Moves the window on, and lets go of what is before it at once: a value may hold memory.
    fn forget(&mut self, base: u64) {
        for slot in self.base..base.min(self.end) {
            if let Some(record) = place(&mut self.records, slot & Self::MASK) {
                *record = Record::EMPTY;
            }
        }
        self.base = self.base.max(base);
    }

    /// The state up to `slot` came from somebody else: everything before it is chosen.
    pub(crate) fn install(&mut self, slot: Slot) {
        let slot = slot.number();
        if slot > self.chosen {
            self.forget(slot);
            self.chosen = slot;
            self.stored = self.stored.max(slot);
            self.end = self.end.max(slot);
            self.promise = Medium::Behind;
            self.advance();
        }
    }

    /// What is to be written, unless a write is under way.
    #[inline]
    pub(crate) fn poll_persist(&mut self) -> Option<Write<'_, V, W>> {
        let is_behind = self.promise == Medium::Behind || !self.behind.is_empty();
        (is_behind && !self.is_writing).then_some(Write { log: self })
    }

    /// A write of all that is known, unless a write is in flight.
    pub(crate) fn persist_everything(&mut self) -> Option<Write<'_, V, W>> {
        (!self.is_writing).then(|| Write { log: self }.everything())
    }

    /// The write of this ticket is on the medium. Says whether there were votes in it.
    #[inline]
    pub(crate) fn persisted(&mut self, ticket: &Ticket) -> Result<bool, ForeignTicket> {
        if !self.ends(ticket)? {
            return Ok(false);
        }
        self.settle(Medium::Current);
        self.waited = 0;
        let votes = core::mem::take(&mut self.writing);
        self.advance();
        Ok(!votes.is_empty())
    }

    /// Whether there are votes that the medium does not have yet.
    #[inline]
    pub(crate) const fn has_unstored(&self) -> bool {
        !self.behind.is_empty() || !self.writing.is_empty()
    }

    /// The write of this ticket failed: everything in it is to be written again.
    pub(crate) fn persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        if self.ends(ticket)? {
            self.settle(Medium::Behind);
            self.behind.join(core::mem::take(&mut self.writing));
        }
        Ok(())
    }

    /// The outstanding write, if there is one, will never be reported. It counts as failed.
    pub(crate) fn persist_abandoned(&mut self) {
        let (start, write) = (self.start, self.writes);
        // Its own ticket is never foreign.
        let _ = self.persist_failed(&Ticket { start, write });
    }

    /// Restart only: the window began here, or further on.
    fn move_to(&mut self, base: Slot) {
        let base = base.number();
        self.forget(base);
        self.chosen = self.chosen.max(base);
        self.end = self.end.max(base);
    }

    /// Restart only: the promise and the votes belong to an epoch that is over. Slots after its stop
    /// are decided again in the next one, even those that were chosen.
    pub(crate) fn forget_epoch(&mut self) {
        let base = self.base;
        self.forget(self.end);
        (self.promised, self.base, self.end) = (None, base, base);
        (self.chosen, self.stored) = (base, base);
    }

    /// Restart only: this was accepted. A later record of the same slot takes the place of an earlier one. The window has room
    /// for it.
    fn restore(&mut self, slot: Slot, ballot: Ballot, entry: Entry<V>) {
        let slot = slot.number();
        if slot >= self.base {
            self.reach(slot);
            if let Some(record) = place(&mut self.records, slot & Self::MASK)
                && record.ballot() <= Some(ballot)
            {
                *record = Record {
                    ballot: Ballot::pack(Some(ballot)),
                    entry,
                    medium: Medium::Current,
                };
            }
        }
    }

    /// Restart only: a new life, whose tickets differ from those of earlier ones.
    pub(crate) fn begin(&mut self, start: u32) {
        self.start = start;
        self.advance();
    }

    fn ends(&mut self, ticket: &Ticket) -> Result<bool, ForeignTicket> {
        if ticket.start != self.start {
            return Err(ForeignTicket);
        }
        let ends = self.is_writing && ticket.write == self.writes;
        self.is_writing &= !ends;
        Ok(ends)
    }

    /// Whatever was being written and has not changed since is now `medium`.
    fn settle(&mut self, medium: Medium) {
        if self.promise == Medium::Writing {
            self.promise = medium;
        }
        let Span(from, to) = self.writing;
        for slot in from.max(self.base)..to {
            if let Some(record) = place(&mut self.records, slot & Self::MASK)
                && record.medium == Medium::Writing
            {
                record.medium = medium;
            }
        }
    }
}

#[inline]
fn place<V, const W: usize>(records: &mut [Record<V>; W], place: u64) -> Option<&mut Record<V>> {
    records.get_mut(usize::try_from(place).ok()?)
}
