//! The errors of calls and of the runner, and the events that do not stop it.
//!
//! A call through a `Handle` fails with a [`CallError`], and `Runner::run` ends with an [`Error`].
//! `WINDOW`, `SNAPSHOT`, `FRAME` and `MEMBERS` are the sizes of the
//! [`Resources`](super::Resources). A *board* is a microcontroller that runs one node, its
//! *journal* is its write-ahead log in a *range* of its flash, and the *seeds* are the initial
//! members.

use core::fmt;

use quorum::NodeId;
use raft_core::LogIndex;
use raft_core::error::{ChangeError, RestoreError};

use crate::{Failure, Notice};

/// Why a call has no result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum CallError {
    /// The command may have taken effect, or may still do so. Retry only if it is idempotent.
    Unknown,
    /// The command does not fit a message or the log. Shorten it, or raise `FRAME` and `WINDOW` on
    /// all nodes.
    TooLarge,
    /// Postcard cannot write the command and read it back. Avoid serde's `untagged`, `flatten` and
    /// `skip_serializing_if`.
    Unencodable,
    /// [`Runner::run`](super::Runner::run) has returned an error. The call had no effect.
    Stopped,
    /// The node to remove is not a member, or not any more.
    NotAMember,
    /// No other voter could take over. Let another node join first.
    NoOtherVoter,
    /// The log is full, and no snapshot can replace it, because the state does not fit `SNAPSHOT`.
    /// The command had no effect. Raise `SNAPSHOT` and `WINDOW` on all nodes.
    StateTooLarge,
    /// The firmware [is on trial](super::Settings::on_trial), and a revert would not survive the
    /// call. It had no effect. Confirm the update first.
    OnTrial,
    /// This node [is outvoted](super::Handle::is_outvoted), so it serves no read.
    Outvoted,
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "the call may or may not take effect",
            Self::TooLarge => "the command is too long; shorten it, or raise FRAME and WINDOW",
            Self::Unencodable => "postcard cannot write and read the command; simplify its type",
            Self::Stopped => "the node has stopped; see the error of `run`",
            Self::NotAMember => "the node is not a member",
            Self::NoOtherVoter => "no other voter could take over; let another node join first",
            Self::OnTrial => "the firmware is on trial; confirm the update first",
            Self::Outvoted => "the state differs from that of a majority; read at another node",
            Self::StateTooLarge => {
                "the state does not fit SNAPSHOT, and the log is full; raise SNAPSHOT and WINDOW"
            }
        })
    }
}

impl core::error::Error for CallError {}

/// Why a runner has stopped. `D` is the error of its storage, and `L` that of its link's driver.
/// No acknowledged data is lost.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Error<D, L> {
    /// The storage has failed or was refused. An error of a flash driver is returned only after it
    /// has lasted for about 32 election timeouts. If the fault was transient, run again.
    Storage(D),
    /// The journal belongs to another program, such as `replication-driver`. Choose another range,
    /// or call [`forget`](super::Runner::forget) if its content is not needed. The journal of a
    /// `Node` or a `device` needs [`migrate`](super::Runner::migrate).
    ForeignJournal,
    /// A peer remembers a later state of this node than its storage holds: the storage is an older
    /// copy, or two nodes have this id. The storage is marked, so every start returns this error
    /// until [`forget`](super::Runner::forget) is called.
    ///
    /// A sole seed also gets this error if it was erased, has started a second group while the
    /// first was silent, and now hears that group's leader. Add the other members to its seeds
    /// before you call `forget`.
    RolledBack,
    /// The link has failed permanently, or does not fit the settings. [`links::Error::StartReused`]
    /// means that two running nodes have this id. Either of them may be the one that stops.
    Link(links::Error<L>),
    /// The Raft node inside the runner has stopped, or did not start.
    Node(Failure<()>),
    /// The stored snapshot is longer than `SNAPSHOT`. Raise `SNAPSHOT`.
    SnapshotTooLarge {
        /// The snapshot's length.
        bytes: usize,
    },
    /// The state cannot be read from its snapshot, or from its stored first state. Install firmware
    /// of the version that wrote it or a later one, implement `upgrade`, or simplify the state's
    /// type.
    UnreadableState,
    /// A committed command cannot be read. Update this node's firmware.
    UnreadableCommand {
        /// The command's index in the log.
        index: LogIndex,
    },
    /// Another board has joined under this id since this one was last a member. If that board is
    /// gone for good, erase the storage or call [`forget`](super::Runner::forget), and run again.
    /// The storage is marked, so until then later starts end in [`RolledBack`](Self::RolledBack).
    Superseded,
    /// The range of the flash is too small for `WINDOW` and `SNAPSHOT`. Nothing was written.
    RangeTooSmall {
        /// The length that the range needs.
        bytes_min: usize,
    },
    /// The link carries less than `FRAME` bytes. Lower `FRAME` on all nodes, or put the
    /// `Fragmented` of [`links`] on top of the link.
    LinkTooShort {
        /// The longest message that the link carries.
        bytes_max: usize,
    },
    /// The firmware [is on trial](super::Settings::on_trial), and `downgrade` gives no state of the
    /// previous version that fits `SNAPSHOT` and that `upgrade` reads. The journal keeps the old
    /// format, so revert, and correct `downgrade` and `upgrade`.
    NoDowngrade,
    /// [`Handle::stop`](super::Handle::stop) was called.
    Stopped,
}

impl<D, L> From<Failure<()>> for Error<D, L> {
    fn from(failure: Failure<()>) -> Self {
        match failure {
            Failure::Snapshot => Self::UnreadableState,
            // The runner's disk adapter has no other error than a failed downgrade.
            Failure::Disk(()) => Self::NoDowngrade,
            failure => Self::Node(failure),
        }
    }
}

impl<D: fmt::Display, L: fmt::Debug> fmt::Display for Error<D, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Storage(error) => write!(f, "the storage: {error}"),
            Self::ForeignJournal => f.write_str(
                "the range holds another program's journal; choose another range, or call \
                 `migrate`",
            ),
            Self::RolledBack => f.write_str(
                "the storage is an older copy, two nodes have this id, or the only seed was erased; \
                 check the id and the seeds, and call `forget`",
            ),
            Self::NoDowngrade => f.write_str(
                "the state cannot be stored for the previous firmware; revert, and correct \
                 `downgrade` and `upgrade`",
            ),
            Self::Stopped => f.write_str("`stop` was called"),
            Self::Superseded => f.write_str(
                "another board has replaced this one under its id; if that board is gone, erase \
                 this one's journal or call `forget`",
            ),
            Self::RangeTooSmall { bytes_min } => write!(
                f,
                "the range of the flash needs {bytes_min} bytes; enlarge it, or lower WINDOW or \
                 SNAPSHOT"
            ),
            Self::LinkTooShort { bytes_max } => write!(
                f,
                "the link carries {bytes_max} bytes, which is less than FRAME; lower FRAME on all \
                 nodes, or put `Fragmented` on top of the link"
            ),
            // The runner chooses the start numbers, so the link's advice does not apply to its
            // users.
            Self::Link(links::Error::StartReused { .. }) => {
                f.write_str("another running node has this id; give each node its own id")
            }
            Self::Link(links::Error::StartExhausted) => f.write_str(
                "the link's nonces are used up; restart, and if that repeats, erase the journal",
            ),
            Self::Link(error) => write!(f, "the link: {error}"),
            Self::Node(Failure::Full) => f.write_str(
                "the range of the flash cannot hold the log and a snapshot; erase and enlarge it",
            ),
            Self::Node(Failure::Restore(RestoreError::ForeignRecord)) => f.write_str(
                "the stored records belong to another node or group; go back to the old id, or \
                 erase the journal, which a new id needs",
            ),
            Self::Node(failure) => failure.fmt(f),
            Self::SnapshotTooLarge { bytes } => {
                write!(f, "the stored snapshot has {bytes} bytes; raise SNAPSHOT")
            }
            Self::UnreadableState => f.write_str(
                "the state cannot be read from its snapshot; check VERSION and `upgrade`, and that \
                 postcard can read the state's type",
            ),
            Self::UnreadableCommand { index } => {
                let index = index.value();
                write!(
                    f,
                    "the command at index {index} cannot be read; update the firmware"
                )
            }
        }
    }
}

// Drivers' errors need only `Debug`, so they cannot be a `source`.
impl<D: fmt::Debug + fmt::Display, L: fmt::Debug> core::error::Error for Error<D, L> {}

/// A change or a problem that does not stop the node, from
/// [`next_any_event`](super::Handle::next_any_event).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Event {
    /// An event of the Raft node, such as a new leader.
    Raft(raft_core::Event),
    /// The leader's snapshot was refused, so this node stays behind, or the members' states differ.
    Notice(Notice),
    /// The state does not fit `SNAPSHOT`. Unless a command shrinks it before the log is full,
    /// commands then end in [`CallError::StateTooLarge`].
    SnapshotTooLarge,
    /// A message was lost to this error. It is reported again only after another kind of error.
    Link(links::Error<()>),
    /// A frame has failed authentication, most likely because its sender or this node has the wrong
    /// key. It is reported at most once in 20 election timeouts.
    Unauthentic {
        /// The sender that the frame claims.
        from: NodeId,
    },
    /// This node knows no group yet, and has not heard from this seed. Bootstrapping a group needs
    /// every seed. It is reported at most once in 20 election timeouts for each seed.
    WaitingForSeed {
        /// The seed that has not been heard.
        seed: NodeId,
    },
    /// This node leads, and cannot add a newcomer or give it a vote. It is reported after 4
    /// election timeouts, and then at most once in 20. The newcomer keeps asking.
    AdmissionRefused {
        /// The node that asks to join.
        node: NodeId,
        /// Why the leader refuses. If there are too many members, remove a dead one or raise
        /// `MEMBERS` on all nodes.
        reason: ChangeError,
    },
    /// The flash has a bad page, which the journal now skips. Nothing is lost, but plan to replace
    /// the board. It is reported for each further page, and again after a reset.
    FlashWorn(flashlog::Wear),
    /// The flash driver keeps failing, so the node restarts after a pause. Commands in flight end
    /// in [`CallError::Unknown`].
    FlashFailed,
    /// The firmware [is on trial](super::Settings::on_trial), but stores a snapshot that the
    /// previous firmware cannot read: the leader sent that snapshot, or `downgrade` would lose a
    /// field. Confirm the update, or erase the journal after a revert.
    CannotRevert,
    /// `is_current` has become false, though it may be true again by now.
    NotCurrent,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Raft(raft_core::Event::LeaderChanged { leader, term }) => match leader {
                Some(leader) => write!(f, "node {} leads in term {}", leader.value(), term.value()),
                None => write!(f, "no leader is known in term {}", term.value()),
            },
            Self::Raft(event) => write!(f, "Raft: {event:?}"),
            Self::Notice(Notice::SnapshotUnreadable) => {
                f.write_str("the leader's snapshot cannot be read; update the firmware")
            }
            Self::Notice(Notice::SnapshotTooLarge { bytes }) => {
                write!(f, "the leader's snapshot has {bytes} bytes; raise SNAPSHOT")
            }
            Self::Notice(notice) => notice.fmt(f),
            Self::SnapshotTooLarge => f.write_str(
                "the state does not fit SNAPSHOT; shrink it before the log is full, or raise \
                 SNAPSHOT",
            ),
            Self::Link(error) => write!(f, "the link: {error}"),
            Self::Unauthentic { from } => links::Error::<()>::Unauthentic { from }.fmt(f),
            Self::WaitingForSeed { seed } => write!(
                f,
                "waiting for seed {}; the first start needs every seed, with the same key",
                seed.value()
            ),
            Self::AdmissionRefused { node, reason } => {
                write!(f, "node {} cannot join: {reason}", node.value())
            }
            Self::FlashWorn(wear) => write!(
                f,
                "bad pages in the flash: {}; plan to replace the board",
                wear.bad_pages
            ),
            Self::CannotRevert => {
                f.write_str("the previous firmware can no longer read the journal; do not revert")
            }
            Self::FlashFailed => f.write_str("the flash driver keeps failing; the node restarts"),
            Self::NotCurrent => f.write_str(
                "the state may be out of date; if that lasts, check the link in both directions",
            ),
        }
    }
}
