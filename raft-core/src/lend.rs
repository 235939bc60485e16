//! Older entries, lent by a driver that keeps them: what is asked for.

use quorum::NodeId;

use crate::types::{Identity, LogIndex, Term};

/// A member needs entries that are no longer in the window, see
/// [`Raft::poll_fetch`](crate::Raft::poll_fetch). Answer with [`lend`](crate::Raft::lend) or
/// [`decline`](crate::Raft::decline) at any later time, or send a snapshot with
/// [`lend_chunk`](crate::Raft::lend_chunk).
///
/// Two that are equal ask for the same.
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

    /// The entry before the first that it needs; zero if it needs the first of all.
    pub const fn after(&self) -> LogIndex {
        self.after
    }

    /// The last entry that is not in the window: more need not be lent.
    pub const fn last(&self) -> LogIndex {
        self.last
    }

    /// How many bytes of encoded entries may be lent at once. One entry alone may have more, as
    /// long as it fits a frame and the member can hold it.
    pub const fn bytes_max(&self) -> u32 {
        self.bytes_max
    }
}
