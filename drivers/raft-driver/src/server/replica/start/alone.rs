//! Lets a cluster's only member serve at once after a restart.
//!
//! A restarted voter of Raft waits for an election timeout. That pause has two uses:
//!
//! - A leader's lease may rely on it. The only member can have had no other leader than one that
//!   has removed itself, and such a leader [takes no lease](crate::server::replica::reads).
//! - The nodes that this one dials can say that its cluster was replaced, or that its disk was
//!   rolled back, before it acknowledges a write. So a node that dials any other keeps the pause:
//!   one with a learner, with other initial members, or with old addresses to probe.

use crate::server::replica::Replica;

impl Replica {
    /// Campaigns at once if this node is alone. Call it before the first turn, unless the network
    /// has addresses to probe.
    pub(crate) fn resume_alone(&mut self) {
        let listed = &self.origin.addresses;
        let dials_initial_members = listed.len() > 1 && listed.contains_key(&self.env.shared.id);
        if !dials_initial_members && let Some(raft) = self.machine.raft_mut() {
            raft.resume_alone(self.env.now);
        }
    }
}
