//! The errors of `blank_in`, `restore` and `propose`.
//!
//! The *window* is the fixed-size buffer of log slots that have not been compacted. An *epoch* is a
//! period of fixed membership.

use quorum::Member;

use super::Slot;

/// The memory has fewer elements than the window has slots. Pass at least `W` of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct MemoryTooSmall;

/// Why a member could not be restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RestoreError {
    /// A member's index is not below `N`, the node's capacity for members. No stored state was
    /// lost.
    MembersOutOfRange,
    /// The application's state ends before the window begins, and the slots between them are
    /// compacted. Restore the application from a later snapshot, or fetch one from another member.
    ///
    /// The configuration counts as part of that state: this is also the error if the journal holds
    /// a promise of a later epoch than the configuration's.
    StateTooOld {
        /// The first slot of the window.
        base: Slot,
    },
}

/// Why a command was not proposed. The command is returned, and the state is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ProposeError<V> {
    /// This member is not the leader. The second field is the leader, if one is known.
    NotLeader(V, Option<Member>),
    /// The window is full. Retry after more slots are chosen and compacted.
    WindowFull(V),
    /// This epoch is ending. Propose the command in the next one.
    Stopping(V),
}
