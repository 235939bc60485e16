//! Checks that the encodings are the same on a big-endian CPU.
//!
//! Nearly every machine is 64-bit and little-endian, so code that writes numbers in native byte
//! order passes every test. The golden vectors therefore run on an emulated PowerPC, which is
//! neither. It needs no standard library: `core` is compiled from Debian's source, the program
//! makes its one system call itself, and its exit code is the result.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, bail};

use crate::tools::{self, Context, Scratch};

const TARGET: &str = "powerpc-unknown-linux-gnu";
const RUSTC: &str = "/usr/bin/rustc";
const SOURCE: &str = "/usr/lib/rustlib/src/rust/library/core";
const PACKAGES: [&str; 4] = ["rustc-web", "rust-web-src", "rust-web-llvm", "lld-22"];

/// The crate with the golden vectors.
const GOLDEN: &str = "tools/test-support/golden";
/// Its modules.
const VECTORS: [&str; 7] = [
    "clocks",
    "hashring",
    "resilience",
    "coordination",
    "pbft",
    "replication",
    "copies",
];

const MANIFEST: &str = r#"[package]
name = "big-endian"
edition = "2024"
[workspace]
[profile.release]
panic = "abort"
opt-level = 0
"#;

const PROGRAM: &str = r#"#![no_std]
#![no_main]
use golden::VECTORS as vectors;

const GOOD: i32 = 42;
const VACUOUS: i32 = 43;

#[unsafe(no_mangle)]
extern "C" fn _start() -> ! {
    let is_other = u16::from_ne_bytes([1, 2]) == 258 && size_of::<usize>() == 4;
    exit(match (vectors::check(false), vectors::check(true)) {
        (Err(number), _) => 100 + number,
        (_, Ok(())) => VACUOUS,
        _ if is_other => GOOD,
        _ => 2,
    })
}

fn exit(code: i32) -> ! {
    // SAFETY: system call 1 of Linux ends the process.
    unsafe { core::arch::asm!("sc", in("r0") 1, in("r3") code, options(noreturn)) }
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    exit(3)
}
"#;

/// Builds and runs the vectors, then corrupts one of them and checks that the run fails.
pub(crate) fn step(context: &Context) -> Result<()> {
    if !Path::new(RUSTC).exists() || !Path::new(SOURCE).exists() || !tools::found("lld-22") {
        tools::debian(&PACKAGES)?;
    }
    tools::program("qemu-ppc-static", "qemu-user-static")?;
    let scratch = Scratch::new("big-endian")?;
    scratch.lock(context)?;
    let golden = context.root.join(GOLDEN);
    let manifest = format!("{MANIFEST}[dependencies]\ngolden.path = {golden:?}\n");
    scratch.write("Cargo.toml", &manifest)?;
    for vectors in VECTORS {
        match run(context, &scratch, vectors)? {
            Some(42) => {}
            Some(43) => {
                bail!(
                    "a corrupted vector of golden::{vectors} was not noticed, so the check is vacuous"
                )
            }
            code => bail!(
                "golden::{vectors} ended with {code:?} on a 32-bit big-endian CPU; 100 + n is the n-th vector"
            ),
        }
    }
    println!("   {TARGET}: all vectors hold, and a spoiled one does not");
    Ok(())
}

fn run(context: &Context, scratch: &Scratch, vectors: &str) -> Result<Option<i32>> {
    scratch.write("src/main.rs", &PROGRAM.replace("VECTORS", vectors))?;
    let target = context.target.join("big-endian");
    let mut cargo = context.cargo(&[
        "build",
        "--release",
        "-Zbuild-std=core",
        "-Zbuild-std-features=compiler-builtins-mem",
        "--target",
        TARGET,
    ]);
    cargo
        .current_dir(scratch.path())
        .env("CARGO_TARGET_DIR", &target)
        .env("RUSTC", RUSTC)
        // `core` uses unstable features, and compiles only with its own compiler.
        .env("RUSTC_BOOTSTRAP", "1")
        .env(
            "RUSTFLAGS",
            "-Clinker=ld.lld-22 -Clinker-flavor=ld.lld -Crelocation-model=static \
             -Cdefault-linker-libraries=no -Clink-args=-nostdlib",
        );
    context.run(&mut cargo)?;
    let program = target.join(TARGET).join("release/big-endian");
    tools::guarded(
        Command::new("qemu-ppc-static").arg(program),
        Duration::from_secs(60),
    )
}
