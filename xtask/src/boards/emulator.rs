//! An emulated Arm board with a program in it.

use std::path::Path;
use std::process::{Command, Stdio};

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
