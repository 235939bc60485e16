//! Runs a `Node` on an emulated board in real time, across a power cut.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use loopback::Process;

use super::emulator::board;
use crate::sysroot::{self, CORTEX_M4, Sysroot};
use crate::tools::{Context, Scratch};

/// The firmware counts each second: this only guards against a hang.
const HANG: Duration = Duration::from_secs(120);

pub(super) fn run(context: &Context, sysroot: &Sysroot) -> Result<()> {
    let mut cargo = sysroot.firmware_cargo(context, &["build", "--release", "--target", CORTEX_M4]);
    context.run(cargo.args(["-p", "counter", "-p", "tasks"]))?;
    let firmware = sysroot::programs(context, CORTEX_M4);
    for program in ["counter", "sum"] {
        through_a_loss_of_power(&firmware.join(program))?;
    }
    println!(
        "   one Cortex-M4 with raft-driver, in a loop and as a task: it counts on after a loss of power"
    );
    Ok(())
}

/// Runs a single-node group twice on the same flash.
fn through_a_loss_of_power(program: &Path) -> Result<()> {
    let scratch = Scratch::new("counter")?;
    let mut sum = 0;
    for _ in 0..2 {
        let mut board = board(scratch.path(), program, 1)?;
        let board = Process::spawn_piped(&mut board)?;
        let before = sum;
        while sum < before + 2 {
            let line = board.line(HANG).context("it counts no more")?;
            let Some(count) = line.strip_prefix("Done(") else {
                continue;
            };
            let count = count.trim_end_matches(')').parse()?;
            ensure!(count > sum, "{count} after {sum}");
            sum = count;
        }
    }
    Ok(())
}
