//! The crate's errors. Each variant says why a call failed, and how the caller can recover.
//!
//! `KEYS`, `VALUE` and `PEERS` are the const parameters of [`Replica`](crate::Replica). The *range*
//! is the part of the flash that holds the journal, in which the settings are stored as *records*.

use core::fmt;

/// Why a [`Config`](crate::Config) is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ConfigError {
    /// The node id is above 255. Choose a smaller one.
    IdOutOfRange,
    /// The list has more than `PEERS` other devices. Raise `PEERS`, or list fewer.
    TooManyPeers,
    /// The retry interval is zero or longer than the idle interval. Correct it.
    Intervals,
    /// A message cannot hold the longest value. Lower `VALUE`, or use a link with fragmentation.
    MessagesTooShort {
        /// The shortest `message_bytes_max` that works, including the overhead of a sealed link.
        bytes_min: usize,
    },
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::IdOutOfRange => f.write_str("the node id must be at most 255"),
            Self::TooManyPeers => f.write_str("there are more peers than PEERS; raise it"),
            Self::Intervals => {
                f.write_str("the retry interval must be above zero and at most the idle interval")
            }
            Self::MessagesTooShort { bytes_min } => write!(
                f,
                "messages must hold {bytes_min} bytes; lower VALUE, or use a link with fragments"
            ),
        }
    }
}

impl core::error::Error for ConfigError {}

/// Why a stored record is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum RestoreError {
    /// Another program or a later version wrote the record. Correct the range, or update the
    /// firmware.
    Unreadable,
    /// The record belongs to another group. Correct the configuration, or erase the range.
    ForeignGroup {
        /// The group of the record.
        group: u32,
    },
    /// Firmware with a larger `KEYS` or `VALUE` wrote the record. Raise them, or erase the range.
    Oversized,
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable => f.write_str(
                "the journal holds no settings that this version can read; correct the range, or \
                 update the firmware",
            ),
            Self::ForeignGroup { group } => write!(
                f,
                "the stored settings belong to group {group}; correct the group, or erase the range"
            ),
            Self::Oversized => f.write_str(
                "the stored settings need a larger KEYS or VALUE; raise them, or erase the range",
            ),
        }
    }
}

impl core::error::Error for RestoreError {}

/// Why a write was not acknowledged. Nothing changed, except perhaps after `Stopped`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum WriteError {
    /// The key is not below `KEYS`. Raise `KEYS`.
    KeyOutOfRange,
    /// The value is longer than `VALUE`. Shorten it, or raise `VALUE`.
    TooLong,
    /// A faulty peer has given this key the greatest possible timestamp. Use another key.
    Exhausted,
    /// The [`Replica`](crate::Replica) waits for a record to be stored. Store it and write again.
    /// A [`Handle`](crate::Handle) waits instead.
    Busy,
    /// The runner has returned an error or was dropped. The write may still take effect.
    Stopped,
}

impl fmt::Display for WriteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::KeyOutOfRange => f.write_str("the key must be below KEYS"),
            Self::TooLong => f.write_str("the value is longer than VALUE"),
            Self::Exhausted => f.write_str("this key has no later timestamp; use another key"),
            Self::Busy => Busy.fmt(f),
            Self::Stopped => f.write_str("the runner has stopped; the write may still take effect"),
        }
    }
}

impl core::error::Error for WriteError {}

/// The [`Replica`](crate::Replica) waits for a record to be stored. Nothing changed. Pass the
/// message again afterwards, or drop it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Busy;

impl fmt::Display for Busy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a record is pending; store it first")
    }
}

impl core::error::Error for Busy {}

/// Why a [`Runner`](crate::Runner) does not open, or has stopped. No acknowledged write is lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Error<FlashError, LinkError> {
    /// The configuration is refused.
    Config(ConfigError),
    /// The buffer is too short. Give it [`buffer_bytes`](crate::buffer_bytes).
    BufferTooShort {
        /// The minimum length of the buffer.
        bytes_min: usize,
    },
    /// Half of the range cannot hold all settings at their longest. Nothing was written.
    RangeTooSmall {
        /// The minimum length of the range.
        bytes_min: usize,
    },
    /// The journal does not open. If it is damaged, erase the range: the peers refill it, except
    /// for writes that had reached none of them.
    Open(flashlog::OpenError<FlashError>),
    /// The journal holds something other than this group's settings.
    Restore(RestoreError),
    /// A write to flash failed. An error of the driver has lasted for about 32 retry intervals.
    /// Running again repeats the write.
    Flash(flashlog::Error<FlashError>),
    /// The link has stopped. [Replace it](crate::Runner::link), and run again. From
    /// [`run_sealed`](crate::Runner::run_sealed), `StartReused` means that another running device
    /// has this one's id; correct the id.
    Link(links::Error<LinkError>),
}

impl<F: fmt::Debug, L: fmt::Debug> fmt::Display for Error<F, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(error) => error.fmt(f),
            Self::BufferTooShort { bytes_min } => write!(f, "the buffer needs {bytes_min} bytes"),
            Self::RangeTooSmall { bytes_min } => write!(
                f,
                "the range of the flash needs {bytes_min} bytes; enlarge it, or lower KEYS or VALUE"
            ),
            Self::Open(error) => write!(f, "the settings cannot be opened: {error}"),
            Self::Restore(error) => error.fmt(f),
            Self::Flash(error) => write!(f, "the settings cannot be stored: {error}"),
            Self::Link(links::Error::StartReused { .. }) => {
                f.write_str("a peer has seen a later start of this id; give each device its own id")
            }
            Self::Link(error) => write!(f, "the link has stopped: {error}"),
        }
    }
}

// Drivers' errors need only `Debug`, so the text includes the cause in place of a `source`.
impl<F: fmt::Debug, L: fmt::Debug> core::error::Error for Error<F, L> {}
