//! Simulates a group of devices with fault injection, and prints the result.

use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;
use medium::{Kind, Options, run};

/// Runs a group of devices with fault injection: lost and corrupted frames, and power cuts.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    /// `native`, or MACHINE=FIRMWARE for a board under emulation; once for each device.
    #[arg(long = "station", default_values = ["native", "native", "native"])]
    stations: Vec<Kind>,
    /// The seed for all random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The duration, in seconds of device time.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Where to draw the run, as SVG.
    #[arg(long)]
    picture: Option<PathBuf>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let options = Options {
        stations: arguments.stations,
        seed: arguments.seed,
        seconds: arguments.seconds,
    };
    let (summary, picture) = run(&options)?;
    println!(
        "{} commands acknowledged, none lost; {} power cuts; {} of {} frames lost or corrupted; hash {:016x}",
        summary.acknowledged, summary.power_cuts, summary.spoilt, summary.frames, summary.hash
    );
    if let Some(path) = arguments.picture {
        std::fs::write(path, picture.svg())?;
    }
    Ok(())
}

#[test]
fn command_line_is_as_promised() {
    command_lines::check::<Arguments>("medium");
}
