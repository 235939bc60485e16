//! Moves hash slots between replicated groups (shards), so that no slot ever has two owners.
//!
//! Each shard is a replicated state machine that contains one [`Handoff`]. There is no central slot
//! map and no lease: a shard's own log says which slots it holds. For other slots it keeps a hint,
//! a [`Claim`] that names the last known owner. Unlike a [`Migration`](crate::Migration), this
//! needs no versioned values, but writes to a slot wait while it is copied.
//!
//! A move is a two-phase commit, coordinated by its source: `freeze` prepares, `give` commits and
//! `thaw` aborts. Each step is a log entry, proposed once the step before it is committed. Steps
//! may be lost, repeated or late. A parameter named `of` is the [`Move`] that a step belongs to.
//!
//! | log of | step | the caller then |
//! |---|---|---|
//! | source | [`freeze`](Handoff::freeze) | sends the data in chunks |
//! | target | [`piece`](Handoff::piece) | stages the chunk apart from its data, and reports when it has all |
//! | source | [`give`](Handoff::give) after that report, or [`thaw`](Handoff::thaw) at any time | deletes what it gave, and repeats the decision until the target confirms it |
//! | target | [`take`](Handoff::take) or [`close`](Handoff::close) | installs or drops the chunks |
//! | source | [`done`](Handoff::done) | may begin the next move |
//!
//! The state machine has no clock. The source may time out and thaw. The target must never time
//! out, because its chunks may be the only copy. A shard's id must never be reused.
//!
//! ```
//! use hashring::handoff::{Access, Handoff, Route, Slots};
//!
//! let (mut one, mut two) = (Handoff::<16, 4>::new(1), Handoff::<16, 4>::new(2));
//! one.adopt(Slots { first: 0, last: 15 })?;
//!
//! let of = one.freeze(one.next_number(), Slots { first: 8, last: 15 }, 2)?;
//! assert_eq!(one.route(9, Access::Write), Route::Wait);
//! two.piece(&of, 0..100, 100)?;
//! one.give(of.number)?;
//! two.take(&of)?;
//! one.done(of.number)?;
//! assert_eq!(one.route(9, Access::Write), Route::Elsewhere(2));
//! assert_eq!(two.route(9, Access::Write), Route::Here);
//! # Ok::<(), hashring::handoff::StepError>(())
//! ```
//!
//! # Bounds
//!
//! 8 bytes per slot and 64 per source. Routing a slot that is held takes constant time, and a step
//! takes time in proportion to its slots and the sources.

mod recovery;
mod types;

use core::ops::Range;

pub use types::{
    Access, Applied, Claim, Inbound, Move, Phase, Route, Run, Slots, StepError, Transfer,
};

/// A shard's state for one slot: the latest known claim, and whether this shard has the data. The
/// generation counts the slot's changes of owner, so a higher one is newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Slot {
    generation: u32,
    owner: u16,
    is_held: bool,
}

impl Slot {
    /// A slot whose data this shard does not have.
    const fn hint(Claim { generation, owner }: Claim) -> Self {
        Self {
            generation,
            owner,
            is_held: false,
        }
    }

    /// A slot whose data this shard has.
    const fn held(claim: Claim) -> Self {
        Self {
            is_held: true,
            ..Self::hint(claim)
        }
    }

    const fn claim(&self) -> Claim {
        Claim {
            generation: self.generation,
            owner: self.owner,
        }
    }
}

/// One shard's state for moving slots. There are `SLOTS` slots, at most 65,536, and it can receive
/// them from up to `SOURCES` other shards.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Handoff<const SLOTS: usize, const SOURCES: usize> {
    id: u16,
    slots: [Slot; SLOTS],
    /// The number of the next outgoing move. Numbers start at 1.
    next_number: u64,
    /// The move of which this shard is the source. There is at most one at a time.
    outgoing: Option<(Move, Phase)>,
    /// The progress of incoming moves, for each source. The entries in use come first.
    inbound: [Option<Inbound>; SOURCES],
}

impl<const SLOTS: usize, const SOURCES: usize> Handoff<SLOTS, SOURCES> {
    /// A shard without slots. The first shard of a cluster [adopts](Self::adopt) all of them.
    #[must_use]
    pub fn new(id: u16) -> Self {
        Self {
            id,
            slots: [Slot::default(); SLOTS],
            next_number: 1,
            outgoing: None,
            inbound: [None; SOURCES],
        }
    }

    /// Rebuilds a shard from a snapshot. Each argument is the result of the method with its name.
    ///
    /// # Errors
    /// [`StepError::Invalid`] or [`StepError::Exhausted`] if the snapshot does not fit this type.
    pub fn restore(
        id: u16,
        next_number: u64,
        outgoing: Option<(Move, Phase)>,
        runs: &[Run],
        inbound: &[Inbound],
    ) -> Result<Self, StepError> {
        let mut shard = Self::new(id);
        shard.next_number = next_number;
        shard.outgoing = outgoing;
        for run in runs {
            shard.slots_mut(run.slots)?.fill(Slot {
                is_held: run.is_held,
                ..Slot::hint(run.claim)
            });
        }
        for entry in inbound {
            *shard.inbound_entry(entry.source)? = *entry;
        }
        Ok(shard)
    }

    /// The id of this shard.
    #[must_use]
    pub const fn id(&self) -> u16 {
        self.id
    }

    /// The number for the next [`freeze`](Self::freeze).
    #[must_use]
    pub const fn next_number(&self) -> u64 {
        self.next_number
    }

    /// The number up to which this shard's moves have ended. Any target may [close](Self::close)
    /// them.
    #[must_use]
    pub fn settled(&self) -> u64 {
        self.outgoing
            .map_or(self.next_number, |(of, _)| of.number)
            .saturating_sub(1)
    }

    /// The move of which this shard is the source. A new leader resumes the move from here.
    #[must_use]
    pub const fn outgoing(&self) -> Option<(Move, Phase)> {
        self.outgoing
    }

    /// This shard's state for each source.
    pub fn inbound(&self) -> impl Iterator<Item = &Inbound> {
        self.inbound.iter().map_while(Option::as_ref)
    }

    /// The moves whose chunks this shard holds.
    pub fn transfers(&self) -> impl Iterator<Item = &Transfer> {
        self.inbound().filter_map(|entry| entry.open.as_ref())
    }

    /// The number up to which a source's moves have ended at this shard.
    #[must_use]
    pub fn closed(&self, source: u16) -> u64 {
        self.inbound()
            .find(|entry| entry.source == source)
            .map_or(0, |entry| entry.closed)
    }

    /// Whether this shard owns a slot and has its data.
    #[must_use]
    pub fn holds(&self, slot: u16) -> bool {
        self.slots
            .get(usize::from(slot))
            .is_some_and(|slot| slot.is_held)
    }

    /// The latest known owner of a slot.
    #[must_use]
    pub fn claim(&self, slot: u16) -> Claim {
        self.slots
            .get(usize::from(slot))
            .map(Slot::claim)
            .unwrap_or_default()
    }

    /// All slots, as ranges with equal state in ascending order. Other shards [learn](Self::learn)
    /// from these.
    pub fn runs(&self) -> impl Iterator<Item = Run> {
        let mut slots = (0..=u16::MAX).zip(&self.slots).peekable();
        core::iter::from_fn(move || {
            let (first, state) = slots.next()?;
            let mut last = first;
            // Not `next_if`, which would link in a panicking assertion.
            while let Some(&(slot, next)) = slots.peek()
                && next == state
            {
                slots.next();
                last = slot;
            }
            Some(Run {
                slots: Slots { first, last },
                claim: state.claim(),
                is_held: state.is_held,
            })
        })
    }

    /// Where a request is served. Call this when its entry is applied, or when a read is answered.
    #[must_use]
    #[inline]
    pub fn route(&self, slot: u16, access: Access) -> Route {
        if self.holds(slot) {
            return match (&self.outgoing, access) {
                (Some((of, Phase::Frozen)), Access::Write) if of.slots.contains(slot) => {
                    Route::Wait
                }
                _ => Route::Here,
            };
        }

        // If all chunks have arrived, the source may have committed `give` already. It would then
        // redirect the client back here, so the client waits instead.
        if self
            .transfers()
            .any(|transfer| transfer.is_complete() && transfer.of.slots.contains(slot))
        {
            return Route::Wait;
        }

        // Generation 0 means that no owner is known. A hint that names this shard is of no use
        // either, because this shard does not have the data.
        match self.claim(slot) {
            Claim {
                generation: 1..,
                owner,
            } if owner != self.id => Route::Elsewhere(owner),
            _ => Route::Down,
        }
    }

    /// Begins move `number` of `slots` to `target`. Writes to the slots wait from now on.
    ///
    /// # Errors
    /// Another move is in progress, `number` is not the next one, or the slots are not held.
    pub fn freeze(&mut self, number: u64, slots: Slots, target: u16) -> Result<Move, StepError> {
        match self.outgoing {
            // A duplicate of the step that began the current move.
            Some((of, Phase::Frozen))
                if (of.number, of.slots, of.target) == (number, slots, target) =>
            {
                return Ok(of);
            }
            Some(_) => return Err(StepError::Busy),
            None if number != self.next_number => return Err(StepError::Stale),
            None if target == self.id => return Err(StepError::Invalid),
            None => {}
        }

        let range = self.slots_mut(slots)?;
        if !range.iter().all(|slot| slot.is_held) {
            return Err(StepError::NotHeld);
        }

        // The target's claim must be newer than the current claim of every slot in the range.
        let generation = generation_after(range, 1)?;
        self.next_number = number.checked_add(1).ok_or(StepError::Exhausted)?;
        let of = Move {
            source: self.id,
            target,
            number,
            slots,
            generation,
        };
        self.outgoing = Some((of, Phase::Frozen));
        Ok(of)
    }

    /// Accepts a chunk: the range `bytes` of a move's `total` bytes.
    ///
    /// The first chunk replaces those of any earlier move from the same source.
    ///
    /// # Errors
    /// The move has ended or is meant for another shard, or the chunk does not follow the last one.
    pub fn piece(
        &mut self,
        of: &Move,
        bytes: Range<u64>,
        total: u64,
    ) -> Result<Applied, StepError> {
        self.slots_mut(of.slots)?; // Only checks that the slots exist.
        if of.target != self.id || bytes.is_empty() || bytes.end > total {
            return Err(StepError::Invalid);
        }
        if of.number <= self.closed(of.source) {
            return Err(StepError::Stale);
        }

        // Chunks must arrive in order, and agree with the first one about the move and its size.
        let is_same = |open: &&Transfer| (open.of.source, open.of.number) == (of.source, of.number);
        let received = match self.transfers().find(is_same) {
            Some(open) if (open.of, open.total) != (*of, total) => return Err(StepError::Invalid),
            Some(open) => open.received,
            None => 0,
        };
        if bytes.end <= received {
            return Ok(Applied::Before);
        }
        if bytes.start != received {
            return Err(StepError::Incomplete);
        }

        // A source runs one move at a time, so all of its earlier moves have ended.
        let entry = self.inbound_entry(of.source)?;
        entry.closed = of.number.saturating_sub(1);
        entry.open = Some(Transfer {
            of: *of,
            received: bytes.end,
            total,
        });
        Ok(Applied::Now)
    }

    /// Commits the move. Propose this only after the target has reported that it has all chunks.
    ///
    /// # Errors
    /// [`StepError::Stale`]: the move was aborted or is over.
    pub fn give(&mut self, number: u64) -> Result<Applied, StepError> {
        let (of, applied) = self.decide(number, Phase::Given)?;
        // The target's claim is newer, so this gives the slots up and leaves a hint to the target.
        self.learn(of.slots, of.claim());
        Ok(applied)
    }

    /// Aborts the move, so that writes resume.
    ///
    /// # Errors
    /// [`StepError::Stale`]: the move was committed or is over.
    pub fn thaw(&mut self, number: u64) -> Result<Applied, StepError> {
        self.decide(number, Phase::Thawed)
            .map(|(_, applied)| applied)
    }

    /// Takes the slots that the source has given, except any that were [adopted](Self::adopt)
    /// since.
    ///
    /// # Errors
    /// The move is meant for another shard, or this shard lacks chunks.
    pub fn take(&mut self, of: &Move) -> Result<Applied, StepError> {
        if of.target != self.id {
            return Err(StepError::Invalid);
        }
        if of.number <= self.closed(of.source) {
            return Ok(Applied::Before);
        }
        if !self
            .transfers()
            .any(|transfer| transfer.of == *of && transfer.is_complete())
        {
            return Err(StepError::Incomplete);
        }

        // A slot with a newer claim has had another owner since, and is not taken.
        for slot in self.slots_mut(of.slots)? {
            if slot.claim() <= of.claim() {
                *slot = Slot::held(of.claim());
            }
        }
        self.close(of.source, of.number)?;
        Ok(Applied::Now)
    }

    /// Drops the chunks of a source's moves up to `number`, and rejects them from now on. The
    /// source must have thawed or [settled](Self::settled) that move.
    ///
    /// # Errors
    /// [`StepError::Exhausted`]: there are `SOURCES` other sources.
    pub fn close(&mut self, source: u16, number: u64) -> Result<(), StepError> {
        let entry = self.inbound_entry(source)?;
        entry.closed = entry.closed.max(number);
        entry.open.take_if(|transfer| transfer.of.number <= number);
        Ok(())
    }

    /// Ends a move whose decision the target has confirmed.
    ///
    /// # Errors
    /// [`StepError::Stale`]: the move is not decided.
    pub fn done(&mut self, number: u64) -> Result<(), StepError> {
        // A duplicate finds no move to end, but still succeeds because its number is settled.
        self.outgoing
            .take_if(|(of, phase)| of.number == number && *phase != Phase::Frozen);
        (number <= self.settled())
            .then_some(())
            .ok_or(StepError::Stale)
    }

    /// Applies a hint from another shard to those slots for which it is newer than the known claim.
    ///
    /// This can affect a held slot only after an [adoption](Self::adopt) or a
    /// [recovery](Self::recover). The shard then gives the slot up, and aborts its move.
    pub fn learn(&mut self, slots: Slots, claim: Claim) {
        let mut has_lost = false;
        for slot in self.slots_mut(slots).unwrap_or_default() {
            if slot.claim() < claim {
                has_lost |= slot.is_held;
                *slot = Slot::hint(claim);
            }
        }
        if has_lost {
            self.abort();
        }
    }

    /// Aborts the outgoing move, unless it is already decided.
    fn abort(&mut self) {
        if let Some((_, phase @ Phase::Frozen)) = &mut self.outgoing {
            *phase = Phase::Thawed;
        }
    }

    /// Commits or aborts the outgoing move. A decision may be repeated, but never changed.
    fn decide(&mut self, number: u64, decision: Phase) -> Result<(Move, Applied), StepError> {
        match self.outgoing.as_mut().filter(|(of, _)| of.number == number) {
            Some((of, phase @ Phase::Frozen)) => {
                *phase = decision;
                Ok((*of, Applied::Now))
            }
            Some((of, phase)) if *phase == decision => Ok((*of, Applied::Before)),
            _ => Err(StepError::Stale),
        }
    }

    /// The state of these slots. Fails if the range is empty or out of bounds.
    fn slots_mut(&mut self, slots: Slots) -> Result<&mut [Slot], StepError> {
        let range = self
            .slots
            .get_mut(usize::from(slots.first)..=usize::from(slots.last));
        range
            .filter(|range| !range.is_empty())
            .ok_or(StepError::Invalid)
    }

    /// The entry for `source`, which is created if there is none yet.
    fn inbound_entry(&mut self, source: u16) -> Result<&mut Inbound, StepError> {
        let mut entries = self.inbound.iter_mut();
        let entry = entries.find(|entry| entry.is_none_or(|used| used.source == source));
        let new = Inbound {
            source,
            closed: 0,
            open: None,
        };
        Ok(entry.ok_or(StepError::Exhausted)?.get_or_insert(new))
    }
}

/// The highest generation among `slots`, plus `gap`.
fn generation_after(slots: &[Slot], gap: u32) -> Result<u32, StepError> {
    let highest = slots.iter().map(|slot| slot.generation).max();
    highest
        .unwrap_or(0)
        .checked_add(gap)
        .ok_or(StepError::Exhausted)
}
