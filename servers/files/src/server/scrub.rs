//! The scrub reads every listed copy of this server, and reports those that are damaged.
//!
//! A pass has a fixed end, its [`Horizon`], and a deadline, `--scrub-time` after its start. Chunks
//! that are written later belong to the next pass, which begins when this one ends. A restart
//! continues the pass, and the time while the server was off counts. The scrub deletes nothing.

use std::time::{Duration, Instant, SystemTime};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::chores::save;
use super::{Node, TICK, directory};
use crate::chunk::{ChunkId, File};
use crate::names::{Change, Horizon};
use crate::{Error, Result, lock};

const SCRUB: &str = "scrub";
const SAVE_TIME: Duration = Duration::from_secs(60);
/// The part of `--scrub-time` over which the reads are spread. The rest absorbs delays.
const PACED_SHARE: f64 = 0.9;

/// The file `scrub`. Its first version has only `after` and `order`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Pass {
    after: ChunkId,
    /// The last order to scrub at once that was carried out.
    order: u64,
    began: Option<SystemTime>,
    horizon: Option<Horizon>,
    /// The copies that it has read, and the most that the server has had since it began.
    read: u64,
    copies: u64,
}

impl Pass {
    pub(super) fn load(node: &Node) -> anyhow::Result<Self> {
        match directory::load(&mut node.folder.clone(), SCRUB) {
            Err(error) if matches!(error.downcast_ref(), Some(node_io::Error::Damaged { .. })) => {
                tracing::warn!("the file `scrub` is damaged, so the scrub restarts");
                Ok(Self::default())
            }
            pass => Ok(pass
                .with_context(|| node.options.dir.display().to_string())?
                .unwrap_or_default()),
        }
    }

    /// Its start, which is never in the future, even if the clock was set back.
    fn began(&mut self, now: SystemTime) -> SystemTime {
        *self.began.insert(self.began.unwrap_or(now).min(now))
    }

    /// How long until the next copy is due.
    fn lead(&mut self, scrub_time: Duration) -> Duration {
        let (now, done) = (
            SystemTime::now(),
            self.read as f64 / self.copies.max(1) as f64,
        );
        let age = now.duration_since(self.began(now)).unwrap_or_default();
        scrub_time
            .mul_f64(PACED_SHARE * done.min(1.0))
            .saturating_sub(age)
    }
}

pub(super) async fn run(node: &Node, mut pass: Pass) {
    let mut order = pass.order;
    loop {
        lock(&node.counters).scrub_began = Some(pass.began(SystemTime::now()));
        sleep(TICK).await;
        let Some(view) = node.recent_view() else {
            continue;
        };
        if view.scrub_ordered != order {
            order = view.scrub_ordered;
            (pass.after, pass.horizon, pass.read) = (ChunkId::default(), None, 0);
        }
        node.attempt("scrub", scrub(node, &mut pass, order).await);
    }
}

/// Goes on to the end of the pass, or until there is a new order, which it runs at full speed.
async fn scrub(node: &Node, pass: &mut Pass, order: u64) -> Result<()> {
    let (agent, mut saved) = (&node.agent, Instant::now());
    let horizon = match pass.horizon.clone() {
        Some(horizon) => horizon,
        None => pass.horizon.insert(agent.horizon().await?).clone(),
    };
    while let Some((files, last)) = agent.held(&horizon, pass.after).await? {
        for file in files {
            let began = Instant::now();
            verify(node, file).await?;
            (pass.after, pass.read) = (file.id.0, pass.read + 1);
            // Even a late pass leaves half of the disk's time to clients.
            let rested = Instant::now() + began.elapsed();
            loop {
                if saved.elapsed() >= SAVE_TIME {
                    save(node, SCRUB, pass.clone()).await;
                    saved = Instant::now();
                }
                let view = agent.view();
                if view.scrub_ordered != order {
                    return Ok(());
                }
                let copies = view.servers.get(&agent.id).map_or(0, |it| it.copies);
                pass.copies = pass.copies.max(copies);
                let rest = rested.saturating_duration_since(Instant::now());
                let rest = rest.max(pass.lead(node.options.scrub_time));
                if rest.is_zero() || pass.order != order {
                    break;
                }
                sleep(rest.min(TICK)).await;
            }
        }
        pass.after = last;
    }
    let is_ordered = pass.order != order;
    if is_ordered {
        agent.change(Change::Scrubbed(order)).await?;
    }
    let next = Pass {
        order,
        began: Some(SystemTime::now()),
        ..Pass::default()
    };
    if std::mem::replace(pass, next).read > 0 || is_ordered {
        save(node, SCRUB, pass.clone()).await;
    }
    Ok(())
}

async fn verify(node: &Node, file: File) -> Result<()> {
    match node.io.disk.verify(file).await {
        Err(Error::Damaged) => {
            if node.agent.report(node.agent.id, file.id).await? {
                tracing::warn!(
                    "the scrub has found the copy {} damaged; if that recurs, drain this server",
                    file.id
                );
            }
        }
        verified => verified?,
    }
    lock(&node.counters).scrubbed_bytes += u64::from(file.len);
    Ok(())
}
