//! Builds raft-c with CMake as a user does, and runs its C tests on the host and in QEMU.

pub(crate) mod samples;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::boards::{self, emulator::emulator};
use crate::book::blocks;
use crate::install;
use crate::sysroot::CORTEX_M4;
use crate::tools::{self, Context};

/// The C compiler links the sanitizers' runtimes, for the Rust code too.
const C_FLAGS: &str = "-fsanitize=address,undefined -fno-sanitize-recover=all";
/// With libFuzzer's counters, which do nothing in the other programs, so that one build serves all.
const RUST_FLAGS: &str = "-Zsanitizer=address -Cdebug-assertions -Cpasses=sancov-module \
                          -Cllvm-args=-sanitizer-coverage-level=3 \
                          -Cllvm-args=-sanitizer-coverage-inline-8bit-counters";
const FUZZER: (&str, &str) = ("/usr/lib/llvm-14/lib", "libfuzzer-14-dev");
/// Each input is a whole history of a group.
const FUZZ_RUNS: u32 = 100;
const HISTORIES: u32 = 20;
/// The firmware after an update: it has a new version of the state, and rotates keys.
const NEXT_FIRMWARE: &str = "-DNEXT_FIRMWARE=ON";
const SMALL: &str = "-DQUORATE_SMALL=ON";

pub(crate) fn step(context: &Context) -> Result<()> {
    tools::program("c++", "g++")?;
    if !Path::new(FUZZER.0).join("libFuzzer.a").exists() {
        tools::debian(&[FUZZER.1])?;
    }
    let mut header = Command::new("c++");
    header.args("-xc++ -std=c++11 -Wall -Wextra -Wpedantic -Werror -fsyntax-only".split(' '));
    context.run(header.arg(context.root.join("raft-c/include/quorate.h")))?;

    let cargo = cargo_folder(context, "host");
    let variables = [
        ("CFLAGS", Path::new(C_FLAGS)),
        ("RUSTFLAGS", Path::new(RUST_FLAGS)),
        // A stable compiler has sanitizers only with this.
        ("RUSTC_BOOTSTRAP", Path::new("1")),
        ("CARGO_DIR", &cargo),
        // Full builds, like the default ones of Rust. QEMU runs the default of CMake.
        ("QUORATE_RUNNER_ONLY", Path::new("0")),
    ];
    let fuzzer = format!("-DFUZZER_DIR={}", FUZZER.0);
    let next = build(context, "next", &cargo, &[NEXT_FIRMWARE], &variables)?;
    // This one is last, so that the manual's program finds its library built.
    let old = build(context, "old", &cargo, &[&fuzzer], &variables)?;

    let plain = cargo_folder(context, "plain");
    let small = build(context, "small", &plain, &[NEXT_FIRMWARE, SMALL], &[])?;
    check_symbols(&small)?;

    let (seed, factor) = seeds()?;
    let count = HISTORIES * factor / 2;
    for (folder, first) in [(&old, seed), (&next, seed + count), (&small, seed)] {
        let arguments = [first, count].map(|it| it.to_string());
        context.run(Command::new(folder.join("cases")).args(arguments))?;
    }
    // During the second update, small and full builds are in one group.
    for update in [&next, &small] {
        let firmwares = [&old, update].map(|folder| folder.join("libfirmware.so"));
        context.run(Command::new(next.join("updates")).args(firmwares))?;
    }
    let options = format!(
        "-runs={} -seed={seed} -max_len=400 -len_control=0",
        FUZZ_RUNS * factor
    );
    let mut fuzz = Command::new(old.join("fuzz"));
    context.run(fuzz.args(options.split(' ')).current_dir(&old))?;
    println!("   the C tests, a rolling update and the fuzz target pass under the sanitizers");
    blocks::run(context, "c_api", &variables)
}

/// A symbol that the library defines replaces the program's own, or that of its C library.
fn check_symbols(folder: &Path) -> Result<()> {
    let mut nm = Command::new("nm");
    nm.args(["--defined-only", "--extern-only", "--just-symbols"]);
    let (_, symbols) = tools::capture(nm.arg(folder.join("quorate/libquorate.a")))?;
    let (own, mut others): (Vec<_>, Vec<_>) =
        symbols.lines().partition(|it| it.starts_with("quorate_"));
    // A name with a dot is that of an object, or one that C cannot write.
    others.retain(|it| !it.is_empty() && !it.contains('.'));
    ensure!(
        own.contains(&"quorate_init") && others.is_empty(),
        "the library must define the functions of its header, and not {others:?}"
    );
    Ok(())
}

/// The first seed, and by how much to multiply the runs. Each slice of the soak test has its own.
fn seeds() -> Result<(u32, u32)> {
    let Ok(slice) = std::env::var("SOAK") else {
        return Ok((1, 1));
    };
    Ok((first_seed(&slice)?, 20))
}

/// The seeds repeat after 65,536 slices, so that they fit into an `int` of C.
fn first_seed(slice: &str) -> Result<u32> {
    let slice: u32 = slice.parse().context("SOAK is the number of a slice")?;
    Ok((slice % 65_536 + 1) * 10_000)
}

/// A part of the step `boards`.
pub(crate) fn in_qemu(context: &Context) -> Result<()> {
    tools::program("arm-none-eabi-gcc", "gcc-arm-none-eabi")?;
    if !Path::new("/usr/lib/arm-none-eabi/newlib").exists() {
        tools::debian(&["libnewlib-arm-none-eabi"])?;
    }
    if !install::has_target(CORTEX_M4)? {
        return tools::skip(format!("raft-c needs rustup target add {CORTEX_M4}"));
    }
    let options = [
        "-DCMAKE_SYSTEM_NAME=Generic",
        "-DCMAKE_TRY_COMPILE_TARGET_TYPE=STATIC_LIBRARY",
        "-DCMAKE_C_COMPILER=arm-none-eabi-gcc",
        "-DCMAKE_C_FLAGS=-mcpu=cortex-m4 -mfloat-abi=hard -ffreestanding",
        &format!("-DQUORATE_RUST_TARGET={CORTEX_M4}"),
        NEXT_FIRMWARE,
    ];
    let cargo = cargo_folder(context, "qemu");
    let folder = build(context, "qemu", &cargo, &options, &[])?;
    check_symbols(&folder)?;
    let mut board = emulator("mps2-an386", &folder, &folder.join("cases"));
    let (code, output) = boards::emulated(&mut board, 5 * boards::HANG)?;
    ensure!(code == Some(0), "raft-c ended with {code:?}:\n{output}");
    for line in output.lines().filter(|line| line.contains(" of ")) {
        println!("   raft-c on a Cortex-M4F, {line}");
    }
    Ok(())
}

/// It outlives CMake's folder. The host and QEMU have different flags, and may run at the same time.
fn cargo_folder(context: &Context, name: &str) -> PathBuf {
    context.target.join("c-api/cargo").join(name)
}

/// Builds `raft-c/tests`, and returns the folder of the programs.
fn build(
    context: &Context,
    name: &str,
    cargo: &Path,
    options: &[&str],
    variables: &[(&str, &Path)],
) -> Result<PathBuf> {
    tools::program("cmake", "cmake")?;
    tools::program("make", "make")?;
    let folder = context.target.join("c-api").join(name);
    // CMake would keep the flags of an earlier run.
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    let mut configure = Command::new("cmake");
    configure.arg("-S").arg(context.root.join("raft-c/tests"));
    configure.arg("-B").arg(&folder).args(options);
    configure.arg(format!("-DQUORATE_CARGO_DIR={}", cargo.display()));
    let mut build = Command::new("cmake");
    build.arg("--build").arg(&folder);
    for command in [&mut configure, &mut build] {
        context.run(command.envs(variables.iter().copied()))?;
    }
    Ok(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nightly workflow is one of 100,000 shards.
    #[test]
    fn each_round_of_a_nightly_soak_test_has_its_own_seeds() {
        let seeds = ["7", "100007", "200007"].map(|slice| first_seed(slice).unwrap());
        assert!(seeds[0] != seeds[1] && seeds[1] != seeds[2] && seeds[0] != seeds[2]);
        assert!(seeds.iter().all(|seed| i32::try_from(*seed).is_ok()));
    }
}
