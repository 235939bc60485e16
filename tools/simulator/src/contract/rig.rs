//! The interface between the tester and a driver under test.

use core::fmt;

use clocks::Instant;
use quorum::NodeId;
use raft_core::error::RestoreError;
use raft_core::{GroupId, Identity};

use super::application::Application;
use super::fault_model::Medium;

/// The maximum number of members in the test cluster.
pub const MEMBERS_MAX: usize = 5;
/// The maximum frame size.
pub const FRAME_BYTES_MAX: usize = 256;
/// Bytes of each log window.
pub const WINDOW_BYTES: usize = 16 * 1024;

/// The driver under test: one node, as your application runs it, on its storage.
///
/// After each of [`begin`](Rig::begin), [`restart`](Rig::restart) and [`handle`](Rig::handle), the
/// driver must persist, send and apply as usual. If power fails meanwhile ([`Medium::is_powered`]),
/// it must send nothing more, and the next call is `restart`. Configure the node with an election
/// timeout of 100 to 200 ms, a heartbeat of 20 ms, frames of [`FRAME_BYTES_MAX`] and a window of
/// [`WINDOW_BYTES`].
#[doc(alias = "Harness")]
pub trait Rig {
    /// Creates and starts a new node on empty storage. It either bootstraps a cluster or waits to
    /// be added to one.
    ///
    /// # Errors
    ///
    /// [`Refusal`], if power or storage failed.
    fn begin(&mut self, begin: Begin, now: Instant) -> Result<(), Refusal>;

    /// Restarts the node from its storage. All in-memory state is lost.
    ///
    /// # Errors
    ///
    /// [`Refusal`]: why it does not start.
    fn restart(&mut self, seed: u64, now: Instant) -> Result<(), Refusal>;

    /// Stops the node cleanly, as its operator would. The examiner does so before it damages the
    /// storage, because after a crash a driver may take a damaged last record for a torn one.
    fn stop(&mut self) {}

    /// Handles an input. A node that is down ignores it.
    fn handle(&mut self, input: Input<'_>, now: Instant);

    /// Takes the oldest frame that the node has sent.
    fn take_sent(&mut self) -> Option<(NodeId, Vec<u8>)>;

    /// Whether the node is running. A driver may stop after a storage failure, and is then
    /// restarted.
    fn is_up(&self) -> bool;

    /// The node's cluster and incarnation, or `None` before [`begin`](Rig::begin).
    fn identity(&self) -> Option<(GroupId, Identity)>;

    /// When the node next needs an [`Input::Time`].
    fn deadline(&self) -> Option<Instant>;

    /// The current state of the state machine.
    fn application(&self) -> Application;

    /// The node's storage.
    fn medium(&mut self) -> &mut dyn Medium;
}

/// The parameters of a new node.
#[derive(Clone, Copy, Debug)]
pub struct Begin {
    /// The node's id.
    pub node: NodeId,
    /// The cluster to join, or `None` for the bootstrap node.
    pub group: Option<GroupId>,
    /// A seed that differs at every start.
    pub seed: u64,
}

/// An input for the node under test.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// A frame arrived.
    Frame(NodeId, &'a [u8]),
    /// Time has passed.
    Time,
    /// The application proposes a command. A non-leader ignores it.
    Propose(&'a [u8]),
    /// The operator adds these nodes as voters. A non-leader ignores it.
    Admit(&'a [Identity]),
    /// The application compacts the log up to what is applied.
    Compact,
}

/// Why a node refuses to start from its storage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The storage is empty.
    Empty,
    /// A record is damaged, foreign or out of order.
    Damaged(String),
    /// The snapshot that a record refers to is missing or corrupt.
    Snapshot(String),
    /// The storage cannot be read or written at the moment.
    Unusable(String),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Empty => f.write_str("the storage is empty"),
            Refusal::Damaged(what) => write!(f, "damaged: {what}"),
            Refusal::Snapshot(what) => write!(f, "no snapshot: {what}"),
            Refusal::Unusable(what) => write!(f, "unusable: {what}"),
        }
    }
}

impl core::error::Error for Refusal {}

impl From<RestoreError> for Refusal {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::NoBeginning => Refusal::Empty,
            _ => Refusal::Damaged(error.to_string()),
        }
    }
}
