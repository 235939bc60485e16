//! Bulk access to contiguous entries, for the fast path.

use super::Window;
use crate::entry::fast_entry_header;
use crate::slices::copy;
use crate::types::{EntryId, LogIndex, Term, low_half};

impl Window {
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
        let end = if self.high == 0 {
            self.data_len
        } else {
            self.head
        };
        if size > end.checked_sub(self.tail)? {
            return None;
        }
        let (offsets, data) = memory.split_at_mut_checked(self.offsets as usize * 4)?;
        let offsets = offsets.as_chunks_mut::<4>().0;
        let mut free_offsets = self.offsets.wrapping_sub(self.len());
        let (mut last, mut largest, mut tail, mut rest) = (self.last, self.largest, self.tail, run);
        while !rest.is_empty() {
            let (term, size) = fast_entry_header(*rest.first_chunk()?)?;
            if term < last.term || term > term_max || free_offsets == 0 {
                return None;
            }
            last = EntryId::new(last.index.next(), term);
            let slot = low_half(last.index.value()) & self.offsets.wrapping_sub(1);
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
        if !self.holds(after.next()) {
            return None;
        }
        let start = self.data_at(self.offset(memory, after.next())?);
        memory.get(start..self.data_at(self.tail as usize))
    }
}
