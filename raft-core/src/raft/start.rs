//! The three ways to start: bootstrapping a group, joining one, and restarting. To *found* a group
//! is to bootstrap it. `memory` is the buffer for the uncompacted log, the *log window*.

use clocks::Instant;

use super::Raft;
use crate::config::Config;
use crate::error::RestoreError;
use crate::node::restore::Recovered;
use crate::types::{GroupId, LogIndex};

/// # Starting
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Bootstraps ("founds") a new group with this node as its only member. Call it once in the
    /// lifetime of the group. The other nodes [`join`](Raft::join), and are added by
    /// [`change`](Raft::change).
    ///
    /// Take `seed` from an entropy source: it must differ at every start of every node. It
    /// determines the group id, this node's incarnation and its election timeouts.
    ///
    /// # Errors
    ///
    /// [`RestoreError::WindowTooSmall`], [`RestoreError::MembersOutOfRange`].
    #[doc(alias = "bootstrap")]
    pub fn found(config: Config, memory: B, seed: u64, now: Instant) -> Result<Self, RestoreError> {
        let mut raft = Raft::vacant(memory);
        raft.found_in(config, seed, now)?;
        Ok(raft)
    }

    /// Creates a node that waits to be added to `group`. Pass its [`identity`](Raft::identity) to
    /// the leader's [`change`](Raft::change).
    ///
    /// # Errors
    ///
    /// As [`found`](Raft::found).
    pub fn join(
        config: Config,
        group: GroupId,
        memory: B,
        seed: u64,
        now: Instant,
    ) -> Result<Self, RestoreError> {
        let mut raft = Raft::vacant(memory);
        raft.join_in(config, group, seed, now)?;
        Ok(raft)
    }

    /// Restarts a node from its replayed records.
    ///
    /// `applied` is the last index that the application's state is known to include, or zero if it
    /// starts empty. Later entries are delivered again, preceded by the snapshot if `applied` is
    /// below it.
    ///
    /// # Errors
    ///
    /// A [`RestoreError`] that names the inconsistency. Acknowledged data is never dropped
    /// silently.
    pub fn restore(
        config: Config,
        recovered: Recovered<B, N>,
        applied: LogIndex,
        seed: u64,
        now: Instant,
    ) -> Result<Self, RestoreError> {
        let mut raft = Raft::vacant(recovered.memory);
        let (node, memory) = raft.node_and_memory();
        node.restore(memory, &recovered.stored, &config, applied, seed, now)?;
        Ok(raft)
    }
}
