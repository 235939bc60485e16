//! Why a connection ends, and why a node has to stop.
//!
//! Every `Connection` ends with a `Closed`. That may hold a `Refusal`, if this node rejects the
//! other end, or a `Stop`, if the handshake has shown that this node itself must not run. Their
//! `Display` texts tell the operator what to do.

use std::{error, fmt, io};

use quorum::NodeId;

use super::greeting::RELEASE_MIN;
use crate::{ClusterId, RELEASE};

/// A refusal travels as text, so this sentence is part of the released wire format.
const OWN_ID: &str = "both have the same id; give one of them another";

/// Why this node must take no further part in a cluster. The program should exit with this text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Stop {
    /// The data directory is an older copy: a peer remembers a [start
    /// number](super#rollback-detection) of this node that the directory lacks.
    RolledBack {
        /// The peer that remembers that start.
        peer: NodeId,
    },
    /// Another process with this node's id is running.
    Duplicate {
        /// The peer that is connected to it.
        peer: NodeId,
    },
    /// This node's id and address belong to a member of another cluster, whose directory was
    /// probably wiped or replaced.
    Displaced {
        /// A member of that cluster.
        peer: NodeId,
        /// That cluster.
        cluster: ClusterId,
    },
    /// A restored or recovered cluster has replaced this node's cluster. The stop is stored, until
    /// [`resume`](super::resume) undoes it.
    Replaced {
        /// A member of the new cluster.
        peer: NodeId,
        /// The new cluster.
        cluster: ClusterId,
    },
    /// This node was to restore a [backup](super::Settings::backup) at the address of a member of a
    /// running cluster.
    StillRunning {
        /// A member of that cluster.
        peer: NodeId,
        /// That cluster.
        cluster: ClusterId,
    },
}

impl Stop {
    /// What has happened, without the advice.
    pub fn cause(&self) -> String {
        match self {
            Self::RolledBack { peer } => format!(
                "the data directory is an older copy: node {peer} has met this node at a later \
                 time, so it has forgotten what it acknowledged, or has lost its file `peers`"
            ),
            Self::Duplicate { peer } => {
                format!("another process has the same id, and is connected to node {peer}")
            }
            Self::Displaced { peer, cluster } => format!(
                "node {peer} of another cluster, {cluster}, knows this id at this address, so the \
                 data directory was wiped or replaced, or this node has moved to that cluster's \
                 address"
            ),
            Self::Replaced { peer, cluster } => format!(
                "this node's cluster was replaced: node {peer} belongs to cluster {cluster}, which \
                 a restore or a recovery has created in its place"
            ),
            Self::StillRunning { peer, cluster } => format!(
                "node {peer} of the running cluster {cluster} knows this node's address, so no \
                 backup is restored here"
            ),
        }
    }

    /// What the operator should do, if the directory holds nothing but this node's data.
    pub const fn advice(&self) -> &'static str {
        match self {
            Self::RolledBack { .. } => {
                "remove this node from the cluster, and let it join again with an empty directory"
            }
            Self::Duplicate { .. } => {
                "stop that process first, or give this node a new id and an empty directory"
            }
            Self::Displaced { .. } => {
                "if it has moved, give it another address; otherwise put the right directory back, \
                 or remove this node from that cluster, and let it join again with an empty \
                 directory"
            }
            Self::Replaced { .. } => {
                "keep this directory, because it may hold writes that the new cluster lacks, and \
                 to get them out, recover a copy of it at other addresses; to join the new \
                 cluster, move the directory aside and start with an empty directory; if the \
                 replacement was a mistake, stop the new cluster and resume this node"
            }
            Self::StillRunning { .. } => {
                "to go back to the backup, stop all members first; to replace one member, let it \
                 join with an empty directory; for a copy, choose other addresses"
            }
        }
    }
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.cause(), self.advice())
    }
}

impl error::Error for Stop {}

/// Why this node refuses the other end of a connection. In the variants and their messages, "it" is
/// that other end.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Refusal {
    /// It does not speak the protocol. It may be a node of release 1 or 2.
    NotAPeer,
    /// It did not finish the handshake in time.
    Slow,
    /// It speaks the given, newer version of the protocol.
    Version(u8),
    /// It runs the given release, which is before the previous one. Releases up to 8 state none.
    /// Such a cluster upgrades with a full stop.
    Outdated(Option<u16>),
    /// It is a node of the given other program. A name `cluster-NAME` denotes a named cluster.
    Program(String),
    /// It belongs to another cluster.
    Cluster {
        /// Its cluster.
        theirs: ClusterId,
        /// This node's cluster.
        ours: ClusterId,
    },
    /// It belongs to the given cluster, which this node's cluster has replaced.
    Replaced(ClusterId),
    /// One of the two nodes is about to restore a [backup](super::Settings::backup), and the other
    /// does not come from the same backup.
    Backup,
    /// The dialer wants another node than the one at this address.
    Address {
        /// The node that the dialer wants.
        wanted: NodeId,
        /// The node that is there.
        found: NodeId,
    },
    /// It has this node's id.
    OwnId,
    /// Another process with its id is connected, but has not yet shown that it still runs. The
    /// refused process may try again.
    Busy,
    /// Another process with its id is connected, and answers.
    Duplicate,
    /// As `Duplicate`, but this node has no cluster yet and cannot tell which process is the
    /// member. Neither process stops.
    Contested,
    /// It speaks TLS, and this node does not.
    UnexpectedTls,
    /// TLS failed, or its certificate is not that of its id.
    Tls(String),
    /// It sent a frame that is too long or malformed.
    Frame,
    /// The program refuses it, for the given reason.
    Application(String),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotAPeer => f.write_str(
                "it is not a peer, or runs an earlier release whose protocol this one no longer \
                 speaks; if it is a node, upgrade the cluster with a full stop",
            ),
            Self::Slow => f.write_str("it did not finish the handshake in time"),
            Self::Version(version) => write!(
                f,
                "it speaks version {version} of the protocol; upgrade the older node"
            ),
            Self::Outdated(release) => {
                match release {
                    Some(release) => write!(f, "it runs release {release}")?,
                    None => f.write_str("it runs release 8 or earlier")?,
                }
                write!(
                    f,
                    ", and a rolling upgrade to release {RELEASE} works only from release \
                     {RELEASE_MIN}; upgrade the cluster with a full stop"
                )
            }
            Self::Program(name) => match name.strip_prefix("cluster-") {
                Some(name) => write!(
                    f,
                    "it is a node of another cluster, named {name}; correct the cluster name or \
                     the list of addresses"
                ),
                None => write!(
                    f,
                    "it is a node of another program, {name}; correct the list of addresses"
                ),
            },
            Self::Cluster { theirs, ours } => write!(
                f,
                "it belongs to another cluster, {theirs}, and not to {ours}; correct the list of \
                 addresses, or start it with its own directory"
            ),
            Self::Replaced(theirs) => write!(
                f,
                "it belongs to another cluster, {theirs}, which this one has replaced; it stops \
                 by itself, unless it runs an earlier release and has to be stopped by hand"
            ),
            Self::Backup => f.write_str(
                "the two nodes do not begin with the same backup; give every member the same \
                 file and the same `--as`, or let a new node join the running cluster without one",
            ),
            Self::Address { wanted, found } => write!(
                f,
                "node {wanted} was dialled, and node {found} is there; correct the list of addresses"
            ),
            Self::OwnId => f.write_str(OWN_ID),
            Self::Busy => f.write_str("an earlier process with its id is still connected"),
            Self::Duplicate => f.write_str(
                "another process with the same id is running; stop one, or give it another id",
            ),
            Self::Contested => f.write_str(
                "another process with the same id is connected, perhaps of another cluster; \
                 correct the lists of addresses, or stop one of the two",
            ),
            Self::UnexpectedTls => {
                f.write_str("only one of the two speaks TLS; give every node a certificate")
            }
            Self::Frame => f.write_str(
                "it sent a frame that is invalid, or is longer than this node's limit for frames",
            ),
            Self::Tls(why) | Self::Application(why) => f.write_str(why),
        }
    }
}

/// Why a connection has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Closed {
    /// The other end closed the connection, or could not be reached.
    Lost(io::ErrorKind),
    /// The other end sent nothing, or read nothing, for too long.
    Silent,
    /// The connection is no longer needed: a newer one takes its place, a new handshake is
    /// required, or it was a probe that has been answered.
    Replaced,
    /// The other end does not know the handshake. It may be of an earlier release.
    Unanswered,
    /// The other end is still connected to an earlier process with this node's id.
    Deferred,
    /// This node refuses the other end. The refusal is already logged.
    Refused(Refusal),
    /// The other end refuses this node for this reason, whose control characters are escaped. The
    /// refusal is already logged.
    RefusedByPeer(String),
    /// This node has to stop.
    Stop(Stop),
}

impl Closed {
    /// The cluster of the other end, if either end has refused the other for being in another one.
    pub fn other_cluster(&self) -> Option<ClusterId> {
        match self {
            Self::Refused(Refusal::Cluster { theirs, .. }) => Some(*theirs),
            // A refusal travels as text, so this sentence is part of the released wire format.
            Self::RefusedByPeer(why) => {
                let clusters = why.strip_prefix("it belongs to another cluster, ")?;
                let digits = clusters.split_once(", and not to ")?.1.get(..16)?;
                u64::from_str_radix(digits, 16).ok().map(ClusterId::new)
            }
            _ => None,
        }
    }

    /// Whether either end has refused the other because both are the same node of one cluster.
    pub fn is_own_id(&self) -> bool {
        match self {
            Self::Refused(refusal) => *refusal == Refusal::OwnId,
            Self::RefusedByPeer(why) => why == OWN_ID,
            _ => false,
        }
    }

    /// Whether a handshake has found a listener that did not say who it is, because it hangs or
    /// requires TLS. A check that a node has stopped should count that as running.
    pub const fn hides_peer(&self) -> bool {
        matches!(self, Self::Silent | Self::Refused(Refusal::UnexpectedTls))
    }
}

impl fmt::Display for Closed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost(kind) => write!(f, "the connection was lost: {kind}"),
            Self::Silent => f.write_str("the peer is silent"),
            Self::Replaced => f.write_str("a newer connection replaces this one"),
            Self::Unanswered => f.write_str("the other end does not answer the handshake"),
            Self::Deferred => {
                f.write_str("the peer still waits for an earlier process of this node")
            }
            Self::Refused(refusal) => write!(f, "the peer is refused: {refusal}"),
            Self::RefusedByPeer(why) => write!(f, "the peer refuses this node: {why}"),
            Self::Stop(stop) => stop.fmt(f),
        }
    }
}

impl error::Error for Closed {}

impl From<Refusal> for Closed {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}
