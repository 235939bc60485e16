//! Shows what happens to a cache and its clients when nodes fail, return, join and leave.
//!
//! Four local processes hold less than the clients' working set. The scenario runs under load. Each
//! change prints one row for the time until the nodes have settled, and one for the time after.

pub mod client;
pub mod cluster;
pub mod keys;
pub mod load;
mod table;

use core::time::Duration;
use std::collections::BTreeMap;
use std::io::{Write as _, stdout};
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Context;
use tokio::task::LocalSet;
use tokio::time::sleep;

use cluster::{Cluster, Facts};
use load::{Load, Tally};
use table::Row;

use crate::members::Members;
use crate::placement::View;

const CLIENTS: usize = 8;
const REPLICAS: usize = 2;
/// What a value of the clients takes in a node, about.
const RECORD_BYTES: usize = 440;

/// How long and how large the demonstration is.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// How many keys the clients want.
    pub keys: usize,
    /// The memory of each node, in MiB.
    pub memory: u32,
    /// How long each state is watched.
    pub watching: Duration,
}

impl Scale {
    /// The scale for an interactive run.
    pub const FULL: Self = Self {
        keys: 200_000,
        memory: 8,
        watching: Duration::from_secs(3),
    };
    /// For tests.
    pub const QUICK: Self = Self {
        keys: 20_000,
        memory: 1,
        watching: Duration::from_millis(500),
    };
}

/// Runs the demo, and returns whether all guarantees held.
///
/// # Errors
/// The nodes could not be run.
pub fn run(program: PathBuf, scale: Scale) -> anyhow::Result<bool> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    LocalSet::new().block_on(&runtime, async {
        tokio::select! {
            told = tell(program, scale) => told,
            _ = tokio::signal::ctrl_c() => Ok(false),
        }
    })
}

struct Story {
    scale: Scale,
    cluster: Cluster,
    load: Load,
    /// A node that still runs and has no part in anything any more.
    leaving: Option<u16>,
    rows: Vec<Row>,
}

async fn tell(program: PathBuf, scale: Scale) -> anyhow::Result<bool> {
    let mut cluster = Cluster::new(program, &format!("{}MiB", scale.memory));
    for id in 1..=4 {
        cluster.start(id).await?;
    }
    cluster.settle(4).await?;
    writeln!(
        stdout(),
        "4 nodes with {} MiB each, 2 copies of every value; {CLIENTS} clients want {} keys.\n",
        scale.memory,
        scale.keys
    )?;
    let room = 4 * ((scale.memory as usize) << 20);
    let filling = (room / REPLICAS / RECORD_BYTES).min(scale.keys);
    let load = Load::start(CLIENTS, scale.keys, filling, cluster.addresses(None));
    load.fill().await;
    sleep(scale.watching / 2).await;
    let mut story = Story {
        scale,
        cluster,
        load,
        leaving: None,
        rows: Vec::new(),
    };
    table::head()?;
    story.watch("steady").await?;

    let before = story.begin().await?;
    story.cluster.kill(2).await?;
    story.settle("node 2 is killed", before, 3).await?;
    story.watch("it stays away").await?;

    let before = story.begin().await?;
    story.cluster.start(2).await?;
    story.settle("it comes back, empty", before, 4).await?;
    story.watch("four again").await?;

    let before = story.begin().await?;
    story.cluster.start(5).await?;
    story.settle("node 5 joins", before, 5).await?;
    story.watch("five").await?;

    let before = story.begin().await?;
    story.leaving = Some(3);
    story.cluster.ask(3, &["CACHE.LEAVE"]).await?;
    story.settle("node 3 leaves", before, 4).await?;
    // By now its clients have turned to others.
    story.cluster.kill(3).await?;
    story.leaving = None;
    story.watch("it is switched off").await?;

    story.load.heat(0.5);
    let loans = story.wait_for_loans().await;
    story.watch("half want one key").await?;
    let has_held = table::conclude(&story.rows, &story.load.tally())?;
    // The table is worth reading even if the hot key did not spread.
    loans.map(|()| has_held)
}

/// How often something is looked at again that has to come.
const ATTEMPTS_MAX: usize = 60;

/// The state before a change.
struct Before {
    since: Instant,
    tally: Tally,
    facts: BTreeMap<u16, Facts>,
    view: View,
}

impl Story {
    /// Who holds what, as the nodes should see it.
    fn view(&self) -> View {
        let mut members = Members::default();
        for id in self.cluster.ids() {
            let address = ([127, 0, 0, 1], id).into();
            let takes_part = self.leaving != Some(id);
            members.declare(id, address, self.scale.memory, takes_part);
        }
        View::new(&members, |_| true, REPLICAS)
    }

    async fn begin(&self) -> anyhow::Result<Before> {
        Ok(Before {
            since: Instant::now(),
            tally: self.load.tally(),
            facts: self.cluster.facts().await?,
            view: self.view(),
        })
    }

    /// Watches for a while in which nothing changes. If the hit rate takes longer to recover, as on
    /// a busy machine, that time gets rows of its own.
    async fn watch(&mut self, name: &'static str) -> anyhow::Result<()> {
        self.load.direct(self.cluster.addresses(self.leaving));
        for attempt in 1..=ATTEMPTS_MAX {
            let before = self.begin().await?;
            sleep(self.scale.watching).await;
            let row = self.row(name, &before, None).await?;
            if attempt == ATTEMPTS_MAX || table::has_recovered(&self.rows, &row.tally) {
                return self.note(row);
            }
            let name = "the cache refills";
            Row { name, ..row }.print()?;
        }
        Ok(())
    }

    /// Waits until all nodes but one answer for keys that they have borrowed.
    async fn wait_for_loans(&self) -> anyhow::Result<()> {
        let before = self.begin().await?.facts;
        let lent = |facts: &Facts| facts.number("cache_lent_reads");
        for _ in 0..ATTEMPTS_MAX {
            sleep(self.scale.watching).await;
            let now = self.cluster.facts().await?;
            let lending = now.iter().filter(|(id, facts)| {
                before
                    .get(id)
                    .is_some_and(|before| lent(facts) > lent(before))
            });
            if lending.count() + 1 >= now.len() {
                return Ok(());
            }
        }
        anyhow::bail!("the hot key was not copied to all nodes; is this machine overloaded?")
    }

    /// Watches from before a change until all nodes have acted on it.
    async fn settle(
        &mut self,
        name: &'static str,
        before: Before,
        up: usize,
    ) -> anyhow::Result<()> {
        self.load.direct(self.cluster.addresses(self.leaving));
        self.cluster.settle(up).await?;
        let view = self.view();
        let ids = self.cluster.ids().into_iter();
        let gains = ids.map(|id| view.gains(&before.view, id));
        let shares = gains.map(|gains| gains.values().map(|ranges| ranges.share()).sum::<f64>());
        let planned = shares.sum::<f64>() / REPLICAS as f64;
        let row = self.row(name, &before, Some(planned)).await?;
        self.note(row)
    }

    fn note(&mut self, row: Row) -> anyhow::Result<()> {
        row.print()?;
        self.rows.push(row);
        Ok(())
    }

    async fn row(
        &self,
        name: &'static str,
        before: &Before,
        planned: Option<f64>,
    ) -> anyhow::Result<Row> {
        let facts = self.cluster.facts().await.context("a node is gone")?;
        let gained = |name: &str| {
            let taking_part = facts.iter().filter(|(id, _)| self.leaving != Some(**id));
            let numbers = taking_part.map(|(id, facts)| {
                let old = before.facts.get(id).map_or(0, |facts| facts.number(name));
                // A restarted node counts from 0.
                let new = facts.number(name);
                new.checked_sub(old).unwrap_or(new)
            });
            numbers.collect::<Vec<u64>>()
        };
        let done = gained("cache_done")
            .into_iter()
            .zip(gained("cache_lent_reads"));
        let copies = |facts: &BTreeMap<u16, Facts>| {
            let copies = facts.values().map(|facts| facts.number("cache_keys"));
            copies.sum::<u64>()
        };
        // While the cache is not full there are more at the end than at the beginning.
        let copies = copies(&before.facts).max(copies(&facts)).max(1) as f64;
        let moved = gained("cache_moved_keys").iter().sum::<u64>() as f64;
        Ok(Row {
            name,
            seconds: before.since.elapsed().as_secs_f64(),
            tally: self.load.tally().since(&before.tally),
            work: done.map(|(done, lent)| done + lent).collect(),
            moved: planned.map(|planned| (moved / copies, planned)),
        })
    }
}
