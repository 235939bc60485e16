//! Why a node has stopped or does not start, as a type, and with the advice apart.
//!
//! [`Stop::Network`] and the errors of a start have only a text. A program whose directory also
//! holds other data has to tell their causes apart, and to give advice of its own.

use std::net::SocketAddr;
use std::sync::{Mutex, OnceLock};
use std::{error, fmt, io};

use node_io::ClusterId;
use node_io::peer::{self, History, Objection, Peers, Succession};
use quorum::NodeId;
use raft_core::GroupId;

use super::advice::Cure;
use crate::server::prelude::*;
use crate::server::{Error, Stop, Waiting};

/// Why a node has [stopped](crate::server::Handle::stop_reason), or [does not start](Self::of). Its
/// text has the cause, and [`advice`](Self::advice) says what to do. The log has that in the field
/// `advice`.
///
/// Match on the variants, and not on the text. `Host::stop_reason` returns a `Reason` too. A
/// refusal of `Host::restore` is an [`Error::Invalid`], and `Host::restore_objection` has its type.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Reason {
    /// A handshake has shown that the node must not run: its cluster was replaced, its id is in
    /// use, or its directory is an older copy or another cluster's.
    Peer(peer::Stop),
    /// A restore, a recovery or the promotion of a copy is refused. The data is unchanged.
    Refused(Objection),
    /// The node would bootstrap a second cluster beside the one that knows it.
    Wiped {
        /// A member of that cluster.
        peer: NodeId,
        /// That cluster.
        cluster: GroupId,
    },
    /// The node would restore a second cluster beside this one, which knows it.
    RestoredAgain(GroupId),
    /// Stored data is damaged or missing, as the text says.
    Damaged(String),
    /// The program cannot restore a snapshot, as the text says. Another version may have written it.
    Unreadable(String),
    /// The state on disk and the log do not belong together, as the text says.
    Mismatched(String),
    /// At an earlier run, the node's state has differed from that of a majority.
    Outvoted,
    /// At an earlier run, a leader has lacked commands that this node has committed.
    Contradicted,
    /// The transport has failed, as the text says.
    Transport(String),
    /// Any other stop. Its variant is its cause, and its text includes its advice.
    Other(Stop),
}

impl Reason {
    /// The reason in an error with which a start has failed. Wrong arguments and errors of the
    /// operating system have none.
    #[must_use]
    pub fn of(error: &io::Error) -> Option<Self> {
        let inner = error.get_ref()?;
        if let Some(Explained { reason, .. }) = inner.downcast_ref() {
            return Some(reason.clone());
        }
        if let Some(node_io::Error::Damaged {
            file,
            offset,
            cause,
        }) = inner.downcast_ref()
        {
            return Some(Reason::Damaged(format!(
                "{file} is damaged at byte {offset}: {cause}"
            )));
        }
        Objection::of(error).cloned().map(Reason::Refused)
    }

    /// What the operator should do, if the directory holds nothing but this node's data.
    #[must_use]
    pub fn advice(&self) -> Option<String> {
        self.advice_with(Cure::Rejoin)
    }

    fn advice_with(&self, cure: Cure) -> Option<String> {
        let misplaced = match cure {
            Cure::Rejoin => "put the right state back, or the right directory",
            // A host's directory holds all its other replicas too.
            Cure::MoveMember => "put the right state back",
        };
        let cure = cure.text();
        Some(match self {
            Reason::Peer(stop) => stop.advice().into(),
            Reason::Refused(objection) => objection.advice().into(),
            Reason::Wiped { .. } => String::from(
                "put the right directory back, or keep the empty directory and start the node \
                 with `join` and the addresses of the running members",
            ),
            Reason::RestoredAgain(_) => String::from(
                "start it with `join`, an empty directory and an empty state, or to go back to \
                 the backup, stop all members first",
            ),
            Reason::Damaged(_) => cure.into(),
            Reason::Unreadable(_) => format!("if the program is the one that wrote it, {cure}"),
            Reason::Mismatched(_) => format!("{misplaced}; otherwise {cure}"),
            Reason::Outvoted => format!(
                "keep a copy, and first find and remove the cause, because the majority may be the \
                 wrong side; without `DIGEST`, a restart with a corrected program may be enough; \
                 otherwise call `snapshot` at the good members, then {cure}"
            ),
            Reason::Contradicted => format!(
                "keep this node's data, and to get the commands out, recover a copy of it at other \
                 addresses; then {cure}"
            ),
            Reason::Transport(_) | Reason::Other(_) => return None,
        })
    }

    /// The cause and the advice.
    pub(crate) fn explain(&self, cure: Cure) -> String {
        match self.advice_with(cure) {
            Some(advice) => format!("{self}; {advice}"),
            None => self.to_string(),
        }
    }

    /// An error with this reason, whose text has the cause and the advice.
    pub(crate) fn into_error(self, kind: io::ErrorKind) -> io::Error {
        let text = self.explain(Cure::Rejoin);
        self.with_text(kind, text)
    }

    pub(crate) fn with_text(self, kind: io::ErrorKind, text: String) -> io::Error {
        io::Error::new(kind, Explained { reason: self, text })
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Peer(stop) => f.write_str(&stop.cause()),
            Reason::Refused(objection) => f.write_str(&objection.cause()),
            Reason::Wiped { peer, cluster } => write!(
                f,
                "the data directory was wiped: node {peer} of the running cluster {cluster} knows \
                 this id at this address, and this node must not create a second cluster"
            ),
            Reason::RestoredAgain(cluster) => write!(
                f,
                "the running cluster {} knows this node, which must not create a second cluster \
                 from a backup",
                ClusterId::new(cluster.value())
            ),
            Reason::Outvoted => f.write_str(
                "this node's state differs from that of a majority (the file `diverged` only marks \
                 the directory)",
            ),
            Reason::Contradicted => f.write_str(
                "this node may hold acknowledged commands that the others have lost, because \
                 another member has started from an older copy of its directory (the file \
                 `diverged` only marks the directory)",
            ),
            Reason::Damaged(cause)
            | Reason::Unreadable(cause)
            | Reason::Mismatched(cause)
            | Reason::Transport(cause) => f.write_str(cause),
            Reason::Other(stop) => stop.fmt(f),
        }
    }
}

/// Carries a reason inside an [`io::Error`].
struct Explained {
    reason: Reason,
    text: String,
}

impl fmt::Display for Explained {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

// A `main` that returns the error prints this.
impl fmt::Debug for Explained {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

impl error::Error for Explained {}

/// What the network has found out about a node, for the node's handles.
#[derive(Default)]
pub(crate) struct Findings {
    /// The state of the handshakes. A simulated node has none.
    pub(crate) peers: OnceLock<Peers>,
    /// The address of the socket at which the node listens, if it has one.
    pub(crate) local_addr: OnceLock<SocketAddr>,
    /// The reason behind a [`Stop::Network`].
    reason: OnceLock<Reason>,
    /// The objection to a host's latest restore.
    pub(crate) objection: Mutex<Option<Objection>>,
}

impl Findings {
    pub(crate) fn succession(&self) -> Option<Succession> {
        self.peers.get()?.succession()
    }

    pub(crate) fn alarms(&self) -> Vec<peer::Alarm> {
        self.peers.get().map(Peers::alarms).unwrap_or_default()
    }

    /// The refusal of `ok_to_stop`, if a node that is stopped now could not connect again.
    pub(crate) fn stop_refusal(&self) -> Option<Error> {
        let alarm = self.alarms().into_iter().find(|alarm| alarm.forbids_stop());
        alarm.map(|alarm| Error::NotOkToStop(alarm.to_string()))
    }

    /// Replaces a reason that blames the peers, if they cannot reach this node's address.
    pub(crate) fn correct(&self, waiting: Waiting) -> Waiting {
        let is_for_peers = matches!(
            waiting,
            Waiting::Discovery { .. }
                | Waiting::Bootstrap
                | Waiting::Admission
                | Waiting::Election { .. }
                | Waiting::Leader
                | Waiting::Quorum { .. }
        );
        let peers = self.peers.get().filter(|_| is_for_peers);
        let loopback = peers.and_then(Peers::loopback);
        loopback.map_or(waiting, Waiting::Loopback)
    }

    /// The node's history, with the address that it announces now, even if it has met no peer.
    pub(crate) fn history(&self) -> Option<History> {
        let peers = self.peers.get()?;
        let mut history = peers.history();
        history.settle(&peers.settings().announce);
        Some(history)
    }

    /// Turns an error of the network into a stop, and keeps its reason.
    pub(crate) fn stop_for(&self, error: io::Error) -> Stop {
        if let Some(reason) = Reason::of(&error) {
            self.reason.get_or_init(|| reason);
        }
        Stop::network(error)
    }

    pub(crate) fn reason_for(&self, stop: Stop) -> Reason {
        match (stop, self.reason.get()) {
            (Stop::Network(_), Some(reason)) => reason.clone(),
            (Stop::Network(why), None) => Reason::Transport(why),
            (stop, _) => Reason::Other(stop),
        }
    }
}
