//! The leader's request for compacted entries. The driver (the code that does a node's I/O) reads
//! them from its storage and *lends* them: it passes them to the leader, which sends them on
//! without keeping them.

use quorum::NodeId;

use crate::types::{Identity, LogIndex, Term};

/// A request for compacted entries that a member needs, see
/// [`Raft::poll_fetch`](crate::Raft::poll_fetch).
///
/// Answer at any later time with [`lend`](crate::Raft::lend) or [`decline`](crate::Raft::decline),
/// or send a snapshot with [`lend_chunk`](crate::Raft::lend_chunk). Equal values are the same
/// request.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "answer it with lend or decline; it is asked again with the next heartbeat"]
pub struct Fetch {
    pub(crate) to: Identity,
    pub(crate) term: Term,
    pub(crate) after: LogIndex,
    pub(crate) last: LogIndex,
    pub(crate) bytes_max: u32,
}

impl Fetch {
    /// The member that lags behind.
    pub const fn to(&self) -> NodeId {
        self.to.node
    }

    /// The index before the first entry that the member needs.
    pub const fn after(&self) -> LogIndex {
        self.after
    }

    /// The last compacted index. Later entries need not be supplied.
    pub const fn last(&self) -> LogIndex {
        self.last
    }

    /// The size limit for the encoded entries. A single entry may exceed the limit, as long as that
    /// entry fits in a frame and in the member's in-memory log.
    pub const fn bytes_max(&self) -> u32 {
        self.bytes_max
    }
}
