//! The errors of interval tree clocks. A failed operation leaves the stamp unchanged.
//!
//! A [`Stamp`] consists of an id, which is the part of the interval from 0 to 1 that its member
//! owns, and a tree of event counters. Both are binary trees with room for `LEAVES` leaves. Each
//! operation has its own error type, with only the failures that it can have.

use core::fmt;

use super::Stamp;

/// The result needs more than `LEAVES` leaves. Nothing changed.
///
/// A stamp's trees shrink when it takes over an adjacent id. The [module documentation](super)
/// explains which member should take over a leaving one, and how many leaves a group needs.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Full;

/// Why an event was not recorded. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum EventError {
    /// The result needs more than `LEAVES` leaves; see [`Full`].
    Full,
    /// A counter has reached `u64::MAX`, which happens only after receiving a forged or corrupt
    /// stamp. Leave the group and rejoin with a new stamp.
    Exhausted,
}

/// Why two stamps were not joined. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum JoinError {
    /// The result needs more than `LEAVES` leaves; see [`Full`].
    Full,
    /// The ids overlap, or the other side has events within this stamp's id that this stamp did not
    /// record.
    ///
    /// Either two members use copies of one stamp, or this stamp is out of date: it was already
    /// joined into another, restored from an old backup, or taken over while its member was still
    /// alive. If two members use it, one of them needs a new stamp.
    Overlap,
}

/// The error of [`Stamp::take_over`], with the stamp that was passed in. Nothing changed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct NotTaken<const LEAVES: usize> {
    /// The stamp, which is still valid.
    pub stamp: Stamp<LEAVES>,
    /// Why it was not taken over.
    pub error: JoinError,
}

/// Why a message was not received. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ReceiveError {
    /// The result needs more than `LEAVES` leaves; see [`Full`].
    Full,
    /// A counter has reached `u64::MAX`; see [`EventError::Exhausted`].
    Exhausted,
    /// The message has events within this stamp's id that this stamp did not record; see
    /// [`JoinError::Overlap`].
    Overlap,
}

const FULL: &str =
    "the result exceeds the stamp's leaf capacity: retire members, or increase `LEAVES`";
const EXHAUSTED: &str = "the event counter is exhausted: leave, and rejoin with a new stamp";
const OVERLAP: &str = "the stamps' ids overlap: give one of the two members a new stamp";

/// Implements `Display` and `Error` for each type, from the message of each of its variants.
macro_rules! impl_errors {
    ($($error:ident { $($variant:pat => $text:ident),* })*) => {
        $(impl fmt::Display for $error {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self {
                    $($variant => $text),*
                })
            }
        }

        impl core::error::Error for $error {})*
    };
}

impl_errors! {
    Full { Self => FULL }
    EventError { Self::Full => FULL, Self::Exhausted => EXHAUSTED }
    JoinError { Self::Full => FULL, Self::Overlap => OVERLAP }
    ReceiveError { Self::Full => FULL, Self::Exhausted => EXHAUSTED, Self::Overlap => OVERLAP }
}

impl<const LEAVES: usize> fmt::Display for NotTaken<LEAVES> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}

impl<const LEAVES: usize> core::error::Error for NotTaken<LEAVES> {}

impl From<Full> for EventError {
    fn from(_: Full) -> Self {
        Self::Full
    }
}

impl From<Full> for JoinError {
    fn from(_: Full) -> Self {
        Self::Full
    }
}

impl From<EventError> for ReceiveError {
    fn from(error: EventError) -> Self {
        match error {
            EventError::Full => Self::Full,
            EventError::Exhausted => Self::Exhausted,
        }
    }
}

impl From<JoinError> for ReceiveError {
    fn from(error: JoinError) -> Self {
        match error {
            JoinError::Full => Self::Full,
            JoinError::Overlap => Self::Overlap,
        }
    }
}
