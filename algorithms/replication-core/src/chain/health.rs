//! How a member notices that its own storage was lost or has stalled.
//!
//! A chain commits only when every member has stored a command, so one member with a hung disk
//! stops all writes. That member therefore proposes its own removal. Time is counted in heartbeats,
//! of which there are four per lease. The *window* is the fixed buffer of commands that the
//! application has not compacted yet.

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
    /// The chain has fewer members than the `copies_min` of [`Node::found`](super::Node::found), so
    /// it commits nothing. Append a member.
    TooFewCopies,
}

/// Storage has stalled after more heartbeats than this without progress: four leases.
const STALLED_HEARTBEATS_MAX: u8 = 16;

/// The signs of whether this member's storage is intact and makes progress.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Storage {
    /// A peer has shown that this member lacks commands that it had stored.
    pub(super) is_lost: bool,
    /// The member has caught up with a predecessor in the chain since it started, so its storage is
    /// known to lack nothing.
    pub(super) is_verified: bool,
    /// The view was read from storage, so an earlier incarnation may have caught up in it.
    pub(super) is_view_recovered: bool,
    /// A command was dropped because the application has not compacted a committed window.
    pub(super) is_window_blocked: bool,
    /// The number of heartbeats without progress. Unlike a deadline, a count is immune to a pause
    /// or a jump of the clock.
    stalled_heartbeats: u8,
}

impl Storage {
    /// Counts a heartbeat towards a stall if a write is pending, the window is blocked, or the
    /// storage is lost.
    pub(super) fn on_heartbeat(&mut self, is_writing: bool) {
        self.stalled_heartbeats = if is_writing || self.is_window_blocked || self.is_lost {
            self.stalled_heartbeats.saturating_add(1)
        } else {
            0
        };
    }

    /// Records a completed write, which counts as progress.
    pub(super) fn on_persisted(&mut self) {
        // A completed write frees no room in the window. Only a compaction does.
        if !self.is_window_blocked {
            self.stalled_heartbeats = 0;
        }
    }

    /// Records a compaction, which counts as progress if the window was blocked.
    pub(super) fn on_compacted(&mut self) {
        if core::mem::take(&mut self.is_window_blocked) {
            self.stalled_heartbeats = 0;
        }
    }

    pub(super) fn has_failed(self) -> bool {
        self.is_lost || self.is_stalled()
    }

    /// Whether the storage has stalled. A stalled member is silent, so that its peers remove it
    /// even if it cannot reach Raft.
    pub(super) fn is_stalled(self) -> bool {
        self.stalled_heartbeats > STALLED_HEARTBEATS_MAX
    }
}
