//! Bounded model checking of `paxos-core`.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Args;
use simulator::figures::{Figures, Merge};
use simulator::search::explore::{End, Limits};
use simulator::search::paxos::{World, worlds};

/// Options of `paxos`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// Check the models whose names have this prefix; may be given several times. All by default.
    #[arg(long = "world", value_name = "NAME")]
    names: Vec<String>,
    /// List the models.
    #[arg(long)]
    list: bool,
    /// The size of the models: 1 takes seconds, 2 is for soak tests.
    #[arg(long, default_value_t = 1)]
    scale: u8,
    /// Explore the i-th of every n models only.
    #[arg(long, value_name = "I/N", value_parser = super::shard, default_value = "0/1")]
    shard: (u64, u64),
    /// Explore no more after this many seconds.
    #[arg(long)]
    seconds: Option<u64>,
    /// Stop checking a model at this memory use, in MiB.
    #[arg(long, default_value_t = 4096)]
    memory_mib: u64,
}

/// Explores them.
pub(crate) fn main(arguments: &Arguments) -> ExitCode {
    let mut wanted = worlds(arguments.scale);
    let names = &arguments.names;
    wanted
        .retain(|world| names.is_empty() || names.iter().any(|name| world.name.starts_with(name)));
    if wanted.is_empty() {
        println!("no model has that name; see --list");
        return ExitCode::FAILURE;
    }
    let (which, count) = arguments.shard;
    let mut figures = Figures::new("paxos");
    let (mut failures, began) = (0, Instant::now());
    for world in (0..)
        .zip(&wanted)
        .filter(|(place, _)| place % count == which)
    {
        let (_, world) = world;
        println!("{}: {}", world.name, world.purpose);
        let left = arguments
            .seconds
            .map(|seconds| Duration::from_secs(seconds).saturating_sub(began.elapsed()));
        if left == Some(Duration::ZERO) {
            break;
        }
        if !arguments.list {
            failures += u64::from(!run(arguments, world, left, &mut figures));
        }
    }
    if !arguments.list {
        figures.add("violations", failures, Merge::Sum);
        print!("{figures}");
    }
    if failures > 0 {
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// Explores one world; says whether all is well.
fn run(
    arguments: &Arguments,
    world: &World,
    left: Option<Duration>,
    figures: &mut Figures,
) -> bool {
    let limits = Limits {
        time_max: left,
        memory_bytes: arguments.memory_mib << 20,
        ..Limits::default()
    };
    let report = world.explore(&limits);
    let closed = match report.end {
        End::Closed => "yes".into(),
        End::Stopped(limit) => format!("no ({limit})"),
        End::Caught(_) => "no (caught)".into(),
    };
    let (states, depth, millis) = (report.states, report.depth, report.time.as_millis());
    println!(
        "    closed: {closed}, {states} states, depth {depth}, {} steps, {millis} ms, {} MiB",
        report.steps,
        report.bytes >> 20
    );
    figures.add("states", states, Merge::Sum);
    figures.add("bytes_max", report.bytes, Merge::Max);
    figures.add("steps", report.steps, Merge::Sum);
    figures.add("milliseconds", millis as u64, Merge::Sum);
    figures.add("worlds", 1, Merge::Sum);
    figures.add("closed", u64::from(report.is_closed()), Merge::Sum);
    let End::Caught(caught) = report.end else {
        return true;
    };
    println!(
        "    BROKEN: {} after {} steps",
        caught.invariant, caught.depth
    );
    // Once more, keeping where each state was met from.
    let limits = Limits {
        keeps_parents: true,
        ..limits
    };
    if let End::Caught(caught) = world.explore(&limits).end {
        let lines = caught.history.iter().flat_map(|step| step.lines());
        for (number, line) in (1..).zip(lines) {
            println!("    {number:3}  {line}");
        }
        if let Ok(Some(breach)) = world.replay(&caught) {
            println!("    {breach}");
        }
    }
    false
}
