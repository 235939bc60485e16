//! The API that tells the driver when to take a snapshot, and when to compact the log.

use quorum::NodeId;

use super::Raft;
use crate::error::CompactError;
use crate::types::{LogIndex, Snapshot};

/// # Snapshots
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// The index at which to take a snapshot, if one is due. It is the last
    /// [delivered](Raft::delivered) entry, so apply all delivered commands first.
    ///
    /// Keep the new snapshot beside the current one, which members may still be sent, until
    /// [`can_compact`](Raft::can_compact) agrees. Every member does this in each pass of its loop:
    ///
    /// ```
    /// # use raft_core::{LogIndex, Raft};
    /// const COMMAND_BYTES_MAX: usize = 100;
    ///
    /// fn compact(
    ///     raft: &mut Raft<Vec<u8>, 3>,
    ///     state: &[u8],
    ///     current: &mut Vec<u8>,
    ///     next: &mut Option<(LogIndex, Vec<u8>)>,
    /// ) {
    ///     if next.is_none() {
    ///         *next = raft.snapshot_due(COMMAND_BYTES_MAX).map(|index| (index, state.to_vec()));
    ///     }
    ///     let ready = next.take_if(|(index, _)| raft.can_compact(*index, COMMAND_BYTES_MAX));
    ///     // `compact` refuses if a leader's snapshot has replaced the log meanwhile.
    ///     if let Some((index, snapshot)) = ready
    ///         && raft.compact(index, snapshot.len() as u64, 0).is_ok()
    ///     {
    ///         *current = snapshot;
    ///     }
    /// }
    /// ```
    ///
    /// A snapshot is due when the log window is half full, or three quarters while a member receives
    /// the current snapshot. It is due earlier if the window lacks room for a command of
    /// `command_bytes_max` bytes: pass the length of the longest command that any member proposes.
    ///
    /// Takes O(1) below half of the window, and O(members) above.
    pub fn snapshot_due(&self, command_bytes_max: usize) -> Option<LogIndex> {
        self.view().snapshot_due(command_bytes_max)
    }

    /// Whether to [`compact`](Raft::compact) up to `index` now, for a driver that has a snapshot of
    /// that index. See [`snapshot_due`](Raft::snapshot_due) for the loop.
    ///
    /// On a leader it is false while a member lacks entries up to `index`, so that a lost frame
    /// costs a retransmission and not a snapshot. The wait ends when the log window is three
    /// quarters full, or lacks room for a command of `command_bytes_max` bytes or for a change of
    /// members. A member that is down delays only the first compaction.
    ///
    /// Takes O(members).
    pub fn can_compact(&self, index: LogIndex, command_bytes_max: usize) -> bool {
        self.view().can_compact(index, command_bytes_max)
    }

    /// Compacts the log up to `index`, which the driver's snapshot of `size` bytes covers.
    /// [`snapshot_due`](Raft::snapshot_due) and [`can_compact`](Raft::can_compact) say when.
    ///
    /// Keep the snapshot's data until a later one is durable, because a follower may need it. A
    /// witness has no snapshot and compacts only to free space, so it ignores `size` and
    /// `checksum`.
    ///
    /// # Errors
    ///
    /// [`CompactError`]; nothing changed.
    pub fn compact(
        &mut self,
        index: LogIndex,
        size: u64,
        checksum: u32,
    ) -> Result<(), CompactError> {
        let (node, memory) = self.node_and_memory();
        node.compact(memory, index, size, checksum)
    }

    /// The snapshot that precedes the log window.
    pub fn snapshot(&self) -> Snapshot {
        self.node.snapshot
    }

    /// On a leader: a member that responds but cannot catch up, because writes fill the log window
    /// faster than the member receives a snapshot. Compactions have overtaken three of its
    /// transfers in a row.
    ///
    /// Raise an alarm, because that member adds no fault tolerance. It catches up if you hold back
    /// proposals until this returns `None`. A lasting cure is a larger window, longer frames, or
    /// [`lend_chunk`](Raft::lend_chunk). A member whose storage refuses the snapshot is reported
    /// too, so limit the time for which you hold back proposals.
    ///
    /// Takes O(members).
    pub fn stranded_member(&self) -> Option<NodeId> {
        self.view().stranded_member()
    }
}
