//! `kv storm`, a Jepsen-style test: clients use every command under injected faults, and their
//! history must be linearizable.
//!
//! Three server processes suffer two [faults] at a time: kills, pauses, full and one-way partitions
//! of the [network], clock jumps, full disks, removals and `FLUSHALL`. Clients record their
//! [requests] and the replies, and each [history] is checked for linearizability `[Herlihy90]`. A
//! transaction is one operation. Keys are grouped into *objects* of three, each with its own
//! history. A *guest* is an external program that uses the nodes during the run.
//!
//! The seed fixes faults and requests but not their timing, so the same seed gives a similar run.

pub mod audit;
pub mod clients;
pub mod collections;
pub mod containers;
pub mod faults;
mod guests;
pub mod history;
pub mod model;
mod nemesis;
pub mod network;
pub mod requests;
pub mod shards;
pub mod verdict;

use core::fmt;
use core::pin::pin;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, bail};
use proof_kit::Random;
use proof_kit::random::Stream;
use tokio::time::timeout;

use crate::base::protocol::ProtocolOption;
use crate::base::watch::wall_clock;
use crate::chaos::demo::group::{Group, NODES};
use crate::chaos::demo::screen::Screen;
use crate::chaos::demo::table::grouped;
use crate::chaos::groups;
use clients::{Clients, Tally};
use faults::{Fault, Faults};
use guests::Guests;
use nemesis::Nemesis;
use network::Network;
use shards::Shards;

/// How long the final reads may go without progress. They normally take far less.
const FINAL_READS_TIME_MAX: Duration = Duration::from_secs(120);

/// The options of a run.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    consensus: ProtocolOption,
    /// How long to inject faults.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// The seed for faults and requests. [default: random]
    #[arg(long, default_value_t = seed_from_clock(), hide_default_value = true)]
    seed: u64,
    /// The number of clients.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1000))]
    clients: u16,
    /// Test a cluster of this many shards, of three nodes each, whose slots move during the faults.
    #[arg(long, value_parser = clap::value_parser!(u8).range(2..=64))]
    shards: Option<u8>,
    /// Send some reads to followers. The checker must then report stale reads.
    #[arg(long)]
    stale_reads: bool,
    /// Check each key's history as soon as the key is out of use. That finds wrong replies sooner,
    /// but misses writes that are lost later.
    #[arg(long)]
    check_early: bool,
    /// Inject only these faults, such as kill,cut. [default: all]
    #[arg(long, value_delimiter = ',')]
    faults: Vec<Fault>,
    /// A program of your own that uses the group too. It is given the addresses of the nodes, and has to exit with 0 when its
    /// standard input is closed. May be repeated.
    #[arg(long = "guest", value_name = "COMMAND")]
    guests: Vec<String>,
}

/// A seed from the clock. It has at most six digits, so that it is easy to type for a rerun.
fn seed_from_clock() -> u64 {
    wall_clock().subsec_micros().into()
}

/// The outcome of a run.
#[derive(Debug)]
pub struct Report {
    options: Options,
    /// The clients' statistics, and the violation if there is one.
    tally: Tally,
    /// How often each fault was injected.
    faults: BTreeMap<Fault, usize>,
    /// For each fault, how often the affected node itself reported it.
    confirmed: BTreeMap<Fault, usize>,
    /// How often one of the clients' slots was seen at a new owner.
    moves: usize,
}

/// Runs the test.
///
/// # Errors
/// The group did not start or did not recover, or the run was interrupted. All processes have
/// ended, and their data is removed.
pub async fn run(options: &Options) -> anyhow::Result<Report> {
    let count = options.shards.map_or(1, usize::from);
    let report = groups::with(count, async |groups| run_on(options, groups).await).await;
    report.with_context(|| format!("with --seed {}", options.seed))
}

/// Starts the groups behind proxies that can inject network faults. Returns each group's proxy and,
/// if there are several groups, the cluster of shards that they form.
async fn start(
    groups: &mut [Group],
    options: &Options,
    screen: &Screen,
) -> anyhow::Result<(Vec<Network>, Option<Shards>)> {
    let networks = groups.iter_mut().map(Group::add_network);
    let networks = networks.collect::<Result<_, _>>()?;

    groups::bootstrap(groups, options.consensus.protocol).await?;
    if groups.len() == 1 {
        screen.say("three processes agree on a leader");
        return Ok((networks, None));
    }

    for (number, group) in (1..).zip(groups.iter_mut()) {
        faults::skew_clocks(group, number).await?;
    }
    let shards = Shards::form(groups).await?;
    screen.say(&format!(
        "{} shards of three processes share the slots",
        groups.len()
    ));
    Ok((networks, Some(shards)))
}

/// Starts the groups, injects faults while the clients run, and checks the remaining histories.
async fn run_on(options: &Options, groups: &mut [Group]) -> anyhow::Result<Report> {
    let screen = Screen::new(NODES);
    let (networks, mut shards) = start(groups, options, &screen).await?;
    let guests = Guests::start(&options.guests, &groups::addresses(groups))?;
    let clients = Arc::new(Clients::new(groups::addresses(groups), options.stale_reads));
    clients.histories().checks_early = options.check_early || options.stale_reads;

    let mut nemesis = Nemesis {
        groups: Vec::new(),
        clients: &clients,
        screen: &screen,
        rng: Random::new(options.seed, Stream::Faults),
    };
    for (index, (group, network)) in groups.iter_mut().zip(networks).enumerate() {
        let mut faults = Faults::new(group, network, Arc::clone(&clients), &screen);
        faults.choose(&options.faults);
        if shards.is_some() {
            faults.set_shard(index + 1);
        }
        nemesis.groups.push(faults);
    }
    if let Some(shards) = &mut shards {
        clients.histories().is_sharded = true;
        shards.create_markers().await?;
    }

    // Inject faults until the time is up, or a client has found a violation.
    let mut tasks = clients.start(options.clients.into(), options.seed);
    let end = Instant::now() + Duration::from_secs(options.seconds);
    while Instant::now() < end && clients.tally().violation.is_none() {
        nemesis.round(shards.as_mut()).await?;
    }

    // The clients read every remaining object once more, check its history, and then exit.
    screen.say("the faults have ended; reading all keys once more");
    clients.histories().finish();
    let mut final_reads = pin!(async {
        while clients.tally().violation.is_none()
            && let Some(ended) = tasks.join_next().await
        {
            ended.context("a client failed")?;
        }
        anyhow::Ok(())
    });
    // A timeout is a failure only if the clients have made no progress meanwhile.
    loop {
        let was_checking = clients.is_checking();
        let linearizable = clients.tally().linearizable;
        match timeout(FINAL_READS_TIME_MAX, &mut final_reads).await {
            Ok(ended) => break ended?,
            // A check is bounded in steps, and its duration says nothing about the group.
            Err(_) if was_checking || clients.is_checking() => {}
            Err(_) if clients.tally().linearizable > linearizable => {}
            Err(_) => bail!("clients are not answered after the faults have ended"),
        }
    }

    let ended = timeout(FINAL_READS_TIME_MAX, guests.end()).await;
    ended.context("a guest does not end when its standard input is closed")??;

    Ok(Report {
        options: options.clone(),
        tally: clients.tally().clone(),
        faults: sum(nemesis.groups.iter().map(|group| &group.counts)),
        confirmed: sum(nemesis.groups.iter().map(|group| &group.confirmed)),
        moves: shards.map_or(0, |shards| shards.moves.get()),
    })
}

/// Adds up the fault counts of all groups.
fn sum<'a>(counts: impl Iterator<Item = &'a BTreeMap<Fault, usize>>) -> BTreeMap<Fault, usize> {
    let mut sum = BTreeMap::new();
    for (fault, count) in counts.flatten() {
        *sum.entry(*fault).or_default() += count;
    }
    sum
}

impl Report {
    /// Whether no violation of linearizability was found.
    pub const fn is_sound(&self) -> bool {
        self.tally.violation.is_none()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Options {
            seconds,
            seed,
            clients,
            shards,
            ..
        } = &self.options;
        let name = self.options.consensus.protocol.name();
        writeln!(
            formatter,
            "{seconds} s with {name}, {clients} clients and --seed {seed}"
        )?;

        for (name, counts) in [("injected ", &self.faults), ("confirmed", &self.confirmed)] {
            let faults = Vec::from_iter(
                counts
                    .iter()
                    .map(|(fault, count)| format!("{count} {fault}")),
            );
            writeln!(formatter, "  {name}      {}", faults.join(", "))?;
        }
        if let Some(shards) = shards {
            let moves = grouped(self.moves);
            writeln!(
                formatter,
                "  slot moves     at least {moves}, between {shards} shards"
            )?;
        }

        let tally = &self.tally;
        let counts = [
            tally.answered,
            tally.unknown,
            tally.linearizable,
            tally.undecided,
        ];
        let [answered, unknown, linearizable, undecided] = counts.map(grouped);
        writeln!(
            formatter,
            "  answered       {answered}; {unknown} more have an unknown outcome"
        )?;
        let pause = tally.longest_pause.as_secs_f64();
        writeln!(formatter, "  longest pause  {pause:.1} s")?;
        writeln!(
            formatter,
            "  histories      {linearizable} linearizable, {undecided} too long to check"
        )?;

        match &tally.violation {
            None => write!(formatter, "The history is linearizable."),
            Some(counterexample) => write!(
                formatter,
                "These requests are not linearizable:\n{}",
                counterexample.trim_end_matches('\n')
            ),
        }
    }
}
