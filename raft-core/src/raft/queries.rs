//! What an application asks about its node.
//!
//! A `Seat` is a member of a configuration. A *quiet* node is quiescent: its idle group has stopped
//! heartbeats.

use core::hash::Hash;

use quorum::NodeId;

use super::Raft;
use crate::configuration::Seat;
use crate::error::Fault;
use crate::types::{EntryId, GroupId, Identity, LogIndex, Role, Term};

/// A summary of a node's state, see [`Raft::status`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Status {
    /// The node's role.
    pub role: Role,
    /// The latest term that it has seen.
    pub term: Term,
    /// The leader of that term, if known.
    pub leader: Option<NodeId>,
    /// The commit index.
    pub commit: LogIndex,
    /// Whether it is quiescent: it has no timer, and does not watch the leader.
    #[doc(alias = "is_quiescent")]
    pub is_quiet: bool,
}

/// A follower in term zero, with no leader.
impl Default for Status {
    fn default() -> Self {
        Status {
            role: Role::Follower,
            term: Term::ZERO,
            leader: None,
            commit: LogIndex::ZERO,
            is_quiet: false,
        }
    }
}

/// # Queries
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// A summary of role, term, leader, commit index and quiescence.
    pub fn status(&self) -> Status {
        Status {
            role: self.role(),
            term: self.term(),
            leader: self.leader(),
            commit: self.commit(),
            is_quiet: self.is_quiet(),
        }
    }

    /// Whether this node leads.
    pub fn is_leader(&self) -> bool {
        self.view().is_leader()
    }

    /// The leader of this term, if known.
    pub fn leader(&self) -> Option<NodeId> {
        self.node.leader
    }

    /// This node's current role.
    pub fn role(&self) -> Role {
        self.view().role_name()
    }

    /// The latest term seen.
    pub fn term(&self) -> Term {
        self.view().term()
    }

    /// This node's id and incarnation.
    pub fn identity(&self) -> Identity {
        self.node.storage.identity
    }

    /// The group id, which a new member needs to [`join`](Raft::join).
    pub fn group(&self) -> GroupId {
        self.node.storage.group
    }

    /// The members of the active configuration, in order of node id.
    pub fn members(&self) -> impl Iterator<Item = Seat> + '_ {
        self.node.slots.iter().map(|slot| Seat {
            identity: slot.identity,
            standing: slot.standing,
        })
    }

    /// Whether this node is a voter in the active configuration.
    pub fn is_voter(&self) -> bool {
        self.view().is_voter()
    }

    /// The last entry of the log, durable or not.
    pub fn last(&self) -> EntryId {
        self.node.window.last()
    }

    /// The commit index.
    pub fn commit(&self) -> LogIndex {
        self.node.commit
    }

    /// The applied index: the last entry that [`poll_committed`](Raft::poll_committed) returned, or
    /// skipped because it is internal to Raft.
    #[doc(alias = "applied")]
    pub fn delivered(&self) -> LogIndex {
        self.node.delivered
    }

    /// The longest payload that the log window and frame size allow, in bytes.
    pub fn payload_bytes_max(&self) -> usize {
        self.view().payload_bytes_max()
    }

    /// Why the node has stopped, if it has.
    pub fn fault(&self) -> Option<Fault> {
        self.node.fault
    }
}
