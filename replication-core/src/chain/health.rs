//! How a member notices that its own storage was lost or has stalled.

/// Whether a member can do its work, and if not, why. See [`Node::health`](super::Node::health).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Health {
    /// The member knows of no fault of its own.
    Healthy,
    /// Another member has shown that this one lacks commands that it had stored: its storage was
    /// wiped or rolled back. It serves nothing, grants no leases and proposes its own removal.
    /// Append it again after that.
    StorageLost,
    /// For four leases no write has completed, or the window was full of committed commands while
    /// more arrived. The member is silent and proposes its own removal. Do not append it again
    /// before a write has completed or the window was compacted.
    StorageStalled,
    /// The chain is shorter than [`Node::require_copies`](super::Node::require_copies) allows, so
    /// it commits nothing. Append a member.
    TooFewCopies,
}

/// Storage has stalled after more heartbeats than this without progress: four leases.
const STALLED_HEARTBEATS_MAX: u8 = 16;

/// The evidence about this member's storage.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Storage {
    /// A peer has shown that this member lacks commands that it had stored.
    pub(super) is_lost: bool,
    /// This incarnation has caught up with a predecessor.
    pub(super) is_verified: bool,
    /// The view was read from storage, so an earlier incarnation may have caught up in it.
    pub(super) is_view_recovered: bool,
    /// A command was dropped because the application has not compacted a committed window.
    pub(super) is_window_blocked: bool,
    /// Heartbeats without progress. A count is immune to a pause or a jump of the clock.
    stalled: u8,
}

impl Storage {
    /// Counts a heartbeat towards a stall if a write is pending, the window is blocked, or the
    /// storage is lost.
    pub(super) fn on_heartbeat(&mut self, is_writing: bool) {
        self.stalled = if is_writing || self.is_window_blocked || self.is_lost {
            self.stalled.saturating_add(1)
        } else {
            0
        };
    }

    pub(super) fn on_persisted(&mut self) {
        // A completed write frees no room in the window. Only a compaction does.
        if !self.is_window_blocked {
            self.stalled = 0;
        }
    }

    pub(super) fn on_compacted(&mut self) {
        if core::mem::take(&mut self.is_window_blocked) {
            self.stalled = 0;
        }
    }

    pub(super) fn has_failed(self) -> bool {
        self.is_lost || self.is_stalled()
    }

    /// A stalled member is silent, so that its peers remove it even if it cannot reach Raft.
    pub(super) fn is_stalled(self) -> bool {
        self.stalled > STALLED_HEARTBEATS_MAX
    }
}
