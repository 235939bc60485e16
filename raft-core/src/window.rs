//! The log window: the uncompacted entries, encoded in a ring buffer that the caller provides.
//!
//! An entry never wraps around the end of the ring, so that it can be borrowed without copying. One
//! that does not fit starts at the front instead, and leaves a gap at the end. Any range of entries
//! is then at most two slices.
//!
//! ```text
//! | offsets, u32 each | entries ...             | base configuration | staged configuration |
//!              data: [head, tail) or [head, wrap_end) and [0, tail)
//! ```
//!
//! The offsets are a second ring, indexed by the low bits of the log index, so that lookup, append
//! and truncation are O(1). Their number is a power of two derived from the buffer's size, which
//! needs no setting and no division on a Cortex-M0. A window has at most 4 GiB, and at most one
//! entry per 32 bytes.
//!
//! `base` is the last compacted entry, and the base configuration is the one active there. The
//! staged configuration belongs to a snapshot that is being received.
//!
//! An entry that the leader accepts must fit on every follower, whatever the position of its ring.
//! So a proposal is checked against the used bytes plus the largest possible gap, not against the
//! leader's own free space. Otherwise a majority could fill up before the leader, and the group
//! could then neither commit nor compact, ever. This limits an entry to half a window, and assumes
//! that all windows have the same size. A follower that runs out of room emits an event.
//!
//! Methods take the buffer as the argument `memory`, because [`Raft`](crate::Raft) owns it.

mod configuration;
mod resize;
mod run;
mod search;

use crate::configuration::configuration_bytes_max;
use crate::entry::{ENTRY_HEADER_BYTES, Entries, Entry, EntryKind, Header};
use crate::slices::copy;
use crate::types::{EntryId, LogIndex, Term, low_half};

/// Proposals leave room for this many no-op entries, since each election may add one.
const RESERVED_ENTRIES: usize = 16;
/// Proposals also leave room for a joint configuration and its final form.
const RESERVED_CONFIGURATIONS: usize = 2;
/// The buffer gets at most one offset per this many bytes.
const BYTES_PER_OFFSET: usize = 32;
/// The offset count is rounded down to a power of two, so there is at least one per this many
/// bytes.
pub(crate) const BYTES_PER_OFFSET_MAX: u64 = 2 * BYTES_PER_OFFSET as u64;

#[derive(Clone, Debug)]
pub(crate) struct Window {
    /// Last entry before the window.
    base: EntryId,
    last: EntryId,
    /// Where the first entry starts.
    head: u32,
    /// Where the next entry may start.
    tail: u32,
    /// Once the ring has wrapped, the end of the entries after `head`. Otherwise zero.
    wrap_end: u32,
    /// The largest entry since the window was last empty.
    largest: u32,
    /// The length of the configuration that is active at `base`.
    base_configuration_len: u16,
    staged_configuration_len: u16,
    /// The space for each of the two configurations.
    configuration_bytes: u32,
    /// The number of offsets, a power of two.
    offset_count: u32,
    /// The space for entries in bytes.
    data_len: u32,
    /// The bytes that proposals must leave free.
    reserve: u32,
    /// The space that the driver has promised to add on demand, see [`resize`].
    growth: u32,
}

/// Compares only the base and the last entry, not positions in the ring. The owner compares the
/// entries themselves, see [`Window::contents`].
impl PartialEq for Window {
    fn eq(&self, other: &Self) -> bool {
        (self.base, self.last) == (other.base, other.last)
    }
}

impl Eq for Window {}

impl core::hash::Hash for Window {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        (self.base, self.last).hash(state);
    }
}

/// The data does not fit in the window.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NoRoom;

impl Window {
    /// The smallest buffer for a node with up to `members` members. It holds twice the *reserve*,
    /// the space that proposals must leave free.
    pub(crate) const fn bytes_min(members: usize) -> usize {
        let fixed = 2 * configuration_bytes_max(members);
        let data = 2 * Self::reserve_bytes(members);
        // The smallest offset ring: the 18 reserved entries, rounded up to 32 offsets of 4 bytes.
        fixed + data + (RESERVED_ENTRIES + RESERVED_CONFIGURATIONS + 14) * 4
    }

    const fn reserve_bytes(members: usize) -> usize {
        RESERVED_ENTRIES * ENTRY_HEADER_BYTES
            + RESERVED_CONFIGURATIONS * (ENTRY_HEADER_BYTES + configuration_bytes_max(members))
    }

    /// A window with no capacity.
    pub(crate) const NONE: Window = Window {
        base: EntryId::ZERO,
        last: EntryId::ZERO,
        head: 0,
        tail: 0,
        wrap_end: 0,
        largest: 0,
        base_configuration_len: 0,
        staged_configuration_len: 0,
        configuration_bytes: 0,
        offset_count: 0,
        data_len: 0,
        reserve: 0,
        growth: 0,
    };

    /// An empty window over a buffer of this length. The error is the minimum length.
    pub(crate) fn new(memory_len: usize, members: usize) -> Result<Self, usize> {
        let needed = Self::bytes_min(members);
        if memory_len < needed {
            return Err(needed);
        }
        let memory_len = memory_len.min(u32::MAX as usize);
        let configurations = 2 * configuration_bytes_max(members);
        let offsets_min = (RESERVED_ENTRIES + RESERVED_CONFIGURATIONS + 1).next_power_of_two();
        let wanted = (memory_len / BYTES_PER_OFFSET).max(1);
        let mut offsets = (1_usize << wanted.ilog2()).max(offsets_min);
        // In a small window for a large group, give up offsets to keep enough space for entries.
        let data_min = 2 * Self::reserve_bytes(members);
        while offsets > offsets_min && memory_len < configurations + offsets * 4 + data_min {
            offsets /= 2;
        }
        let data_len = memory_len.saturating_sub(configurations + offsets * 4);
        let to_u32 = |bytes: usize| u32::try_from(bytes).map_err(|_| needed);
        Ok(Window {
            configuration_bytes: to_u32(configuration_bytes_max(members))?,
            offset_count: to_u32(offsets)?,
            data_len: to_u32(data_len)?,
            reserve: to_u32(Self::reserve_bytes(members))?,
            ..Window::NONE
        })
    }

    pub(crate) const fn base(&self) -> EntryId {
        self.base
    }

    pub(crate) const fn last(&self) -> EntryId {
        self.last
    }

    /// The number of entries in the window.
    pub(crate) const fn len(&self) -> u32 {
        // The count is at most `offset_count`, so 32-bit arithmetic is enough.
        low_half(self.last.index.value()).wrapping_sub(low_half(self.base.index.value()))
    }

    /// The largest entry, header included, that could be added now.
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(crate) fn room(&self) -> u32 {
        if self.len() >= self.offset_count {
            return 0;
        }
        if self.wrap_end != 0 {
            self.head.saturating_sub(self.tail)
        } else {
            self.data_len.saturating_sub(self.tail).max(self.head)
        }
    }

    /// The largest proposal, header included, that an empty window accepts.
    pub(crate) fn entry_bytes_max(&self) -> usize {
        // Half, because the gap at the end of the ring can be as large. The smallest window holds
        // twice the reserve, so this is never below the longest reserved entry.
        let data_len = self.data_len.saturating_add(self.growth);
        (data_len.saturating_sub(self.reserve) / 2) as usize
    }

    /// The size of the entries in bytes.
    pub(crate) const fn used(&self) -> u32 {
        if self.wrap_end != 0 {
            self.wrap_end
                .saturating_sub(self.head)
                .saturating_add(self.tail)
        } else {
            self.tail.saturating_sub(self.head)
        }
    }

    /// The maximum number of entries.
    pub(crate) const fn entries_max(&self) -> u32 {
        self.offset_count
    }

    /// The space for entries in bytes.
    pub(crate) const fn capacity(&self) -> u32 {
        self.data_len
    }

    /// Whether an entry of `size` bytes fits and leaves the reserve, in any window of this size. It
    /// assumes the largest possible gap, because followers' rings are at other positions.
    pub(crate) fn has_room_for_proposal(&self, size: usize) -> bool {
        let free_offsets = self.offset_count.saturating_sub(self.len());
        if free_offsets as usize <= RESERVED_ENTRIES + RESERVED_CONFIGURATIONS {
            return false;
        }
        let Ok(size) = u32::try_from(size) else {
            return false;
        };
        // The longest reserved entry may also leave a gap at the end of the ring.
        let reserved_max = self.configuration_bytes + low_half(ENTRY_HEADER_BYTES as u64);
        let gap = self.largest.max(size).max(reserved_max);
        let needed = u64::from(self.used()) + u64::from(size) + u64::from(gap);
        needed + u64::from(self.reserve) <= u64::from(self.data_len)
    }

    /// Whether at least `percent` of the bytes or offsets are used, or another entry as long as the
    /// longest would not fit.
    pub(crate) fn is_filled(&self, percent: u8) -> bool {
        let reaches = |used: u64, all: u32| {
            used.saturating_mul(100) >= u64::from(all).saturating_mul(u64::from(percent))
        };
        reaches(u64::from(self.used()), self.data_len)
            || reaches(u64::from(self.len()), self.offset_count)
            || !self.has_room_for_proposal(self.largest as usize)
    }

    /// The start and end of a new entry of `size` bytes, and whether the ring has wrapped by then.
    fn next_position(&self, size: u32) -> Option<(u32, u32, bool)> {
        if self.wrap_end != 0 {
            let free = self.head.checked_sub(self.tail)?;
            return (size <= free).then(|| (self.tail, self.tail + size, true));
        }
        if size <= self.data_len.checked_sub(self.tail)? {
            Some((self.tail, self.tail + size, false))
        } else if size <= self.head {
            Some((0, size, true))
        } else {
            None
        }
    }

    /// Converts an offset in the entry ring to an offset in the buffer.
    fn buffer_offset(&self, offset: usize) -> usize {
        self.offset_count as usize * 4 + offset
    }

    /// Where in the buffer the offset of the entry at `index` is stored.
    fn offset_slot(&self, index: LogIndex) -> usize {
        let slot = low_half(index.value()) & self.offset_count.wrapping_sub(1);
        slot as usize * 4
    }

    /// Where in the ring the entry at `index` starts.
    fn offset(&self, memory: &[u8], index: LogIndex) -> Option<usize> {
        let slot = self.offset_slot(index);
        let bytes = memory.get(slot..slot + 4)?.first_chunk()?;
        Some(u32::from_le_bytes(*bytes) as usize)
    }

    fn contains(&self, index: LogIndex) -> bool {
        index > self.base.index && index <= self.last.index
    }

    /// Allocates the next entry, and returns its bytes for the caller to fill.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    fn push<'m>(
        &mut self,
        memory: &'m mut [u8],
        size: usize,
        term: Term,
    ) -> Result<&'m mut [u8], NoRoom> {
        if self.len() >= self.offset_count {
            return Err(NoRoom);
        }
        let size = u32::try_from(size).map_err(|_| NoRoom)?;
        let (start, end, wrapped) = self.next_position(size).ok_or(NoRoom)?;
        let index = self.last.index.next();
        let slot = self.offset_slot(index);
        *memory
            .get_mut(slot..slot + 4)
            .and_then(|m| m.first_chunk_mut())
            .ok_or(NoRoom)? = start.to_le_bytes();
        let at = self.buffer_offset(start as usize);
        let dest = memory.get_mut(at..at + size as usize).ok_or(NoRoom)?;
        if wrapped && self.wrap_end == 0 {
            self.wrap_end = self.tail;
        }
        self.tail = end;
        self.largest = self.largest.max(size);
        self.last = EntryId::new(index, term);
        Ok(dest)
    }

    /// Encodes and appends an entry.
    #[inline]
    pub(crate) fn append(
        &mut self,
        memory: &mut [u8],
        term: Term,
        kind: EntryKind,
        payload: &[u8],
    ) -> Result<(), NoRoom> {
        self.append_with(memory, term, kind, payload.len(), |body| {
            // Cannot fail: the lengths are equal.
            let _ = copy(body, payload);
        })
    }

    /// Appends an entry whose `payload_len` bytes of payload are written by `fill`.
    #[inline]
    pub(crate) fn append_with(
        &mut self,
        memory: &mut [u8],
        term: Term,
        kind: EntryKind,
        payload_len: usize,
        fill: impl FnOnce(&mut [u8]),
    ) -> Result<(), NoRoom> {
        let header = Header {
            term,
            kind,
            payload_len,
        };
        let dest = self.push(memory, header.size(), term)?;
        let (head, body) = dest
            .split_at_mut_checked(ENTRY_HEADER_BYTES)
            .ok_or(NoRoom)?;
        copy(head, &header.encode()).ok_or(NoRoom)?;
        fill(body);
        Ok(())
    }

    /// Appends an encoded entry. The caller has checked that it is complete and has this term.
    pub(crate) fn append_encoded(
        &mut self,
        memory: &mut [u8],
        term: Term,
        bytes: &[u8],
    ) -> Result<(), NoRoom> {
        copy(self.push(memory, bytes.len(), term)?, bytes).ok_or(NoRoom)
    }

    /// Whether a new leader could append its first entry and end a joint configuration.
    pub(crate) fn has_room_to_lead(&self) -> bool {
        self.len() + 2 <= self.offset_count
            && self.room() as usize >= 2 * ENTRY_HEADER_BYTES + self.configuration_bytes as usize
    }

    /// Drops everything after `index`, which must be `base` or in the window.
    pub(crate) fn truncate(&mut self, memory: &[u8], index: LogIndex) -> Option<()> {
        if index >= self.last.index {
            return Some(());
        }
        let term = self.term(memory, index)?;
        let start = u32::try_from(self.offset(memory, index.next())?).ok()?;
        if index == self.base.index {
            self.clear_ring();
        } else {
            // Truncating back across the end of the ring undoes the wrap.
            if self.wrap_end != 0 && start >= self.head {
                self.wrap_end = 0;
            }
            self.tail = start;
        }
        self.last = EntryId::new(index, term);
        Some(())
    }

    /// Drops everything up to `index`, which must be in the window or be `base`.
    pub(crate) fn compact(&mut self, memory: &[u8], index: LogIndex) -> Option<()> {
        if index <= self.base.index {
            return Some(());
        }
        let term = self.term(memory, index)?;
        if index == self.last.index {
            self.clear_ring();
        } else {
            let start = u32::try_from(self.offset(memory, index.next())?).ok()?;
            if self.wrap_end != 0 && start < self.head {
                self.wrap_end = 0;
            }
            self.head = start;
        }
        self.base = EntryId::new(index, term);
        Some(())
    }

    fn clear_ring(&mut self) {
        (self.head, self.tail, self.wrap_end, self.largest) = (0, 0, 0, 0);
    }

    /// Drops all entries, and restarts the log after `base`.
    pub(crate) fn reset(&mut self, base: EntryId) {
        (self.base, self.last) = (base, base);
        self.clear_ring();
    }

    /// The term of the entry at `index`, `base` included.
    pub(crate) fn term(&self, memory: &[u8], index: LogIndex) -> Option<Term> {
        if index == self.last.index {
            return Some(self.last.term);
        }
        if index == self.base.index {
            return Some(self.base.term);
        }
        Some(self.header(memory, index)?.1.term)
    }

    /// The buffer from the start of the entry at `index` on, and that entry's header.
    fn header<'m>(&self, memory: &'m [u8], index: LogIndex) -> Option<(&'m [u8], Header)> {
        if !self.contains(index) {
            return None;
        }
        let bytes = memory.get(self.buffer_offset(self.offset(memory, index)?)..)?;
        Some((bytes, Header::decode(bytes)?))
    }

    /// The entry at `index`.
    pub(crate) fn entry<'m>(&self, memory: &'m [u8], index: LogIndex) -> Option<Entry<'m>> {
        let (bytes, header) = self.header(memory, index)?;
        let payload = bytes.get(ENTRY_HEADER_BYTES..header.size())?;
        Some(Entry {
            id: EntryId::new(index, header.term),
            kind: header.kind,
            payload,
        })
    }

    /// The encoded entries after `after` up to and including `last`.
    pub(crate) fn entries<'m>(
        &self,
        memory: &'m [u8],
        after: LogIndex,
        last: LogIndex,
    ) -> Option<Entries<'m>> {
        if after >= last {
            return Some(Entries::EMPTY);
        }
        if !self.contains(after.next()) || !self.contains(last) {
            return None;
        }
        let start = self.buffer_offset(self.offset(memory, after.next())?);
        let end = self.buffer_offset(self.end_of(memory, last)?);
        if start < end {
            Some(Entries::from_bytes(memory.get(start..end)?))
        } else {
            let head = memory.get(start..self.buffer_offset(self.wrap_end as usize))?;
            let tail = memory.get(self.buffer_offset(0)..end)?;
            Some(Entries::from_slices(head, tail))
        }
    }

    /// Where in the ring the entry at `index` ends.
    fn end_of(&self, memory: &[u8], index: LogIndex) -> Option<usize> {
        if index == self.last.index {
            return Some(self.tail as usize);
        }
        let (_, header) = self.header(memory, index)?;
        Some(self.offset(memory, index)? + header.size())
    }
}

#[cfg(test)]
mod tests;
