//! The errors of Egalitarian Paxos.
//!
//! `N` is the number of members, and `W` the number of commands that each may have pending. `K` is
//! the number of *parts*, the independent pieces of the replicated state.

use core::error::Error;
use core::fmt;

use clocks::DecodeError;

/// Why a command was not proposed. The command is returned, and the state is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ProposeError<C> {
    /// `W` commands of this member are pending. Poll frames and outcomes, and try again.
    WindowFull(C),
    /// The command names a part whose index is not below `K`.
    NoSuchPart(C),
}

impl<C> fmt::Display for ProposeError<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::WindowFull(_) => "the window is full: poll frames and outcomes, and try again",
            Self::NoSuchPart(_) => "the command names a part whose index is not below K",
        })
    }
}

impl<C: fmt::Debug> Error for ProposeError<C> {}

/// Why a frame was dropped, or a journal was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum InputError {
    /// The bytes are damaged, or their commands are of another type.
    Malformed(DecodeError),
    /// The bytes are of another protocol, or of a version that this one cannot read.
    UnknownFormat,
    /// The bytes were written with another `N`, `W` or `K`.
    OtherCapacities,
    /// The bytes were written with another [`Config::cluster`](super::Config::cluster).
    OtherCluster,
    /// The frame is not from the member named as its sender, or the journal is another member's.
    OtherMember,
    /// The index of this member, or of the sender, is not below `N`.
    NonMember,
    /// The journal lacks earlier records.
    MissingRecords,
}

impl From<DecodeError> for InputError {
    fn from(error: DecodeError) -> Self {
        Self::Malformed(error)
    }
}

impl fmt::Display for InputError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Malformed(_) => "the data is corrupt, or encodes a different command type",
            Self::UnknownFormat => "not Egalitarian Paxos in format 1: check the peer or the file",
            Self::OtherCapacities => "written with another N, W or K: use the same everywhere",
            Self::OtherCluster => "written by another cluster: check addresses and cluster ids",
            Self::OtherMember => "written by another member: check the member indexes",
            Self::NonMember => "the member's index is not below N",
            Self::MissingRecords => "records are missing: replay the whole journal, in order",
        })
    }
}

impl Error for InputError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Malformed(error) => Some(error),
            Self::UnknownFormat
            | Self::OtherCapacities
            | Self::OtherCluster
            | Self::OtherMember
            | Self::NonMember
            | Self::MissingRecords => None,
        }
    }
}
