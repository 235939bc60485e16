//! Keeps a node whose directory was wiped from creating a second cluster.
//!
//! The initial member with the lowest id creates the cluster once all other initial members have
//! reported empty storage, and at once if it is the only one. Members that joined later are not
//! asked. But they keep dialling it, and their handshake says that they have met it. So the node
//! listens for such a handshake before it creates a cluster. A dial for another id counts too,
//! because the node may have kept its id in its directory.
//!
//! The transport's handlers call [`note_hello`], and `Network` calls [`Bootstrap::check`] in each
//! turn.

use std::io::{ErrorKind, Result};
use std::sync::{Arc, OnceLock};

use node_io::ClusterId;
use node_io::peer::Greeting;
use node_io::sorted::SortedSet;
use quorum::NodeId;
use raft_core::GroupId;

use crate::message::DriverMessage;
use crate::server::Stop;

/// The first peer whose handshake says that it has met this node's id at this address, and that
/// peer's cluster. The transport's handler sets it.
pub(super) type RunningCluster = Arc<OnceLock<(NodeId, ClusterId)>>;

/// Sets `running_cluster` if a peer's handshake remembers this node's id at its address `announce`.
/// A node with empty storage must then not create a second cluster.
///
/// An outdated member of a cluster counts with any address. It is refused, so its frames cannot
/// show that it knows this node.
pub(super) fn note_hello(running_cluster: &RunningCluster, announce: &str, peer: &Greeting) {
    let remembered = peer.remembers.as_ref().map(|seen| seen.address.as_str());
    if let Some(cluster) = peer.identity.cluster
        && (remembered == Some(announce) || peer.is_outdated())
    {
        running_cluster.get_or_init(|| (peer.node(), cluster));
    }
}

/// The checks of a node with empty storage that would create the cluster.
pub(super) struct Bootstrap {
    /// The other initial members that have not reported empty storage.
    undecided: SortedSet<NodeId>,
}

impl Bootstrap {
    /// Returns `None` if it is not up to this node to create the cluster.
    pub(super) fn new(id: NodeId, seeds: &[NodeId]) -> Option<Self> {
        let undecided = seeds.iter().copied().filter(|seed| *seed != id).collect();
        (seeds.iter().min() == Some(&id)).then_some(Bootstrap { undecided })
    }

    /// Notes which initial members report empty storage.
    pub(super) fn handle_frame(&mut self, from: NodeId, frame: &[u8]) {
        if let Some(DriverMessage::BlankToo { .. }) = DriverMessage::read(frame) {
            self.undecided.remove(&from);
        }
    }

    /// Fails if a running cluster remembers this node, and all other initial members have reported
    /// empty storage, so that the node would now create a second cluster.
    pub(super) fn check(&self, known_to: Option<(NodeId, GroupId)>) -> Result<()> {
        match known_to {
            Some((peer, cluster)) if self.undecided.is_empty() => {
                Err(Stop::Wiped { peer, cluster }.into_error(ErrorKind::Other))
            }
            Some(_) | None => Ok(()),
        }
    }
}
