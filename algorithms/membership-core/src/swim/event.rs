//! The membership events that `Swim::poll_event` reports, and the errors of `Swim::handle_frame`
//! and `Swim::join`.

use core::fmt;

/// A change of membership, with the name of the member. A change that is undone before it is polled
/// is not reported.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Event<I> {
    /// The member joined or came back.
    Joined(I),
    /// The member stopped responding, and did not refute the suspicion in time.
    Failed(I),
    /// The member left gracefully.
    Left(I),
    /// The member published a new note: the metadata that it shares with all others.
    Changed(I),
}

/// Why a frame or a seed node was rejected. No state has changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Refused {
    /// The frame is malformed or corrupt. The sender or the transport is at fault.
    NotAFrame,
    /// The sender speaks another version of the protocol. Update the older one.
    OtherVersion,
    /// The frame belongs to another group.
    OtherGroup,
    /// The sender has this member's name. Give each member a unique name.
    Namesake,
    /// The member table is full; see [the module](crate::swim#when-the-table-is-full).
    Full,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotAFrame => "the frame is invalid or damaged",
            Self::OtherVersion => "the sender speaks another version of the protocol",
            Self::OtherGroup => "the frame belongs to another group",
            Self::Namesake => "two members have the same name",
            Self::Full => "the table of members is full",
        })
    }
}

impl core::error::Error for Refused {}
