//! Runs different kinds of board as one group, under injected faults.
//!
//! A group of a Cortex-M4, a Cortex-M0, a RISC-V and a host process must have exactly the same
//! history as four host processes. Another seed must give another history.
//!
//! The boards compile out the parts of the protocol that they do not need
//! (`raft-core/src/compiled.rs`); the host processes have all of it.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::sysroot::{self, Sysroot};
use crate::tools::{self, Context};
use crate::unit;

/// The firmware, as a package of that workspace.
const STATION: &str = "station";
/// What QEMU calls the boards, and their targets.
const BOARDS: [(&str, &str); 3] = [
    ("mps2-an386", sysroot::CORTEX_M4),
    ("microbit", sysroot::CORTEX_M0),
    ("virt", sysroot::RISC_V),
];
const SECONDS: &str = "20";

/// Builds the firmware, runs the groups and compares them.
pub(crate) fn run(context: &Context, sysroot: &Sysroot) -> Result<()> {
    let mut mixed = Vec::new();
    for (machine, target) in BOARDS {
        let firmware = sysroot.build(context, STATION, target)?.join(STATION);
        mixed.push(format!("{machine}={}", firmware.display()));
    }
    mixed.push("native".into());
    let native = vec!["native".to_owned(); mixed.len()];
    let picture = context.target.join("boards.svg");
    let picture = picture
        .to_str()
        .context("the build directory has a name that is no text")?;
    let medium = unit::program(context, "medium")?;
    let history = |stations: &[String], more: &[&str]| history(&medium, stations, more);
    let on_boards = history(&mixed, &["--picture", picture])?;
    println!("   Cortex-M4, Cortex-M0, RISC-V and a process: {on_boards}");
    let here = history(&native, &[])?;
    ensure!(
        on_boards == here,
        "four processes have another history: {here}"
    );
    let other = history(&native, &["--seed", "2"])?;
    ensure!(
        on_boards != other,
        "another seed makes no difference, so the comparison is vacuous"
    );
    println!("   the same as that of four processes, bit by bit; drawn in {picture}");
    Ok(())
}

/// The line that sums up a run.
fn history(medium: &Path, stations: &[String], more: &[&str]) -> Result<String> {
    let mut medium = Command::new(medium);
    medium.args(["--seconds", SECONDS]);
    for station in stations {
        medium.args(["--station", station]);
    }
    let output = tools::output(medium.args(more), "the devices did not agree")?;
    Ok(output.trim().to_owned())
}
