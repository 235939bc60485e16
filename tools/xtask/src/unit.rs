//! The CI steps that run the workspace's tests, and the optimised build that other steps share.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::ignored;
use crate::tools::{self, Context, Scratch};
use crate::workspace::{self, Package};

/// An example of `raft-core` that builds quickly.
pub(crate) const SMALL_EXAMPLE: &str = "append_header";
const PROFILES: &str = "--config=.cargo/optimised.toml";
/// `cargo test-all` does without it, because it needs a Unix shell.
const WRAPPER: &str = "--config=build.rustc-workspace-wrapper='.cargo/ci-rustc'";
/// The flags of the optimised build.
pub(crate) const OPTIMISED: [&str; 2] = [PROFILES, WRAPPER];
/// The test program that runs raft-driver's tests on paxos-driver.
const ON_PAXOS: &str = "on_paxos";
/// The test programs that are for the small build.
const SMALL: &str = "small";
/// The test that only runs the compiler, on programs that must not compile.
pub(crate) const COMPILER_TEST: &str = "promises_cannot_be_forged_or_overtaken";
/// The test program of the file store.
pub(crate) const FILES: &str = "store";

/// The tests that a program has if it uses `test-tiers`. Ignored tests are always among them.
#[derive(Clone, Copy)]
pub(crate) enum Tiers {
    Slow,
    QuickAndSlow,
    Long,
}

impl Tiers {
    pub(crate) const fn flag(self) -> &'static str {
        match self {
            Self::Slow => "--features=test-tiers/slow",
            Self::QuickAndSlow => "--features=test-tiers/quick,test-tiers/slow",
            Self::Long => "--features=test-tiers/long",
        }
    }
}

/// A cargo command of the optimised build. It always selects the same members, because others would
/// have other features, and cargo would build everything again.
pub(crate) fn optimised(context: &Context, tiers: Tiers, words: &[&str]) -> Result<Command> {
    let mut cargo = context.cargo(words);
    cargo.args(OPTIMISED).arg(tiers.flag());
    cargo.args(workspace::selection(&workspace::tested(context)?));
    Ok(cargo)
}

/// The flags that make `cargo test -p PACKAGE` run the package's slow tests too, optimised.
pub(crate) fn with_slow_tests(package: &Package) -> Vec<&'static str> {
    let mut flags = vec![PROFILES];
    // Cargo refuses the features of a crate that the package does not depend on.
    if has_marks(package) {
        flags.push(Tiers::QuickAndSlow.flag());
    }
    flags
}

fn has_marks(package: &Package) -> bool {
    let dependencies = package.metadata["dependencies"].as_array();
    dependencies.is_some_and(|all| all.iter().any(|it| it["name"] == "test-tiers"))
}

/// `cargo test` for the test programs of this name, as the step `integration` builds them.
pub(crate) fn slow_tests(context: &Context, program: &str) -> Result<Command> {
    optimised(context, Tiers::Slow, &["test", "--test", program])
}

/// The README's test command. `tools/test-support/all-features` turns every feature on for it.
pub(crate) fn step(context: &Context) -> Result<()> {
    let mut cargo = context.cargo(&["test"]);
    context.stream(cargo.env("ALL_CASES", "1"))
}

/// The arguments with which kv's unit tests run the seeds of its simulation.
pub(crate) const KV_SEEDS: [&str; 3] = ["simulation::seeds::", "--ignored", "--nocapture"];

/// Runs those seeds with the libraries of `cargo test`. With `-p kv`, cargo would build kv again.
pub(crate) fn kv_simulation(context: &Context) -> Result<()> {
    let is_kv = |artifact: &Value| artifact["target"]["name"] == "kv";
    let program = test_programs(&mut context.cargo(&["test", "--lib"]), is_kv)?.pop();
    context.stream(program.context("kv has no unit tests")?.args(KV_SEEDS))
}

/// The flags with which the alias `cargo test-core` selects its packages and features.
pub(crate) fn core_selection(context: &Context) -> Result<Vec<String>> {
    let config: toml::Table = context.read(".cargo/config.toml")?.parse()?;
    let alias = config["alias"]
        .get("test-core")
        .and_then(toml::Value::as_str);
    let alias = alias.context(".cargo/config.toml has no alias `test-core`")?;
    Ok(alias.split_whitespace().skip(1).map(String::from).collect())
}

/// Every test that a plain `cargo test` leaves out, except those that have a step of their own.
pub(crate) fn integration(context: &Context) -> Result<()> {
    let mut cargo = optimised(context, Tiers::Slow, &["test", "--bins"])?;
    cargo.args(test_program_flags(context)?);
    let mut programs = test_programs(&mut cargo, |_| true)?;
    let scratch = Scratch::new("doctests")?;
    programs.extend(other_library_tests(context, &scratch)?);
    // They run without cargo, whose lock on the target folder other steps need meanwhile.
    let failures: Vec<_> = programs
        .iter_mut()
        .filter_map(|program| context.stream(program).err())
        .map(|error| error.to_string())
        .collect();
    ensure!(failures.is_empty(), "{}", failures.join("; "));
    Ok(())
}

fn test_program_flags(context: &Context) -> Result<Vec<String>> {
    let packages = workspace::tested(context)?;
    let names = packages.iter().flat_map(|package| &package.test_programs);
    let names = names.filter(|name| ![ON_PAXOS, FILES, SMALL].contains(&name.as_str()));
    let names: BTreeSet<_> = names.collect();
    Ok(names.iter().map(|name| format!("--test={name}")).collect())
}

/// The unit and documentation tests in the library targets that a plain `cargo test` leaves out.
///
/// `--lib` also selects the other unit tests. So these use the build of `cargo test`,
/// which has those already.
fn other_library_tests(context: &Context, scratch: &Scratch) -> Result<Vec<Command>> {
    let packages = with_library_tests(context)?;
    let cargo = |targets| {
        let mut cargo = context.cargo(&["test", targets]);
        cargo.args(workspace::selection(&packages));
        cargo
    };
    let is_left_out = |package: &Package| !(package.is_default && package.has_library_tests);
    let is_other = |artifact: &Value| {
        let has_it = |package: &Package| package.metadata["id"] == artifact["package_id"];
        packages.iter().any(|it| is_left_out(it) && has_it(it))
    };
    let mut programs = test_programs(&mut cargo("--lib"), is_other)?;
    // Cargo cannot leave out the documentation tests of a selected package, so a wrapper does.
    let tested = packages.iter().filter(|it| !is_left_out(it));
    let names: Vec<_> = tested.map(|it| it.name.as_str()).collect();
    let skip = format!("case $CARGO_PKG_NAME in {}) exit 0;; esac", names.join("|"));
    let rustdoc = scratch.script(
        "rustdoc",
        &format!("#!/bin/sh\n{skip}\nexec rustdoc \"$@\"\n"),
    )?;
    let mut documentation = cargo("--doc");
    documentation.env("RUSTDOC", rustdoc);
    programs.push(documentation);
    Ok(programs)
}

fn with_library_tests(context: &Context) -> Result<Vec<Package>> {
    let mut packages = workspace::tested(context)?;
    packages.retain(|package| package.is_default || package.has_library_tests);
    Ok(packages)
}

/// The test programs that may have tests that are marked `#[long]`.
pub(crate) const LONG_TARGETS: [&str; 3] = ["--test=all", "--test=properties", "--test=on_paxos"];

/// The tests that are marked `#[long]`, and then those that have to run alone.
pub(crate) fn long(context: &Context) -> Result<()> {
    let mut cargo = optimised(context, Tiers::Long, &["test"])?;
    let packages = workspace::tested(context)?;
    // The programs of other packages would run all their tests again.
    let is_marked = |artifact: &Value| {
        let has_it = |package: &Package| package.metadata["id"] == artifact["package_id"];
        packages.iter().any(|it| has_marks(it) && has_it(it))
    };
    let mut passed = 0;
    for mut program in test_programs(cargo.args(LONG_TARGETS), is_marked)? {
        passed += tools::passed_tests(&mut program)?.len();
    }
    ensure!(passed > 0, "no test ran");
    for selection in ignored::LONG_ALONE {
        let mut cargo = selection.command(context, Tiers::Long)?;
        // service-redb is not optimised here, so its measurement only has to work.
        let names = tools::passed_tests(cargo.env("COMMANDS", "1000"))?;
        ensure!(!names.is_empty(), "no test {:?} ran", selection.filters);
        passed += names.len();
    }
    println!("   {passed} tests passed");
    Ok(())
}

/// raft-driver's tests, compiled against paxos-driver.
pub(crate) fn on_paxos(context: &Context) -> Result<()> {
    let mut cargo = optimised(context, Tiers::QuickAndSlow, &["test", "--test", ON_PAXOS])?;
    context.stream(&mut cargo)
}

/// The tests of the file store.
pub(crate) fn files(context: &Context) -> Result<()> {
    context.stream(&mut slow_tests(context, FILES)?)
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
    cargo.args([
        "-p",
        "quorate-clocks",
        "-p",
        "quorate-hashring",
        "-p",
        "quorate-raft-core",
    ]);
    cargo.args(OPTIMISED).arg(Tiers::QuickAndSlow.flag());
    // The compile-fail tests do not depend on features.
    context.stream(cargo.args(["--", "--skip", COMPILER_TEST]))?;
    without_parts(context)?;
    crate::small_build::test(context)
}

/// Tests `raft-core` with the parts left out that compiler flags can disable.
fn without_parts(context: &Context) -> Result<()> {
    let program = context.target.join("without-parts");
    let mut cargo = context.cargo(&[
        "rustc",
        "-p",
        "quorate-raft-core",
        "--lib",
        "--profile",
        "test",
    ]);
    cargo.args(["--no-default-features", "--", "-Copt-level=0"]);
    let parts = ["lanes", "events", "transfer", "lending"];
    cargo.args(parts.map(|part| format!("--cfg=raft_core_no_{part}")));
    context.run(cargo.arg(format!("--emit=link={}", program.display())))?;
    context.stream(Command::new(program).arg("group_works_with_a_part"))
}

/// A program of the workspace, from the optimised build.
pub(crate) fn program(context: &Context, name: &str) -> Result<PathBuf> {
    build_programs(context, &[name])?;
    Ok(context.target.join("debug").join(name))
}

/// Builds programs of the workspace as the optimised tests build them.
///
/// Another choice of features would rebuild nearly everything. Cargo counts the features of
/// dev-dependencies only if it builds a test or an example, so a small example is built as well.
pub(crate) fn build_programs(context: &Context, names: &[&str]) -> Result<()> {
    let mut cargo = optimised(context, Tiers::Slow, &["build", "--example", SMALL_EXAMPLE])?;
    context.run(cargo.args(names.iter().flat_map(|name| ["--bin", name])))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `defmt` links only with a firmware's logger, and `_loom` changes no ordinary build.
    const LEFT_OUT: [&str; 3] = ["default", "defmt", "_loom"];

    /// Otherwise CI builds the default members a third time.
    #[test]
    fn other_library_tests_keep_the_features_of_cargo_test() {
        let context = Context::for_tests();
        let tree = |packages: &[Package]| {
            let mut cargo = context.cargo(&["tree", "--prefix=none", "--format={p} {f}"]);
            let output = cargo.args(workspace::selection(packages)).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            String::from_utf8(output.stdout)
                .unwrap()
                .replace(" (*)", "")
        };
        let (default, more) = (tree(&[]), tree(&with_library_tests(&context).unwrap()));
        let is_changed = |line: &&str| !more.lines().any(|it| it == *line);
        let changed: Vec<_> = default.lines().filter(is_changed).collect();
        assert_eq!(
            changed, [""; 0],
            "add the features to tools/test-support/all-features"
        );
    }

    #[test]
    fn cargo_test_core_turns_on_every_feature_of_its_five_crates() {
        let context = Context::for_tests();
        let mut tree = context.cargo(&["tree", "--depth=0", "--format={p} {f}"]);
        tree.args(core_selection(&context).unwrap());
        let tree = tools::output(&mut tree, "cargo refuses the alias").unwrap();
        let mut selected = Vec::new();
        for library in workspace::libraries(&context).unwrap() {
            let start = format!("{} v", library.name);
            let Some(line) = tree.lines().find(|line| line.starts_with(&start)) else {
                continue;
            };
            for feature in library.features.keys() {
                let is_on = line.split([' ', ',']).any(|word| word == feature);
                assert!(
                    is_on || LEFT_OUT.contains(&feature.as_str()),
                    "add {feature} to the alias"
                );
            }
            selected.push(library.folder);
        }
        selected.sort();
        assert_eq!(
            selected,
            ["clocks", "hashring", "paxos-core", "quorum", "raft-core"]
        );
    }

    #[test]
    fn demo_and_cargo_test_core_need_no_c_compiler() {
        let context = Context::for_tests();
        let compiles_c = |selection: &[String]| {
            let mut tree = context.cargo(&["tree", "--prefix=none"]);
            let tree = tools::output(tree.args(selection), "cargo tree failed").unwrap();
            tree.lines().any(|line| line.starts_with("cc v"))
        };
        assert!(!compiles_c(&["--package=demo".into()]));
        assert!(!compiles_c(&core_selection(&context).unwrap()));
        assert!(compiles_c(&["--package=kv".into()]));
    }

    #[test]
    fn cargo_test_turns_on_every_feature_of_every_library() {
        let context = Context::for_tests();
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
        assert_eq!(
            missing, [""; 0],
            "add these to tools/test-support/all-features"
        );
    }
}
