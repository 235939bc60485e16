//! The steps `clippy` and `doc`. They and `usable` check the crates with the same settings, and
//! share that work.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::steps::CORE_CRATES;
use crate::tools::{self, Context, Scratch};
use crate::unit;
use crate::workspace;

/// The environment that `cargo clippy -- -Dwarnings` gives to `cargo check`. With it `cargo doc`
/// finds the crates already checked.
const CLIPPY: [(&str, &str); 2] = [
    ("RUSTC_WORKSPACE_WRAPPER", "clippy-driver"),
    ("CLIPPY_ARGS", "-Dwarnings"),
];

/// A target folder of their own, so that the tests never wait for its lock.
pub(crate) const FOLDER: &str = "lints";

/// A rustdoc wrapper that reports all warnings and writes no pages. Only rustdoc gets the variable,
/// because it would make cargo rebuild many crates.
const RUSTDOC: &str =
    "#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc -Zunstable-options --check -Dwarnings \"$@\"\n";

pub(crate) fn clippy(context: &Context) -> Result<()> {
    warning_fails_the_check(context)?;
    // `--all-targets` leaves out the test programs that have `test = false`.
    for targets in ["--all-targets", "--test=*"] {
        let mut check = cargo(context, &["check", "--all-features"]);
        context.run(check.arg(targets).args(selection(context)?))?;
    }
    Ok(())
}

/// The configurations that [`clippy`] does not see.
pub(crate) fn other_configurations(context: &Context) -> Result<()> {
    let check = |words: &[&str]| cargo(context, &[&["check"], words].concat());
    // With default features. Apart from the core crates, no other crate would differ.
    context.run(&mut check(&["--lib", "-p", "quorate-raft-driver"]))?;
    context.run(
        check(&["--lib", "--no-default-features"]).args(CORE_CRATES.map(workspace::package_flag)),
    )
}

/// Includes private items, which gives all the warnings of a public build too.
pub(crate) fn doc(context: &Context) -> Result<()> {
    // Apart, because a program may have the name of its library.
    for targets in ["--bins", "--lib"] {
        rustdoc(context, RUSTDOC, &[targets, "--document-private-items"])?;
    }
    Ok(())
}

/// Runs `cargo doc` with a script in place of rustdoc, on the crates as [`clippy`] has checked them.
pub(crate) fn rustdoc(context: &Context, script: &str, options: &[&str]) -> Result<()> {
    let scratch = Scratch::new("doc")?;
    let mut cargo = cargo(context, &["doc", "--no-deps", "--all-features"]);
    // With an example, cargo takes the features of `--all-targets`.
    cargo.args(options).args(["--example", unit::SMALL_EXAMPLE]);
    cargo.args(selection(context)?);
    context.run(cargo.env("RUSTDOC", scratch.script("rustdoc", script)?))
}

/// These members together, so that what they share is checked once.
fn selection(context: &Context) -> Result<Vec<String>> {
    let packages = workspace::tested(context)?;
    let selection = workspace::selection(&packages).chain(["-p", "conformance", "-p", "kv-bench"]);
    Ok(selection.map(String::from).collect())
}

/// `cargo` that has clippy check the crates of the workspace.
pub(crate) fn cargo(context: &Context, words: &[&str]) -> Command {
    let mut cargo = context.cargo(words);
    cargo.envs(CLIPPY);
    cargo.env("CARGO_TARGET_DIR", context.target.join(FOLDER));
    cargo
}

/// The negative control. `CLIPPY_ARGS` is no stable interface, and if clippy ignored it, every
/// warning would pass. The libraries' older compiler relies on the lint `incompatible_msrv`.
fn warning_fails_the_check(context: &Context) -> Result<()> {
    let source = "#[clippy::msrv = \"1.89\"]\n\
                  pub fn end(text: &str) -> usize { return text.floor_char_boundary(1); }";
    let scratch = Scratch::with_library("linted", source)?;
    let mut check = cargo(context, &["check", "--target-dir", "target"]);
    let (success, output) = tools::capture(check.current_dir(scratch.path()))?;
    ensure!(
        !success && output.contains("needless_return") && output.contains("incompatible_msrv"),
        "a warning of clippy does not fail the check:\n{output}"
    );
    Ok(())
}
