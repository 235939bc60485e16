//! A background task that undoes two mistakes of an operator: a lost admin key, and a wrong drain.
//!
//! `files key add --dir` leaves a new access key as a file in the server's directory, and this task
//! adds it to the metadata. A drain removes a server from the Raft group, and if the drain is
//! cancelled, this task joins the group again. It also starts a Raft node that could not start with
//! the server, after a restore or with `--contact`. The invariants:
//!
//! - A key's file is removed only after the key is in the metadata.
//! - The metadata folder, `names`, is deleted only after the Raft group has removed this server,
//!   and has then answered a read.

use std::fs;

use anyhow::Context as _;
use node_io::Directory as _;
use raft_driver::server::Stop;
use tokio::time::sleep;

use super::directory::{self, KEY_PREFIX, METADATA_FOLDER};
use super::{Node, TICK, blocking, restore, split, start_raft};
use crate::metadata::{Change, Profile};

/// Finishes a pending restore, and then checks periodically for key files and for a Raft node to
/// start. Returns only with an error.
pub(super) async fn run(node: &Node, own: Profile) -> anyhow::Error {
    if let Err(failure) = restore::finish(node, &own).await {
        return split::explain(&node.options, failure);
    }
    loop {
        node.ok_or_log("add the key in its directory", add_keys(node).await);
        if let Err(failure) = rejoin(node, &own).await {
            return failure.context("cannot join the Raft group again");
        }
        sleep(TICK).await;
    }
}

/// Adds all keys that were left in the directory. A failure of one does not stop the others.
async fn add_keys(node: &Node) -> anyhow::Result<()> {
    // Without a recent view the metadata is unreachable, so try again at a later tick.
    if node.recent_view().is_none() {
        return Ok(());
    }

    let mut folder = node.folder.clone();
    let mut result = Ok(());
    for name in blocking(move || folder.names()).await? {
        // A name with an extension is the temporary file of a key that is still being written.
        if let Some(id) = name.strip_prefix(KEY_PREFIX).filter(|id| !id.contains('.')) {
            result = result.and(add_key(node, id).await);
        }
    }
    result
}

/// Adds the key in the file `key-ID` to the metadata, and then removes the file.
async fn add_key(node: &Node, id: &str) -> anyhow::Result<()> {
    let mut folder = node.folder.clone();
    let name = format!("{KEY_PREFIX}{id}");
    let load = move || (directory::load(&mut folder, &name), folder, name);
    let (key, mut folder, name) = blocking(load).await;
    let key = key?.context("its file is gone")?;

    node.agent.change(Change::Key(id.into(), Some(key))).await?;
    tracing::warn!("added the key {id:?}, which was left in this server's directory");

    // Update the cached keys before removing the file, which tells the operator that the key works.
    let _ = node.refresh().await;
    Ok(blocking(move || folder.remove(&name).and_then(|()| folder.sync_names())).await?)
}

/// Starts the Raft node if this server should be a member but has none running. That is so if the
/// members' addresses were unknown at startup, or if the node was removed by a drain that has since
/// been cancelled.
async fn rejoin(node: &Node, own: &Profile) -> anyhow::Result<()> {
    let raft = node.io.raft();
    let is_removed = |raft: &super::Handle<_>| matches!(raft.status().stop, Some(Stop::Removed));
    if own.raft.is_none() || !raft.as_ref().is_none_or(is_removed) {
        return Ok(());
    }

    // The other members answer this read, which proves that the metadata survives without our copy.
    let Ok(view) = node.refresh().await else {
        return Ok(());
    };
    let staying: Vec<_> = view
        .staying()
        .map(|server| server.profile.clone())
        .collect();
    if staying.iter().all(|server| server.id != own.id) {
        return Ok(());
    }

    // A removed node can come back only with an empty directory.
    if let Some(removed) = raft {
        tracing::info!("the drain of this server was cancelled, so it gets the names again");
        removed.shutdown().await?;
        let directory = node.options.dir.clone();

        // Rename first, so that a crash leaves either all of the old metadata or none. The
        // temporary folder is deleted when it is dropped.
        let discard = move || {
            let aside = tempfile::tempdir_in(&directory)?;
            fs::rename(
                directory.join(METADATA_FOLDER),
                aside.path().join(METADATA_FOLDER),
            )
        };
        blocking(discard).await?;
    }
    let identity = node.io.network.peers.identity();
    *crate::lock(&node.io.raft) =
        start_raft(&node.options, &identity, node.cluster, own, &staying)?;
    Ok(())
}
