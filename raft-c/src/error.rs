//! The error codes of `quorate.h`, their texts, and the runner's errors that each stands for.
//!
//! The *runner* is the async Raft node of `raft-driver` that this crate wraps. In the texts, the
//! *range* is the part of the flash that holds the journal, and a *seed* is one of the members that
//! bootstrap the group.

use core::ffi::{CStr, c_int};

use raft_driver::Failure;
use raft_driver::flashlog::{self, OpenError};
use raft_driver::raft_core::error::RestoreError;
use raft_driver::runner::{self, CallError};

use crate::sizes::STATE_VERSION;

/// Defines `Error` and `text` from one list of names, codes and texts.
macro_rules! errors {
    ($($name:ident = $code:literal, $text:literal;)*) => {
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[repr(i8)]
        pub(crate) enum Error {
            $($name = $code,)*
        }

        #[cfg(test)]
        pub(crate) const ALL: &[Error] = &[$(Error::$name),*];

        pub(crate) fn text(code: c_int) -> &'static CStr {
            match code {
                0 => c"no error",
                $($code => $text,)*
                _ => c"not an error code of Quorate",
            }
        }
    };
}

errors! {
    Argument = -1, c"a pointer is null or misaligned, or a length or an id is out of range";
    Sizes = -2, c"pass each sizeof and QUORATE_SIZES, with the sizes of the library's build";
    Ids = -3, c"give ids up to 254, and 1 to QUORATE_MEMBERS different seeds; a group of several needs at least two";
    Secrets = -4, c"make the keys and the entropy random, not all 0 or 0xff; an old key needs QUORATE_KEY_ROTATION";
    Timers = -5, c"set 0 < heartbeat_ms < election_min_ms < election_max_ms, or call quorate_preset";
    NoNode = -6, c"the node is not initialised, or is a copy";
    Running = -7, c"the node is running; call quorate_deinit first";
    InCallback = -8, c"called from a callback; call it after quorate_poll has returned";
    Busy = -9, c"the node is busy; poll and try again";
    Token = -10, c"a new call needs a free token, and quorate_cancel one in flight";
    Time = -11, c"the time went back; use a monotonic 64-bit clock";
    NotReady = -12, c"the node is starting; poll and try again";
    TooLarge = -13, c"the command is too long; shorten it, or raise the sizes";
    Unknown = -14, c"the call may or may not take effect";
    Stopped = -15, c"the node has stopped; see the result of quorate_poll";
    NotAMember = -16, c"the node is not a member";
    NoOtherVoter = -17, c"no other voter could take over; let another node join first";
    Flash = -18, c"the flash callbacks keep failing; check QUORATE_FLASH_WORD_BYTES, that they return 0, and that the range has the driver's offsets";
    Damaged = -19, c"the journal is damaged; erase the range, or replace the board";
    Foreign = -20, c"the range holds other data, or a journal of another size or of version 1; check the range and the firmware";
    Range = -21, c"the range has too few good pages; QUORATE_EVENT_RANGE_TOO_SMALL has the bytes for a start";
    RolledBack = -22, c"the flash is an older copy, or the only seed was erased; check the id and the seeds, and call quorate_forget";
    Superseded = -23, c"another board has taken this id; if it is gone, call quorate_forget";
    DuplicateId = -24, c"another running board has this id";
    Unreadable = -25, c"the state or the log is of another version or size; update the firmware";
    Config = -26, c"Raft refuses the timers or the sizes; use a preset, or raise the window and the frame";
    Fault = -27, c"Raft or the link has stopped; restart, and if that repeats, erase the range";
    Pages = -28, c"QUORATE_FLASH_PAGE_BYTES and QUORATE_FLASH_WORD_BYTES must be the chip's sector and word, and flash_start and flash_end must enclose whole sectors within the chip";
    WrongId = -29, c"the journal belongs to another id; restore that id, or call quorate_forget";
    Conversion = -30, c"quorate_app_upgrade and quorate_app_downgrade must undo each other; or the state is of later firmware";
    Link = -31, c"the link is unknown, or its rate is outside the range that quorate.h gives";
    OnTrial = -32, c"a revert would not survive this; call quorate_confirm_update first";
    Outvoted = -33, c"the state differs from that of a majority; use another board";
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        match error {
            CallError::TooLarge | CallError::StateTooLarge => Self::TooLarge,
            CallError::Stopped => Self::Stopped,
            CallError::OnTrial => Self::OnTrial,
            CallError::Outvoted => Self::Outvoted,
            CallError::NotAMember => Self::NotAMember,
            CallError::NoOtherVoter => Self::NoOtherVoter,
            _ => Self::Unknown,
        }
    }
}

impl<E> From<OpenError<E>> for Error {
    fn from(error: OpenError<E>) -> Self {
        match error {
            OpenError::Journal(flashlog::Error::Flash(_)) => Self::Flash,
            OpenError::Journal(flashlog::Error::BufferTooShort(_)) => Self::Unreadable,
            OpenError::Journal(flashlog::Error::Full) => Self::Range,
            OpenError::Unsupported(_) => Self::Pages,
            OpenError::Foreign | OpenError::Geometry { .. } | OpenError::NeedsMigration => {
                Self::Foreign
            }
            _ => Self::Damaged,
        }
    }
}

impl<E> From<runner::Error<OpenError<E>, ()>> for Error {
    fn from(error: runner::Error<OpenError<E>, ()>) -> Self {
        use runner::Error as Runner;
        match error {
            Runner::Storage(error) => error.into(),
            Runner::ForeignJournal => Self::Foreign,
            Runner::RangeTooSmall { .. } | Runner::Node(Failure::Full) => Self::Range,
            Runner::RolledBack => Self::RolledBack,
            Runner::Superseded => Self::Superseded,
            Runner::Link(links::Error::StartReused { .. }) => Self::DuplicateId,
            Runner::Node(Failure::Restore(RestoreError::ForeignRecord)) => Self::WrongId,
            // Only a build with versions converts states. Otherwise this arm is compiled out.
            Runner::NoDowngrade | Runner::UnreadableState if const { STATE_VERSION != 0 } => {
                Self::Conversion
            }
            Runner::SnapshotTooLarge { .. }
            | Runner::UnreadableState
            | Runner::UnreadableCommand { .. }
            | Runner::Node(Failure::Restore(_)) => Self::Unreadable,
            Runner::Node(Failure::Config(_)) => Self::Config,
            _ => Self::Fault,
        }
    }
}
