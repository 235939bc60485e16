//! Draws a space-time diagram of a scenario or of a seed's run.

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, ValueEnum};
use simulator::draw::Diagram;
use simulator::scenario::{Scenario, record, shrink};
use simulator::{Options, Sabotage};

use crate::command::histories::sabotage;
use crate::command::script::{Script, progress};

/// The format of a diagram.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    /// For the terminal.
    Text,
    /// For a page or a talk.
    Svg,
    /// A log with vector clocks.
    Shiviz,
}

/// Options of `draw`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// The trace file.
    #[arg(required_unless_present = "seed", conflicts_with = "seed")]
    file: Option<PathBuf>,
    /// Draw this seed instead of a file; a failing run is minimised first.
    #[arg(long)]
    seed: Option<u64>,
    /// With a seed: the whole history.
    #[arg(long)]
    whole: bool,
    /// With a seed: inject this fault into the harness.
    #[arg(long, value_name = "NAME", default_value = "none", value_parser = sabotage)]
    #[arg(visible_alias = "fault")]
    sabotage: Sabotage,
    /// How.
    #[arg(long, value_enum, default_value = "text")]
    format: Format,
    /// The output file; standard output by default.
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

/// Draws it.
pub(crate) fn main(arguments: &Arguments) -> ExitCode {
    match draw(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(what) => {
            eprintln!("{what}");
            ExitCode::from(2)
        }
    }
}

fn draw(arguments: &Arguments) -> Result<(), String> {
    let (scenario, script) = match (&arguments.file, arguments.seed) {
        (Some(file), _) => Script::read(file).map(|(it, script)| (it, Some(script)))?,
        (None, Some(seed)) => (of_seed(arguments, seed)?, None),
        (None, None) => return Err("a file, or --seed".into()),
    };
    let played = scenario.play();
    let diagram = Diagram::of(&scenario, &played);
    let drawn = match arguments.format {
        Format::Text => diagram.text(),
        Format::Svg => diagram.svg(),
        Format::Shiviz => diagram.shiviz(),
    };
    match &arguments.output {
        Some(path) => fs::write(path, drawn).map_err(|e| format!("{}: {e}", path.display()))?,
        None => print!("{drawn}"),
    }
    if played.skipped().next().is_some() {
        eprintln!("{}", progress(&played));
    }
    match script {
        Some(script) if !scenario.is_recorded() => script.check(&played),
        _ => Ok(()),
    }
}

fn of_seed(arguments: &Arguments, seed: u64) -> Result<Scenario, String> {
    let options = Options {
        sabotage: arguments.sabotage,
        ..Options::default()
    };
    if !arguments.whole
        && let Some(shrunk) = shrink(seed, options)
    {
        return Ok(shrunk.scenario);
    }
    let recorded = record(seed, options).map_err(|violation| violation.to_string())?;
    Ok(recorded.scenario)
}
