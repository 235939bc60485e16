//! Constructors: bootstrapping a group, joining one, and restarting. In their names, to *found* a
//! group is to bootstrap it. `memory` is the buffer for the uncompacted log, the *log window*.

use clocks::Instant;

use super::Raft;
use crate::config::Config;
use crate::error::RestoreError;
use crate::node::restore::Recovered;
use crate::node::uninit::vacant;
use crate::types::{GroupId, LogIndex, Snapshot};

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

    /// Bootstraps a new group whose log begins after an existing snapshot, such as a backup.
    /// Otherwise it is like [`found`](Raft::found).
    ///
    /// Indexes and terms continue from `snapshot.last`, which counts as committed and delivered:
    /// the driver loads the snapshot itself, and stores its data before the first write. Members
    /// that join receive it.
    ///
    /// # Errors
    ///
    /// As [`found`](Raft::found). [`RestoreError::DamagedRecord`] if the snapshot has data but ends
    /// at index zero, or if its index or term leaves no room to continue.
    #[doc(alias = "restore_backup")]
    pub fn found_after(
        config: Config,
        memory: B,
        snapshot: Snapshot,
        seed: u64,
        now: Instant,
    ) -> Result<Self, RestoreError> {
        let mut raft = Raft::found(config, memory, seed, now)?;
        let (node, memory) = raft.node_and_memory();
        node.continue_after(memory, snapshot)?;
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

    /// An uninitialised node, which ignores all input and sends nothing. Firmware with little stack
    /// initialises it in place, because [`found`](Raft::found), [`join`](Raft::join) and
    /// [`restore`](Raft::restore) build the node on the stack first.
    ///
    /// ```
    /// # use raft_core::{Config, Raft, clocks::Instant, error::RestoreError, quorum::NodeId};
    /// # fn main() -> Result<(), RestoreError> {
    /// # let config = Config::builder(NodeId::new(1)).build().unwrap();
    /// # let (seed, now) = (1, Instant::ZERO);
    /// let mut raft = Raft::<_, 3>::vacant([0; 2048]);
    /// raft.found_in(config, seed, now)?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "uninit")]
    pub fn vacant(memory: B) -> Self {
        Raft {
            node: vacant(),
            memory,
        }
    }

    /// Bootstraps in place: as [`found`](Raft::found), but it overwrites this node and reuses its
    /// memory.
    ///
    /// # Errors
    ///
    /// As [`found`](Raft::found). Do not use the node after an error.
    #[doc(alias = "bootstrap_in")]
    pub fn found_in(
        &mut self,
        config: Config,
        seed: u64,
        now: Instant,
    ) -> Result<(), RestoreError> {
        let (node, memory) = self.node_and_memory();
        node.bootstrap(memory, &config, seed, now)
    }

    /// Joins in place: as [`join`](Raft::join), but it overwrites this node and reuses its memory.
    ///
    /// # Errors
    ///
    /// As [`found`](Raft::found). Do not use the node after an error.
    pub fn join_in(
        &mut self,
        config: Config,
        group: GroupId,
        seed: u64,
        now: Instant,
    ) -> Result<(), RestoreError> {
        let (node, memory) = self.node_and_memory();
        node.join(memory, &config, group, seed, now)
    }

    /// Restarts in place: as [`restore`](Raft::restore), but it overwrites this node.
    ///
    /// The buffer comes from `recovered`, so a borrowed one can start out empty:
    /// `Raft::vacant(&mut [])`.
    ///
    /// # Errors
    ///
    /// As [`restore`](Raft::restore). Do not use the node after an error.
    pub fn restore_in(
        &mut self,
        config: Config,
        recovered: Recovered<B, N>,
        applied: LogIndex,
        seed: u64,
        now: Instant,
    ) -> Result<(), RestoreError> {
        self.memory = recovered.memory;
        let (node, memory) = self.node_and_memory();
        node.restore(memory, &recovered.stored, &config, applied, seed, now)
    }
}
