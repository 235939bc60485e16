//! Compares the code size of our flash journal with that of a third-party queue used as a journal.

use anyhow::{Result, ensure};

use super::emulator::emulator;
use super::{HANG, emulated};
use crate::size_report::Size;
use crate::sysroot::{CORTEX_M4, Sysroot};
use crate::tools::{Context, Scratch};

const PACKAGE: &str = "journals";
/// The programs. The first uses only the flash, and is the baseline.
const PROGRAMS: [&str; 3] = ["flash", "journal", "queue"];

/// Runs them, each on a new board, and compares.
pub(super) fn run(context: &Context, sysroot: &Sysroot) -> Result<()> {
    let built = sysroot.build(context, PACKAGE, CORTEX_M4)?;
    let mut sizes = [0; PROGRAMS.len()];
    for (name, size) in PROGRAMS.iter().zip(&mut sizes) {
        let program = built.join(name);
        let scratch = Scratch::new(PACKAGE)?;
        let mut board = emulator("mps2-an386", scratch.path(), &program);
        let (code, output) = emulated(&mut board, HANG)?;
        ensure!(code == Some(0), "{name} ended with {code:?}:\n{output}");
        *size = Size::of(&program)?.flash;
    }
    let [flash, journal, queue] = sizes;
    println!(
        "   code of a journal: flashlog {}, sequential-storage {}",
        journal - flash,
        queue - flash
    );
    Ok(())
}
