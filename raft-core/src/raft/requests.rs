//! What an application asks of its node.

use clocks::Instant;
use quorum::NodeId;

use super::Raft;
use crate::configuration::Change;
use crate::error::{ChangeError, ProposeError, ReadError, TransferError};
#[cfg(doc)]
use crate::event::Event;
use crate::read::ReadTicket;
use crate::types::EntryId;

/// # Requests
///
/// After an error nothing has changed.
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Appends a command to the log, if this node leads. Takes O(payload size).
    ///
    /// The command is committed when an entry with the returned index *and term* is delivered.
    ///
    /// # Errors
    ///
    /// [`ProposeError`]; nothing changed.
    #[cfg_attr(
        all(target_pointer_width = "64", not(debug_assertions)),
        inline(always)
    )]
    pub fn propose(&mut self, payload: &[u8]) -> Result<EntryId, ProposeError> {
        let (node, memory) = self.node_and_memory();
        node.propose(memory, payload)
    }

    /// Starts a linearizable read (ReadIndex, or a lease read), which needs no log entry. Needs the
    /// feature `reads`.
    ///
    /// The read sees everything acknowledged before this call. Unless the node restarts,
    /// [`poll_read`](Raft::poll_read) returns exactly one outcome for the ticket. That takes at
    /// most the longest election timeout, as long as the driver calls
    /// [`handle_timeout`](Raft::handle_timeout) and fetches outcomes.
    ///
    /// On a leader a read costs one heartbeat round, shared by concurrent reads, or none under a
    /// [`lease`](crate::ConfigBuilder::lease). Other nodes also need a round trip to the leader.
    /// The call takes O(members).
    ///
    /// # Errors
    ///
    /// [`ReadError`]; nothing changed.
    #[doc(alias("ReadIndex", "read_index"))]
    pub fn read(&mut self, now: Instant) -> Result<ReadTicket, ReadError> {
        self.node_and_memory().0.read(now)
    }

    /// Changes the membership in one step, if this node leads and the group would stay available.
    ///
    /// A change of voters goes through a joint configuration, which the leader leaves
    /// automatically. Add a node as a learner first, and promote it once it responds. The change is
    /// refused if:
    ///
    /// - Too few of the resulting voters have responded recently, or a new voter has not responded
    ///   yet.
    /// - A voter cannot hold the new configuration.
    /// - It adds a member while a remaining voter has never reported how many members it can hold.
    ///   Bring that voter back, remove it, or declare that
    ///   [members are alike](crate::ConfigBuilder::members_alike).
    /// - A voter lacks an entry that is too long for some voter's window or frames
    ///   ([`ReconfigureError::Pending`](crate::error::ReconfigureError::Pending)). Retry after
    ///   compacting the log, so that the lagging voter gets the snapshot instead.
    ///
    /// Takes O(members² + entries in the window).
    ///
    /// # Errors
    ///
    /// [`ChangeError`]; nothing changed.
    #[doc(alias = "propose_conf_change")]
    pub fn change(&mut self, now: Instant, changes: &[Change]) -> Result<EntryId, ChangeError> {
        let (node, memory) = self.node_and_memory();
        node.change(memory, now, changes)
    }

    /// Transfers leadership to `to`, if this node leads: lets it catch up, then tells it to
    /// campaign at once. A change of voters that is in progress completes first.
    ///
    /// Proposals are refused meanwhile. If the target does not take over within the longest
    /// election timeout, this node resumes and emits [`Event::TransferFailed`]. Until then, another
    /// call changes the target, and [`cancel_transfer`](Raft::cancel_transfer) cancels.
    ///
    /// # Errors
    ///
    /// [`TransferError`]; nothing changed.
    #[doc(alias("transfer_leader", "TimeoutNow"))]
    pub fn transfer(&mut self, now: Instant, to: NodeId) -> Result<(), TransferError> {
        self.node_and_memory().0.transfer(now, to)
    }
}
