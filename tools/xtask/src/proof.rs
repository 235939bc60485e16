//! The Lean proofs in `tools/proof/`, and the check of simulated runs against their models.

use std::env;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

use crate::tools::Context;
use crate::{install, unit};

/// Proofs that call `grind` can break with any other version.
const LEAN: &str = "4.33.0";
/// Each protocol, and how many steps of its traces are checked.
const TRACES: [(&str, u64); 2] = [("raft", 1_000_000), ("paxos", 1_000_000)];
/// These would weaken a proof, or let the compiled checker differ from the model.
const BANNED: [&str; 6] = [
    "sorry",
    "axiom",
    "native_decide",
    "unsafe",
    "implemented_by",
    "extern",
];

/// The soak test sets `SOAK` to get other seeds.
pub(crate) fn step(context: &Context) -> Result<()> {
    for file in context.files()?.iter().filter(|it| it.ends_with(".lean")) {
        let text = context.read(file)?;
        let word = banned_word(&text);
        ensure!(word.is_none(), "{file} must not use {word:?}");
    }
    let folder = context.root.join("tools/proof");
    context.run(
        Command::new(lake(context)?)
            .arg("build")
            .current_dir(&folder),
    )?;
    println!("   the theorems hold, with Lean's standard axioms alone");
    let simulator = unit::program(context, "simulator")?;
    let slice: u64 = env::var("SOAK").map_or(Ok(0), |it| it.parse())?;
    for (protocol, steps) in TRACES {
        let checker = folder.join(format!(".lake/build/bin/check-{protocol}"));
        let trace = |steps: u64| {
            let mut command = Command::new(&simulator);
            command.arg(format!("trace-{protocol}"));
            command.arg(format!("--seed={}", 1 + slice * 1_000_000));
            command.arg(format!("--steps={steps}"));
            command
        };
        let mut writer = trace(steps).stdout(Stdio::piped()).spawn()?;
        let pipe = writer.stdout.take().context("no pipe")?;
        let is_accepted = Command::new(&checker).stdin(pipe).status()?.success();
        let is_written = writer.wait()?.success();
        ensure!(is_accepted, "the model of {protocol} forbids a step");
        ensure!(is_written, "the simulation of {protocol} failed");
        rejects_without_syncs(&checker, &mut trace(10_000))?;
    }
    Ok(())
}

/// The negative control: the same nodes, if no write ever reached a disk.
fn rejects_without_syncs(checker: &Path, trace: &mut Command) -> Result<()> {
    let trace = String::from_utf8(trace.output()?.stdout)?;
    let mut command = Command::new(checker);
    command.stdin(Stdio::piped()).stdout(Stdio::null());
    let mut child = command.stderr(Stdio::piped()).spawn()?;
    let mut pipe = child.stdin.take().context("no pipe")?;
    // The checker closes the pipe at the first wrong step.
    let _ = (trace.lines().filter(|line| !line.contains("sync")))
        .try_for_each(|line| writeln!(pipe, "{line}"));
    drop(pipe);
    let verdict = String::from_utf8(child.wait_with_output()?.stderr)?;
    ensure!(
        verdict.contains("seed "),
        "{} names no wrong step in a trace without syncs: {verdict}",
        checker.display()
    );
    Ok(())
}

fn banned_word(text: &str) -> Option<&str> {
    text.split(|it: char| !it.is_alphanumeric() && it != '_')
        .find(|word| BANNED.contains(word))
}

/// Lean's build tool: the one on the `PATH` if it has the right version, or else conda-forge's.
fn lake(context: &Context) -> Result<PathBuf> {
    let prefix = context.target.join(format!("lean-{LEAN}"));
    let installed = prefix.join("bin/lake");
    if let Some(lake) = install::in_version(&installed, "lake", LEAN) {
        return Ok(lake);
    }
    let alternative = format!("put Lean {LEAN} on the PATH");
    install::conda(&prefix, &[format!("lean4={LEAN}")], &alternative)?;
    Ok(installed)
}

#[cfg(test)]
mod tests {
    use super::banned_word;

    #[test]
    fn new_axiom_is_found_but_the_check_of_axioms_is_not() {
        assert_eq!(banned_word("axiom magic : False"), Some("axiom"));
        assert_eq!(banned_word("#guard_msgs in #print axioms agreement"), None);
    }
}
