//! Replays a scenario or a seed, and prints the trace.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use simulator::scenario::record;
use simulator::world::trace::Verbosity;
use simulator::{Bench, Options, Sabotage};

use crate::command::histories::sabotage;
use crate::command::script::{Script, progress};

/// Options of `replay`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// The trace file.
    #[arg(required_unless_present = "seed", conflicts_with = "seed")]
    file: Option<PathBuf>,
    /// Replay the trace of this seed instead of a file.
    #[arg(long)]
    seed: Option<u64>,
    /// With a seed: inject this fault into the harness.
    #[arg(long, value_name = "NAME", default_value = "none", value_parser = sabotage)]
    #[arg(visible_alias = "fault")]
    sabotage: Sabotage,
    /// Print everything that happens.
    #[arg(long)]
    verbose: bool,
    /// With a seed: print the trace instead of replaying it.
    #[arg(long)]
    text: bool,
}

/// Plays it; fails if it does not end as it says.
pub(crate) fn main(arguments: &Arguments) -> ExitCode {
    let scenario = match (&arguments.file, arguments.seed) {
        (Some(file), _) => Script::read(file).map(|(it, script)| (it, Some(script))),
        (None, Some(seed)) => {
            let options = Options {
                sabotage: arguments.sabotage,
                ..Options::default()
            };
            let recorded = record(seed, options);
            recorded.map_or_else(|v| Err(v.to_string()), |it| Ok((it.scenario, None)))
        }
        (None, None) => Err("a file, or --seed".into()),
    };
    let (scenario, script) = match scenario {
        Ok(read) => read,
        Err(what) => {
            eprintln!("{what}");
            return ExitCode::from(2);
        }
    };
    if arguments.text {
        print!("{scenario}");
        return ExitCode::SUCCESS;
    }
    let verbosity = if arguments.verbose {
        Verbosity::Print
    } else {
        Verbosity::Silent
    };
    let played = scenario.play_with(Bench::ALL, verbosity);
    println!("{}", progress(&played));
    let found = played.violation;
    match &found {
        Some(violation) => println!("{violation}"),
        None => println!("no invariant is violated"),
    }
    // Only a kept trace has the reasons, so the scenario is played again for them.
    if found.is_none()
        && played.happened.contains(&false)
        && !scenario.is_recorded()
        && let Some(Err(skipped)) = script.map(|script| script.check(&scenario.play()))
    {
        eprintln!("{skipped}");
        return ExitCode::from(2);
    }
    match scenario.judge(found.as_ref()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(what) => {
            println!("{what}");
            ExitCode::FAILURE
        }
    }
}
