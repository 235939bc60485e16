//! Proposes and delivers a *run* of encoded entries at once, for drivers under load.
//!
//! The log, the frames and the records are those of single calls. A run is refused whenever one of
//! its entries might be, so the driver then makes single calls, and gets their errors.

use super::Node;
use super::quiescence::WakeReason;
use crate::types::{EntryId, LogIndex};
use crate::window::BYTES_PER_OFFSET_MAX;

impl Node {
    /// Appends encoded commands of the current term, all or none. Returns the id of the first.
    pub(crate) fn propose_run(&mut self, memory: &mut [u8], run: &[u8]) -> Option<EntryId> {
        let (term, last) = (self.term(), self.window.last());
        // The window accepts terms from that of its last entry on, so this one is the only one.
        let may_propose = self.fault.is_none()
            && self.is_leader()
            && self.transferring_to().is_none()
            && last.term == term;
        // No run has more entries than this, so they need not be counted.
        let count = run.len() / crate::ENTRY_HEADER_BYTES;
        let limit = u64::from(self.limits.uncommitted_bytes_max);
        let bytes = u64::from(self.uncommitted_bytes(memory)?).saturating_add(run.len() as u64);
        let entries = last.index.since(self.commit).saturating_add(count as u64);
        let fits = (1..=self.limits.entry_bytes_max as usize).contains(&run.len())
            && self.window.has_room_for_run(run.len(), count)
            && bytes <= limit
            && (self.limits.uncommitted_bytes_max >= self.config.uncommitted_bytes_max
                || entries.saturating_mul(BYTES_PER_OFFSET_MAX) < limit);
        if !may_propose || !fits {
            return None;
        }
        self.window.append_run(memory, run, term)?;
        self.mark_dirty_without_now();
        self.sending.append_due = self.peers();
        if self.is_quiet() {
            self.wake_up(WakeReason::UntimedCall);
        }
        Some(EntryId::new(last.index.next(), term))
    }

    /// The encoded entries that are to be delivered next, as far as they are contiguous. There are
    /// none while a snapshot comes first.
    pub(crate) fn committed_run<'m>(&self, memory: &'m [u8]) -> &'m [u8] {
        if self.delivered >= self.commit || self.fault.is_some() {
            return &[];
        }
        let entries = (self.window).entries(memory, self.delivered, self.deliverable());
        let [head, _] = entries.unwrap_or_default().slices();
        head
    }

    /// Counts the entries of the committed run up to `last` as delivered.
    pub(crate) fn skip_committed(&mut self, last: LogIndex) {
        if self.delivered >= self.window.base().index {
            self.delivered = self.delivered.max(last.min(self.deliverable()));
        }
    }
}
