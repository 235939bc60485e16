//! The command line that [`prove`] provides for a protocol under test.
//!
//! It parses the arguments, runs the chosen check or else all of them, and prints the reports. At
//! the first failure it saves the trace to a file and stops. Most subcommands are variants of
//! [`Word`], which the parent module runs. The doc comments in `Command` and `Check` are the help
//! text.

use std::fs::File;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Instant;

use clap::{Parser, Subcommand};

use super::{Seeds, SmallWorld, Word, run};
use crate::hazard::{self, Hazard};
use crate::law::Judge;
use crate::process::Process;
use crate::story::report_lines;
use crate::{determinism, panics, restarts};

#[derive(Parser)]
struct Command {
    /// Without a subcommand, every check runs for some seconds.
    #[command(subcommand)]
    check: Option<Check>,
}

// `Word` is an exhaustive public enum, and a new variant would break its users. So further
// subcommands are added here.
#[derive(Subcommand)]
enum Check {
    #[command(flatten)]
    Word(Word),
    /// Simulates immediate restarts, pauses, crashes of all nodes and partitions.
    Restarts(Seeds),
    /// Verifies what the protocol declares about lost disks, duplicate ids, overload and the like.
    Hazards {
        /// Only this hazard. `slow-member` and `slowdown` run only when they are named.
        #[arg(long, value_parser = parse_hazard)]
        hazard: Option<Hazard>,
        #[command(flatten)]
        seeds: Seeds,
    },
    /// Runs each seed twice, and compares the runs.
    Determinism(Seeds),
}

/// Parses the argument of `--hazard`.
fn parse_hazard(name: &str) -> Result<Hazard, String> {
    let names: Vec<&str> = Hazard::every().map(Hazard::name).collect();
    Hazard::named(name).ok_or_else(|| format!("the hazards are {}", names.join(", ")))
}

/// Runs the command line for the node `P` and its invariant checker `J`. Call it from `main`.
/// `small` lists the configurations for model checking. If it is empty, default ones are checked.
pub fn prove<P: Process, J: Judge<P>>(small: Vec<SmallWorld<P>>) -> ExitCode {
    let seeds = Seeds {
        seeds: None,
        first: 1,
        seconds: None,
    };
    let checks = match Command::parse().check {
        Some(Check::Word(Word::Storms(seeds))) => {
            // `simulate` runs the standard schedule and then the one with restarts. They share the
            // time.
            let seconds = seeds.seconds.map(|seconds| seconds.div_ceil(2));
            let seeds = Seeds { seconds, ..seeds };
            vec![Check::Word(Word::Storms(seeds)), Check::Restarts(seeds)]
        }
        Some(check) => vec![check],
        None => vec![
            Check::Determinism(seeds),
            Check::Word(Word::Storms(seeds)),
            Check::Restarts(seeds),
            Check::Word(Word::Faults),
            Check::Word(Word::Forks { events: 1_000_000 }),
            Check::Word(Word::Search { world: None }),
            Check::Word(Word::CrashPoints(seeds)),
            Check::Word(Word::Hostile(seeds)),
            Check::Word(Word::Graphs(seeds)),
            Check::Hazards {
                hazard: None,
                seeds,
            },
        ],
    };

    panics::record_locations();
    if cfg!(debug_assertions) && checks.len() > 2 {
        eprintln!("All checks take minutes in a debug build. Use --release, or see --help.");
    }

    for check in checks {
        let result = panics::catch(|| check.run::<P, J>(&small));
        match result.unwrap_or_else(|panic| Err(format!("FAILED: {panic}"))) {
            Ok(report) => println!("{}", report.trim_end()),
            Err(report) => {
                println!("{}", report.trim_end());
                save_trace(&report);
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}

impl Check {
    /// Runs the subcommand, and returns its report. The report of a failure is the error.
    fn run<P: Process, J: Judge<P>>(&self, small: &[SmallWorld<P>]) -> Result<String, String> {
        let began = Instant::now();
        let report = match self {
            Check::Word(word) => return run::<P, J>(word, small),
            Check::Restarts(seeds) => restarts::check::<P, J>(seeds)?,
            Check::Determinism(seeds) => determinism::check::<P, J>(seeds)?,
            Check::Hazards { hazard, seeds } => check_hazards::<P, J>(*hazard, seeds)?,
        };
        Ok(format!("{report}, {} ms", began.elapsed().as_millis()))
    }
}

/// Verifies the hazard `only`, or else each of [`Hazard::ALL`] for which a response is declared.
fn check_hazards<P: Process, J: Judge<P>>(
    only: Option<Hazard>,
    seeds: &Seeds,
) -> Result<String, String> {
    let mut report = String::new();
    let mut checked = 0;
    for hazard in Hazard::every() {
        // `slow-member` and `slowdown` run only on request, because a `Process::response` that ends
        // in `_ => Survives` may have been written without them in mind.
        let is_default = Hazard::ALL.contains(&hazard) && P::response(hazard).is_some();
        if only.map_or(is_default, |only| only == hazard) {
            let verdict = hazard::check_one::<P, J>(hazard, seeds);
            let verdict = verdict.map_err(|error| report.clone() + &error)?;
            report += &format!("{verdict}\n");
            checked += usize::from(verdict.struck > 0);
        }
    }

    let all = Hazard::ALL.len();
    Ok(format!(
        "{report}{checked} of {all} hazards checked against `Process::response`"
    ))
}

/// Writes the trace of a failure to a new temporary file, and prints the command that draws it.
fn save_trace(report: &str) {
    let lines: Vec<&str> = report.split('\n').collect();
    let start @ 1.. = report_lines(&lines) else {
        return;
    };

    let path = std::env::temp_dir().join(format!("proof-kit-{}.txt", std::process::id()));
    let trace = lines[start..].join("\n");
    let program = std::env::args().next().unwrap_or_default();
    match File::create_new(&path).and_then(|mut file| file.write_all(trace.as_bytes())) {
        Ok(()) => eprintln!("\nTo see it: {program} draw {}", path.display()),
        Err(error) => eprintln!("\nThe trace was not saved to {}: {error}", path.display()),
    }
}
