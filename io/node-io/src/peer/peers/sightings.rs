//! Builds this node's greeting, and records the peers that it has met.
//!
//! A *sighting* is a peer's address and its latest *start number*, a random number that a node
//! draws at each start. Each greeting carries the sighting of its receiver. A receiver that does
//! not know that number has had its directory rolled back.

use quorum::NodeId;

use super::State;
use crate::peer::{Greeting, Lineage, Sighting};

impl State {
    /// This node's greeting for a peer. The peer's incarnation is known when answering a hello.
    pub(in crate::peer) fn greeting(
        &self,
        to: Option<NodeId>,
        incarnation: Option<u64>,
        application: &[u8],
    ) -> Greeting {
        let remembers = to.and_then(|to| self.history.sighting(to, incarnation));
        Greeting {
            identity: self.identity.clone(),
            start: self.start,
            process: self.process,
            address: self.announce.clone(),
            to,
            remembers: remembers.cloned(),
            application: application.to_vec(),
            release: Some(crate::RELEASE),
            is_learner: self.succession.is_learner,
            backup: self.backup(),
            federation: self.federation(),
            lineage: self
                .succession
                .lineage
                .as_ref()
                .and_then(Lineage::announced),
        }
    }

    /// Records a peer that has passed all checks, if it is in this node's cluster.
    ///
    /// `start` is the peer's start number on an acceptor, and `None` on a dialer. The number may
    /// replace this node's sighting only once the peer has checked the old sighting, or a rollback
    /// would go unnoticed. An acceptor knows that the peer has, because a dialer makes the check
    /// before it sends anything after the hello.
    pub(in crate::peer) fn record_peer(&mut self, peer: &Greeting, start: Option<u64>) {
        if peer.identity.cluster.is_none() || peer.identity.cluster != self.identity.cluster {
            return;
        }

        self.settle();
        self.share_lineage(peer, start.is_some());

        // A dialer notes which of its own starts this member has seen. That number is kept however
        // many starts follow, so that a member that was away for long reports no false rollback.
        if start.is_none()
            && self.members.contains(&peer.node())
            && let Some(own) = self.start
            && self.history.start_seen_by.insert(peer.node(), own) != Some(own)
        {
            self.history
                .start_seen_by
                .retain(|node, _| self.members.contains(node));
            self.note_change();
        }

        if let Some(start) = start {
            let mut sighting = Sighting::new(peer.identity.incarnation, start);
            sighting.address.clone_from(&peer.address);
            let is_member = |node| self.members.contains(&node);
            if self
                .history
                .record_sighting(peer.node(), sighting, is_member)
            {
                self.note_change();
            }
        }
    }

    /// Records that the announced address is this node's own, so that a foreign cluster's memory of
    /// that address no longer stops the node.
    pub(super) fn settle(&mut self) {
        if self.history.settled.as_ref() != Some(&self.announce) {
            self.history.settled = Some(self.announce.clone());
            self.note_change();
        }
    }
}
