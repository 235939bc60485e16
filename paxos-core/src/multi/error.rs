//! Why something was refused.

use quorum::Member;

use super::Slot;

/// Why a member was not built.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RestoreError {
    /// The rule names a member whose index is not below `N`. Nothing was lost.
    MembersOutOfRange,
    /// The state of the application ends before the window begins: what is between is gone. Restore the application from a later
    /// state, or get one from another member.
    ///
    /// The configuration counts as part of that state: this is also the error if the journal holds
    /// a promise of a later epoch than the configuration's.
    StateTooOld {
        /// The first slot of the window.
        base: Slot,
    },
}

/// Why a command was not proposed. Nothing changed, and the command is back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ProposeError<V> {
    /// Another member leads, perhaps this one.
    NotLeader(V, Option<Member>),
    /// The window is full until the application has compacted it, or more is chosen.
    WindowFull(V),
    /// This epoch ends. The members of the next one go on.
    Stopping(V),
}
