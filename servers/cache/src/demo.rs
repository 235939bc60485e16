//! `cache demo`: shows what happens to a cache and its clients when nodes fail, return, join and
//! leave.
//!
//! Four local processes hold less than the clients' working set. The scenario runs under load. Each
//! change prints one row for the time until the nodes have settled, and one for the time after.
//!
//! [`cluster`] runs the processes and reads their `INFO` counters, called *facts*. [`load`] runs
//! the clients, and `table` prints the results.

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
use tokio::time::sleep;

use cluster::{Cluster, Facts};
use load::{Load, Tally};
use table::Row;

use crate::members::Members;
use crate::placement::View;

const CLIENTS: usize = 8;
const REPLICAS: usize = 2;
/// The approximate memory that one of the clients' values takes in a node.
const RECORD_BYTES: usize = 440;

/// The size and duration of the demo.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// The number of keys that the clients request.
    pub keys: usize,
    /// The memory of each node, in MiB.
    pub memory: u32,
    /// How long each steady phase is measured.
    pub watching: Duration,
}

impl Scale {
    /// The scale for an interactive run.
    pub const FULL: Self = Self {
        keys: 200_000,
        memory: 8,
        watching: Duration::from_secs(3),
    };
    /// A smaller scale, for `--quick` and for tests.
    pub const QUICK: Self = Self {
        keys: 20_000,
        memory: 1,
        watching: Duration::from_millis(500),
    };
}

/// Runs the demo, and returns whether all guarantees held. `program` is the `cache` executable that
/// runs the nodes.
///
/// # Errors
/// The nodes could not be run.
pub fn run(program: PathBuf, scale: Scale) -> anyhow::Result<bool> {
    server_kit::process::block_on(async {
        tokio::select! {
            result = run_scenario(program, scale) => result,
            _ = tokio::signal::ctrl_c() => Ok(false),
        }
    })
}

/// The running demo: its nodes, its clients, and the rows measured so far.
struct Scenario {
    scale: Scale,
    cluster: Cluster,
    load: Load,
    /// A node that has left the cluster, but whose process still runs.
    leaving: Option<u16>,
    rows: Vec<Row>,
}

/// Starts the cluster, takes it through all phases, and returns whether all guarantees held.
async fn run_scenario(program: PathBuf, scale: Scale) -> anyhow::Result<bool> {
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

    // Warm the cache with as many of the most popular keys as fit.
    let total_bytes = 4 * ((scale.memory as usize) << 20);
    let warm_keys = (total_bytes / REPLICAS / RECORD_BYTES).min(scale.keys);
    let load = Load::start(CLIENTS, scale.keys, warm_keys, cluster.addresses(None));
    load.fill().await;
    sleep(scale.watching / 2).await;

    let mut scenario = Scenario {
        scale,
        cluster,
        load,
        leaving: None,
        rows: Vec::new(),
    };
    table::head()?;
    scenario.measure_steady("steady").await?;

    let before = scenario.begin().await?;
    scenario.cluster.kill(2).await?;
    scenario
        .measure_change("node 2 is killed", before, 3)
        .await?;
    scenario.measure_steady("it stays away").await?;

    let before = scenario.begin().await?;
    scenario.cluster.start(2).await?;
    scenario
        .measure_change("it comes back, empty", before, 4)
        .await?;
    scenario.measure_steady("four again").await?;

    let before = scenario.begin().await?;
    scenario.cluster.start(5).await?;
    scenario.measure_change("node 5 joins", before, 5).await?;
    scenario.measure_steady("five").await?;

    let before = scenario.begin().await?;
    scenario.leaving = Some(3);
    scenario.cluster.ask(3, &["CACHE.LEAVE"]).await?;
    scenario.measure_change("node 3 leaves", before, 4).await?;
    // By now its clients have moved to other nodes.
    scenario.cluster.kill(3).await?;
    scenario.leaving = None;
    scenario.measure_steady("it is switched off").await?;

    scenario.load.set_hot_share(0.5);
    let leases = scenario.wait_for_leases().await;
    scenario.measure_steady("half want one key").await?;
    let has_held = table::conclude(&scenario.rows, &scenario.load.tally())?;
    // The table is worth reading even if the hot key did not spread.
    leases.map(|()| has_held)
}

/// The most measurement periods to wait for an expected effect.
const ATTEMPTS_MAX: usize = 60;

/// The state at the start of a phase, against which its row is measured.
struct Baseline {
    since: Instant,
    /// The clients' counts.
    tally: Tally,
    /// The `INFO` counters of each node.
    facts: BTreeMap<u16, Facts>,
    view: View,
}

impl Scenario {
    /// The placement that the nodes should arrive at.
    fn view(&self) -> View {
        let mut members = Members::default();
        for id in self.cluster.ids() {
            // Placement ignores addresses, so any will do.
            let address = ([127, 0, 0, 1], id).into();
            let takes_part = self.leaving != Some(id);
            members.declare(id, address, self.scale.memory, takes_part);
        }
        View::new(&members, |_| true, REPLICAS)
    }

    /// Records the baseline for the phase that begins now.
    async fn begin(&self) -> anyhow::Result<Baseline> {
        Ok(Baseline {
            since: Instant::now(),
            tally: self.load.tally(),
            facts: self.cluster.facts().await?,
            view: self.view(),
        })
    }

    /// Measures a phase in which the cluster does not change. If the hit rate takes longer to
    /// recover, as on a busy machine, that time gets rows of its own.
    async fn measure_steady(&mut self, name: &'static str) -> anyhow::Result<()> {
        self.load.set_nodes(self.cluster.addresses(self.leaving));
        for attempt in 1..=ATTEMPTS_MAX {
            let before = self.begin().await?;
            sleep(self.scale.watching).await;
            let row = self.row(name, &before, None).await?;
            if attempt == ATTEMPTS_MAX || table::has_recovered(&self.rows, &row.tally) {
                return self.record(row);
            }
            let name = "the cache refills";
            Row { name, ..row }.print()?;
        }
        Ok(())
    }

    /// Waits until all nodes but one, the hot key's owner, answer reads under a lease.
    async fn wait_for_leases(&self) -> anyhow::Result<()> {
        let before = self.begin().await?.facts;
        let lent = |facts: &Facts| facts.number("cache_lent_reads");
        for _ in 0..ATTEMPTS_MAX {
            sleep(self.scale.watching).await;
            let now = self.cluster.facts().await?;
            let lease_holders = now.iter().filter(|(id, facts)| {
                before
                    .get(id)
                    .is_some_and(|before| lent(facts) > lent(before))
            });
            if lease_holders.count() + 1 >= now.len() {
                return Ok(());
            }
        }
        anyhow::bail!("the hot key was not copied to all nodes; is this machine overloaded?")
    }

    /// Waits until all nodes have acted on a change and see `up` live nodes, and prints the row for
    /// the time since `before`.
    async fn measure_change(
        &mut self,
        name: &'static str,
        before: Baseline,
        up: usize,
    ) -> anyhow::Result<()> {
        self.load.set_nodes(self.cluster.addresses(self.leaving));
        self.cluster.settle(up).await?;

        // The share of all copies that has to move according to the ring.
        let view = self.view();
        let ids = self.cluster.ids().into_iter();
        let gains = ids.map(|id| view.gains(&before.view, id));
        let shares = gains.map(|gains| gains.values().map(|ranges| ranges.share()).sum::<f64>());
        let planned = shares.sum::<f64>() / REPLICAS as f64;
        let row = self.row(name, &before, Some(planned)).await?;
        self.record(row)
    }

    /// Prints a row, and keeps it for the conclusions.
    fn record(&mut self, row: Row) -> anyhow::Result<()> {
        row.print()?;
        self.rows.push(row);
        Ok(())
    }

    /// Builds the row for the time since `before`. `planned` is the share of all copies that was
    /// expected to move.
    async fn row(
        &self,
        name: &'static str,
        before: &Baseline,
        planned: Option<f64>,
    ) -> anyhow::Result<Row> {
        let facts = self.cluster.facts().await.context("a node is gone")?;
        // The increase of a counter on each node that has not left.
        let increases = |name: &str| {
            let taking_part = facts.iter().filter(|(id, _)| self.leaving != Some(**id));
            let numbers = taking_part.map(|(id, facts)| {
                let old = before.facts.get(id).map_or(0, |facts| facts.number(name));
                // A restarted node counts from 0.
                let new = facts.number(name);
                new.checked_sub(old).unwrap_or(new)
            });
            numbers.collect::<Vec<u64>>()
        };

        // A node's work is the tasks that it executed, and the reads that it answered under a
        // lease.
        let done = increases("cache_done")
            .into_iter()
            .zip(increases("cache_lent_reads"));

        let copies = |facts: &BTreeMap<u16, Facts>| {
            let copies = facts.values().map(|facts| facts.number("cache_keys"));
            copies.sum::<u64>()
        };
        // The number of copies grows until the cache is full, so take the larger count.
        let copies = copies(&before.facts).max(copies(&facts)).max(1) as f64;
        let moved = increases("cache_moved_keys").iter().sum::<u64>() as f64;
        Ok(Row {
            name,
            seconds: before.since.elapsed().as_secs_f64(),
            tally: self.load.tally().since(&before.tally),
            work: done.map(|(done, lent)| done + lent).collect(),
            moved: planned.map(|planned| (moved / copies, planned)),
        })
    }
}
