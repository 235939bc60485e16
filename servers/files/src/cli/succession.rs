//! Decides whether a restored or recovered cluster succeeds the old one, or is a copy of it. `files
//! recover` and `files restore` share these flags and checks.
//!
//! A cluster at an address of the old one is its *successor*, so no old server may be running. A
//! cluster at new addresses is a *copy*, as for a drill or for staging, and leaves the old one
//! alone. With `--replace`, a cluster at new addresses is a successor too, and stops the old
//! servers that hold the metadata ("the names" in messages).

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use futures::future::try_join_all;
use node_io::peer::tokio::handshake_failures;
use node_io::peer::{self, Closed, Lineage};
use node_io::{ClusterId, Folder, Identity};

use crate::chunk::ServerId;
use crate::metadata::Profile;
use crate::server::directory::Directory;
use crate::server::options::address;

#[derive(Args)]
pub(super) struct Succession {
    /// Its address for chunks, if it has moved, or is a copy for a drill or for staging.
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    peer: Option<String>,
    /// Stop the servers that hold this cluster's old names, although this one has new addresses.
    /// `status` and `recover --dry-run` print the id. Never use it for a drill or for staging.
    #[arg(long, value_name = "CLUSTER-ID", value_parser = |text: &str| u64::from_str_radix(text, 16))]
    replace: Option<u64>,
}

impl Succession {
    /// Checks `--replace`, and gives the server its new addresses. Nothing is stored yet.
    pub(super) fn apply(&self, directory: &mut Directory, raft: Option<String>) -> Result<()> {
        let cluster = directory.cluster;
        if let Some(named) = self.replace.filter(|named| *named != cluster) {
            bail!("--replace names cluster {named:016x}, and this server is of {cluster:016x}");
        }

        let own = &mut directory.contacts.own;
        own.peer = self.peer.clone().unwrap_or(own.peer.clone());
        own.raft = raft.or(own.raft.take());
        ensure!(
            own.raft.as_ref() != Some(&own.peer),
            "Raft needs another port than the one for chunks"
        );
        Ok(())
    }

    /// With `--replace`, marks the new metadata in `folder` so that its Raft group stops the old
    /// group, and returns the old group's id. Returns `None` without that flag.
    ///
    /// Call this after the temporary Raft node has shut down, so that the old group is not stopped
    /// before the new server starts.
    pub(super) fn replace(&self, folder: &Path) -> Result<Option<u64>> {
        if self.replace.is_none() {
            return Ok(None);
        }
        let mut folder = Folder::unlocked(folder);
        let lineage = Lineage::load(&mut folder)?;
        let found = lineage.and_then(|lineage| Some((lineage.predecessor()?, lineage)));
        let (predecessor, mut lineage) = found.context(
            "the backup is too old to name its servers; leave out --replace, and stop them by hand",
        )?;
        lineage.replace_explicitly();
        lineage.store(&mut folder)?;
        Ok(Some(predecessor.value()))
    }
}

/// Fails if this server has an address of one of `servers`, and any of them is running, because the
/// new metadata would then form a second Raft group beside the running one.
///
/// Servers that held no metadata are checked too, because they may have been recovered since. The
/// other `members` of a restore may have started already, so those that keep their Raft address are
/// skipped. Raft's own handshake makes this check for them.
///
/// Each server is dialled under the identity of another cluster. That changes nothing at the
/// server, and its refusal names its cluster. A server that speaks TLS or hangs does not reveal its
/// cluster, and counts as running.
pub(super) async fn ensure_stopped(
    directory: &Directory,
    servers: &[Profile],
    members: &[(ServerId, String)],
) -> Result<()> {
    let own = &directory.contacts.own;
    let servers = || servers.iter().filter(|server| !server.peer.is_empty());
    if !servers().any(|server| server.peer == own.peer || server.raft == own.raft) {
        return Ok(());
    }

    let foreign_identity = Identity {
        cluster: Some(ClusterId::new(!directory.cluster)),
        ..directory.identity.clone()
    };
    let settings = peer::Settings::new(&own.peer);
    let cluster = ClusterId::new(directory.cluster).to_string();

    let ask = async |server: &Profile| {
        let failures = handshake_failures(&foreign_identity, &settings, None, &server.peer).await?;
        let state = failures.iter().find_map(|failure| match failure {
            Closed::RefusedByPeer(why) if why.contains(&cluster) => Some("is still running"),
            _ => failure.hides_peer().then_some("seems to be running"),
        });
        let Some(state) = state else { return Ok(()) };
        bail!(
            "server {} {state} at {}, and new names beside it would split the cluster; nothing was \
             changed. Stop all servers first. To replace only this server's names while a majority \
             runs, use `files restore --follow`. For a copy, give new addresses for chunks and Raft",
            server.id,
            server.peer
        )
    };
    let is_listed = |server: &Profile| {
        let entry = server.raft.clone().map(|address| (server.id, address));
        server.id != own.id && entry.is_some_and(|entry| members.contains(&entry))
    };
    let asked = servers().filter(|server| !is_listed(server)).map(ask);
    try_join_all(asked).await.map(drop)
}
