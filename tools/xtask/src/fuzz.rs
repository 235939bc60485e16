//! Runs the fuzz targets on their committed corpora, and then on some new inputs.
//!
//! One build with the stable compiler serves both. Only sanitizers need a nightly one, and the
//! fuzzed crates forbid unsafe code.

pub(crate) mod cli;
pub(crate) mod crash;
pub(crate) mod targets;

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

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
    ensure_compiler()?;
    context.stream(&mut instrumented(context, "test"))?;

    let mut targets = targets::names(&context.root)?;
    ensure!(!targets.is_empty(), "no fuzz targets");
    if std::env::var_os("FUZZ_KV").is_none() {
        let of_kv = kv_targets(context)?;
        targets.retain(|target| !of_kv.contains(target));
    }

    for target in targets {
        // `cargo xtask fuzz TARGET` builds with fewer features than the run below.
        let mut check = context.cargo(&["check", "--manifest-path", MANIFEST, "--bin", &target]);
        context.run(check.args(targets::minimal_flags(context, &target)?))?;

        // Each run starts with the committed inputs alone, so that it is reproducible.
        let found = format!("fuzz/corpus-work/step/{target}");
        if context.root.join(&found).exists() {
            fs::remove_dir_all(context.root.join(&found))?;
        }
        let mut run = command(context, &target, &found)?;
        run.args([&format!("-runs={FUZZ_RUNS}"), "-seed=1"]);
        let mut log = Vec::new();
        let result = crash::watch(&mut run, &mut log);
        if context.verbose || result.is_err() {
            print!("{}", String::from_utf8_lossy(&log));
        }
        result?;
        println!("   {target}: {FUZZ_RUNS} inputs");
    }
    Ok(())
}

/// The targets that require the feature `kv`. They need an instrumented build of kv, which takes
/// minutes, so the step runs them only with `FUZZ_KV=1`. The soak test runs them, and so do kv's
/// tests, without guidance.
fn kv_targets(context: &Context) -> Result<Vec<String>> {
    let mut of_kv = Vec::new();
    for target in targets::names(&context.root)? {
        if requires_kv(context, &target)? {
            of_kv.push(target);
        }
    }
    Ok(of_kv)
}

fn requires_kv(context: &Context, target: &str) -> Result<bool> {
    Ok(targets::features(context, target)?.contains(&"kv".to_owned()))
}

/// libFuzzer is built from its C++ source, with the compiler in `CXX` if that is set.
fn ensure_compiler() -> Result<()> {
    if std::env::var_os("CXX").is_some() {
        return Ok(());
    }
    tools::program("c++", "g++").context("libFuzzer needs a C++ compiler")
}

fn instrumented(context: &Context, word: &str) -> Command {
    let mut cargo = context.cargo(&[word, "--manifest-path", MANIFEST, "--profile", "guided"]);
    // With `--target`, procedural macros are built without the flags.
    cargo
        .args(["--target", "host-tuple"])
        .env("RUSTFLAGS", FLAGS);
    cargo
}

/// Builds every target, those of kv too.
pub(crate) fn build_all(context: &Context) -> Result<()> {
    ensure_compiler()?;
    context.run(&mut instrumented(context, "build"))?;
    let of_kv = kv_targets(context)?
        .into_iter()
        .map(|target| format!("--bin={target}"));
    let mut build = instrumented(context, "build");
    context.run(build.arg("--features=kv").args(of_kv))
}

/// Fuzzes a target with the default features, so that a run of all targets shares one build.
/// Further arguments go to libFuzzer.
pub(crate) fn command(context: &Context, target: &str, found: &str) -> Result<Command> {
    let mut run = instrumented(context, "run");
    run.args(requires_kv(context, target)?.then_some("--features=kv"));
    run.args(["--bin", target, "--"]);
    run.args(prepare_folders(context, target, found)?);
    Ok(run)
}

/// Creates the folder `found`, which gets the committed inputs and the new ones, and the folder
/// for failing inputs. Returns the arguments that name both to libFuzzer.
fn prepare_folders(context: &Context, target: &str, found: &str) -> Result<[String; 2]> {
    let failing = format!("{}{target}/", crash::ARTIFACTS);
    fs::create_dir_all(context.root.join(&failing))?;
    corpus::unpack(&context.root, target, found)?;
    Ok([found.to_owned(), format!("-artifact_prefix={failing}")])
}
