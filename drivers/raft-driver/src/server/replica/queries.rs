//! Questions about the members and the log that many parts of a node ask the consensus protocol.

use quorum::NodeId;
use raft_core::{Entry, LogIndex, MemberProgress, Seat, Standing};

use crate::server::Consensus;

impl Consensus {
    /// This node's id.
    pub(crate) fn node(&self) -> NodeId {
        self.identity().node
    }

    /// The ids of all members of the current configuration.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.members().map(|member| member.identity.node)
    }

    /// The ids of all members but this node.
    pub(crate) fn others(&self) -> impl Iterator<Item = NodeId> {
        self.nodes().filter(|node| *node != self.node())
    }

    /// The voters, of the incoming configuration if a change is in progress.
    pub(crate) fn voters(&self) -> impl Iterator<Item = NodeId> {
        let voters = self
            .members()
            .filter(|member| member.standing.is_in_incoming());
        voters.map(|member| member.identity.node)
    }

    /// At the leader: the other members, with their replication progress.
    pub(crate) fn followers(&self) -> impl Iterator<Item = (NodeId, MemberProgress)> {
        self.others()
            .filter_map(|node| Some((node, self.progress(node)?)))
    }

    pub(crate) fn member(&self, node: NodeId) -> Option<Seat> {
        self.members().find(|member| member.identity.node == node)
    }

    /// Whether a member is a voter that is neither incoming nor outgoing. During a change of the
    /// voters, only such a member counts in both majorities.
    pub(crate) fn is_full_voter(&self, node: NodeId) -> bool {
        self.member(node)
            .is_some_and(|member| member.standing == Standing::Voter)
    }

    /// The entries after `after` and up to `last`, as far as they are in memory.
    pub(crate) fn entries(
        &self,
        after: LogIndex,
        last: LogIndex,
    ) -> impl Iterator<Item = Entry<'_>> {
        (after.value()..last.value())
            .filter_map(|previous| self.entry(LogIndex::new(previous).next()))
    }
}
