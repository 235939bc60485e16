//! A Multi-Paxos acceptor's votes, in a ring buffer of `W` slots, and which of them are durable.
//!
//! The slots that fit the buffer are the *window*. They are accepted in any order and written in
//! batches, so each vote tracks its own durability. Each write also notes the range of slots that
//! it covers, so that a call scans only that range and not the whole window.
//!
//! A *stop* is the log entry that ends an *epoch*, a period of fixed membership.

mod memory;
mod stall;
mod write;

use core::hash::{Hash, Hasher};
use core::marker::PhantomData;

use super::{Durable, ForeignTicket, Ticket};
use crate::Ballot;
use crate::entry::{Entry, Slot};
use memory::vote_at;

pub use memory::{SlotVote, WindowMemory};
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

/// A half-open range of slots.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct SlotRange(u64, u64);

impl SlotRange {
    /// Widens the range to include `slot`.
    fn add(&mut self, slot: u64) {
        let SlotRange(from, to) = *self;
        *self = if from < to {
            SlotRange(from.min(slot), to.max(slot + 1))
        } else {
            SlotRange(slot, slot + 1)
        };
    }

    /// Widens the range to include `other`.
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
pub(crate) struct Log<V, const W: usize, M> {
    promised: Option<Ballot>,
    promise_durability: Durability,
    /// The first slot of the window.
    base: u64,
    /// Every slot before this one is chosen, and durable here.
    chosen: u64,
    /// The leader has reported all slots before this one as chosen with the entries of the promised
    /// ballot. This member may not have them yet.
    leader_chosen: u64,
    /// All earlier slots are durable here, and are chosen or accepted in the promised ballot.
    durable_end: u64,
    /// This slot and all later ones are empty.
    end: u64,
    /// At least `W` votes.
    votes: M,
    value: PhantomData<V>,
    /// The slots that the next write must store.
    dirty: SlotRange,
    /// The slots that the outstanding write stores.
    writing: SlotRange,
    is_writing: bool,
    /// Election rounds (heartbeat periods) that have ended with unwritten changes since the last
    /// successful write.
    rounds_waited: u16,
    /// The number of such rounds after which storage counts as stalled.
    rounds_waited_max: u16,
    /// A random number that differs at each restart, so that older tickets are recognised.
    incarnation: u32,
    /// The number of the latest write, which its ticket carries.
    write_count: u32,
}

/// A log without a promise. A function would copy an array of votes on the stack, even if inlined.
macro_rules! empty_log {
    ($votes:expr) => {
        Log {
            promised: None,
            promise_durability: Durability::Durable,
            base: 0,
            chosen: 0,
            leader_chosen: 0,
            durable_end: 0,
            end: 0,
            votes: $votes,
            value: PhantomData,
            dirty: SlotRange(0, 0),
            writing: SlotRange(0, 0),
            is_writing: false,
            rounds_waited: 0,
            rounds_waited_max: u16::MAX,
            incarnation: 0,
            write_count: 0,
        }
    };
}

impl<V, const W: usize> Log<V, W, [SlotVote<V>; W]> {
    const fn empty() -> Self {
        empty_log!([const { SlotVote::EMPTY }; W])
    }
}

impl<V: Clone + Eq, const W: usize, M: WindowMemory<V>> Log<V, W, M> {
    /// Maps a slot number to its index in the ring buffer.
    const MASK: u64 = {
        assert!(W.is_power_of_two(), "a window has 1, 2, 4, 8 ... slots");
        W as u64 - 1
    };

    /// A log without a promise. `votes` must be empty.
    const fn empty_in(votes: M) -> Self {
        empty_log!(votes)
    }

    pub(crate) fn into_memory(self) -> M {
        self.votes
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
    pub(crate) fn hash_state(&self, hasher: &mut impl Hasher)
    where
        V: Hash,
    {
        // Exhaustive, so that a new field does not compile until it is considered here.
        let Self {
            promised,
            promise_durability,
            base,
            chosen,
            leader_chosen,
            durable_end,
            end,
            votes: _,
            value: _,
            dirty,
            writing: _,
            is_writing,
            rounds_waited,
            rounds_waited_max: _,
            incarnation: _,
            write_count: _,
        } = self;
        (
            promised,
            promise_durability,
            is_writing,
            rounds_waited,
            dirty.is_empty(),
        )
            .hash(hasher);
        // `leader_chosen` matters only if it is ahead of `chosen`, for entries that arrive later.
        (base, chosen, leader_chosen.max(chosen), durable_end, end).hash(hasher);
        (*base..*end).for_each(|slot| self.slot_vote(slot).hash(hasher));
        // The position after the last slot may hold a stop that `park_stop` put there.
        let parked = usize::try_from(*end & Self::MASK);
        let parked = parked.ok().and_then(|index| self.votes.as_ref().get(index));
        parked.map(|vote| &vote.entry).hash(hasher);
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
    pub(crate) const fn window_end(&self) -> Slot {
        Slot::new(self.base.saturating_add(W as u64))
    }

    #[inline]
    fn slot_vote(&self, slot: u64) -> Option<&SlotVote<V>> {
        let index = usize::try_from(slot & Self::MASK).ok()?;
        let vote = self.votes.as_ref().get(index)?;
        (self.base <= slot && slot < self.end).then_some(vote)
    }

    /// What was accepted in a slot of the window, and in which ballot.
    #[inline]
    pub(crate) fn vote(&self, slot: Slot) -> Option<(Ballot, &Entry<V>)> {
        let vote = self.slot_vote(slot.number())?;
        Some((vote.ballot()?, &vote.entry))
    }

    /// Promises to reject ballots below `ballot`.
    pub(crate) fn promise(&mut self, ballot: Ballot) {
        if self.promised < Some(ballot) {
            self.promised = Some(ballot);
            self.promise_durability = Durability::Dirty;
            // Earlier votes, and the earlier leader's reports, do not count for the new ballot.
            (self.durable_end, self.leader_chosen) = (self.chosen, self.chosen);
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
        // An append skips no slots, so there is nothing for `extend_to` to clear. The slot itself
        // is overwritten below.
        let is_append = slot == self.end;
        self.end += u64::from(is_append);
        self.extend_to(slot);
        let Some(vote) = vote_at(&mut self.votes, slot & Self::MASK) else {
            return false;
        };
        // A ballot has only one value, so a second entry in the same ballot is ignored.
        if is_append || vote.ballot() != Some(ballot) {
            *vote = SlotVote {
                ballot: Ballot::pack(Some(ballot)),
                entry,
                durability: Durability::Dirty,
            };
            self.dirty.add(slot);
        }
        true
    }

    /// Keeps a stop in the free position after the last slot, where it waits until all earlier
    /// slots are chosen. A parked stop is not a vote: it is neither stored nor sent.
    pub(crate) fn park_stop(&mut self, entry: Entry<V>) {
        if let Some(vote) = vote_at(&mut self.votes, self.end & Self::MASK) {
            vote.entry = entry;
        }
    }

    /// Removes and returns the entry that `park_stop` parked.
    pub(crate) fn take_parked_stop(&mut self) -> Entry<V> {
        vote_at(&mut self.votes, self.end & Self::MASK).map_or(Entry::Noop, |vote| {
            core::mem::replace(&mut vote.entry, Entry::Noop)
        })
    }

    /// Extends the used part of the window to include `slot`, and marks the added slots as empty.
    #[inline]
    fn extend_to(&mut self, slot: u64) {
        while self.end <= slot {
            if let Some(vote) = vote_at(&mut self.votes, self.end & Self::MASK) {
                *vote = SlotVote::EMPTY;
            }
            self.end += 1;
        }
    }

    /// Advances `durable_end` over the durable votes of the promised ballot.
    #[inline]
    fn advance_durable_end(&mut self) {
        while let Some(vote) = self.slot_vote(self.durable_end)
            && vote.ballot() == self.promised
            && vote.durability == Durability::Durable
        {
            self.durable_end += 1;
        }
    }

    /// Records that all slots before `chosen` are chosen with the entries of the promised ballot.
    /// The chosen prefix grows only over slots that are durable here; a later call covers the rest.
    /// Returns whether it grew.
    #[inline]
    pub(crate) fn learn_chosen(&mut self, chosen: Slot) -> bool {
        self.leader_chosen = self.leader_chosen.max(chosen.number());
        let new_chosen = self.leader_chosen.min(self.durable_end);
        let is_progress = new_chosen > self.chosen;
        self.chosen = self.chosen.max(new_chosen);
        is_progress
    }

    /// The promised ballot, if it is durable.
    #[inline]
    pub(crate) fn durable_promise(&self) -> Option<Durable<'_, Ballot>> {
        match (&self.promised, self.promise_durability) {
            (Some(ballot), Durability::Durable) => Some(Durable(ballot)),
            _ => None,
        }
    }

    /// The first slot neither known to be chosen nor durably accepted in the promised ballot.
    #[inline]
    pub(crate) const fn durable_end(&self) -> Slot {
        Slot::new(self.durable_end)
    }

    /// A bitmap of the 64 slots after [`durable_end`](Self::durable_end). A bit is set if its slot
    /// is durably accepted in the promised ballot.
    pub(crate) fn accepted_bitmap(&self) -> u64 {
        let first = self.durable_end.saturating_add(1);
        let last = self.end.min(first.saturating_add(64));
        (first..last).fold(0, |bitmap, slot| {
            let is_accepted = self.slot_vote(slot).is_some_and(|vote| {
                vote.ballot() == self.promised && vote.durability == Durability::Durable
            });
            bitmap | u64::from(is_accepted) << (slot - first)
        })
    }

    /// Drops the chosen slots before `slot`, which the application's durable state covers, and
    /// returns the new base. The next write records the base. A restart before that only keeps more
    /// slots than necessary.
    pub(crate) fn compact(&mut self, slot: Slot) -> Slot {
        let base = slot.number().min(self.chosen);
        if base > self.base {
            self.advance_base(base);
            // A leader with a full window also counts rounds while it waits for the application's
            // snapshot. That wait is over, so do not count it as a stalled write.
            if self.promise_durability == Durability::Durable && !self.has_unwritten_votes() {
                self.rounds_waited = 0;
            }
        }
        self.base()
    }

    /// Advances the base. The entries before it are dropped now, because they may own heap memory.
    fn advance_base(&mut self, base: u64) {
        for slot in self.base..base.min(self.end) {
            if let Some(vote) = vote_at(&mut self.votes, slot & Self::MASK) {
                *vote = SlotVote::EMPTY;
            }
        }
        self.base = self.base.max(base);
    }

    /// Skips to `slot` after a snapshot was installed. All earlier slots are chosen.
    pub(crate) fn install(&mut self, slot: Slot) {
        let slot = slot.number();
        if slot > self.chosen {
            self.advance_base(slot);
            self.chosen = slot;
            self.durable_end = self.durable_end.max(slot);
            self.end = self.end.max(slot);
            self.promise_durability = Durability::Dirty;
            self.advance_durable_end();
        }
    }

    /// The next write, if one is needed and none is in flight.
    #[inline]
    pub(crate) fn poll_persist(&mut self) -> Option<Write<'_, V, W, M>> {
        let is_dirty = self.promise_durability == Durability::Dirty || !self.dirty.is_empty();
        (is_dirty && !self.is_writing).then_some(Write { log: self })
    }

    /// A write of the whole window, unless a write is in flight.
    pub(crate) fn persist_everything(&mut self) -> Option<Write<'_, V, W, M>> {
        (!self.is_writing).then(|| Write { log: self }.everything())
    }

    /// Marks the write of this ticket as durable. Returns whether it contained votes.
    #[inline]
    pub(crate) fn persisted(&mut self, ticket: &Ticket) -> Result<bool, ForeignTicket> {
        if !self.finish_write(ticket)? {
            return Ok(false);
        }
        self.set_written_to(Durability::Durable);
        self.rounds_waited = 0;
        let written = core::mem::take(&mut self.writing);
        self.advance_durable_end();
        Ok(!written.is_empty())
    }

    /// Whether some votes are not durable yet.
    #[inline]
    pub(crate) const fn has_unwritten_votes(&self) -> bool {
        !self.dirty.is_empty() || !self.writing.is_empty()
    }

    /// Queues the contents of a failed write for the next one.
    pub(crate) fn persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        if self.finish_write(ticket)? {
            self.set_written_to(Durability::Dirty);
            self.dirty.join(core::mem::take(&mut self.writing));
        }
        Ok(())
    }

    /// Treats the outstanding write, if any, as failed, because its result will never be reported.
    pub(crate) fn persist_abandoned(&mut self) {
        let (incarnation, write) = (self.incarnation, self.write_count);
        // Cannot fail: the ticket has this log's own incarnation.
        let _ = self.persist_failed(&Ticket { incarnation, write });
    }

    /// Recovery only: advances the window to at least `base`.
    fn advance_window(&mut self, base: Slot) {
        let base = base.number();
        self.advance_base(base);
        self.chosen = self.chosen.max(base);
        self.end = self.end.max(base);
    }

    /// Recovery only: drops the promise and the votes of an epoch that has ended. The slots after
    /// the epoch's stop are decided again in the next epoch, even those that were chosen.
    pub(crate) fn forget_epoch(&mut self) {
        let base = self.base;
        self.advance_base(self.end);
        (self.promised, self.base, self.end) = (None, base, base);
        (self.chosen, self.durable_end) = (base, base);
    }

    /// Recovery only: restores a vote, which replaces any with the same or a lower ballot. The
    /// caller has checked that the slot fits the window.
    fn restore_vote(&mut self, slot: Slot, ballot: Ballot, entry: Entry<V>) {
        let slot = slot.number();
        if slot >= self.base {
            self.extend_to(slot);
            if let Some(vote) = vote_at(&mut self.votes, slot & Self::MASK)
                && vote.ballot() <= Some(ballot)
            {
                *vote = SlotVote {
                    ballot: Ballot::pack(Some(ballot)),
                    entry,
                    durability: Durability::Durable,
                };
            }
        }
    }

    /// Recovery only: starts a new incarnation, whose tickets differ from earlier ones.
    pub(crate) fn start_incarnation(&mut self, incarnation: u32) {
        self.incarnation = incarnation;
        self.advance_durable_end();
    }

    /// Ends the outstanding write if the ticket belongs to it, and returns whether it does.
    fn finish_write(&mut self, ticket: &Ticket) -> Result<bool, ForeignTicket> {
        if ticket.incarnation != self.incarnation {
            return Err(ForeignTicket);
        }
        let is_outstanding = self.is_writing && ticket.write == self.write_count;
        self.is_writing &= !is_outstanding;
        Ok(is_outstanding)
    }

    /// Sets the durability of everything in the outstanding write that has not changed since the
    /// write started.
    fn set_written_to(&mut self, durability: Durability) {
        if self.promise_durability == Durability::Writing {
            self.promise_durability = durability;
        }
        let SlotRange(from, to) = self.writing;
        for slot in from.max(self.base)..to {
            if let Some(vote) = vote_at(&mut self.votes, slot & Self::MASK)
                && vote.durability == Durability::Writing
            {
                vote.durability = durability;
            }
        }
    }
}
