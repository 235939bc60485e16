//! The CI steps that run the workspace's tests, and the programs that `cargo test` has built.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::slow_tests;
use crate::tools::Context;

/// An example of `raft-core` that builds quickly.
pub(crate) const SMALL_EXAMPLE: &str = "append_header";

/// The README's test command. `test-support/all-features` turns every feature on for it.
pub(crate) fn step(context: &Context) -> Result<()> {
    context.stream(&mut context.cargo(&["test"]))
}

/// The test programs named `all` that have `test = false`, so that a plain `cargo test` leaves them
/// out. They run without cargo, whose lock on the target folder other steps need meanwhile.
pub(crate) fn integration(context: &Context) -> Result<()> {
    let mut cargo = context.cargo(&["test", "--test", "all"]);
    let programs = test_programs(&mut cargo, |artifact| artifact["target"]["test"] == false)?;
    ensure!(!programs.is_empty(), "no test program has `test = false`");
    let skips = Vec::from_iter(slow_tests::SKIPPED.iter().map(|it| format!("--skip={it}")));
    let failures: Vec<_> = programs
        .into_iter()
        .filter_map(|mut program| context.stream(program.args(&skips)).err())
        .map(|error| error.to_string())
        .collect();
    ensure!(failures.is_empty(), "{}", failures.join("; "));
    Ok(())
}

/// raft-driver's tests, compiled against paxos-driver.
pub(crate) fn on_paxos(context: &Context) -> Result<()> {
    context.stream(&mut context.cargo(&["test", "--test", "on_paxos"]))
}

/// Builds the test programs of a `cargo test` command, and returns those whose artifact message is
/// accepted. Selecting them with `-p` would choose other features, and build everything again.
pub(crate) fn test_programs(
    cargo: &mut Command,
    is_wanted: impl Fn(&Value) -> bool,
) -> Result<Vec<Command>> {
    let output = cargo
        .args(["--no-run", "--message-format=json-render-diagnostics"])
        .output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "the tests do not build:\n{errors}");
    let program = |line: &str| {
        let artifact: Value = serde_json::from_str(line).ok()?;
        let home = Path::new(artifact["manifest_path"].as_str()?).parent()?;
        let mut command = Command::new(artifact["executable"].as_str()?);
        command.current_dir(home).env("CARGO_MANIFEST_DIR", home);
        (artifact["profile"]["test"] == true && is_wanted(&artifact)).then_some(command)
    };
    Ok(String::from_utf8(output.stdout)?
        .lines()
        .filter_map(program)
        .collect())
}

/// Tests the crates whose behaviour depends on features without them. They are selected alone,
/// because other members would turn features on.
pub(crate) fn without_features(context: &Context) -> Result<()> {
    let mut cargo = context.cargo(&["test", "--no-default-features"]);
    cargo.args(["-p", "clocks", "-p", "raft-core"]);
    // The compile-fail tests do not depend on features.
    context.stream(cargo.args(["--", "--skip", "promises_cannot_be_forged"]))?;
    without_parts(context)
}

/// Tests `raft-core` with the parts left out that compiler flags can disable.
fn without_parts(context: &Context) -> Result<()> {
    let program = context.target.join("without-parts");
    let mut cargo = context.cargo(&["rustc", "-p", "raft-core", "--lib", "--profile", "test"]);
    cargo.args(["--no-default-features", "--", "-Copt-level=0"]);
    let parts = ["lanes", "events", "transfer", "lending"];
    cargo.args(parts.map(|part| format!("--cfg=raft_core_no_{part}")));
    context.run(cargo.arg(format!("--emit=link={}", program.display())))?;
    context.stream(Command::new(program).arg("group_works_with_a_part"))
}

/// A program of the workspace, built as `cargo test` builds it.
pub(crate) fn program(context: &Context, name: &str) -> Result<PathBuf> {
    build_programs(context, &[name])?;
    Ok(context.target.join("debug").join(name))
}

/// Builds programs of the workspace as `cargo test` builds them.
///
/// Another choice of features would rebuild nearly everything. Cargo counts the features of
/// dev-dependencies only if it builds a test or an example, so a small example is built as well.
pub(crate) fn build_programs(context: &Context, names: &[&str]) -> Result<()> {
    let mut cargo = context.cargo(&["build", "--example", SMALL_EXAMPLE]);
    context.run(cargo.args(names.iter().flat_map(|name| ["--bin", name])))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace;

    /// `defmt` links only with a firmware's logger, and `_quorate` turns nothing on.
    const LEFT_OUT: [&str; 3] = ["default", "defmt", "_quorate"];

    #[test]
    fn every_test_program_that_cargo_test_leaves_out_has_a_step() {
        let context = Context::from_environment(false).unwrap();
        for package in workspace::packages(&context).unwrap() {
            for target in package.metadata["targets"].as_array().unwrap() {
                let name = target["name"].as_str().unwrap();
                let is_left_out = target["kind"][0] == "test" && target["test"] == false;
                let has_step = ["all", "on_paxos"].contains(&name);
                assert!(has_step || !is_left_out, "{}: {name}", package.name);
            }
        }
    }

    #[test]
    fn cargo_test_turns_on_every_feature_of_every_library() {
        let context = Context::from_environment(false).unwrap();
        let packages = workspace::packages(&context).unwrap();
        let holder = packages.iter().find(|it| it.name == "all-features");
        let dependencies = holder.unwrap().metadata["dependencies"].as_array().unwrap();
        let mut missing = Vec::new();
        for library in workspace::libraries(&context).unwrap() {
            let dependency = dependencies.iter().find(|it| it["name"] == library.name);
            let enabled = dependency.and_then(|it| it["features"].as_array());
            for feature in library.features.keys() {
                let is_on = enabled.is_some_and(|all| all.iter().any(|it| it == feature));
                if !is_on && !LEFT_OUT.contains(&feature.as_str()) {
                    missing.push(format!("{}/{feature}", library.name));
                }
            }
        }
        assert_eq!(missing, [""; 0], "add these to test-support/all-features");
    }
}
