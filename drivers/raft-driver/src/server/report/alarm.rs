//! Alarms: conditions of a node that need an operator.
//!
//! The replica recomputes them in its periodic health check (`replica/health.rs`). They appear in
//! the log, in the node's status, and in the metric `raft_alarm`.

use std::fmt;

use quorum::NodeId;

use crate::server::NetworkAlarm;

/// A condition that needs an operator. A node logs it when it begins, and shows it in
/// [`Status::alarms`](crate::server::Status::alarms) while it lasts. Its text says what to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Alarm {
    /// The state machine has been busy for several seconds without finishing a command.
    /// The node is not ready, and a leader transfers leadership to a voter that is further ahead.
    ApplyStalled,
    /// The state exceeds [`state_bytes_max`](crate::server::Settings::state_bytes_max), so this
    /// node refuses commands that do not free space.
    StateTooLarge,
    /// The latest [comparison](crate::server::Status::verification) has found different states. It
    /// ends with the next comparison that finds none.
    StatesDiffer,
    /// At the leader: the next entry for this member is too long for its log window, the buffer
    /// that holds its newest entries in memory. If the entry is committed, the member gets a
    /// snapshot instead.
    WindowTooSmall(NodeId),
    /// At this new member and at its leader: the member was started with another state than the one
    /// on which the cluster's log builds, and gets no snapshot. It waits, and applies nothing.
    FirstStateDiffers(NodeId),
    /// Peers cannot connect, now or after a restart, because of this node's address or
    /// certificates.
    ///
    /// The alarm about a loopback address lasts until a peer connects, or until a restart. With an
    /// expired certificate, open connections go on working, and new ones fail.
    Network(NetworkAlarm),
    /// The last snapshot could not be written, so the log grows. It ends with the next snapshot.
    SnapshotNotSaved,
    /// The program cannot read the last snapshot that it has written, or would read a value of it
    /// back changed, such as `Some(None)`. That snapshot was discarded, so the log grows. It ends
    /// with the next snapshot that is read back as it was.
    SnapshotUnreadable,
    /// The cluster has a leader whom a majority answers, and has committed nothing for several
    /// seconds although entries wait.
    ///
    /// With the default timeouts, this alarm and `BootstrapStalled` are raised after 8 s.
    CommitStalled,
    /// A majority of the initial members has run for several seconds, and the cluster has not
    /// formed.
    BootstrapStalled,
    /// This node was started with a `bootstrap` list of itself alone, and its cluster has other
    /// members. After the loss of its disk it could create a second cluster.
    ListedAlone,
}

impl Alarm {
    /// The labels of the metric `raft_alarm`.
    pub(crate) const NAMES: [&str; 10] = [
        "apply_stalled",
        "state_too_large",
        "states_differ",
        "window_too_small",
        "first_state_differs",
        "snapshot_not_saved",
        "snapshot_unreadable",
        "commit_stalled",
        "bootstrap_stalled",
        "listed_alone",
    ];

    /// This alarm's label in the metric.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Alarm::ApplyStalled => Self::NAMES[0],
            Alarm::StateTooLarge => Self::NAMES[1],
            Alarm::StatesDiffer => Self::NAMES[2],
            Alarm::WindowTooSmall(_) => Self::NAMES[3],
            Alarm::FirstStateDiffers(_) => Self::NAMES[4],
            Alarm::Network(alarm) => alarm.name(),
            Alarm::SnapshotNotSaved => Self::NAMES[5],
            Alarm::SnapshotUnreadable => Self::NAMES[6],
            Alarm::CommitStalled => Self::NAMES[7],
            Alarm::BootstrapStalled => Self::NAMES[8],
            Alarm::ListedAlone => Self::NAMES[9],
        }
    }

    pub(crate) const fn network(&self) -> Option<NetworkAlarm> {
        if let Alarm::Network(alarm) = self {
            Some(*alarm)
        } else {
            None
        }
    }

    /// Whether the alarm may end without a new snapshot or a restart. A replica on a host stays
    /// awake to notice that.
    pub(crate) const fn may_pass(&self) -> bool {
        match self {
            Alarm::ApplyStalled
            | Alarm::StateTooLarge
            | Alarm::StatesDiffer
            | Alarm::WindowTooSmall(_)
            | Alarm::FirstStateDiffers(_)
            | Alarm::Network(_)
            | Alarm::CommitStalled
            | Alarm::BootstrapStalled => true,
            Alarm::SnapshotNotSaved | Alarm::SnapshotUnreadable | Alarm::ListedAlone => false,
        }
    }
}

impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Alarm::ApplyStalled => f.write_str(
                "the state machine hangs or is very slow, in `apply`, `sync`, `freeze` or a read; \
                 check its storage, or restart the node",
            ),
            Alarm::StateTooLarge => f.write_str(
                "the state exceeds `state_bytes_max`, so only commands that free space are \
                 accepted; delete data, or raise the limit",
            ),
            Alarm::StatesDiffer => f.write_str(
                "the members' states have different digests, and different values may still be \
                 served; see `Status::verification`, and look for a renamed field of the state, or \
                 an `apply` that is not deterministic or has changed without asking \
                 `Context::version` (a `Vec` in the order of a `HashMap` is enough); remove the \
                 cause, then call `snapshot` at a good majority and replace the others, or \
                 restore a backup",
            ),
            Alarm::WindowTooSmall(node) => write!(
                f,
                "the log has an entry that is too long for node {node}; restart that node with \
                 the `window_bytes` and `command_bytes_max` that it had"
            ),
            Alarm::FirstStateDiffers(node) => write!(
                f,
                "node {node} has another first state than the cluster, and gets no snapshot; start \
                 it with an empty directory and the cluster's first state, or if the cluster has \
                 formed, call `snapshot` at the leader"
            ),
            Alarm::Network(alarm) => alarm.fmt(f),
            Alarm::SnapshotNotSaved => f.write_str(
                "the last snapshot could not be written, so the log grows; remove the cause that \
                 the node's log names, such as a full disk, and call `snapshot`",
            ),
            Alarm::SnapshotUnreadable => f.write_str(
                "the program cannot read back a value that it writes into its snapshots, so the \
                 log grows; the node's log has the error, so remove that value or change its \
                 type, and call `snapshot`",
            ),
            Alarm::CommitStalled => f.write_str(
                "nothing is committed, although a majority answers the leader; look at the status \
                 and the disk of each member that lags, and if its `window_bytes` was lowered, \
                 restart it with the former value",
            ),
            Alarm::BootstrapStalled => f.write_str(
                "the cluster does not form, although most initial members run; it needs all of \
                 them, with the same list and the same first state, so look at the status of each",
            ),
            Alarm::ListedAlone => f.write_str(
                "this node runs with a `bootstrap` list of itself alone, and would create a second \
                 cluster after the loss of its disk; restart it with `start`",
            ),
        }
    }
}
