//! The background tasks of every server. They refresh the *view* (the cached list of servers and
//! keys), renew the server's write sessions, measure its free space, collect garbage, and run the
//! scrub, which verifies its copies. [`crate::metadata`] explains write sessions and listed files.
//!
//! The *sweep* is the garbage collector. It is the only code that deletes chunk files, and deletes
//! only files that the metadata declares garbage. Each sweep has a fixed end, so a stream of writes
//! cannot keep it from freeing space.
//!
//! If the disk is nearly full and deleting garbage is not enough, the oldest entries of the trash
//! are *evicted*. That never happens between a restore of the metadata and the operator's
//! permission to delete.

use std::time::{Duration, Instant};

use anyhow::ensure;
use serde::Serialize;
use tokio::time::sleep;

use super::directory::{self, Contacts, METADATA_FOLDER, SERVERS};
use super::disk::FOLDERS;
use super::scrub::{self, Pass};
use super::{Node, TICK, blocking};
use crate::chunk::ChunkId;
use crate::metadata::{Change, Command, PAGE_MAX};
use crate::{Error, Result, lock};

/// The interval at which a server renews its write sessions.
const RENEWAL_TIME: Duration = Duration::from_secs(10);
/// The longest pause between two sweeps, however many files there are.
const SWEEP_PAUSE_MAX: Duration = Duration::from_secs(600);

/// Announces this server to the cluster, and then does the background work. Returns `Ok` when the
/// server has been drained.
pub(super) async fn run(node: &Node, contacts: Contacts) -> anyhow::Result<()> {
    let pass = Pass::load(node)?;

    // `Join` is sent at every start, because it also updates the addresses and the disk size.
    loop {
        match node
            .agent
            .execute(Command::Join(contacts.own.clone()))
            .await
        {
            Ok(_) => break,
            Err(refusal @ Error::Refused(_)) => {
                // If the metadata folder was taken from another cluster by mistake, say so. The
                // refusal itself would mislead.
                if let (Some(_), Ok(view)) = (&contacts.own.raft, node.refresh().await) {
                    ensure!(
                        view.servers
                            .values()
                            .any(|server| contacts.knows(&server.profile)),
                        "{} knows none of this cluster's servers, so it is probably of another \
                         cluster; put the right folder back, or run `files restore`",
                        node.options.dir.join(METADATA_FOLDER).display()
                    );
                }
                return Err(refusal.into());
            }
            failed => drop(node.ok_or_log("reach the cluster yet", failed)),
        }
        node.ok_or_log(
            "follow its contact",
            super::inferred::follow_contact(node, &contacts).await,
        );
        sleep(TICK).await;
    }

    let path = node.options.dir.clone();
    node.ok_or_log(
        "write to the directory",
        blocking(move || super::mark::set_may_move(&path, false)).await,
    );

    let holds_metadata = contacts.own.raft.is_some();
    // Only `follow_view` ever returns, when this server has been drained.
    tokio::select! {
        () = record_trash_time(node), if holds_metadata => {}
        () = follow_view(node, contacts) => {}
        () = keep_sessions(node) => {}
        () = keep_measuring(node) => {}
        () = keep_sweeping(node) => {}
        () = scrub::run(node, pass) => {}
    }
    tracing::info!("this server is drained and has left the cluster; its directory can be deleted");
    Ok(())
}

/// Records this server's `--trash-time` in the metadata, so that no other leader empties the trash
/// sooner. During a rolling upgrade that succeeds only at its end. Never returns.
async fn record_trash_time(node: &Node) {
    let command = Command::TrashTime(node.agent.id, node.options.trash_time);
    while let Err(error) = node.agent.execute(command.clone()).await {
        tracing::debug!("cannot record --trash-time yet: {error}");
        sleep(TICK).await;
    }
    std::future::pending().await
}

/// Stores a JSON file in the server's directory. Logs a failure, and returns whether it succeeded.
pub(super) async fn save(
    node: &Node,
    name: &'static str,
    value: impl Serialize + Send + 'static,
) -> bool {
    let mut folder = node.folder.clone();
    let stored = blocking(move || directory::store(&mut folder, name, &value)).await;
    node.ok_or_log("write to the directory", stored).is_some()
}

/// Keeps the view, the peer connections and the file `servers` up to date. Returns when this server
/// has left the cluster.
async fn follow_view(node: &Node, mut contacts: Contacts) {
    let mut is_saved = false;
    loop {
        if let Some(view) = node.ok_or_log("read the names", node.refresh().await) {
            // Do not exit while still in the Raft group, which may need our vote to remove us.
            if !view.servers.contains_key(&node.agent.id) && node.io.member().is_err() {
                return;
            }

            // A recovery forgets all addresses. If this server kept running through one, it has to
            // announce its address again.
            let own = view.servers.get(&node.agent.id);
            if own.is_some_and(|server| server.profile.peer.is_empty()) {
                let joined = node.agent.execute(Command::Join(contacts.own.clone()));
                node.ok_or_log("announce its address", joined.await);
            }

            node.io
                .network
                .forget_non_members(|id| view.servers.contains_key(&id));
            let all = view.profiles();
            if all != contacts.all || !is_saved {
                contacts.all = all;
                node.io.set_servers(&contacts.to_dial());
                is_saved = save(node, SERVERS, contacts.clone()).await;
            }
        }
        sleep(TICK).await;
    }
}

/// Renews the write sessions in use, and begins a new one every `--shift-time`. Garbage can be
/// deleted only once its session is closed, so sessions must not last for ever.
async fn keep_sessions(node: &Node) {
    let mut began = Instant::now();
    let mut renewed = None::<Instant>;
    let mut last_purge = 0;
    loop {
        let view = node.agent.view();

        // A purge also ends the session, because the files of an open one cannot be deleted.
        if began.elapsed() >= node.options.shift_time || view.purged != last_purge {
            node.agent.end_session();
            began = Instant::now();
            renewed = None;
            last_purge = view.purged;
        }
        if renewed.is_none_or(|time| time.elapsed() >= RENEWAL_TIME) {
            renewed = node
                .ok_or_log("renew its shift", node.agent.renew().await)
                .map(|()| Instant::now());
        }
        sleep(TICK).await;
    }
}

/// Measures the free space of the disk at every tick.
async fn keep_measuring(node: &Node) {
    loop {
        node.ok_or_log("measure the free space", node.io.disk.measure().await);
        sleep(TICK).await;
    }
}

/// Sweeps periodically, and checks between sweeps whether trash must be evicted.
async fn keep_sweeping(node: &Node) {
    lock(&node.counters).swept = Some(Instant::now());
    loop {
        let files = node.ok_or_log("sweep", sweep(node).await).unwrap_or(0);
        lock(&node.counters).sweeps += 1;

        // Pausing a millisecond for each file keeps the sweeps at about a hundredth of the time.
        let next = Instant::now() + (4 * TICK + Duration::from_millis(files)).min(SWEEP_PAUSE_MAX);
        // Every sweep is followed by an attempt. One that has met a stall of the cluster would
        // otherwise leave the disk full for four times as long.
        let mut next_eviction = Instant::now();
        while Instant::now() < next {
            sleep(TICK).await;
            let began = Instant::now();
            if began >= next_eviction {
                // After an eviction, sweep at once to free the space.
                if node.ok_or_log("evict trash", evict(node).await) == Some(true) {
                    break;
                }
                // Spend about a fifth of a long pause on attempts that evict nothing.
                next_eviction = Instant::now() + 4 * began.elapsed();
            }
        }
    }
}

/// Drops the oldest trash if the disk is nearly full. Returns whether it dropped any, in which case
/// the next sweep frees the space.
async fn evict(node: &Node) -> Result<bool> {
    let agent = &node.agent;
    let disk = &node.io.disk;
    let view = node.agent.view();
    let shortage = || {
        disk.space()
            .map(|space| space.shortage())
            .unwrap_or_default()
    };
    // In these cases dropping trash would free no space here, or the space is not needed.
    let is_useless = view.is_restored || view.is_leaving(agent.id) || !disk.can_delete();
    if is_useless || agent.oldest_trash(shortage(), |_| true).await?.is_empty() {
        return Ok(false);
    }

    // Files of open write sessions cannot be deleted. An empty eviction makes every server begin a
    // new session, and they need a moment to close the old ones.
    agent.change(Change::Evict(Vec::new())).await?;
    sleep(3 * TICK).await;

    // Choose the candidates before the sweep. If another server evicts the same entries meanwhile,
    // they then count towards this shortage too, and no further ones are dropped for it.
    let oldest = agent
        .oldest_trash(shortage(), |entry| !entry.is_pinned)
        .await?;
    sweep(node).await?;

    // The sweep may have freed space. Evict only enough to cover the remaining shortage.
    let mut wanted = disk.measure().await?.shortage();
    let mut entries = Vec::new();
    for usage in oldest {
        if !wanted.is_zero() {
            entries.push(usage.entry);
        }
        wanted.reduce(usage.amount);
    }

    for page in entries.chunks(PAGE_MAX) {
        agent.change(Change::Evict(page.to_vec())).await?;
        lock(&node.counters).evicted += page.len() as u64;
        tracing::warn!(
            "the disk is nearly full, so {} objects have left the trash early; make room, or add \
             a server",
            page.len()
        );
    }
    Ok(!entries.is_empty())
}

/// Reports listed files that are missing, and deletes garbage. Returns how many files it has seen.
async fn sweep(node: &Node) -> Result<u64> {
    let disk = &node.io.disk;
    let mut after = ChunkId::default();

    // First check that every good copy which the metadata lists for this server has a file.
    let horizon = node.agent.horizon().await?;
    while let Some((files, last)) = node.agent.next_copies(&horizon, after).await? {
        let missing = disk.missing(files).await;
        if !missing.is_empty() {
            tracing::warn!(
                "{} copies are missing from this disk, and will be replaced",
                missing.len()
            );
            node.agent.mark_damaged(node.agent.id, missing).await?;
        }
        after = last;
    }

    // Then let the metadata say which of the files on disk are garbage, a page at a time.
    let mut files = Vec::new();
    let mut seen = 0;
    let mut is_complete = true;
    for folder in 1..=FOLDERS {
        let listed = node.ok_or_log("list a folder of chunks", disk.list(folder).await);
        is_complete &= listed.is_some();
        files.extend(listed.unwrap_or_default());
        // Send full pages, and the remainder after the last folder. Folder numbers wrap around, so
        // `FOLDERS` is folder 0.
        while files.len() >= PAGE_MAX || (folder == FOLDERS && !files.is_empty()) {
            let page = files.split_off(files.len().saturating_sub(PAGE_MAX));
            seen += page.len() as u64;
            disk.delete(node.agent.sweep(page).await?).await;
        }
    }

    // After a restore, the cluster waits for each server to have compared all its files.
    if is_complete && node.agent.view().unswept.contains(&node.agent.id) {
        node.agent.change(Change::Swept).await?;
    }
    if is_complete {
        lock(&node.counters).swept = Some(Instant::now());
    }
    Ok(seen)
}
