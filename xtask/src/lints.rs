//! The gates `clippy` and `doc`: what the compiler's tools warn of. Both check the crates in the same way, so that happens once.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::gates;
use crate::tools::{self, Context, Scratch};
use crate::unit;

/// The environment that `cargo clippy -- -Dwarnings` gives to `cargo check`. With it `cargo doc`
/// finds the crates already checked.
const CLIPPY: [(&str, &str); 2] = [
    ("RUSTC_WORKSPACE_WRAPPER", "clippy-driver"),
    ("CLIPPY_ARGS", "-Dwarnings"),
];

/// Gives all warnings, and writes no pages. The variable is for rustdoc alone: cargo would build much anew because of it.
const RUSTDOC: &str =
    "#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc -Zunstable-options --check \"$@\"\n";

pub(crate) fn clippy(context: &Context) -> Result<()> {
    warning_fails_the_check(context)?;
    let check = |words: &[&str]| cargo(context, &[&["check"], words].concat());
    context.run(&mut check(&["--all-targets", "--all-features"]))?;
    context.run(&mut check(&["-p", "conformance"]))?;
    // With their default features; all others but the core crates would be the same once more.
    context.run(&mut check(&["--lib", "-p", "raft-driver", "-p", "device"]))?;
    context.run(check(&["--lib", "--no-default-features"]).args(gates::packages()))
}

/// With private items: what is wrong without them is a warning with them too.
pub(crate) fn doc(context: &Context) -> Result<()> {
    let scratch = Scratch::new("doc")?;
    let rustdoc = scratch.script("rustdoc", RUSTDOC)?;
    // Apart, because a program may have the name of its library. With an example, cargo takes the features of `--all-targets`.
    for targets in ["--bins", "--lib"] {
        let mut cargo = cargo(context, &["doc", "--no-deps", "--all-features", targets]);
        cargo.args(["--document-private-items", "--example", unit::SMALL_EXAMPLE]);
        cargo.env("RUSTDOC", &rustdoc);
        context.run(cargo.env("RUSTDOCFLAGS", "-D warnings"))?;
    }
    Ok(())
}

/// `cargo` that has clippy check the crates of the workspace.
fn cargo(context: &Context, words: &[&str]) -> Command {
    let mut cargo = context.cargo(words);
    cargo.envs(CLIPPY);
    cargo
}

/// The negative control. `CLIPPY_ARGS` is no stable interface, and if clippy ignored it, every
/// warning would pass.
fn warning_fails_the_check(context: &Context) -> Result<()> {
    let scratch = Scratch::new("lints")?;
    let manifest = "[package]\nname = \"linted\"\nedition = \"2024\"\n[workspace]\n";
    scratch.write("Cargo.toml", manifest)?;
    scratch.write("src/lib.rs", "pub fn one() -> u8 { return 1; }")?;
    let mut check = cargo(context, &["check", "--target-dir", "target"]);
    let (success, output) = tools::capture(check.current_dir(scratch.path()))?;
    ensure!(
        !success && output.contains("needless_return"),
        "a warning of clippy does not fail the check:\n{output}"
    );
    Ok(())
}
