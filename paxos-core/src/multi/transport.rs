//! What a transport with queues can tell a Multi-Paxos node, to spare it retransmissions and
//! elections.

use clocks::Canonical;
use quorum::{Member, System};

use super::WindowMemory;
use super::node::Multi;
use super::peer::Contact;

/// # Hints from the transport
impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// Reports that the transport still has frames queued for this member, so that the next
    /// heartbeat does not retransmit its unacknowledged values.
    pub fn handle_backlog(&mut self, to: Member) {
        if let Some(peer) = self.peer(to).filter(|peer| peer.has_replied()) {
            peer.contact = Contact::Backlog;
        }
    }

    /// Reports progress of a long transfer between this node and `peer`, which may delay that
    /// peer's heartbeat replies.
    ///
    /// For the current election round, this stands in for a reply: a leader counts `peer` as its
    /// follower, and a follower of `peer` considers it a working leader. It does not count towards
    /// leases or reads.
    pub fn handle_contact(&mut self, peer: Member) {
        if self.others.contains(peer) {
            self.elector.handle_contact(self.config.me, peer);
        }
    }
}
