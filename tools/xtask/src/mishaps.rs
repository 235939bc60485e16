//! The mishap table of tools/test-support/mishaps/table.md. The harness is the program
//! `tools/test-support/mishaps`.

use std::process::Command;

use anyhow::{Result, bail};

use crate::tools::{self, Context, skip};
use crate::unit::Tiers;
use crate::{ignored, monitoring, unit};

/// The harness, and the programs that its columns run, which it finds beside itself.
const PROGRAMS: [&str; 10] = [
    "mishaps",
    "kv",
    "mesh",
    "files",
    "treasury",
    "service-kv",
    "service-redb",
    "service-locks",
    "service-counters",
    "quorate",
];

/// The harness's exit code if no cell has failed, but some could not run.
const SKIPPED: i32 = 3;

/// The tests of the harness itself, and the part of the table that the commit chooses.
pub(crate) fn step(context: &Context) -> Result<()> {
    unit::build_programs(context, &PROGRAMS)?;
    context.run(&mut ignored::MISHAPS.command(context, Tiers::Slow)?)?;

    let mut git = context.git(&["rev-parse", "HEAD"]);
    // A copy of the source without its history runs the first part.
    let hash = tools::capture(&mut git).map_or(String::new(), |(_, output)| output);
    let part = part_of(&hash).to_string();
    println!("   replay: cargo xtask mishaps --part {part}");
    run(context, &["--part".to_owned(), part])
}

/// Without arguments, the same as the CI step.
pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    let result = match arguments {
        [] => step(context),
        _ => run(context, arguments),
    };
    match result {
        // The harness has printed the reason of each skip.
        Err(error) if error.is::<tools::Skip>() && !context.ci => Ok(()),
        result => result,
    }
}

fn part_of(hash: &str) -> u16 {
    let digits = hash.get(..4).unwrap_or_default();
    u16::from_str_radix(digits, 16).unwrap_or(0)
}

/// Builds the programs, and returns the harness with these arguments.
pub(crate) fn command(context: &Context, arguments: &[String]) -> Result<Command> {
    unit::build_programs(context, &PROGRAMS)?;
    let mut harness = Command::new(context.target.join("debug").join(PROGRAMS[0]));
    if context.verbose {
        harness.arg("--messages");
    }
    // Without it, the cells that check alerts say that they are skipped.
    if let Ok(promtool) = monitoring::promtool(context) {
        harness.env("PROMTOOL", promtool);
    }
    harness.args(arguments);
    Ok(harness)
}

fn run(context: &Context, arguments: &[String]) -> Result<()> {
    let mut harness = command(context, arguments)?;
    match harness.status()?.code() {
        Some(0) => Ok(()),
        Some(SKIPPED) => skip("some cells cannot run here; each says above what it needs"),
        _ => bail!("`{}` failed", tools::line(&harness)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commit_chooses_the_part() {
        assert_eq!(part_of("a278bbd834889ee6\n"), 0xa278);
        assert_eq!(part_of("fatal: not a git repository"), 0);
        assert_eq!(part_of(""), 0);
    }
}
