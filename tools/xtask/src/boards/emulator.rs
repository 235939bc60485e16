//! An emulated Arm board with a program in it.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Result;

/// The QEMU command for a machine, which keeps its files in `directory`. More options may follow.
pub(crate) fn emulator(machine: &str, directory: &Path, program: &Path) -> Command {
    let mut emulator = Command::new("qemu-system-arm");
    emulator
        .args(["-machine", machine, "-display", "none", "-monitor", "none"])
        .args(["-semihosting-config", "enable=on,target=native", "-kernel"])
        .arg(program)
        .current_dir(directory)
        .stdin(Stdio::null());
    emulator
}

/// A Cortex-M4 with this address, whose flash is a file. The caller adds its link to the others.
pub(super) fn board(directory: &Path, firmware: &Path, address: u8) -> Result<Command> {
    let seed = std::time::UNIX_EPOCH.elapsed()?.subsec_nanos();
    let mut board = emulator("mps2-an386,memory-backend=psram", directory, firmware);
    board
        .arg("-object")
        .arg(format!(
            "memory-backend-file,id=psram,size=16M,mem-path=flash-{address},share=on"
        ))
        .arg("-append")
        .arg(format!("address={address} seed={seed}"));
    Ok(board)
}
