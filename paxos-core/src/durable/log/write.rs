//! Journal records: writing them, and replaying them after a restart.
//!
//! The *window* is the fixed-size buffer of log slots that have not been compacted. An *epoch* is a
//! period of fixed membership, which a *stop* entry ends.

use core::cmp::Ordering;
use core::iter;

use clocks::{BufferTooSmall, Canonical, DecodeError};

use super::{Durability, Log, SlotRange, SlotVote, WindowMemory};
use crate::durable::Ticket;
use crate::multi::{Entry, MemoryTooSmall, Slot};
use crate::{Ballot, EnterError, Epoch, Vectored, enter};

/// The bytes before a record's votes: the promise, the base and the end of the chosen prefix.
const HEADER_BYTES: usize = 24;
/// The bytes before a vote's entry: the slot and the ballot.
const VOTE_HEADER_BYTES: usize = 16;

/// A pending write with all changes that are not durable yet. Store it atomically.
///
/// [`record`](Self::record) encodes it. The driver only has to append each record to a journal
/// (write-ahead log) with a checksum, and [replay](Recovered::replay) them in order after a
/// restart. Once a [full record](Self::everything) is durable, older records may be deleted.
///
/// If the write is dropped without taking the ticket, it is offered again.
#[derive(Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "store it, then call into_ticket"]
pub struct Write<'a, V, const W: usize, M = [SlotVote<V>; W]> {
    pub(super) log: &'a mut Log<V, W, M>,
}

impl<'a, V: Clone + Eq, const W: usize, M: WindowMemory<V>> Write<'a, V, W, M> {
    /// The highest ballot that this acceptor has promised.
    #[inline]
    #[must_use]
    pub const fn promised(&self) -> Option<Ballot> {
        self.log.promised()
    }

    /// The first slot of the window. The application's state must cover all earlier slots.
    #[inline]
    #[must_use]
    pub const fn base(&self) -> Slot {
        self.log.base()
    }

    /// The changed slots in order, each with the ballot and the entry of its vote.
    pub fn slots(&self) -> impl Iterator<Item = (Slot, Ballot, &Entry<V>)> {
        self.votes()
    }

    #[inline]
    fn votes(&self) -> impl Iterator<Item = (Slot, Ballot, &Entry<V>)> + Clone {
        let SlotRange(from, to) = self.log.dirty;
        (from.max(self.log.base)..to).filter_map(|slot| {
            let slot = Slot::new(slot);
            let (ballot, entry) = self.log.vote(slot)?;
            Some((slot, ballot, entry))
        })
    }

    /// Extends the write to a full record of the window, which can start a new journal.
    #[doc(alias = "full_record")]
    pub fn everything(self) -> Self {
        let (base, end) = (self.log.base, self.log.end);
        self.log.dirty = SlotRange(base, end);
        for slot in base..end {
            if let Some(vote) = super::vote_at(&mut self.log.votes, slot & Log::<V, W, M>::MASK) {
                vote.durability = Durability::Dirty;
            }
        }
        self
    }

    /// Encodes the record at the start of `buffer` and returns its bytes.
    /// [`Recovered::RECORD_BYTES_MAX`] bytes are always enough.
    ///
    /// # Errors
    ///
    /// [`BufferTooSmall`] if the record does not fit. The write is unchanged.
    pub fn record<'b>(&self, buffer: &'b mut [u8]) -> Result<&'b [u8], BufferTooSmall>
    where
        V: Canonical,
    {
        self.encode(buffer, Entry::put)
    }

    /// The bytes of the [record](Self::record), as slices to be stored in order. The commands are
    /// borrowed from the window, for a vectored write, and all else is written into `scratch`.
    ///
    /// `scratch` needs 24 bytes, and for each of the [`slots`](Self::slots) 17 more and the
    /// value's [prefix](Vectored::prefix_len). For `Bytes` and `HeapBytes`, `24 + 19 * W` bytes
    /// are always enough. There are at most `1 + 2 * W` slices, and none is empty.
    ///
    /// ```
    /// # use paxos_core::clocks::{Duration, Instant};
    /// # use paxos_core::multi::{Multi, Recovered, Slot};
    /// # use paxos_core::quorum::{Member, MemberSet, systems::Sizes};
    /// # use paxos_core::{Bytes, Config, Epoch};
    /// # let rule = Sizes { read: 1, write: 1 }.among(MemberSet::first(1))?;
    /// # let (learners, timeout) = (MemberSet::EMPTY, Duration::from_millis(50));
    /// # let config = Config::new(Member::FIRST, Epoch::FIRST, rule, learners, timeout)?;
    /// # let (now, blank) = (Instant::ZERO, Recovered::<Bytes<64>, 8>::blank());
    /// # let mut node = Multi::<_, _, _, 1, 8>::restore(config, blank, Slot::ZERO, 0, 42, now)?;
    /// # node.campaign(now);
    /// # while let Some(write) = node.poll_persist() {
    /// #     let ticket = write.into_ticket();
    /// #     node.handle_persisted(now, &ticket)?;
    /// # }
    /// node.propose(Bytes::new(b"set x 5")?)?;
    /// let write = node.poll_persist().ok_or("a vote to store")?;
    /// let mut scratch = [0; 24 + 19 * 8];
    /// let slices: Vec<&[u8]> = write.record_vectored(&mut scratch)?.collect();
    /// assert_eq!(slices.last(), Some(&&b"set x 5"[..]));
    /// assert_eq!(slices.concat(), write.record(&mut [0; 256])?);
    /// let ticket = write.into_ticket(); // after the slices are written
    /// node.handle_persisted(now, &ticket)?; // after the sync
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`BufferTooSmall`] if `scratch` is too short. The write is unchanged.
    #[inline]
    pub fn record_vectored<'s>(
        &'s self,
        scratch: &'s mut [u8],
    ) -> Result<impl Iterator<Item = &'s [u8]> + Clone, BufferTooSmall>
    where
        V: Vectored,
    {
        let encoded = self.encode(scratch, Entry::put_prefix)?;
        let (header, mut rest) = (encoded.split_at_checked(HEADER_BYTES)).ok_or(BufferTooSmall)?;
        let votes = self.votes().flat_map(move |(_, _, entry)| {
            let len = VOTE_HEADER_BYTES.saturating_add(entry.prefix_len());
            [rest.split_off(..len).unwrap_or_default(), entry.payload()]
        });
        Ok(iter::once(header).chain(votes.filter(|slice| !slice.is_empty())))
    }

    /// Encodes the record, with each entry as `put_entry` writes it.
    #[inline]
    fn encode<'b>(
        &self,
        buffer: &'b mut [u8],
        put_entry: impl for<'r> Fn(&Entry<V>, &'r mut [u8]) -> Result<&'r mut [u8], BufferTooSmall>,
    ) -> Result<&'b [u8], BufferTooSmall> {
        let size = buffer.len();
        let bits = self.promised().map_or(0, Ballot::to_u64);
        let mut rest = bits.put(&mut *buffer)?;
        rest = self.base().put(rest)?;
        rest = self.log.chosen().put(rest)?;
        for (slot, ballot, entry) in self.slots() {
            rest = slot.put(rest)?;
            rest = ballot.put(rest)?;
            rest = put_entry(entry, rest)?;
        }
        let used = size.saturating_sub(rest.len());
        buffer.get(..used).ok_or(BufferTooSmall)
    }

    /// Marks the write as started. Return the ticket once the record is durable.
    pub fn into_ticket(self) -> Ticket {
        let log = self.log;
        let range = core::mem::take(&mut log.dirty);
        for slot in range.0.max(log.base)..range.1 {
            if let Some(vote) = super::vote_at(&mut log.votes, slot & Log::<V, W, M>::MASK)
                && vote.durability == Durability::Dirty
            {
                vote.durability = Durability::Writing;
            }
        }
        if log.promise_durability == Durability::Dirty {
            log.promise_durability = Durability::Writing;
        }
        log.writing = range;
        log.is_writing = true;
        log.write_count = log.write_count.wrapping_add(1);
        Ticket {
            incarnation: log.incarnation,
            write: log.write_count,
        }
    }
}

/// An acceptor's state, rebuilt by replaying its journal. `M` is the memory of its window.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Recovered<V, const W: usize, M = [SlotVote<V>; W]> {
    pub(crate) log: Log<V, W, M>,
}

impl<V: Canonical + Clone + Eq, const W: usize> Recovered<V, W> {
    /// The empty state of an acceptor that has **never** taken part. An acceptor that forgets a
    /// promise can cause two values to be chosen.
    #[doc(alias = "empty")]
    #[must_use]
    pub const fn blank() -> Self {
        Self { log: Log::empty() }
    }

    /// The state with which this member starts `epoch`, after the previous epoch ended at slot
    /// `stop`.
    ///
    /// The application's state must cover all slots up to and including `stop`. Start a new journal
    /// with the result.
    ///
    /// For a member that has never taken part, call this on a [blank](Self::blank) state. A running
    /// member calls [`Multi::enter`](crate::multi::Multi::enter) instead.
    ///
    /// # Errors
    ///
    /// [`EnterError::Entered`] if the member has already entered that epoch. Keep its current
    /// state, which is newer.
    pub fn enter(&self, epoch: Epoch, stop: Slot) -> Result<Self, EnterError> {
        enter::check(self.log.promised(), epoch)?;
        Ok(Self::starting_at(stop.plus(1)))
    }

    /// No promise and no vote, with everything before `first` decided.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(crate) fn starting_at(first: Slot) -> Self {
        let mut log = Log::empty();
        log.install(first);
        Self { log }
    }
}

impl<V: Canonical + Clone + Eq, const W: usize, M: WindowMemory<V>> Recovered<V, W, M> {
    /// The maximum length of a record: 24 bytes for the promise, the base and the chosen prefix,
    /// and then `W` entries, each with its slot and ballot.
    pub const RECORD_BYTES_MAX: usize =
        HEADER_BYTES + W * (VOTE_HEADER_BYTES + Entry::<V>::LEN_MAX);

    /// As [`blank`](Recovered::blank), with the window in the first `W` elements of `memory`, which
    /// are cleared. The node then has the same small size for every `W`.
    ///
    /// ```
    /// use paxos_core::multi::{Recovered, SlotVote};
    ///
    /// let recovered = Recovered::<u64, 65_536, _>::blank_in(vec![SlotVote::EMPTY; 65_536])?;
    /// assert!(size_of_val(&recovered) < 256);
    /// # Ok::<(), paxos_core::multi::MemoryTooSmall>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`MemoryTooSmall`] if `memory` has fewer than `W` elements.
    pub fn blank_in(mut memory: M) -> Result<Self, MemoryTooSmall> {
        let votes = memory.as_mut().get_mut(..W).ok_or(MemoryTooSmall)?;
        votes.fill_with(|| SlotVote::EMPTY);
        Ok(Self {
            log: Log::empty_in(memory),
        })
    }

    /// Returns the memory, for example to start again after a record was refused.
    #[must_use]
    pub fn into_memory(self) -> M {
        self.log.into_memory()
    }

    /// As [`enter`](Recovered::enter), but the result replaces this state, in the same memory.
    ///
    /// # Errors
    ///
    /// [`EnterError::Entered`] if the member has already entered that epoch. Nothing has changed.
    pub fn enter_in_place(&mut self, epoch: Epoch, stop: Slot) -> Result<(), EnterError> {
        enter::check(self.log.promised(), epoch)?;
        self.log.forget_epoch();
        self.log.install(stop.plus(1));
        Ok(())
    }

    /// The ballot and the entry of the vote in a slot. The entry is not necessarily chosen.
    #[must_use]
    pub fn vote(&self, slot: Slot) -> Option<(Ballot, &Entry<V>)> {
        self.log.vote(slot)
    }

    /// Replays the next record that [`Write::record`] produced. Replaying a record, or all records,
    /// a second time changes nothing.
    /// If the journal holds records of several epochs, only those of the latest one count.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the record is corrupt, or was written with another window size or value
    /// type. Earlier records remain in effect.
    pub fn replay(&mut self, record: &[u8]) -> Result<(), DecodeError> {
        let (bits, rest) = u64::take(record)?;
        let promised = match bits {
            0 => None,
            bits => Some(Ballot::from_bytes(&bits.to_be_bytes())?),
        };
        let (base, rest) = Slot::take(rest)?;
        let (chosen, mut slots) = Slot::take(rest)?;
        if chosen < base {
            return Err(DecodeError::NotCanonical);
        }
        // Validate the whole record before changing anything. That is cheaper than copying the
        // window for each record.
        let limit = base.max(self.log.base()).plus(W as u64);
        let mut unread = slots;
        while !unread.is_empty() {
            let (slot, ballot, _, rest) = take_vote::<V>(unread)?;
            if Some(ballot) > promised || slot < base || slot >= limit {
                return Err(DecodeError::NotCanonical);
            }
            unread = rest;
        }
        let log = &mut self.log;
        if let (Some(current), Some(promised)) = (log.promised, promised) {
            match promised.epoch().cmp(&current.epoch()) {
                Ordering::Less => return Ok(()),
                Ordering::Equal => {}
                Ordering::Greater => log.forget_epoch(),
            }
        }
        log.promised = log.promised.max(promised);
        log.advance_window(base);
        while !slots.is_empty() {
            let (slot, ballot, entry, rest) = take_vote(slots)?;
            log.restore_vote(slot, ballot, entry);
            slots = rest;
        }
        log.chosen = log.chosen.max(chosen.number().min(log.end));
        log.durable_end = log.chosen;
        Ok(())
    }
}

/// Decodes one vote of a record, and returns it with the remaining bytes.
#[expect(clippy::type_complexity, reason = "callers destructure it")]
fn take_vote<V: Canonical>(bytes: &[u8]) -> Result<(Slot, Ballot, Entry<V>, &[u8]), DecodeError> {
    let (slot, rest) = Slot::take(bytes)?;
    let (ballot, rest) = Ballot::take(rest)?;
    let (entry, rest) = Entry::take(rest)?;
    Ok((slot, ballot, entry, rest))
}
