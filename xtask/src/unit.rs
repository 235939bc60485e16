//! The CI steps `unit` and `features`, and the programs that `cargo test` has built.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::tools::Context;

/// An example of `raft-core` that builds quickly.
pub(crate) const SMALL_EXAMPLE: &str = "append_header";

/// The README's test command. `test-support/all-features` turns every feature on for it.
pub(crate) fn step(context: &Context) -> Result<()> {
    context.stream(&mut context.cargo(&["test"]))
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
