//! Simulates a group of devices with fault injection, and prints the result.

use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;
use medium::{Options, run};

/// Runs a group of devices with fault injection: lost and corrupted frames, and power cuts.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    #[command(flatten)]
    options: Options,
    /// Where to draw the run, as SVG.
    #[arg(long)]
    picture: Option<PathBuf>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let (summary, picture) = run(&arguments.options)?;
    println!(
        "{} commands acknowledged, none lost; {} power cuts; {} of {} frames lost or corrupted; hash {:016x}",
        summary.acknowledged, summary.power_cuts, summary.spoilt, summary.frames, summary.hash
    );
    if let Some(path) = arguments.picture {
        std::fs::write(path, picture.svg())?;
    }
    Ok(())
}
