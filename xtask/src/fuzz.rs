//! Runs the fuzz targets on their committed corpora, and then on some new inputs.
//!
//! One build with the stable compiler serves both. Only sanitizers need a nightly one, and the
//! fuzzed crates forbid unsafe code.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::corpus;
use crate::tools::{self, Context};

const MANIFEST: &str = "fuzz/Cargo.toml";
/// Each input is a whole history of a group.
const FUZZ_RUNS: u32 = 3_000;
/// Instruments branches and comparisons for libFuzzer, as `cargo fuzz` does.
const FLAGS: &str = "--cfg fuzzing -Cpasses=sancov-module \
                     -Cllvm-args=-sanitizer-coverage-level=4 \
                     -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
                     -Cllvm-args=-sanitizer-coverage-pc-table \
                     -Cllvm-args=-sanitizer-coverage-trace-compares \
                     -Cllvm-args=-simplifycfg-branch-fold-threshold=0";

/// Replays the corpora without libFuzzer, unoptimised. kv's tests replay its own.
pub(crate) fn replay(context: &Context) -> Result<()> {
    context.stream(&mut context.cargo(&["test", "--manifest-path", MANIFEST, "--lib", "--test=*"]))
}

pub(crate) fn step(context: &Context) -> Result<()> {
    // libFuzzer is built from its source.
    tools::program("c++", "g++")?;
    context.stream(&mut cargo(context, "test", FLAGS))?;
    let targets = targets(&context.root)?;
    ensure!(!targets.is_empty(), "no fuzz targets");
    for target in targets {
        if kv_targets(context)?.contains(&target) && std::env::var_os("FUZZ_KV").is_none() {
            continue;
        }
        // Each run starts with the committed inputs alone, so that it is reproducible.
        let found = format!("fuzz/corpus-work/{target}");
        if context.root.join(&found).exists() {
            fs::remove_dir_all(context.root.join(&found))?;
        }
        let mut run = command(context, &target, &found)?;
        context.run(run.args([&format!("-runs={FUZZ_RUNS}"), "-seed=1"]))?;
        println!("   {target}: {FUZZ_RUNS} inputs");
    }
    Ok(())
}

/// The targets that require the feature `kv`. They need an instrumented build of kv, which takes
/// minutes, so they run here only with `FUZZ_KV=1`. The soak test runs them, and so do kv's tests,
/// without guidance.
fn kv_targets(context: &Context) -> Result<Vec<String>> {
    let manifest = context.read(MANIFEST)?;
    let programs = manifest.split("[[bin]]\nname = \"").skip(1);
    let of_kv = programs.filter(|it| it.contains("required-features = [\"kv\"]"));
    Ok(of_kv
        .filter_map(|it| Some(it.split_once('"')?.0.into()))
        .collect())
}

fn cargo(context: &Context, word: &str, flags: &str) -> Command {
    let mut cargo = context.cargo(&[word, "--manifest-path", MANIFEST, "--profile", "guided"]);
    // With `--target`, procedural macros are built without the flags.
    cargo
        .args(["--target", "host-tuple"])
        .env("RUSTFLAGS", flags);
    cargo
}

/// Builds every target, those of kv too.
pub(crate) fn build_all(context: &Context) -> Result<()> {
    tools::program("c++", "g++")?;
    context.run(&mut cargo(context, "build", FLAGS))?;
    let of_kv = kv_targets(context)?
        .into_iter()
        .map(|it| format!("--bin={it}"));
    let mut build = cargo(context, "build", FLAGS);
    context.run(build.arg("--features=kv").args(of_kv))
}

/// Fuzzes a target in the folder `found`, which gets the committed inputs and the new ones.
/// Further arguments go to libFuzzer.
pub(crate) fn command(context: &Context, target: &str, found: &str) -> Result<Command> {
    let failing = format!("fuzz/artifacts/{target}/");
    fs::create_dir_all(context.root.join(&failing))?;
    corpus::unpack(&context.root, target, found)?;
    let mut run = cargo(context, "run", FLAGS);
    let needs_kv = kv_targets(context)?.iter().any(|it| it == target);
    run.args(needs_kv.then_some("--features=kv"));
    run.args(["--bin", target, "--", found]);
    run.arg(format!("-artifact_prefix={failing}"));
    Ok(run)
}

/// Each has a file of its name.
pub(crate) fn targets(root: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for file in fs::read_dir(root.join("fuzz/fuzz_targets"))? {
        let name = file?.file_name();
        names.extend(name.to_string_lossy().strip_suffix(".rs").map(Into::into));
    }
    names.sort();
    Ok(names)
}
