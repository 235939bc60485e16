//! Runs the firmware of `examples/firmware` in QEMU, on every supported board.
//!
//! The QEMU command for each target is in that workspace's `.cargo/config.toml`, so a manual
//! `cargo run` does the same.

mod counter;
pub(crate) mod emulator;
mod journals;
pub(crate) mod lamps;
pub(crate) mod on_target;

use std::io::{self, Read};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::c_api;
use crate::size_report::{self, Size};
use crate::sysroot::{self, Sysroot};
use crate::tools::{self, Context};

/// The workspace of the programs for boards.
pub(crate) const FIRMWARE: &str = "examples/firmware";
/// The firmware that runs on every board.
const SUITE: &str = "suite";

/// The emulators, and the Debian packages that provide them.
const EMULATORS: [(&str, &str); 2] = [
    ("qemu-system-arm", "qemu-system-arm"),
    ("qemu-system-riscv32", "qemu-system-misc"),
];
/// Nothing that runs here takes seconds: this only guards against a hang.
pub(crate) const HANG: Duration = Duration::from_secs(60);

/// A CPU, and the target that selects both it and its board.
struct Board {
    core: &'static str,
    target: &'static str,
}

const BOARDS: [Board; 6] = [
    Board {
        core: "Cortex-M0",
        target: sysroot::CORTEX_M0,
    },
    Board {
        core: "Cortex-M3",
        target: sysroot::CORTEX_M3,
    },
    Board {
        core: "Cortex-M4F",
        target: sysroot::CORTEX_M4,
    },
    Board {
        core: "Cortex-M33",
        target: sysroot::CORTEX_M33,
    },
    Board {
        core: "RV32IMC",
        target: sysroot::RISC_V,
    },
    Board {
        core: "RV32IMAC",
        target: sysroot::RISC_V_ATOMIC,
    },
];

/// Builds the suite for each board, runs it there and prints a table.
pub(crate) fn step(context: &Context) -> Result<()> {
    context.needs_file(&format!("{FIRMWARE}/Cargo.toml"))?;
    let sysroot = Sysroot::prepare(context)?;
    let _reserved = Sysroot::reserve(context)?;
    for (emulator, package) in EMULATORS {
        tools::program(emulator, package)?;
    }
    lint(context, &sysroot)?;
    let cargo =
        |word| sysroot.firmware_cargo(context, &[word, "--release", "--quiet", "-p", SUITE]);
    // One cargo call per architecture: a crate gets the same features for all targets of a call,
    // and critical sections need different features on each architecture.
    for architecture in ["thumb", "riscv"] {
        let targets = BOARDS.iter().map(|board| board.target);
        let targets = targets.filter(|target| target.starts_with(architecture));
        context.run(cargo("build").args(targets.flat_map(|target| ["--target", target])))?;
    }
    println!("   core        board           flash    RAM  result");
    for Board { core, target } in BOARDS {
        let (code, output) = emulated(cargo("run").args(["--target", target]), HANG)?;
        let result = if code == Some(0) { "passed" } else { "FAILED" };
        let (name, ram) = name_and_ram(&output).unwrap_or(("?", "?"));
        let flash = Size::of(&sysroot::programs(context, target).join(SUITE))?.flash;
        println!("   {core:<11} {name:<11} {flash:>9} {ram:>6}  {result}");
        ensure!(code == Some(0), "{core} ended with {code:?}:\n{output}");
    }
    println!("   flash: code and constants; RAM: variables, and the stack where it was deepest");
    on_target::run(context, &sysroot)?;
    journals::run(context, &sysroot)?;
    size_report::compare_rest(context, &sysroot)?;
    lamps::run(context, &sysroot)?;
    counter::run(context, &sysroot)?;
    c_api::in_qemu(context)
}

/// Runs clippy on the whole workspace, and checks that its lockfile is current.
fn lint(context: &Context, sysroot: &Sysroot) -> Result<()> {
    let (_, version) = tools::capture(Command::new("rustc").arg("-V"))?;
    if !version.contains(&sysroot.version()?) {
        println!("   the firmware is not linted: clippy cannot read another compiler's `core`");
        return Ok(());
    }
    let mut clippy =
        sysroot.firmware_cargo(context, &["clippy", "--release", "--workspace", "--locked"]);
    context.run(clippy.args(["--target", sysroot::CORTEX_M4, "--", "-Dwarnings"]))
}

/// From the last line that the suite prints, `board: 1234 bytes of RAM`.
fn name_and_ram(output: &str) -> Option<(&str, &str)> {
    let (name, rest) = output.lines().last()?.split_once(": ")?;
    Some((name, rest.strip_suffix(" bytes of RAM")?))
}

/// Runs a firmware in its emulator, and returns its exit code and output.
///
/// `cargo run` replaces itself with QEMU, so killing the child kills the emulator. The output is
/// small enough to fit into the pipe, which is not read until the process ends.
pub(crate) fn emulated(command: &mut Command, limit: Duration) -> Result<(Option<i32>, String)> {
    let (mut reader, writer) = io::pipe()?;
    command.stdout(writer.try_clone()?).stderr(writer);
    let code = tools::guarded(command, limit)?;
    // The command holds our ends of the pipe: while they are open the reader sees no end.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut output = String::new();
    reader.read_to_string(&mut output)?;
    Ok((code, output))
}
