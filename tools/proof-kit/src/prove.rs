//! The subcommands that run the kit's checks and tools on a protocol.
//!
//! A [`Word`] is a subcommand, and [`run`] executes one. [`prove()`] wraps both in a command line.
//! The doc comments of the subcommands and their arguments are its help text.
//!
//! `P` is the node under test, and `J` is its invariant checker. In the names, `law` means
//! an invariant, `storm` a simulation run, `story` a trace, and `small_world` a bounded model.

mod models;
mod program;
mod traces;

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand, ValueEnum};

pub use self::program::prove;
pub(crate) use self::traces::failure;
use self::traces::{load_trace, replay, trace_of_seed};
use crate::clients::UNDECIDED;
use crate::crash::{self, Finding};
use crate::forks::Explorer;
use crate::law::{self, Fault, Judge, NO_PANIC, laws};
use crate::process::Process;
use crate::search::small::Bounds;
use crate::storm::{self, Options, Schedule, Storm};
use crate::{graphs, hostile};

/// The number of seeds within which an invariant must detect its injected fault.
const DETECTION_SEEDS_MAX: u64 = 10_000;

/// A model-checking configuration: its name, its cluster (the number of nodes and their
/// parameters), and its bounds.
#[doc(alias = "Model")]
pub type SmallWorld<P> = (
    &'static str,
    (usize, <P as Process>::Plan),
    Bounds<<P as Process>::Wish>,
);

/// A subcommand: one check or tool, for any protocol.
#[doc(alias = "Subcommand")]
#[derive(Subcommand, Clone, Debug)]
pub enum Word {
    /// Lists the invariants, each with the injected fault that it must detect.
    #[command(visible_alias = "invariants")]
    Laws,
    /// Deterministic simulation with fault injection, one run for each seed.
    #[command(visible_alias = "simulate")]
    Storms(Seeds),
    /// Checks that each invariant detects its injected fault without the others.
    Faults,
    /// Coverage-guided simulation: forks a run wherever it reaches a new situation.
    Forks {
        /// The number of events to simulate.
        #[arg(long, default_value_t = 1_000_000)]
        events: u64,
    },
    /// Bounded model checking: every order of events in a small cluster.
    #[command(visible_alias = "model-check")]
    Search {
        /// Only models whose name has this prefix.
        #[arg(long, visible_alias = "model", value_name = "NAME")]
        world: Option<String>,
    },
    /// Crashes nodes at every write to storage.
    CrashPoints(Seeds),
    /// Feeds one honest node with messages from Byzantine peers.
    #[command(visible_alias = "byzantine")]
    Hostile(Seeds),
    /// Runs the protocol on every network topology.
    #[command(visible_alias = "topologies")]
    Graphs(Seeds),
    /// Prints the trace of a seed, minimised if it violates an invariant.
    #[command(visible_alias = "trace")]
    Story {
        /// Which seed.
        #[arg(long)]
        seed: u64,
        /// The fault to inject into the harness.
        #[arg(long, default_value = "none")]
        fault: String,
        /// Print the full trace, without minimising it.
        #[arg(long)]
        whole: bool,
    },
    /// Replays a trace, and checks that it still violates the expected invariant.
    Replay {
        /// The trace file.
        file: PathBuf,
    },
    /// Minimises a trace to the events that are needed to violate its invariant.
    Shrink {
        /// The trace file.
        file: PathBuf,
    },
    /// Draws a trace as a sequence diagram.
    Draw {
        /// The trace file.
        file: PathBuf,
        /// The output format.
        #[arg(long, value_enum, default_value_t = Format::Text)]
        format: Format,
    },
}

/// The format of a diagram.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Format {
    /// For the terminal.
    Text,
    /// For a page or a talk.
    Svg,
    /// A log with vector clocks.
    Shiviz,
}

/// A range of seeds, with an optional time limit.
#[derive(Args, Clone, Copy, Debug)]
pub struct Seeds {
    /// The number of seeds. Each subcommand has a default that takes seconds.
    #[arg(long)]
    pub seeds: Option<u64>,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    pub first: u64,
    /// Start no new run after this many seconds.
    #[arg(long)]
    pub seconds: Option<u64>,
}

impl Seeds {
    /// The seeds `1..=count`.
    pub const fn first(count: u64) -> Self {
        Seeds {
            seeds: Some(count),
            first: 1,
            seconds: None,
        }
    }

    /// Yields `count` seeds, or fewer if the time runs out.
    pub(crate) fn take(&self, count: u64) -> impl Iterator<Item = u64> {
        let began = Instant::now();
        let limit = self.seconds.map(Duration::from_secs);
        let seeds = (self.first..=u64::MAX).take(count as usize);
        seeds.take_while(move |_| limit.is_none_or(|limit| began.elapsed() < limit))
    }
}

/// Runs one subcommand, and returns its report. `small` lists the models for model checking.
///
/// # Errors
///
/// The report of the failure.
pub fn run<P: Process, J: Judge<P>>(
    word: &Word,
    small: &[SmallWorld<P>],
) -> Result<String, String> {
    let began = Instant::now();

    // Checks report their running time. The other subcommands return early, without it.
    let report = match word {
        Word::Laws => return Ok(law::table(&laws::<P, J>())),
        Word::Storms(seeds) => simulate::<P, J>(seeds),
        Word::Faults => check_faults::<P, J>(),
        Word::Forks { events } => simulate_with_forks::<P, J>(*events),
        Word::Search { world } => models::search::<P, J>(world.as_deref(), small),
        Word::CrashPoints(seeds) => {
            let points = for_each_seed(seeds, 20, |seed| {
                crash::everywhere::<P, J>(seed, Fault::None)
            });
            points.map(|(seeds, points)| format!("{points} crash points in {seeds} histories"))
        }
        Word::Hostile(seeds) => {
            let episodes = for_each_seed(seeds, 1_000, |seed| {
                hostile::episode::<P, J>(seed).map(|()| 1)
            });
            episodes.map(|(episodes, _)| format!("{episodes} episodes with Byzantine peers"))
        }
        Word::Graphs(seeds) => {
            let graphs = for_each_seed(seeds, 4, graphs::every::<P, J>);
            graphs.map(|(_, graphs)| match graphs {
                0 => "0 link graphs: they need at most 4 nodes, and an `is_well` that asks `Group::is_linked`".into(),
                graphs => format!("{graphs} link graphs"),
            })
        }
        Word::Story { seed, fault, whole } => return trace_of_seed::<P, J>(*seed, fault, *whole),
        Word::Replay { file } => return replay::<P, J>(load_trace::<P>(file, small)?),
        Word::Shrink { file } => {
            let (story, cluster) = load_trace::<P>(file, small)?;
            return Ok(story.shrink::<P, J>(&cluster)?.to_string());
        }
        Word::Draw { file, format } => {
            let (story, cluster) = load_trace::<P>(file, small)?;
            let expected = story.expected::<P, J>()?;
            let law = laws::<P, J>()
                .into_iter()
                .find(|known| Some(known.name) == expected);
            let title = law.map_or(file.display().to_string(), |law| law.says.into());
            let diagram = story.draw::<P, J>(&title, cluster)?;
            return Ok(match format {
                Format::Text => diagram.text(),
                Format::Svg => diagram.svg(),
                Format::Shiviz => diagram.shiviz(),
            });
        }
    };

    report.map(|report| format!("{report}, {} ms", began.elapsed().as_millis()))
}

/// Runs `try_seed` on each seed, by default on `default_count` of them. Returns the number of seeds
/// and the sum of the results.
fn for_each_seed<W: serde::Serialize + Clone>(
    seeds: &Seeds,
    default_count: u64,
    mut try_seed: impl FnMut(u64) -> Result<u64, Box<Finding<W>>>,
) -> Result<(u64, u64), String> {
    let mut tried = 0;
    let mut sum = 0;
    for seed in seeds.take(seeds.seeds.unwrap_or(default_count)) {
        sum += try_seed(seed).map_err(|finding| {
            let Finding { breach, story } = *finding;
            format!("FAILED seed {seed}: {breach}\n\n{story}")
        })?;
        tried += 1;
    }
    Ok((tried, sum))
}

/// Simulates each seed, and reports the sums of the coverage counters.
fn simulate<P: Process, J: Judge<P>>(seeds: &Seeds) -> Result<String, String> {
    let began = Instant::now();
    let mut cases: Vec<(&str, u64)> = J::cases().iter().map(|case| (*case, 0)).collect();
    let mut tried = 0;
    let mut events = 0;
    let mut checks = 0;
    for seed in seeds.take(seeds.seeds.unwrap_or(10_000)) {
        let history = storm::run::<P, J>(seed, Options::default());
        if let Some(breach) = history.breach {
            return Err(failure::<P, J>(Schedule::Standard, seed, breach));
        }

        events += history.events;
        checks += history.court.looks;
        for (case, times) in history.court.met() {
            match cases.iter_mut().find(|(known, _)| known == case) {
                Some((_, count)) => *count += times,
                None => cases.push((case, *times)),
            }
        }
        tried += 1;
    }

    let mut report = String::new();
    for (case, times) in &cases {
        _ = writeln!(report, "{times:>12}  {case}");
    }

    // A coverage counter that is still zero after 1,000 runs shows a gap in the test. `UNDECIDED`
    // counts linearizability checks that ran out of steps, so it should stay at zero.
    let missing: Vec<&str> = cases
        .iter()
        .filter(|(case, times)| *times == 0 && *case != UNDECIDED)
        .map(|(case, _)| *case)
        .collect();
    if tried >= 1_000 && !missing.is_empty() {
        return Err(format!(
            "{report}FAILED: never happened: {}",
            missing.join(", ")
        ));
    }

    let speed = events as f64 / began.elapsed().as_secs_f64() / 1e6;
    _ = write!(
        report,
        "{tried} simulations, {events} events ({speed:.1} million a second), {checks} invariant checks"
    );
    Ok(report)
}

/// Checks that each invariant detects its injected fault.
fn check_faults<P: Process, J: Judge<P>>() -> Result<String, String> {
    let mut report = String::new();
    for law in laws::<P, J>() {
        // No injected fault is meant to cause a panic.
        if law.name == NO_PANIC.name {
            continue;
        }
        let seed = noticed::<P, J>(&law, DETECTION_SEEDS_MAX).ok_or_else(|| {
            let fault = law.seeded.name();
            format!("{report}FAILED: {} does not detect `{fault}`", law.name)
        })?;
        _ = writeln!(
            report,
            "{} detects `{}` with seed {seed}",
            law.name,
            law.seeded.name()
        );
    }
    Ok(report + "each invariant detects its injected fault on its own")
}

/// Injects the invariant's own fault, enforces only that invariant, and returns the first seed in
/// `1..=seeds` with which it is violated. `None` means that it never detected the fault.
pub fn noticed<P: Process, J: Judge<P>>(law: &crate::Law, seeds: u64) -> Option<u64> {
    let options = Options {
        fault: law.seeded,
        only: Some(law.name),
        keeps_story: false,
    };
    (1..=seeds).find(|seed| storm::run::<P, J>(*seed, options).breach.is_some())
}

/// Runs novelty-guided simulation until it has simulated at least `events` events.
fn simulate_with_forks<P: Process, J: Judge<P>>(events: u64) -> Result<String, String> {
    let mut explorer = Explorer::<Storm<P, J>>::new(1, Options::default(), true);
    while explorer.explored().events < events && explorer.run() {}
    let explored = explorer.explored();
    if let Some((path, breach)) = &explored.finding {
        return Err(format!("FAILED on path {path}: {breach}"));
    }

    let runs = explored.runs;
    // A situation is an abstraction of the cluster's state; see `crate::forks`.
    let (situations, pairs) = explored.novelty;
    Ok(format!(
        "{runs} runs with forks, {situations} situations, {pairs} pairs of them"
    ))
}
