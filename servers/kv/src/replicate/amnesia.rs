//! What a node says when it learns that it has lost entries which it had acknowledged.
//!
//! That happens when an image of its directory is put back, or when its disk damages the last batch
//! of the journal after a crash. Its leader never sends those entries again, so the leader repeats
//! what the node has acknowledged, and the node compares that with its log. The node stops, because
//! it may also have forgotten a vote or a promise. A file in its directory keeps a restart from voting.

use quorum::NodeId;

use crate::io::storage::Storage;

/// Retires the directory of node `own`, which `leader` has told of entry `index`, and returns the
/// error with which the node stops.
pub(crate) fn stop(storage: &Storage, own: NodeId, leader: NodeId, index: u64) -> anyhow::Error {
    let reason = format!(
        "this node has lost entries up to {index} that it had acknowledged to node {leader}: its directory \
         is an older copy, or the end of its journal was damaged; remove it with `RAFT.NODE REMOVE \
         {own}`, and let it join again with an empty directory"
    );
    storage.retire(&reason);
    anyhow::anyhow!(reason)
}
