//! The rarer constructors. To *found* a group is to bootstrap it. `memory` is the buffer for the
//! uncompacted log, the *log window*.

use clocks::Instant;

use super::Raft;
use crate::config::Config;
use crate::error::RestoreError;
use crate::node::restore::Recovered;
use crate::node::uninit::vacant;
use crate::types::{GroupId, LogIndex, Snapshot};

/// # Starting from a snapshot, or in place
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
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
