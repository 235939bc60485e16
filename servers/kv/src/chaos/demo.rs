//! `kv demo`: real processes replicate real data while their leaders are killed.
//!
//! Three servers start in a temporary directory. Lines of text are written through the leader,
//! hundreds in flight, for at least 20 seconds and 200,000 writes. At each of [`KILL_POINTS`] the
//! leader is killed with SIGKILL and restarted, and while it catches up its successor is killed
//! too. Finally every acknowledged write is read back from every node that was killed and,
//! linearizably, from the leader.
//!
//! [`input`] supplies the data, [`writer`] writes it, and [`ledger`] records each write's outcome.
//! [`group`] runs the processes, [`view`] reads their status, and [`verify`] reads the data back.
//! [`screen`] and [`table`] print progress and results.

pub mod cluster;
pub mod input;
pub mod ledger;
pub mod screen;
pub mod table;
pub mod verify;
pub mod writer;

pub use server_kit::kv::{group, view};

#[cfg(test)]
mod tests;

use core::time::Duration;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, bail};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

use crate::base::protocol::ProtocolOption;
use group::{Group, NODES, Node, WAIT_TIME_MAX};
use input::Input;
use ledger::Kill;
use screen::Screen;
use table::{Failover, ReadBack, Summary, grouped};
use verify::ReadMode;
use view::View;
use writer::Load;

/// The fractions of the load at which the leader is killed, and then its successor.
pub const KILL_POINTS: [f64; 2] = [0.2, 0.6];

/// How long a killed node stays down, so that it falls behind.
const DOWN_TIME: Duration = Duration::from_millis(700);

/// How often the progress bars are drawn and the processes are checked.
const DRAW_INTERVAL: Duration = Duration::from_millis(200);

/// How often to check, after a kill, whether writes are acknowledged again.
const ACKNOWLEDGED_INTERVAL: Duration = Duration::from_millis(5);

/// How long to wait for a node to catch up before the next kill.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(5);

/// The number of attempts to read the data back. One can fail because the leader has changed.
const READ_BACK_TRIES: usize = 5;

/// The options of the demo.
#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    consensus: ProtocolOption,
    /// Write the lines of this file instead of those of the Markdown files below the current directory.
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Write at least this many lines.
    #[arg(long, default_value_t = 200_000)]
    writes: usize,
    /// Write for at least this many seconds.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Connections to write over.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=1000))]
    connections: u16,
    /// Writes in flight on each connection.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    in_flight: u16,
    /// Write at most this many lines per second; 0 for as many as possible. Everything written stays in the
    /// memory of three processes.
    #[arg(long, default_value_t = 60_000)]
    rate: u32,
}

/// Runs the demo and prints its results. Returns whether they are [flawless](Summary::is_flawless).
///
/// # Errors
/// The demo could not run: there was no input, no process or no leader, or it was interrupted. All
/// processes that it started have ended, and their data is removed.
pub async fn run(options: &Options) -> anyhow::Result<bool> {
    let input = match &options.input {
        Some(path) => Input::from_file(path)?,
        None => Input::from_texts(&std::env::current_dir()?),
    };
    let summary = super::groups::with(1, async |groups| {
        demonstrate(options, input, &mut groups[0]).await
    })
    .await?;
    println!("\n{summary}");
    warn_if_unoptimised("demo");
    Ok(summary.is_flawless())
}

/// In a debug build, says that the figures of this subcommand do not show the server's speed.
pub fn warn_if_unoptimised(subcommand: &str) {
    if cfg!(debug_assertions) {
        eprintln!(
            "This build is unoptimised, and much slower than a release build.\n\
             For real figures, run: cargo run --release --bin kv -- {subcommand}"
        );
    }
}

/// Starts the group, writes to it while killing its leaders, and reads everything back.
async fn demonstrate(
    options: &Options,
    input: Input,
    group: &mut Group,
) -> anyhow::Result<Summary> {
    let screen = Screen::new(NODES);
    screen.say(&format!(
        "writing {} lines of {} files, over and over",
        grouped(input.lines_len()),
        input.files_len()
    ));
    group.bootstrap(options.consensus.protocol).await?;
    screen.say("three processes agree on a leader");

    let rate = Some(options.rate).filter(|rate| *rate > 0);
    let load = Load::new(input, group.addresses(), options.in_flight.into(), rate);
    let mut run = Run {
        options,
        group,
        screen: &screen,
        load: Arc::new(load),
        start: Instant::now(),
        killed: BTreeSet::new(),
        failovers: Vec::new(),
    };

    let writers = run.load.start(options.connections.into());
    for point in KILL_POINTS {
        run.wait_for_fraction(point).await?;
        run.kill_leader_and_successor(point).await?;
    }
    run.wait_for_fraction(1.0).await?;

    let elapsed = run.start.elapsed();
    run.finish(writers).await?;
    run.read_everything_back(elapsed).await
}

/// A demonstration in progress.
#[derive(Debug)]
struct Run<'a> {
    options: &'a Options,
    group: &'a mut Group,
    screen: &'a Screen,
    load: Arc<Load>,
    start: Instant,
    /// The indexes of the nodes that were killed at least once.
    killed: BTreeSet<usize>,
    failovers: Vec<Failover>,
}

impl Run<'_> {
    /// The completed fraction of the load: of its time or of its writes, whichever is lower.
    fn fraction_done(&self) -> f64 {
        let elapsed = self.start.elapsed().as_secs_f64();
        // The lower bounds here and below avoid a division by zero.
        let time = elapsed / (self.options.seconds as f64).max(0.001);
        time.min(self.load.ledger().acknowledged as f64 / self.options.writes.max(1) as f64)
    }

    /// Waits until the fraction `part` of the load is done.
    async fn wait_for_fraction(&mut self, part: f64) -> anyhow::Result<()> {
        let mut draw = interval(DRAW_INTERVAL);
        while self.fraction_done() < part {
            draw.tick().await;
            self.draw().await?;
        }
        Ok(())
    }

    /// Updates the display. Fails if a process has exited by itself.
    async fn draw(&mut self) -> anyhow::Result<()> {
        self.group.check()?;
        let seconds = self.start.elapsed().as_secs_f64();
        let acknowledged = grouped(self.load.ledger().acknowledged);
        let unknown = grouped(self.load.ledger().unknown);
        let text = format!("{acknowledged} acknowledged, {unknown} unknown, {seconds:.1} s");
        self.screen.show("writing", self.fraction_done(), text);

        let views = self.group.views().await;
        self.screen.show_nodes(self.group.nodes(), &views);
        Ok(())
    }

    /// Kills the leader, starts it again, and kills the next leader while the first is catching up.
    async fn kill_leader_and_successor(&mut self, point: f64) -> anyhow::Result<()> {
        let first = self.group.leader().await?;
        self.kill(first, format!("at {:.0} %", point * 100.0))
            .await?;
        self.restart(first).await?;

        // Wait only until the restarted node answers, so that the second kill finds it still
        // behind.
        let views = self.group.wait(|views| views[first].is_some()).await?;
        let commit = commit_of(&views);
        let behind = views[first].as_ref().map_or(0, |view| view.behind(commit));

        let second = self.group.leader().await?;
        let first_id = self.group.nodes()[first].id;
        let circumstance = format!("while n{first_id} was {} entries behind", grouped(behind));
        self.kill(second, circumstance).await?;
        self.restart(second).await?;
        self.wait_for_catch_up().await
    }

    /// Kills a node, and waits until another node has acknowledged a write.
    async fn kill(&mut self, index: usize, circumstance: String) -> anyhow::Result<()> {
        let id = self.group.nodes()[index].id;
        self.screen
            .say(&format!("killing the leader, n{id}, {circumstance}"));

        let begun = Instant::now();
        self.group.kill(index).await?;
        let done = Instant::now();
        self.load.ledger().kill(Kill { begun, done });
        self.killed.insert(index);

        let end = Instant::now() + WAIT_TIME_MAX;
        while self.load.ledger().is_waiting() {
            if Instant::now() > end {
                bail!(
                    "no write was acknowledged for {} s after a kill",
                    WAIT_TIME_MAX.as_secs()
                );
            }
            sleep(ACKNOWLEDGED_INTERVAL).await;
        }

        let outage = self
            .load
            .ledger()
            .outages
            .last()
            .copied()
            .unwrap_or_default();
        self.failovers.push(Failover {
            node: id,
            circumstance,
            outage,
        });
        let millis = outage.as_secs_f64() * 1000.0;
        self.screen
            .say(&format!("writes resume after {millis:.0} ms"));
        Ok(())
    }

    /// Restarts a killed node after `DOWN_TIME`.
    async fn restart(&mut self, index: usize) -> anyhow::Result<()> {
        let end = Instant::now() + DOWN_TIME;
        while Instant::now() < end {
            self.draw().await?;
            sleep(DRAW_INTERVAL / 4).await;
        }
        self.group.start(index)?;
        let id = self.group.nodes()[index].id;
        self.screen.say(&format!("n{id} restarts"));
        Ok(())
    }

    /// Waits a while for every node to apply the entries that are committed by now. A timeout is
    /// not an error, because under load a node may take longer.
    async fn wait_for_catch_up(&mut self) -> anyhow::Result<()> {
        let commit = commit_of(&self.group.views().await);
        let caught_up = self
            .group
            .wait_for(CATCH_UP_TIME_MAX, |views| have_caught_up(views, commit));
        self.screen.say(match caught_up.await? {
            Ok(_) => "all nodes have caught up while the writes go on",
            Err(_) => "not all nodes have caught up yet; the writes go on",
        });
        Ok(())
    }

    /// Stops the writers, and waits for their writes in flight and for every node to catch up.
    async fn finish(&mut self, mut writers: JoinSet<()>) -> anyhow::Result<()> {
        self.load.stop();
        while let Some(ended) = writers.join_next().await {
            ended.context("a writer failed")?;
        }
        self.screen
            .say("no more writes; waiting for all nodes to catch up");
        catch_up(self.group).await
    }

    /// Reads everything back from the nodes that were killed, and from the leader.
    async fn read_everything_back(&mut self, elapsed: Duration) -> anyhow::Result<Summary> {
        let mut summary = Summary::of(&self.load.ledger(), elapsed, self.load.rate);
        summary.failovers = self.failovers.clone();

        let outcomes = self.load.ledger().outcomes.clone();
        for node in self.killed.clone().into_iter().map(Some).chain([None]) {
            summary
                .read_back
                .push(self.read_back(node, &outcomes).await?);
        }
        summary.bytes_on_disk = self.group.bytes_on_disk();
        Ok(summary)
    }

    /// Reads everything back from the node with the index `node`, or from the leader if that is
    /// `None`.
    async fn read_back(
        &mut self,
        node: Option<usize>,
        outcomes: &[ledger::Outcome],
    ) -> anyhow::Result<ReadBack> {
        let mut tries = 0;
        loop {
            // Look for the leader in each attempt, because it may have changed.
            let (index, mode, how) = match node {
                Some(index) => (index, ReadMode::Local, "local reads, after it was killed"),
                None => (
                    self.group.leader().await?,
                    ReadMode::Linearizable,
                    "leader, linearizable",
                ),
            };
            let Node { id, address, .. } = self.group.nodes()[index];
            let progress = |done: usize| {
                let part = done as f64 / outcomes.len().max(1) as f64;
                let text = format!("{} from n{id}", grouped(done));
                self.screen.show("reading", part, text);
            };

            let input = &self.load.input;
            let findings = match verify::read_back(address, mode, input, outcomes, progress).await {
                Ok(findings) => findings,
                Err(lost) => {
                    self.screen
                        .say(&format!("reading from n{id} again: {lost}"));
                    self.group.check()?;
                    tries += 1;
                    if tries == READ_BACK_TRIES {
                        return Err(lost).context("cannot read back");
                    }
                    sleep(DRAW_INTERVAL).await;
                    continue;
                }
            };

            for example in &findings.examples {
                self.screen.say(&format!("n{id}: {example}"));
            }
            let source = format!("n{id}, {how}");
            let found = grouped(findings.found);
            self.screen.say(&format!("read back {found} from {source}"));
            return Ok(ReadBack { source, findings });
        }
    }
}

/// The highest commit index that any node reports. A view is `None` if its node does not answer.
fn commit_of(views: &[Option<View>]) -> u64 {
    let commits = views.iter().flatten().map(|view| view.commit);
    commits.max().unwrap_or(0)
}

/// Waits until every node has applied the entries that are committed by now.
pub(super) async fn catch_up(group: &mut Group) -> anyhow::Result<()> {
    let commit = commit_of(&group.views().await);
    let caught_up = group.wait(|views| have_caught_up(views, commit)).await;
    caught_up.context("a node does not catch up").map(drop)
}

/// Whether all nodes answer and have applied the log up to `commit`.
fn have_caught_up(views: &[Option<View>], commit: u64) -> bool {
    let has_applied = |view: &View| view.applied >= commit;
    views
        .iter()
        .all(|view| view.as_ref().is_some_and(has_applied))
}
