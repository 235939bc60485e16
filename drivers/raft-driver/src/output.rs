//! The outputs of a node, the outcomes of commands, and the errors that stop a node.
//!
//! A [`Node`](crate::Node) does no I/O of its own, except through its disk. It passes each
//! [`Output`] to a callback of the application, and returns a [`Failure`] when it has to stop. A
//! *client* is the value that the application has passed in with a command or a read.

use core::fmt;

use clocks::Instant;
use quorum::NodeId;
use raft_core::Event;
use raft_core::error::{ConfigError, HandleError, RestoreError};

use crate::State;

/// An output of a node, for the application to act on.
#[derive(Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(
    feature = "serde",
    serde(bound = "S: serde::Serialize, S::Answer: serde::Serialize, C: serde::Serialize")
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Output<'a, S: State, C> {
    /// A message to send. The transport may lose it.
    Send {
        /// The receiver.
        to: NodeId,
        /// The encoded message.
        bytes: &'a [u8],
    },
    /// A client's command has its outcome.
    Answer {
        /// The client that submitted the command.
        client: C,
        /// The command's outcome.
        outcome: Outcome<S::Answer>,
    },
    /// A client's read has completed.
    Read {
        /// The client that started the read.
        client: C,
        /// A state that contains everything acknowledged before the read began. `None` if this node
        /// cannot confirm such a state: try again.
        state: Option<&'a S>,
        /// The end of the lease, for a lease read. Read the state, then the clock, and answer only
        /// if the lease has not ended by then.
        valid_until: Option<Instant>,
    },
    /// The snapshot is too large for the disk. Make the state smaller, or the log fills up and all
    /// commands are refused.
    #[doc(alias = "SnapshotTooLarge")]
    Overgrown,
    /// An event that the application may want to know about, such as a change of leader.
    Event(Event),
}

/// A problem that does not stop the node, from [`Node::poll_notice`](crate::Node::poll_notice).
///
/// After a refused snapshot the node stays behind. It tries again after a pause that doubles each
/// time, up to 128 election timeouts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Notice {
    /// [`State::load`] has refused the leader's snapshot, or has left bytes of it unread. Update
    /// this node's program.
    SnapshotUnreadable,
    /// The leader's snapshot has arrived with a wrong checksum. If that repeats, the leader's copy
    /// is damaged: transfer leadership.
    SnapshotDamaged,
    /// The disk has no room for the leader's snapshot. Enlarge the disk.
    SnapshotTooLarge {
        /// The size of the snapshot.
        bytes: u64,
    },
    /// The node has started from a stored snapshot of which [`State::load`] leaves bytes unread. If
    /// later firmware wrote them, the next snapshot drops them. If `save` still writes them, the
    /// node stops at its next snapshot: read them, or call [`skip_rest`](crate::Source::skip_rest).
    SnapshotPartlyRead {
        /// The number of unread bytes.
        bytes: u64,
    },
    /// This node's state differs from a member's, after the same commands. Either may be wrong. It
    /// is repeated at each comparison.
    Diverged {
        /// That member.
        from: NodeId,
    },
    /// A majority of the voters agrees on another state, so this node [is
    /// outvoted](crate::Node::is_outvoted). It is repeated at each comparison.
    Outvoted {
        /// One voter of that majority.
        by: NodeId,
    },
    /// This node has empty storage and still no group. It ignores a node that sends another
    /// [name](crate::Origin::Seeds), or none, as release 9 does. It is reported once in a start.
    OtherInstallation {
        /// That node.
        node: NodeId,
    },
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::SnapshotUnreadable => f.write_str(
                "`State::load` refuses the leader's snapshot, or leaves bytes unread; update this \
                 node's program",
            ),
            Notice::SnapshotDamaged => f.write_str(
                "the leader's snapshot has a wrong checksum; if that repeats, transfer leadership",
            ),
            Notice::SnapshotTooLarge { bytes } => {
                write!(
                    f,
                    "the disk has no room for the leader's snapshot of {bytes} bytes"
                )
            }
            Notice::SnapshotPartlyRead { bytes } => write!(
                f,
                "`State::load` leaves {bytes} bytes of the stored snapshot unread; read them, or \
                 call `skip_rest`"
            ),
            Notice::Diverged { from } => write!(
                f,
                "the state differs from that of node {}; check `apply` and `VERSION`",
                from.value()
            ),
            Notice::Outvoted { .. } => f.write_str(
                "the state differs from that of a majority; remove the cause, and erase this node",
            ),
            Notice::OtherInstallation { node } => write!(
                f,
                "node {} has another name or none; if it belongs here, check the names, or update \
                 it from release 9",
                node.value()
            ),
        }
    }
}

/// The outcome of a command. Each command has exactly one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Outcome<A> {
    /// The command took effect, and this is the state's answer.
    Done(A),
    /// The command was rejected: it did not take effect, and never will.
    #[doc(alias = "rejected")]
    Not(Why),
    /// The command may have taken effect, or may still do so.
    Unknown,
}

/// The reason why a command will never take effect. Later versions may have more reasons.
#[doc(alias = "reason")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Why {
    /// Too many requests are in flight: try again in a moment.
    Busy,
    /// No leader is known here: try again in a moment.
    NoLeader,
    /// The cluster is still bootstrapping: try again when its other initial members are up.
    #[doc(alias = "bootstrapping")]
    Alone,
    /// Another leader's entry has overwritten the command in the log: try again.
    Overwritten,
    /// The command is too long ever to fit: split it.
    TooLarge {
        /// The longest command that this group takes.
        command_bytes_max: usize,
    },
    /// The node has stopped: start it again.
    Stopped,
}

impl Why {
    /// Whether a retry of the same command may succeed.
    #[must_use]
    pub const fn is_temporary(&self) -> bool {
        !matches!(self, Why::TooLarge { .. } | Why::Stopped)
    }
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Why::Busy => f.write_str("too many requests are in flight: try again in a moment"),
            Why::NoLeader => f.write_str("no leader is known: try again in a moment"),
            Why::Alone => f.write_str("the group waits for its other initial members"),
            Why::Overwritten => f.write_str("another leader's entry overwrote it: try again"),
            Why::TooLarge { command_bytes_max } => {
                write!(f, "a command has at most {command_bytes_max} bytes here")
            }
            Why::Stopped => f.write_str("the node has stopped: start it again"),
        }
    }
}

impl core::error::Error for Why {}

/// Why a node does not start, or has stopped. Except after [`Amnesia`](Self::Amnesia), start it
/// again from its disk; if that fails too, its storage or its settings are at fault.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Failure<E> {
    /// The settings contradict each other.
    Config(ConfigError),
    /// The disk failed.
    Disk(E),
    /// The disk has no room for the log window.
    Full,
    /// The stored data is inconsistent, or does not match these settings.
    Restore(RestoreError),
    /// The stored snapshot is missing or damaged, or [`State::load`] refuses it. If it was
    /// just saved, `load` may also have left bytes unread. The log is then still there: correct
    /// `save` or `load`, and start again.
    Snapshot,
    /// The protocol's own state machine, such as the Raft node, has stopped.
    Machine(HandleError),
    /// The leader has shown that this node has lost entries which it had acknowledged: its storage
    /// is an older copy, or its last record was damaged. It must not vote again. Erase its storage
    /// before the next start, and let it join as a new incarnation.
    Amnesia,
    /// The name in [`Origin::Seeds`](crate::Origin::Seeds) is empty.
    EmptyName,
}

impl<E: fmt::Debug> fmt::Display for Failure<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Config(error) => write!(f, "the settings: {error}"),
            Failure::Disk(error) => write!(f, "the disk: {error:?}"),
            Failure::Full => f.write_str("the disk has no room for the log; enlarge it or its record buffer, or shrink the window"),
            Failure::Restore(RestoreError::TooManyMembers) => f.write_str(
                "the seeds or the stored members are more than this node can hold; list fewer, or \
                 raise the limit `N`",
            ),
            Failure::Restore(error) => write!(f, "what was stored: {error}"),
            Failure::Snapshot => {
                f.write_str("the stored snapshot is missing or damaged, or `State::load` does not read what \
                 `State::save` wrote")
            }
            Failure::Machine(error) => write!(f, "the machine: {error}"),
            Failure::Amnesia => f.write_str(
                "this node has lost acknowledged entries; erase its storage, and let it join again",
            ),
            Failure::EmptyName => f.write_str("the name is empty; give each installation its own"),
        }
    }
}

impl<E: fmt::Debug> core::error::Error for Failure<E> {}

impl<E> From<HandleError> for Failure<E> {
    fn from(error: HandleError) -> Self {
        Failure::Machine(error)
    }
}
