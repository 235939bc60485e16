//! The public constructor for a group that has lost its majority.

use clocks::Instant;

use super::Raft;
use crate::config::Config;
use crate::error::RecoverError;
use crate::node::restore::Recovered;
use crate::types::LogIndex;

/// # Recovery after the loss of a majority
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Forces a new cluster after the permanent loss of a majority of the voters. **This can lose
    /// committed entries**, so only an operator should decide it.
    ///
    /// It bootstraps a *new group* with this node as its only member, keeping the node's id,
    /// incarnation, log and snapshot. The other nodes [`join`](Raft::join) with empty storage.
    /// Messages from the old group are ignored, so a majority that returns cannot commit under the
    /// new group id. It could still serve clients as the old group, so keep it switched off.
    ///
    /// - **Choose the survivor.** Call [`survivor`](Recovered::survivor) on each surviving node,
    ///   compare the results with [`is_better_than`](crate::Survivor::is_better_than), and recover
    ///   the best. That node has every committed entry that any of them has. Recover only one, or
    ///   there will be two groups.
    /// - **Committed entries that this node lacks are lost**, even if clients saw them acknowledged
    ///   or read them.
    /// - **Every entry in this node's log becomes committed**, even one that the old group never
    ///   committed or overwrote, and whose client got no reply or was told of a loss.
    /// - Pending reads, pending writes and leases of the old group are void, and its other members
    ///   are not members of the new one.
    /// - Client sessions are part of the state and survive, unless their registration is lost. A
    ///   retry of a lost command is executed; a retry of a surviving one is not.
    ///
    /// `applied`, `seed` and `now` are as in [`restore`](Raft::restore). Nothing is sent or
    /// delivered until the first write is durable. That write holds the node's whole state, so
    /// afterwards older records may be deleted. A crash before then leaves the node in the old
    /// group, unchanged.
    ///
    /// # Errors
    ///
    /// [`RecoverError`]: nothing was stored.
    #[doc(alias = "force_new_cluster")]
    pub fn recover(
        config: Config,
        recovered: Recovered<B, N>,
        applied: LogIndex,
        seed: u64,
        now: Instant,
    ) -> Result<Self, RecoverError> {
        let survivor = recovered.survivor()?;
        let mut raft = Raft::vacant(recovered.memory);
        let (node, memory) = raft.node_and_memory();
        node.restore(memory, &recovered.stored, &config, applied, seed, now)?;
        node.force_new_group(memory, &survivor)?;
        Ok(raft)
    }
}
