//! Succession for clusters that serve together, such as the shards of one store.
//!
//! Such clusters form a *federation*, which has an id of its own. A recovery replaces one cluster,
//! and stays in the federation. A restore replaces all of them, also those that were added or
//! recovered after the backup, and whose ids it cannot know. So it names the federation.
//!
//! A lineage has these further lines for that:
//!
//! ```text
//! within FEDERATION | from FEDERATION | neighbour CLUSTER ADDRESS...
//! ```

use super::Lineage;
use crate::ClusterId;
use crate::peer::greeting::is_plain;
use crate::peer::{Answer, Greeting, Inquiry, Objection};

/// The room that a handshake has for the lines of neighbours.
const NEIGHBOUR_BYTES_MAX: usize = 2 << 10;

/// What a lineage knows of federations.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Federation {
    /// The federation in which a recovered cluster stays.
    pub(super) own: Option<ClusterId>,
    /// The federation whose backup was restored.
    pub(super) origin: Option<ClusterId>,
    /// The members of that federation's other clusters, while they may have to be asked.
    pub(super) neighbours: Vec<(ClusterId, String)>,
}

impl Federation {
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        let own = self.own.map(|id| format!("within {id}"));
        let origin = self.origin.map(|id| format!("from {id}"));
        own.into_iter()
            .chain(origin)
            .chain(self.neighbours.iter().map(neighbour_line))
    }

    /// Drops the neighbours that do not fit into a handshake.
    pub(super) fn shorten(&mut self) {
        let mut bytes = 0;
        self.neighbours.retain(|neighbour| {
            bytes += neighbour_line(neighbour).len() + 1;
            bytes <= NEIGHBOUR_BYTES_MAX
        });
    }
}

fn neighbour_line((cluster, address): &(ClusterId, String)) -> String {
    format!("neighbour {cluster} {address}")
}

impl Lineage {
    /// Tells the proposal of a recovery that its cluster stays in this
    /// [federation](crate::peer#federations).
    pub const fn stay_in_federation(&mut self, federation: ClusterId) {
        self.federation.own = Some(federation);
    }

    /// Tells the proposal of a restore that the backup is part of one of a whole
    /// [federation](crate::peer#federations). A successor then replaces all clusters of it, and is
    /// refused while one answers. `neighbours` has the other clusters with their members'
    /// addresses.
    pub fn restore_federation(
        &mut self,
        federation: ClusterId,
        neighbours: impl IntoIterator<Item = (ClusterId, String)>,
    ) {
        let plain = neighbours
            .into_iter()
            .filter(|(_, address)| is_plain(address));
        self.federation.origin = Some(federation);
        self.federation.neighbours = plain.collect();
    }

    pub(in crate::peer) const fn own_federation(&self) -> Option<ClusterId> {
        self.federation.own
    }

    /// Whether this cluster was restored from a backup of `federation`.
    pub(in crate::peer) fn replaces_federation(&self, federation: Option<ClusterId>) -> bool {
        federation.is_some() && federation == self.federation.origin
    }

    /// Whether the peer is in a cluster or a federation that this cluster's data comes from.
    pub(in crate::peer) fn replaces_peer(&self, peer: &Greeting) -> bool {
        let is_replaced = |cluster| self.replaces(cluster);
        peer.identity.cluster.is_some_and(is_replaced) || self.replaces_federation(peer.federation)
    }

    /// Fails if another cluster of the old federation answers. Any other listener at its addresses
    /// may be a cluster that is restored already.
    pub(super) fn ask_neighbours(&self, inquiry: &mut dyn Inquiry) -> Result<(), Objection> {
        let (clusters, addresses): (Vec<_>, Vec<_>) =
            self.federation.neighbours.iter().cloned().unzip();
        if addresses.is_empty() {
            return Ok(());
        }
        for (address, answer) in inquiry.ask(&addresses) {
            let (cluster, node, federation) = match answer {
                Answer::Node(peer) => (peer.identity.cluster, Some(peer.node()), peer.federation),
                Answer::Earlier(cluster) => (Some(cluster), None, None),
                Answer::Locked | Answer::Silent => continue,
            };
            if let Some(cluster) = cluster
                && (clusters.contains(&cluster) || self.replaces_federation(federation))
            {
                return Err(Objection::Running {
                    cluster,
                    node,
                    address,
                });
            }
        }
        Ok(())
    }
}
