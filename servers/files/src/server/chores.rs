//! What every server does in the background: follow the view, renew its shifts, sweep and scrub.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::directory::{self, Contacts, NAMES, SERVERS};
use super::disk::FOLDERS;
use super::{Node, TICK, blocking};
use crate::chunk::{ChunkId, File};
use crate::names::{Change, Command, Found, PAGE_MAX, Query};
use crate::wire::take;
use crate::{Error, Result, lock};

const RENEWAL_TIME: Duration = Duration::from_secs(10);
const SWEEP_PAUSE_MAX: Duration = Duration::from_secs(600);
const SCRUB: &str = "scrub";
const SCRUB_SAVE_TIME: Duration = Duration::from_secs(60);

/// The file `scrub`.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
struct Cursor {
    after: ChunkId,
    /// The last order to scrub at once that was carried out.
    order: u64,
}

/// Ends when the server has been drained.
pub(super) async fn run(node: &Node, contacts: Contacts) -> anyhow::Result<()> {
    let cursor = match directory::load(&mut node.folder.clone(), SCRUB) {
        Err(error) if matches!(error.downcast_ref(), Some(node_io::Error::Damaged { .. })) => {
            tracing::warn!("the file `scrub` is damaged, so the scrub restarts");
            None
        }
        cursor => cursor.with_context(|| node.options.dir.display().to_string())?,
    };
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
        () = keep_scrubbing(node, cursor.unwrap_or_default()) => {}
    }
    tracing::info!("this server is drained and has left the cluster; its directory can be deleted");
    Ok(())
}

async fn save(node: &Node, name: &'static str, value: impl Serialize + Send + 'static) -> bool {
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
    loop {
        let files = node.attempt("sweep", sweep(node).await).unwrap_or(0);
        lock(&node.counters).sweeps += 1;
        // A millisecond for each file keeps the sweeps at about a hundredth of the time.
        sleep((4 * TICK + Duration::from_millis(files)).min(SWEEP_PAUSE_MAX)).await;
    }
}

/// Reports listed files that are missing, and deletes garbage. Returns how many files it has seen.
async fn sweep(node: &Node) -> Result<u64> {
    let (disk, mut after) = (&node.io.disk, ChunkId::default());
    while let (files, Some(last)) = held(node, after).await? {
        let missing = disk.missing(files).await;
        if !missing.is_empty() {
            tracing::warn!(
                "{} copies are missing from this disk, and will be replaced",
                missing.len()
            );
            lock(&node.counters).bad_copies += missing.len() as u64;
            node.agent
                .change(Change::Damaged(node.agent.id, missing))
                .await?;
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
    Ok(seen)
}

async fn held(node: &Node, after: ChunkId) -> Result<(Vec<File>, Option<ChunkId>)> {
    Ok(take!(
        Found::Held,
        node.agent.query(Query::Held(node.agent.id, after)).await?
    ))
}

/// A page of the scrub lasts for hours, so the copy may have been deleted properly meanwhile.
async fn report(node: &Node, File { id, .. }: File) -> Result<()> {
    let located = take!(
        Found::Chunks,
        node.agent.query(Query::Chunks(vec![id.0])).await?
    );
    let copy = located.first().and_then(|it| it.1.copy_on(node.agent.id));
    if copy.is_some_and(|it| it.shift == id.1) {
        tracing::warn!(
            "the scrub has found the copy {id} damaged; if that recurs, drain this server"
        );
        lock(&node.counters).bad_copies += 1;
        node.agent
            .change(Change::Damaged(node.agent.id, vec![id]))
            .await?;
    }
    Ok(())
}

async fn keep_scrubbing(node: &Node, mut cursor: Cursor) {
    let mut order = cursor.order;
    loop {
        sleep(TICK).await;
        let Some(view) = node.recent_view() else {
            continue;
        };
        if view.scrub_ordered != order {
            (order, cursor.after) = (view.scrub_ordered, ChunkId::default());
        }
        node.attempt("scrub", scrub(node, &mut cursor, order).await);
    }
}

/// Goes on to the last chunk, or until there is a new order. An order is carried out at full speed.
async fn scrub(node: &Node, cursor: &mut Cursor, order: u64) -> Result<()> {
    let mut saved = Instant::now();
    while let (files, Some(last)) = held(node, cursor.after).await? {
        for file in files {
            let began = Instant::now();
            match node.io.disk.verify(file).await {
                Err(Error::Damaged) => report(node, file).await?,
                verified => verified?,
            }
            lock(&node.counters).scrubbed_bytes += u64::from(file.len);
            cursor.after = file.id.0;
            loop {
                if saved.elapsed() >= SCRUB_SAVE_TIME {
                    save(node, SCRUB, *cursor).await;
                    saved = Instant::now();
                }
                let view = node.agent.view();
                if view.scrub_ordered != order {
                    return Ok(());
                }
                let copies = view
                    .servers
                    .get(&node.agent.id)
                    .map_or(1, |it| it.copies.max(1));
                let rest = node
                    .options
                    .scrub_time
                    .div_f64(copies as f64)
                    .checked_sub(began.elapsed());
                match rest {
                    Some(rest) if cursor.order == order => sleep(rest.min(TICK)).await,
                    _ => break,
                }
            }
        }
        cursor.after = last;
    }
    if cursor.order != order {
        node.agent.change(Change::Scrubbed(order)).await?;
    }
    let start = Cursor {
        after: ChunkId::default(),
        order,
    };
    if std::mem::replace(cursor, start) != start {
        save(node, SCRUB, start).await;
    }
    Ok(())
}
