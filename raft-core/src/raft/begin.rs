//! The public ways to begin a life: founding a group, joining one, coming back.

use clocks::Instant;

use super::Raft;
use crate::config::Config;
use crate::error::RestoreError;
use crate::node::restore::Recovered;
use crate::node::vacant::vacant;
use crate::types::{GroupId, LogIndex, Snapshot};

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Bootstraps a new group with this node as its only member. Call it once in the lifetime of
    /// the group. The other nodes [`join`](Raft::join), and are added by [`change`](Raft::change).
    ///
    /// `seed` must differ at every start of every node (from an entropy source): the group's
    /// name, this node's incarnation and the election timeouts are drawn from it.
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
        let (node, memory) = raft.parts();
        node.continue_after(memory, snapshot)?;
        Ok(raft)
    }

    /// A new member of `group` without a vote, which waits for a leader to find it: tell the
    /// leader its [`identity`](Raft::identity) to be added.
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

    /// Comes back from what was stored. `applied` is the last entry whose effect the
    /// application's state is known to contain (zero if it starts empty); entries after it are
    /// delivered again, and the snapshot before them if `applied` lies before that.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] says what does not fit together; nothing that was acknowledged is
    /// dropped silently.
    pub fn restore(
        config: Config,
        recovered: Recovered<B, N>,
        applied: LogIndex,
        seed: u64,
        now: Instant,
    ) -> Result<Self, RestoreError> {
        let mut raft = Raft::vacant(recovered.memory);
        let (node, memory) = raft.parts();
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
    /// As [`found`](Raft::found). Do not use the node then.
    #[doc(alias = "bootstrap_in")]
    pub fn found_in(
        &mut self,
        config: Config,
        seed: u64,
        now: Instant,
    ) -> Result<(), RestoreError> {
        let (node, memory) = self.parts();
        node.found(memory, &config, seed, now)
    }

    /// As [`join`](Raft::join), in the place and with the memory of this node, which is forgotten.
    ///
    /// # Errors
    ///
    /// As [`found`](Raft::found). Do not use the node then.
    pub fn join_in(
        &mut self,
        config: Config,
        group: GroupId,
        seed: u64,
        now: Instant,
    ) -> Result<(), RestoreError> {
        let (node, memory) = self.parts();
        node.join(memory, &config, group, seed, now)
    }

    /// As [`restore`](Raft::restore), in the place of this node, which is forgotten. Memory that is lent goes with
    /// `recovered`, so the vacant node gets none: `Raft::vacant(&mut [])`.
    ///
    /// # Errors
    ///
    /// As [`restore`](Raft::restore). Do not use the node then.
    pub fn restore_in(
        &mut self,
        config: Config,
        recovered: Recovered<B, N>,
        applied: LogIndex,
        seed: u64,
        now: Instant,
    ) -> Result<(), RestoreError> {
        self.memory = recovered.memory;
        let (node, memory) = self.parts();
        node.restore(memory, &recovered.stored, &config, applied, seed, now)
    }
}
