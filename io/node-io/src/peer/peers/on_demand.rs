//! Members to which a node keeps no idle connection, as one read replica to another.

use quorum::NodeId;

use super::{Peers, State};

impl Peers {
    /// Names the [members](Self::set_members) that are dialled only when there is a frame for them,
    /// so that they cost no pings. Their own connections are accepted like those of any member.
    pub fn set_on_demand(&self, members: impl IntoIterator<Item = NodeId>) {
        let members = members.into_iter().collect();
        let mut state = self.state();
        state.on_demand = members;
        state.members_version += 1;
    }
}

impl State {
    /// Whether a node is dialled even while there are no frames for it.
    pub(in crate::peer) fn is_kept_connected(&self, node: NodeId) -> bool {
        self.members.contains(&node) && !self.on_demand.contains(&node)
    }
}
