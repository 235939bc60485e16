//! Stops a node that learns that acknowledged entries were lost, either by itself or by a majority
//! of the other members.
//!
//! That happens when an old copy of a data directory is restored, or when a disk corrupts the
//! write-ahead log's last batch after a crash. The leader never resends acknowledged entries, so it
//! tells the node how far it has acknowledged, and the node compares that with its log. The node
//! then stops, because it may also have forgotten a vote or a promise. A file in its directory
//! keeps it from voting after a restart.
//!
//! Both engines detect the loss in their own `amnesia` modules, and `decided` detects conflicting
//! histories. They call these functions, which *retire* the directory: they store that file, with
//! the advice for the operator.

use quorum::NodeId;

use crate::io::storage::Storage;

/// Retires the directory of node `own`, which lacks entries that it had acknowledged to `leader`.
/// Returns the error with which the node stops.
pub(crate) fn stop(storage: &Storage, own: NodeId, leader: NodeId) -> anyhow::Error {
    let reason = format!(
        "this node has lost entries that it had acknowledged to node {leader}: its directory \
         is an older copy, or the end of its journal was damaged; remove it with `RAFT.NODE REMOVE \
         {own}`, and let it join again with an empty directory"
    );
    storage.retire(&reason);
    anyhow::anyhow!(reason)
}

/// Like [`stop`], for a node whose committed entries conflict with those of `peer`.
pub(crate) fn stop_contradicted(storage: &Storage, own: NodeId, peer: NodeId) -> anyhow::Error {
    let reason = format!(
        "this node may hold acknowledged writes that node {peer} and the others have lost, because a \
         member has started from an older copy of its directory; keep this directory, and to get the \
         writes out, run `kv recover --to FILE` on it; then remove \
         this node with `RAFT.NODE REMOVE {own}`, and let it join again with an empty directory; \
         if most members have stopped like this, run `kv recover` at one of them"
    );
    storage.retire(&reason);
    anyhow::anyhow!(reason)
}
