//! Runs on-target tests without hardware, each in its own emulator.
//!
//! `embedded-test` lists the tests in an ELF section that takes no flash. Each test is a symbol
//! whose name describes the expected outcome, and whose value is the function to call. The board
//! gets that address as an argument, and reports through its exit code. `probe-rs` does the same
//! with a real board.
//!
//! [`main`] is cargo's runner for these test programs, so a manual `cargo test` works as in CI.

use std::fs;
use std::io;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use object::read::elf::ElfFile32;
use object::{Object, ObjectSection, ObjectSymbol};
use serde_json::Value;

use super::emulator::emulator;
use super::{HANG, emulated};
use crate::sysroot::{CORTEX_M0, CORTEX_M4, Sysroot};
use crate::tools::{self, Context, Scratch};

/// The package of the tests, and the subcommand for [`main`].
pub(crate) const ON_TARGET: &str = "on-target";
/// What QEMU calls the boards, and their targets.
const BOARDS: [(&str, &str); 2] = [("mps2-an386", CORTEX_M4), ("microbit", CORTEX_M0)];

const SECTION: &str = ".embedded_test";
/// The exit code of a board that panics.
const PANIC: i32 = 101;

/// A test in a program.
struct Test {
    name: String,
    /// Where its function begins.
    address: u32,
    is_ignored: bool,
    should_panic: bool,
    limit: Duration,
}

/// Runs all tests on each board, and those that have to fail.
pub(super) fn run(context: &Context, sysroot: &Sysroot) -> Result<()> {
    let runner = tools::this_program()?;
    for (machine, target) in BOARDS {
        let test = |choice: &[&str]| {
            let mut cargo =
                sysroot.firmware_cargo(context, &["test", "--release", "-p", ON_TARGET]);
            let variable = target.replace('-', "_").to_uppercase();
            let runner = format!("{} {ON_TARGET} {machine}", runner.display());
            cargo
                .args(["--target", target, "--"])
                .args(choice)
                .env(format!("CARGO_TARGET_{variable}_RUNNER"), runner);
            tools::capture(&mut cargo)
        };
        let (success, output) = test(&[])?;
        ensure!(success, "{machine}: a test fails:\n{output}");
        println!("   tests on {machine}: {}", summary(&output));
        let (success, output) = test(&["--ignored"])?;
        ensure!(
            !success && summary(&output).starts_with("0 passed"),
            "{machine}: not every test fails that has to, so the others prove nothing:\n{output}"
        );
        println!("   negative control: {}", summary(&output));
    }
    Ok(())
}

/// The line with which [`main`] ends.
fn summary(output: &str) -> &str {
    let mut lines = output.lines().rev();
    lines.find(|line| line.contains(" passed, ")).unwrap_or("")
}

/// Runs the tests of a program: `MACHINE PROGRAM [--ignored] [PART OF A NAME]`.
pub(crate) fn main(_: &Context, arguments: &[String]) -> Result<()> {
    let [machine, program, choice @ ..] = arguments else {
        bail!("which board, and which program?");
    };
    let program = fs::canonicalize(program)?;
    let (options, names): (Vec<_>, Vec<_>) = choice.iter().partition(|word| word.starts_with("--"));
    let runs_ignored = options.iter().any(|option| *option == "--ignored");
    let is_chosen = |test: &Test| {
        test.is_ignored == runs_ignored
            && (names.is_empty() || names.iter().any(|part| test.name.contains(*part)))
    };
    let (mut passed, mut failed) = (0, 0);
    for test in tests(&program)?.iter().filter(|test| is_chosen(test)) {
        match judge(machine, &program, test) {
            Ok(()) => {
                println!("{}: yes", test.name);
                passed += 1;
            }
            Err(error) => {
                println!("{}: FAILED, {error:#}", test.name);
                failed += 1;
            }
        }
    }
    ensure!(passed + failed > 0, "no test has such a name");
    println!("{passed} passed, {failed} failed");
    ensure!(failed == 0, "not all tests pass on {machine}");
    Ok(())
}

/// Reads the list of tests from the ELF file.
fn tests(program: &Path) -> Result<Vec<Test>> {
    let bytes = fs::read(program)?;
    let file: ElfFile32 = ElfFile32::parse(&*bytes)?;
    let section = file.section_by_name(SECTION);
    let section = section.context("this is no program of tests")?;
    let list = section.data()?;
    let symbols = file.symbols();
    let symbols = symbols.filter(|symbol| symbol.section_index() == Some(section.index()));
    let mut tests = Vec::new();
    for symbol in symbols {
        // Another symbol is the version of the format.
        let Ok(about) = serde_json::from_str::<Value>(symbol.name()?) else {
            continue;
        };
        let offset = (symbol.address() - section.address()) as usize;
        let address = list.get(offset..).and_then(|rest| rest.first_chunk());
        tests.push(Test {
            name: about["name"].as_str().context("a test has no name")?.into(),
            address: u32::from_le_bytes(*address.context("a test has no function")?),
            is_ignored: about["ignored"] == true,
            should_panic: about["should_panic"] == true,
            limit: about["timeout"].as_u64().map_or(HANG, Duration::from_secs),
        });
    }
    ensure!(!tests.is_empty(), "the program has no tests");
    tests.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(tests)
}

/// Runs a test in a new emulator, with a blank flash.
fn judge(machine: &str, program: &Path, test: &Test) -> Result<()> {
    let scratch = Scratch::new(ON_TARGET)?;
    echo(&scratch.path().join("line"))?;
    let mut board = emulator(machine, scratch.path(), program);
    board.arg("-semihosting-config");
    board.arg(format!("arg=run_addr,arg={}", test.address));
    // Otherwise the emulator delivers interrupts only at certain points, not between any two
    // instructions.
    board.args(["-icount", "shift=5"]);
    if machine.starts_with("mps2") {
        // The first port is the console's.
        board.args(["-serial", "null"]);
    }
    board.args(["-serial", "chardev:line", "-chardev"]);
    board.arg("socket,id=line,path=line,server=off");
    let (code, output) = emulated(&mut board, test.limit)?;
    let expected = if test.should_panic { PANIC } else { 0 };
    ensure!(code == Some(expected), "ended with {code:?}:\n{output}");
    Ok(())
}

/// The far end of the serial line: whatever the board sends comes back.
fn echo(path: &Path) -> Result<()> {
    let listener = UnixListener::bind(path)?;
    thread::spawn(move || {
        let (line, _) = listener.accept()?;
        io::copy(&mut &line, &mut &line)
    });
    Ok(())
}
