//! `kv restore`: bootstraps a new group with the map of a backup.
//!
//! The new group is distinct from the one that was backed up, so survivors of that one are refused.
//! Members join as usual. As after `kv init`, the node is stopped by any other group that knows it
//! at its address: it may have lost its disk, and a script may have restored the same backup again.
//!
//! The group that was backed up does not stop the node, so `ensure_stopped` looks for it first.

use std::path::Path;

use anyhow::{Context, anyhow, bail};
use clocks::Instant;
use node_io::peer::tokio::dial;
use node_io::peer::{self, Closed, Dialer, History, Peers, Refusal, Security};
use node_io::{ClusterId, Identity};
use quorum::NodeId;
use raft_core::{EntryId, LogIndex, Raft, Term};
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use crate::base::PROGRAM;
use crate::base::protocol::Protocol;
use crate::io::settings::{Settings, Timing, seed};
use crate::io::storage::NewDirectory;
use crate::replicate::engine::machine::Machine;
use crate::replicate::paxos;
use crate::replicate::setup;
use crate::state::archive;
use crate::state::operation::{Change, Operation};
use crate::state::store::Store;

/// Makes the data directory of the first node of a new group, with the map in this file. Returns a line for people.
///
/// # Errors
/// One line that says why not; nothing was changed.
pub async fn restore(
    directory: &Path,
    settings: &Settings,
    security: Security,
    protocol: Protocol,
    from: &Path,
) -> anyhow::Result<String> {
    let (origin, mut store) = archive::read(from)?;
    ensure_stopped(settings, security, origin.group, &store).await?;
    let warning = store.shard().map_or(String::new(), |shard| {
        format!("\nThis backup has only shard {} of a cluster; `kv cluster restore` restores all shards.", shard.id())
    });
    store.unshard();
    let keys = store.len();
    bootstrap(directory, settings, protocol, origin.group, &mut store)?;
    let (shown, group, last) = (
        directory.display(),
        origin.group,
        origin.snapshot.last.index,
    );
    Ok(format!(
        "node {} bootstraps a new group with {keys} keys, those of group {group:016x} as of entry {last}: run it with \
         `kv serve --dir {shown}`, and let the others join it{warning}",
        settings.id
    ))
}

/// Fails if the node takes an address of `group`, whose map this is, while a member of it runs.
/// Clients would reach both groups, and each would acknowledge their writes.
///
/// It dials as a node of another group. That changes nothing at a member, whose refusal names its
/// group. One that hangs, or wants TLS, does not say whose it is, and counts as running.
pub(super) async fn ensure_stopped(
    settings: &Settings,
    security: Security,
    group: u64,
    store: &Store,
) -> anyhow::Result<()> {
    let (client, peer) = (settings.client(), settings.peer());
    let mut members = store.addresses();
    let Some((replaced, _)) = members.find(|(_, it)| *it.client == *client || *it.peer == *peer)
    else {
        return Ok(());
    };
    let mut stranger = Identity::new(PROGRAM, NodeId::new(settings.id))?;
    stranger.cluster = Some(ClusterId::new(!group));
    let mut options = peer::Settings::new(&peer);
    options.security = security;
    let peers = Peers::new(stranger, options, History::default(), seed())?;
    let group = ClusterId::new(group).to_string();
    for (node, address) in store.addresses() {
        let mut dialer = Dialer::new(&peers, Some(NodeId::new(node)));
        // The refusal is expected, so it is not logged.
        let dialled = dial(&mut dialer, &address.peer, &[]).with_subscriber(NoSubscriber::new());
        let state = match dialled.await {
            Err(Closed::RefusedByPeer(why)) if why.contains(&group) => "is still running",
            Err(Closed::Refused(Refusal::UnexpectedTls) | Closed::Silent) => "seems to be running",
            _ => continue,
        };
        bail!(
            "node {node} of group {group} {state} at {}, and this node has an address of its node \
             {replaced}, so clients would write to two groups. To go back to the backup, stop all \
             nodes of that group first. To replace one member, use `kv join`. For a copy, choose \
             other addresses",
            address.peer
        );
    }
    Ok(())
}

/// Creates the data directory of the first node of a new group that holds this map, which comes from `group`.
pub(super) fn bootstrap(
    directory: &Path,
    settings: &Settings,
    protocol: Protocol,
    group: u64,
    store: &mut Store,
) -> anyhow::Result<()> {
    forget_members(store);
    let made = NewDirectory::open(directory)?;
    let restored = made.begin_restore(group).and_then(|()| match protocol {
        Protocol::Raft => found_by_raft(&made, settings, store),
        Protocol::Paxos => found_by_paxos(&made, settings, store),
    });
    restored.inspect_err(|_| made.undo())
}

/// Where the members of the other group listen is no affair of this one.
fn forget_members(store: &mut Store) {
    let nodes: Vec<u64> = store.addresses().map(|(node, _)| node).collect();
    for node in nodes {
        let change = Change::Forget { node };
        let stamp = store.clock();
        store.apply(&Operation { stamp, change });
    }
}

fn found_by_raft(
    directory: &NewDirectory,
    settings: &Settings,
    store: &mut Store,
) -> anyhow::Result<()> {
    let window = vec![0; setup::SMALL_WINDOW_BYTES];
    let mut now = Instant::ZERO;
    let mut raft: Machine = Raft::found(settings.config(Timing::DEFAULT)?, window, seed(), now)?;
    // Alone it leads as soon as it may, and its first entry is what the map stands for.
    while !raft.is_established() {
        if let Some(write) = raft.poll_persist() {
            let ticket = write.into_ticket();
            raft.handle_persisted(now, ticket)?;
        } else {
            now = raft
                .poll_timeout()
                .context("the bootstrap node has no timer")?;
            raft.handle_timeout(now)?;
        }
    }
    while raft.poll_committed().is_some() {}
    let last = raft.entry(raft.delivered()).map(|entry| entry.id);
    let last = last.ok_or_else(|| anyhow!("the bootstrap node has no entry"))?;
    let saved = directory.snapshots().save(&store.freeze(), last)?;
    raft.compact(last.index, saved.size, saved.checksum)?;
    setup::create(directory, settings, raft)
}

fn found_by_paxos(
    directory: &NewDirectory,
    settings: &Settings,
    store: &mut Store,
) -> anyhow::Result<()> {
    // As if the first slot had been decided.
    let last = EntryId::new(LogIndex::new(1), Term::new(0));
    let saved = directory.snapshots().save(&store.freeze(), last)?;
    paxos::setup::found(directory, settings, seed(), saved)
}
