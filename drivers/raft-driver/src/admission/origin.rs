//! The choice of how a node with empty storage gets a group.

use core::num::NonZeroU32;

use quorum::NodeId;
use raft_core::GroupId;

use crate::disk::low_half;
use crate::state::fnv1a;

/// How a node with empty storage bootstraps or joins a cluster.
#[doc(alias = "bootstrap")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Origin<'a> {
    /// A node with empty storage joins the cluster of this name that one of the seeds knows. If all
    /// of them are empty, the one with the lowest id bootstraps it, and stores the list until all
    /// of them vote. A node that is not among them is added too. Feature `admission`.
    ///
    /// With fewer than three seeds, a node first listens for a running cluster: for four election
    /// timeouts, and at least two seconds. It cannot hear one that is quiescent or switched off.
    ///
    /// Start the members with this origin too, because only then do they answer with the name.
    /// Until a node votes, restart it with the same seeds, because it asks them for its promotion.
    #[doc(alias = "initial_cluster")]
    Seeds {
        /// The name of this installation, such as a serial number. It must not be empty, and must
        /// differ from that of every other installation that a node could hear. It is not stored.
        name: &'a str,
        /// The initial members of the cluster. All nodes get the same list.
        seeds: &'a [NodeId],
    },
    /// The node bootstraps a new cluster.
    #[doc(alias = "bootstrap")]
    Found,
    /// The node waits to be added to this cluster.
    Join(GroupId),
    /// The node may only restart. If its disk is empty it has lost its storage, and must not start.
    #[doc(alias = "restart")]
    Before,
}

impl<'a> Origin<'a> {
    /// The seeds, of which the other origins have none.
    pub(crate) const fn seeds(self) -> &'a [NodeId] {
        match self {
            Origin::Seeds { seeds, .. } => seeds,
            Origin::Found | Origin::Join(_) | Origin::Before => &[],
        }
    }

    pub(crate) fn name(self) -> Option<Name> {
        let Origin::Seeds { name, .. } = self else {
            return None;
        };
        let hash = NonZeroU32::new(low_half(fnv1a(None, name.as_bytes())));
        Some(Name(hash.unwrap_or(NonZeroU32::MIN)))
    }
}

/// The hash of an installation's name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Name(NonZeroU32);

impl Name {
    pub(crate) const fn to_bytes(self) -> [u8; 4] {
        self.0.get().to_le_bytes()
    }
}
