//! What every server does in the background: follow the view, renew its shifts, sweep and scrub.
//!
//! The sweep is the only code that deletes chunk files, and it deletes only what the names call
//! garbage. It has a fixed end, so writes cannot keep it from freeing space. The trash is evicted
//! only if deleting garbage is not enough, oldest first, and never while the names are restored.

use std::time::{Duration, Instant};

use anyhow::ensure;
use serde::Serialize;
use tokio::time::sleep;

use super::directory::{self, Contacts, NAMES, SERVERS};
use super::disk::FOLDERS;
use super::scrub::{self, Pass};
use super::{Node, TICK, blocking};
use crate::chunk::ChunkId;
use crate::names::{Change, Command, PAGE_MAX};
use crate::{Error, Result, lock};

const RENEWAL_TIME: Duration = Duration::from_secs(10);
const SWEEP_PAUSE_MAX: Duration = Duration::from_secs(600);

/// Ends when the server has been drained.
pub(super) async fn run(node: &Node, contacts: Contacts) -> anyhow::Result<()> {
    let pass = Pass::load(node)?;
    loop {
        match node
            .agent
            .execute(Command::Join(contacts.own.clone()))
            .await
        {
            Ok(_) => break,
            Err(refusal @ Error::Refused(_)) => {
                if let (Some(_), Ok(view)) = (&contacts.own.raft, node.refresh().await) {
                    ensure!(
                        view.servers.values().any(|it| contacts.knows(&it.profile)),
                        "{} knows none of this cluster's servers, so it is probably of another \
                         cluster; put the right folder back, or run `files restore`",
                        node.options.dir.join(NAMES).display()
                    );
                }
                return Err(refusal.into());
            }
            failed => drop(node.attempt("reach the cluster yet", failed)),
        }
        sleep(TICK).await;
    }
    tokio::select! {
        () = follow(node, contacts) => {}
        () = keep_shifts(node) => {}
        () = keep_measuring(node) => {}
        () = keep_sweeping(node) => {}
        () = scrub::run(node, pass) => {}
    }
    tracing::info!("this server is drained and has left the cluster; its directory can be deleted");
    Ok(())
}

pub(super) async fn save(
    node: &Node,
    name: &'static str,
    value: impl Serialize + Send + 'static,
) -> bool {
    let mut folder = node.folder.clone();
    let stored = blocking(move || directory::store(&mut folder, name, &value)).await;
    node.attempt("write to the directory", stored).is_some()
}

async fn follow(node: &Node, mut contacts: Contacts) {
    let mut is_saved = false;
    loop {
        if let Some(view) = node.attempt("read the names", node.refresh().await) {
            // The Raft group may need this server's vote to remove it.
            if !view.servers.contains_key(&node.agent.id) && node.io.member().is_err() {
                return;
            }
            node.io
                .network
                .forget_strangers(|id| view.servers.contains_key(&id));
            let all: Vec<_> = view.servers.values().map(|it| it.profile.clone()).collect();
            if all != contacts.all || !is_saved {
                node.io.meet(&all);
                contacts.all = all;
                is_saved = save(node, SERVERS, contacts.clone()).await;
            }
        }
        sleep(TICK).await;
    }
}

async fn keep_shifts(node: &Node) {
    let (mut began, mut renewed, mut purged) = (Instant::now(), None::<Instant>, 0);
    loop {
        let view = node.agent.view();
        if began.elapsed() >= node.options.shift_time || view.purged != purged {
            node.agent.end_shift();
            (began, renewed, purged) = (Instant::now(), None, view.purged);
        }
        if renewed.is_none_or(|it| it.elapsed() >= RENEWAL_TIME) {
            renewed = node
                .attempt("renew its shift", node.agent.renew().await)
                .map(|()| Instant::now());
        }
        sleep(TICK).await;
    }
}

async fn keep_measuring(node: &Node) {
    loop {
        node.attempt("measure the free space", node.io.disk.measure().await);
        sleep(TICK).await;
    }
}

async fn keep_sweeping(node: &Node) {
    lock(&node.counters).swept = Some(Instant::now());
    let mut next_eviction = Instant::now();
    loop {
        let files = node.attempt("sweep", sweep(node).await).unwrap_or(0);
        lock(&node.counters).sweeps += 1;
        // A millisecond for each file keeps the sweeps at about a hundredth of the time.
        let next = Instant::now() + (4 * TICK + Duration::from_millis(files)).min(SWEEP_PAUSE_MAX);
        while Instant::now() < next {
            sleep(TICK).await;
            let began = Instant::now();
            if began >= next_eviction {
                if node.attempt("evict trash", evict(node).await) == Some(true) {
                    break;
                }
                next_eviction = Instant::now() + 4 * began.elapsed();
            }
        }
    }
}

/// Drops the oldest trash if the disk is nearly full. If it says so, a sweep frees the space.
async fn evict(node: &Node) -> Result<bool> {
    let (agent, disk, view) = (&node.agent, &node.io.disk, node.agent.view());
    let shortage = || disk.space().map(|it| it.shortage()).unwrap_or_default();
    let is_leaving = view.servers.get(&agent.id).is_none_or(|it| it.is_draining);
    let is_useless = view.is_restored || is_leaving || !disk.can_delete();
    if is_useless || agent.oldest_trash(shortage(), |_| true).await?.is_empty() {
        return Ok(false);
    }
    // Files of open shifts cannot be deleted. The servers need a moment to close theirs.
    agent.change(Change::Evict(Vec::new())).await?;
    sleep(3 * TICK).await;
    // Chosen before the sweep, so that what another server evicts meanwhile counts here too.
    let oldest = agent.oldest_trash(shortage(), |it| !it.is_pinned).await?;
    sweep(node).await?;
    let (mut wanted, mut entries) = (disk.measure().await?.shortage(), Vec::new());
    for occupant in oldest {
        entries.extend((!wanted.is_zero()).then_some(occupant.entry));
        wanted.reduce(occupant.amount);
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
    let (disk, mut after) = (&node.io.disk, ChunkId::default());
    let horizon = node.agent.horizon().await?;
    while let Some((files, last)) = node.agent.held(&horizon, after).await? {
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
    let (mut files, mut seen, mut is_whole) = (Vec::new(), 0, true);
    for folder in 1..=FOLDERS {
        let listed = node.attempt("list a folder of chunks", disk.list(folder).await);
        is_whole &= listed.is_some();
        files.extend(listed.unwrap_or_default());
        while files.len() >= PAGE_MAX || (folder == FOLDERS && !files.is_empty()) {
            let page = files.split_off(files.len().saturating_sub(PAGE_MAX));
            seen += page.len() as u64;
            disk.delete(node.agent.sweep(page).await?).await?;
        }
    }
    if is_whole && node.agent.view().unswept.contains(&node.agent.id) {
        node.agent.change(Change::Swept).await?;
    }
    if is_whole {
        lock(&node.counters).swept = Some(Instant::now());
    }
    Ok(seen)
}
