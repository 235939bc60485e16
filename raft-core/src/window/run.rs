//! Bulk access to a *run* of contiguous entries, for the replication fast path. The buffer `memory`
//! starts with a table of four-byte entry offsets, followed by the ring of entries, see [`super`].

use super::{RESERVED_CONFIGURATIONS, RESERVED_ENTRIES, Window};
use crate::entry::fast_entry_header;
use crate::slices::copy;
use crate::types::{EntryId, LogIndex, Term, low_half};

impl Window {
    /// Whether `count` proposals of `size` bytes together would all be accepted.
    pub(crate) fn has_room_for_run(&self, size: usize, count: usize) -> bool {
        let free_offsets = self.offset_count.saturating_sub(self.len()) as usize;
        free_offsets.saturating_sub(count) >= RESERVED_ENTRIES + RESERVED_CONFIGURATIONS
            && self.has_room_for_proposal(size)
    }

    /// Appends concatenated encoded entries with a single copy, all or none.
    ///
    /// Returns `None` unless they fit contiguously, are all commands or no-ops, and have
    /// non-decreasing terms of at most `term_max`.
    #[inline(always)]
    pub(crate) fn append_run(
        &mut self,
        memory: &mut [u8],
        run: &[u8],
        term_max: Term,
    ) -> Option<()> {
        let size = u32::try_from(run.len()).ok()?;
        // The free space ends at the end of the ring or, once the ring has wrapped, at the first
        // entry.
        let free_end = if self.wrap_end == 0 {
            self.data_len
        } else {
            self.head
        };
        if size > free_end.checked_sub(self.tail)? {
            return None;
        }
        let (offsets, data) = memory.split_at_mut_checked(self.offset_count as usize * 4)?;
        let offsets = offsets.as_chunks_mut::<4>().0;
        let mut free_offsets = self.offset_count.wrapping_sub(self.len());
        let (mut last, mut largest, mut tail, mut rest) = (self.last, self.largest, self.tail, run);
        while !rest.is_empty() {
            let (term, size) = fast_entry_header(*rest.first_chunk()?)?;
            if term < last.term || term > term_max || free_offsets == 0 {
                return None;
            }
            last = EntryId::new(last.index.next(), term);
            // The table's length is a power of two, so the mask takes the index modulo that length.
            let slot = low_half(last.index.value()) & self.offset_count.wrapping_sub(1);
            *offsets.get_mut(slot as usize)? = tail.to_le_bytes();
            rest = rest.get(size as usize..)?;
            (largest, tail, free_offsets) = (largest.max(size), tail + size, free_offsets - 1);
        }
        copy(data.get_mut(self.tail as usize..tail as usize)?, run)?;
        (self.tail, self.largest, self.last) = (tail, largest, last);
        Some(())
    }

    /// The encoded entries after `after`, if there are any and they are contiguous.
    #[inline(always)]
    pub(crate) fn run_after<'m>(&self, memory: &'m [u8], after: LogIndex) -> Option<&'m [u8]> {
        if !self.contains(after.next()) {
            return None;
        }
        let start = self.buffer_offset(self.offset(memory, after.next())?);
        memory.get(start..self.buffer_offset(self.tail as usize))
    }
}
