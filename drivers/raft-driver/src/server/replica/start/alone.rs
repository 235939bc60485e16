//! Lets a cluster's only member serve at once after a restart.
//!
//! A restarted voter of Raft waits for an election timeout. That pause has two uses:
//!
//! - A leader's lease may rely on it. The only member can have had no other leader than one that
//!   has removed itself, and such a leader [takes no lease](crate::server::replica::reads).
//! - Other nodes can say that this one's cluster was replaced, or that its disk was rolled back,
//!   before it acknowledges a write. A disk from before the cluster grew does not know those nodes.
//!   So only a node whose `bootstrap` list has itself alone skips the pause, because it refuses to
//!   add others. It keeps the pause while it has old addresses to probe.

use super::open::{Parts, StartMode};
use crate::server::replica::Replica;

impl Parts {
    /// Whether the node is started with a `bootstrap` list of itself alone.
    pub(crate) fn is_listed_alone(&self) -> bool {
        matches!(self.mode, StartMode::Seeds) && self.listed.keys().eq([&self.id])
    }
}

impl Replica {
    /// Campaigns at once if this node is the only member. Call it before the first turn of a node
    /// that [is listed alone](Parts::is_listed_alone).
    pub(crate) fn resume_alone(&mut self) {
        if let Some(raft) = self.machine.raft_mut() {
            raft.resume_alone(self.env.now);
        }
    }
}
