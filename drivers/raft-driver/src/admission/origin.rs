//! The choice of how a node with empty storage gets a group.

use quorum::NodeId;
use raft_core::GroupId;

/// How a node with empty storage bootstraps or joins a cluster.
#[doc(alias = "bootstrap")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Origin<'a> {
    /// The initial members of the cluster; all nodes get the same list. A node with empty storage
    /// joins the cluster that one of them knows. If all of them are empty, the one with the lowest
    /// id bootstraps it, and stores the list until all of them vote. A node that is not among them
    /// is added too. Feature `admission`.
    ///
    /// Until a node votes, restart it with the same seeds, because it asks them for its promotion.
    #[doc(alias = "initial_cluster")]
    Seeds(&'a [NodeId]),
    /// The node bootstraps a new cluster.
    #[doc(alias = "bootstrap")]
    Found,
    /// The node waits to be added to this cluster.
    Join(GroupId),
    /// The node may only restart. If its disk is empty it has lost its storage, and must not start.
    #[doc(alias = "restart")]
    Before,
}
