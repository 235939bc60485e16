//! The reasons for which a node cannot serve calls, and their texts.

use std::fmt;

use quorum::NodeId;

use crate::server::{Loopback, Stop};

/// Why a node cannot serve calls now. Its text says what to check.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Waiting {
    /// Its directory is empty, and it has found no cluster yet.
    Discovery {
        /// The listed peers from which nothing has arrived lately.
        silent: Vec<NodeId>,
    },
    /// It is an initial member, and no cluster is created, because the initial members were started
    /// with different states.
    FirstStatesDiffer {
        /// The initial members whose state is not this node's.
        peers: Vec<NodeId>,
    },
    /// The cluster was created, and not all initial members are voters yet.
    Bootstrap,
    /// It has found the cluster, and is not a member yet.
    Admission,
    /// It serves calls, but is still to be promoted to a voter. Do not stop another voter yet.
    Promotion,
    /// It has not been added to a cluster, or was removed. A node that knows no member waits so
    /// from its start, until it is added or creates a cluster.
    NotAdded,
    /// The leader cannot admit it now: too few voters answer, or the cluster is full.
    AdmissionBlocked,
    /// It was removed from the cluster.
    Removed,
    /// It campaigns, and lacks a majority.
    Election {
        /// The voters that support it, itself included.
        granted: Vec<NodeId>,
        /// The voters that have refused, because they have a newer log or still hear a leader.
        refused: Vec<NodeId>,
        /// The voters that have not answered.
        silent: Vec<NodeId>,
    },
    /// It knows no leader, and does not campaign.
    Leader,
    /// It is the leader, but too few voters answer.
    Quorum {
        /// The voters that do not answer.
        silent: Vec<NodeId>,
    },
    /// A write to its journal is taking too long, or its directory was deleted.
    Storage,
    /// It is receiving a snapshot, or its state lacks what was committed when it started or last
    /// reached the leader.
    CatchingUp,
    /// It has refused the leader's snapshot for this reason.
    SnapshotRefused(String),
    /// The state machine, the event loop or the cluster is stuck, or far behind. A call also
    /// fails with it if it has waited in vain at a node that is ready, but overloaded.
    /// [`Status::alarms`] and [`Status::is_expired`] may say more.
    Backlog,
    /// It hears no peer, because it listens at a loopback address and they are on other machines.
    /// Give [`listen`](crate::server::Builder::listen) an address that they reach.
    Loopback(Loopback),
    /// It had stopped because its state differed from that of a majority. It serves calls again
    /// once a comparison agrees.
    Comparison,
    /// The voters' states differ, and none has a majority. So the node refuses commands and reads,
    /// also after a restart. An operator's calls, such as `backup`, still work.
    StatesDiffer,
}

/// The ids separated by commas, or "none".
fn list(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    if names.is_empty() {
        "none".into()
    } else {
        names.join(", ")
    }
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const CHECK: &str =
            "check that they run, and their addresses, cluster name and certificates";
        match self {
            Waiting::Discovery { silent } if silent.is_empty() => f.write_str(
                "no peer knows a cluster yet; check that all initial members bootstrap with the \
                 same list; if every member has lost its directory, see the manual on disasters",
            ),
            Waiting::Discovery { silent } => {
                write!(
                    f,
                    "no cluster yet, and no answer from nodes {}; {CHECK}",
                    list(silent)
                )
            }
            Waiting::FirstStatesDiffer { peers } => write!(
                f,
                "no cluster is created, because nodes {} have another first state than this one; \
                 restart the initial members with the same state, or use `create_cluster` to begin \
                 with the data of one",
                list(peers)
            ),
            Waiting::Bootstrap => {
                f.write_str("the new cluster waits until all its initial members have joined")
            }
            Waiting::Admission => f.write_str(
                "it is not a member yet, and waits for a leader to add it; if that lasts, look \
                 at the status of a voter",
            ),
            Waiting::Promotion => f.write_str("it gets its vote once it has caught up"),
            Waiting::NotAdded => {
                f.write_str("it is not on the cluster's list of members yet, and waits until it is added at any \
                 member, or until `quorate DIRECTORY create` or `create_cluster` has created a first \
                 cluster")
            }
            Waiting::AdmissionBlocked => f.write_str(
                "the leader cannot add it, because voters are down or the cluster is full; \
                 restart or remove a member",
            ),
            Waiting::Removed => Stop::Removed.fmt(f),
            Waiting::Election {
                granted,
                refused,
                silent,
            } => write!(
                f,
                "no leader, since no majority votes for this node (granted: {}; refused, for \
                 a newer log or a leader that they still hear: {}; silent: {}); {CHECK}; see the log \
                 for connection errors; only if half of the voters or more have lost their data, \
                 recover the cluster from a survivor",
                list(granted),
                list(refused),
                list(silent)
            ),
            Waiting::Leader => f.write_str("no leader is known; look at the status of a voter"),
            Waiting::Quorum { silent } => {
                write!(
                    f,
                    "the leader gets no answer from nodes {}; {CHECK}",
                    list(silent)
                )
            }
            Waiting::Storage => f.write_str(
                "a write to the journal takes long, or the directory was deleted; check the disk",
            ),
            Waiting::CatchingUp => f.write_str("it is catching up with the leader"),
            Waiting::SnapshotRefused(why) => {
                write!(f, "it cannot use the leader's snapshot: {why}")
            }
            Waiting::Loopback(loopback) => loopback.fmt(f),
            Waiting::Comparison => f.write_str(
                "its state has differed from that of a majority, and it serves again once a \
                 comparison agrees; if that lasts, let it rejoin with an empty directory and an \
                 empty state",
            ),
            Waiting::StatesDiffer => f.write_str(
                "the members' states differ, and none has a majority, so commands and reads are \
                 refused; `apply` is probably not deterministic; correct that, back up the member \
                 that you trust, and restore the cluster from that backup; if snapshots hold values \
                 that are local to a member, leave them out, or use `without_comparison`",
            ),
            Waiting::Backlog => f.write_str(
                "the state machine or the cluster does not keep up; see the alarms, lower the load, \
                 and check that writing a log line does not block",
            ),
        }
    }
}
