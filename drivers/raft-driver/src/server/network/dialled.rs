//! Decides which nodes the transport treats as members.
//!
//! `Network` passes this list to the transport, which dials the members. It also forgets the
//! addresses of all other nodes, but only if this node is in the list. So this node is left out
//! until its configuration can be trusted to name every member.

use clocks::{Duration, Instant};
use node_io::sorted::{SortedMap, SortedSet};
use quorum::NodeId;

use crate::server::Consensus;

/// A removed member counts for this long, because the leader removes the old incarnation of a node
/// with an empty directory just before it adds the new one.
const GRACE_TIME: Duration = Duration::from_secs(10);

/// The current and the recently removed members.
pub(super) struct Dialled {
    /// This node's id.
    id: NodeId,
    /// The nodes in the settings. They count as members while the configuration may lack some.
    seeds: Vec<NodeId>,
    /// Until when each node counts as a member.
    members: SortedMap<NodeId, Instant>,
}

impl Dialled {
    pub(super) const fn new(id: NodeId, seeds: Vec<NodeId>) -> Self {
        let members = SortedMap::new();
        Dialled { id, seeds, members }
    }

    /// Returns the members. This node is among them only if the list is complete.
    pub(super) fn update(&mut self, now: Instant, raft: Option<&Consensus>) -> SortedSet<NodeId> {
        // Renew the members of the configuration and the leader, and let all others expire.
        let leader = raft.and_then(Consensus::leader);
        let named = raft.into_iter().flat_map(Consensus::nodes).chain(leader);
        let until = now.saturating_add(GRACE_TIME);
        self.members.extend(named.map(|node| (node, until)));
        self.members.retain(|_, until| now < *until);
        let mut members: SortedSet<NodeId> = self.members.keys().copied().collect();

        // A configuration without this incarnation may be an old one that it is catching up on.
        let is_in_configuration = raft.is_some_and(Consensus::is_seated);
        let voters = raft.map_or(0, |raft| raft.voters().count());
        // Initial members become voters all at once, so until then some may be missing.
        let is_bootstrapping = voters < 2 && self.seeds.contains(&self.id) && self.seeds.len() > 1;
        if !is_in_configuration || is_bootstrapping {
            members.extend(self.seeds.iter().copied());
        }

        // Leave this node out while the list may be incomplete: see the module doc.
        let is_committed = raft.is_some_and(|raft| raft.configuration_index() <= raft.commit());
        if !is_in_configuration || is_bootstrapping || !is_committed || leader.is_none() {
            members.remove(&self.id);
        }
        members
    }
}
