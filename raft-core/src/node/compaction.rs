//! When the driver should take a snapshot, and when it may compact the log.
//!
//! An entry is applied as soon as a majority has it. A leader that compacts up to the applied index
//! therefore drops entries that other members still lack, and one lost frame costs such a member
//! the whole state. Each compaction also restarts the snapshot transfers in progress.
//!
//! So there are two steps. The driver takes a snapshot when the window is half full, and compacts
//! once every member has the entries that the snapshot covers. While a member receives the current
//! snapshot, the first step waits too. If that transfer has to be given up, the next one then
//! starts with a fresh snapshot and an empty window.
//!
//! Both waits end when the window is three quarters full, so that a slow member never stops writes.
//! They need no timeout, because waiting costs nothing while the window has room.
//!
//! A check is O(members). The *window* is the fixed-size buffer that holds the uncompacted log, and
//! its *base* is the last compacted entry.

use quorum::NodeId;

use super::Node;
use crate::configuration::configuration_bytes_max;
use crate::entry::ENTRY_HEADER_BYTES;
use crate::slot::{Flow, Slot};
use crate::types::LogIndex;

/// How full the window is when a snapshot is due.
const SNAPSHOT_PERCENT: u8 = 50;
/// How full the window is when compaction stops waiting for members.
const WAIT_PERCENT_MAX: u8 = 75;
/// After compactions have overtaken this many of a member's transfers in a row, it counts as
/// stranded. The first may have begun just before a compaction, and the second with a snapshot that
/// was taken before the member returned. The third has had all the time that the window can give.
const STRANDED_AFTER: u8 = 3;

impl Node {
    pub(crate) fn snapshot_due(&self, command_bytes_max: usize) -> Option<LogIndex> {
        let base = self.window.base().index;
        let is_due = self.delivered > base
            && self.is_short_of_room(SNAPSHOT_PERCENT, command_bytes_max)
            && self.can_compact(base, command_bytes_max);
        is_due.then_some(self.delivered)
    }

    pub(crate) fn can_compact(&self, index: LogIndex, command_bytes_max: usize) -> bool {
        if !self.is_leader() || self.is_short_of_room(WAIT_PERCENT_MAX, command_bytes_max) {
            return true;
        }

        let base = self.window.base().index;
        let cutoff = self.silence_cutoff();
        self.slots.iter().all(|Slot { progress, .. }| {
            // A silent member that needs a snapshot anyway loses nothing by a newer one.
            progress.matched >= index || (progress.matched < base && progress.is_silent(cutoff))
        })
    }

    /// Whether `percent` of the window is used, or the longest command or a change of members would
    /// be refused. Otherwise an idle group could wait for a dead member that it cannot remove.
    fn is_short_of_room(&self, percent: u8, command_bytes_max: usize) -> bool {
        let members = self.slots.capacity().min(self.slots.len() + 1);
        let payload_bytes = command_bytes_max.max(configuration_bytes_max(members));
        let entry_bytes = ENTRY_HEADER_BYTES + payload_bytes.min(self.payload_bytes_max());
        self.window.is_filled(percent) || !self.window.has_room_for_proposal(entry_bytes)
    }

    /// Counts the transfers of the current snapshot that a compaction up to `index` overtakes.
    ///
    /// A transfer starts again only once the member has responded. So a dead member loses one at
    /// most, however many compactions pass before it counts as silent.
    pub(super) fn count_overtaken(&mut self, index: LogIndex) {
        let cutoff = self.silence_cutoff();
        for slot in self.slots.iter_mut() {
            if slot.progress.next > index || slot.progress.is_silent(cutoff) {
                slot.overtaken.0 = 0;
            } else if let Flow::Snapshot { index: sending, .. } = slot.progress.flow
                && sending == self.snapshot.last.index
            {
                slot.overtaken.0 = slot.overtaken.0.saturating_add(1);
            }
        }
    }

    pub(crate) fn stranded_member(&self) -> Option<NodeId> {
        if !self.is_leader() {
            return None;
        }
        let cutoff = self.silence_cutoff();
        let stranded = self.slots.iter().find(|slot| {
            slot.overtaken.0 >= STRANDED_AFTER
                && matches!(slot.progress.flow, Flow::Snapshot { .. })
                && !slot.progress.is_silent(cutoff)
        })?;
        Some(stranded.identity.node)
    }
}
