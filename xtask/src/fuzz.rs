//! The fuzz targets: their committed corpora, then some new inputs.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::tools::{self, Context, skip};

const CORPUS_TEST: &str = "fuzz/tests/corpus.rs";
const CORPUS: &[&str] = &["test", "--manifest-path", "fuzz/Cargo.toml"];
/// Each input is a whole history of a group.
const FUZZ_RUNS: u32 = 3_000;

/// The corpora run as ordinary tests; new inputs need a nightly compiler and cargo-fuzz.
pub(crate) fn gate(context: &Context) -> Result<()> {
    context.needs_file(CORPUS_TEST)?;
    context.stream(&mut context.cargo(CORPUS))?;

    context.needs_file("fuzz/Cargo.toml")?;
    let nightly = |arguments: &[&str]| {
        let mut command = Command::new("rustup");
        command
            .args(["run", "nightly", "cargo"])
            .args(arguments)
            .current_dir(&context.root);
        command
    };
    if !tools::succeeds(&mut nightly(&["--version"])) {
        return skip(
            "corpora replayed, but new inputs need a nightly compiler; rustup toolchain install nightly",
        );
    }
    if !tools::succeeds(&mut nightly(&["fuzz", "--version"])) {
        println!("   installing cargo-fuzz");
        // It only calls cargo, so nobody waits for it.
        let words = ["install", "cargo-fuzz", "--locked", "--debug"];
        if !tools::succeeds(&mut context.cargo(&words)) {
            return skip(
                "corpora replayed, but new inputs need cargo-fuzz; cargo install cargo-fuzz --locked",
            );
        }
    }
    let (success, targets) = tools::capture(&mut nightly(&["fuzz", "list"]))?;
    ensure!(
        success && !targets.trim().is_empty(),
        "no fuzz targets: {targets}"
    );
    for target in targets.split_whitespace() {
        // What is found goes to a directory that git ignores, empty at first, so that every run is the same run;
        // the committed corpus is only read.
        let found = format!("fuzz/corpus-work/{target}");
        if context.root.join(&found).exists() {
            fs::remove_dir_all(context.root.join(&found))?;
        }
        fs::create_dir_all(context.root.join(&found))?;
        // What is fuzzed forbids unsafe code, so a sanitizer would only cost time.
        let mut cargo = nightly(&["fuzz", "run", "--sanitizer", "none", target, &found]);
        let committed = format!("fuzz/corpus/{target}");
        if context.root.join(&committed).exists() {
            cargo.arg(committed);
        }
        context.run(cargo.args(["--", &format!("-runs={FUZZ_RUNS}"), "-seed=1"]))?;
        println!("   {target}: {FUZZ_RUNS} inputs");
    }
    Ok(())
}
