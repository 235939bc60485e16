//! The metadata that a node stores besides its records: its identity, the roster, and the journal
//! positions by which peers detect that it has lost data.
//!
//! [`Meta`] is stored in the journal, and is recovered from there at a start. The [crate
//! documentation](crate#terms) defines record, roster and floor. Directories of release 2 are
//! migrated.

use replication_core::MemberSet;
use serde::{Deserialize, Serialize};

use crate::roster::{Id, NODES_MAX, Roster};
use crate::slots::Floor;

/// The number of low bits of a position that count batches. The high bits count runs of the
/// process.
const RUN_SHIFT: u32 = 36;
/// How many earlier runs are remembered.
const RUNS_MAX: usize = 256;

/// A node's identity and replication progress.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Meta {
    /// The id that the operator gave the node.
    pub id: Id,
    /// The id of the mesh: the incarnation of the node that founded it. A mesh from release 2
    /// takes the incarnation of its lowest member, once all members are connected.
    pub cluster: Option<u64>,
    /// Whether the directory was made from a backup, whose mesh may still be running.
    pub is_restored: bool,
    /// All nodes that this node knows of, including removed ones.
    pub roster: Roster,
    /// The members that this node has caught up with: it has received all keys that it would own in
    /// a mesh of exactly these members. Empty until it has first caught up with all members.
    pub settled: MemberSet,
    /// The lower bound for the sequence numbers of this node's new changes.
    pub floor: Floor,
    /// The latest positions of its own journal and those of its peers.
    pub positions: Positions,
}

impl Meta {
    /// The metadata of a node that has dropped no record and announced no position yet.
    pub fn new(id: Id, roster: Roster, settled: MemberSet) -> Self {
        Self {
            id,
            cluster: None,
            is_restored: false,
            roster,
            settled,
            floor: Floor::default(),
            positions: Positions::default(),
        }
    }

    /// Whether the node belongs to no mesh yet: it has founded none, and none has accepted it.
    pub fn is_joining(&self) -> bool {
        self.settled.is_empty() && self.roster.is_alone()
    }

    /// The node's incarnation: a random id that distinguishes its data directory from all others.
    /// It does not change at a restart.
    pub fn incarnation(&self) -> u64 {
        self.roster.0[&self.id].incarnation
    }
}

/// The latest known journal position of each node.
///
/// Each batch that holds a node's own change has a *position*, which its peers remember. If a peer
/// knows a position that the node does not have, the node has lost acknowledged data.
///
/// Each run of the process starts a new range of positions, so that new batches cannot hide lost
/// ones.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Positions {
    /// The latest position of each node, including this one, indexed by [`Id::member`].
    pub latest: [u64; NODES_MAX],
    /// The last position of each earlier run of this node.
    ends: Vec<u64>,
}

impl Positions {
    /// Records a node's position, and returns whether it is later than the known one.
    pub fn observe(&mut self, node: Id, position: u64) -> bool {
        let latest = &mut self.latest[node.member().index()];
        let is_later = position > *latest;
        *latest = position.max(*latest);
        is_later
    }

    /// Records where the previous run of `me` ended, and moves its position to the start of the
    /// next run. The caller must store these positions in the batch that takes the first new one.
    pub fn begin_run(&mut self, me: Id) {
        let latest = &mut self.latest[me.member().index()];
        self.ends.push(*latest);
        self.ends.drain(..self.ends.len().saturating_sub(RUNS_MAX));
        *latest = ((*latest >> RUN_SHIFT) + 1) << RUN_SHIFT;
    }

    /// Increments the position of `me`, and returns it for the next batch.
    pub fn advance(&mut self, me: Id) -> u64 {
        let latest = &mut self.latest[me.member().index()];
        *latest += 1;
        *latest
    }

    /// Whether `me` has lost the batch at a position that a peer remembers.
    pub fn is_lost(&self, me: Id, position: u64) -> bool {
        // A position of an earlier run is lost if that run, as this node remembers it, ended before
        // the position.
        let ends_before = |end: &u64| end >> RUN_SHIFT == position >> RUN_SHIFT && *end < position;
        position > self.latest[me.member().index()] || self.ends.iter().any(ends_before)
    }
}
