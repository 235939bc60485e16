//! Line coverage of the shipping code of the central crates, node-io and raft-driver.
//!
//! cargo-llvm-cov measures the quick and the slow tests of those crates, built as CI builds them.
//! Its own totals include the code of unit tests, so this step counts the lines from its export.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::steps::{CENTRAL_CRATES, DRIVER_CRATES};
use crate::tools::{self, Context};
use crate::unit::{self, Tiers};
use crate::{install, source, style, workspace};

/// conda-forge has only 0.8.5, which does not find the test programs in today's build folders.
const VERSION: &str = "0.9.4";

/// For each line of a file that has code, counted from 1, whether it ran.
type Lines = BTreeMap<usize, bool>;

pub(crate) fn step(context: &Context) -> Result<()> {
    let home = context.build_folder("coverage")?;
    let export = measure(context, &home)?;
    let mut unreached = String::new();
    println!("   crate          lines  reached");
    for folder in CENTRAL_CRATES.into_iter().chain(DRIVER_CRATES) {
        let name = workspace::crate_name(folder);
        let (mut all, mut reached) = (0, 0);
        for (path, text) in shipping_files(context, folder)? {
            let lines = shipping_lines(&export, &context.root.join(&path), &text);
            all += lines.len();
            for (number, line) in (1..).zip(text.lines()) {
                match lines.get(&number) {
                    Some(true) => reached += 1,
                    Some(false) => unreached += &format!("{path}:{number}: {}\n", line.trim()),
                    None => {}
                }
            }
        }
        ensure!(reached > 0, "the profiles have no line of {name}");
        let share = 1_000 * reached / all;
        println!(
            "   {name:<12} {all:>7} {reached:>8}  {}.{} %",
            share / 10,
            share % 10
        );
    }
    let list = home.join("unreached.txt");
    println!("   the other lines are in {}", list.display());
    tools::write(&list, unreached)
}

/// Runs the tests, and returns their coverage in LCOV's format.
fn measure(context: &Context, home: &Path) -> Result<String> {
    let program = install::compiled(context, "cargo-llvm-cov", VERSION)?;
    // The format of profiles changes with LLVM, so only the compiler's own tools can read them.
    context.run(Command::new("rustup").args(["component", "add", "llvm-tools"]))?;
    let tool = |words: &[&str]| {
        let mut tool = Command::new(&program);
        tool.arg("llvm-cov").args(words).current_dir(&context.root);
        tool.env("CARGO_TARGET_DIR", home);
        tool
    };
    // cargo-llvm-cov does not pass `--config` on, so cargo runs with its environment instead.
    let listed = tools::output(&mut tool(&["show-env"]), "cargo-llvm-cov failed")?;
    let variables = listed.lines().filter_map(|line| line.split_once('='));
    let variables = variables.map(|(name, value)| (name, value.trim_matches('\'')));
    // The programs and profiles of an earlier run would be counted too.
    context.run(tool(&["clean", "--workspace"]).envs(variables.clone()))?;

    let mut cargo = context.cargo(&["test", "--tests", Tiers::QuickAndSlow.flag()]);
    cargo
        .args(unit::OPTIMISED)
        .args(unit::core_selection(context)?);
    cargo.args(DRIVER_CRATES.map(workspace::package_flag));
    cargo.args(["--", "--test-threads=6", "--skip", unit::COMPILER_TEST]);
    cargo.env("CARGO_TARGET_DIR", home).env("ALL_CASES", "1");
    context.stream(cargo.envs(variables.clone()))?;

    let export = home.join("lcov.info");
    let mut report = tool(&["report", "--lcov", "--skip-functions", "--output-path"]);
    context.run(report.arg(&export).envs(variables))?;
    Ok(fs::read_to_string(export)?)
}

/// The text of each source file of a crate, except those of test modules.
fn shipping_files(context: &Context, folder: &str) -> Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    let mut tests = Vec::new();
    for path in context.files()? {
        if path.starts_with(&format!("{folder}/src/")) && path.ends_with(".rs") {
            let text = context.read(&path)?;
            let modules = source::test_modules(&text).into_iter();
            tests.extend(modules.map(|module| style::module_path(&path, module)));
            files.insert(path, text);
        }
    }
    files.retain(|path, _| !style::is_in_any(path, &tests));
    Ok(files)
}

/// The lines that the export has of a file, without those of its tests.
fn shipping_lines(export: &str, path: &Path, text: &str) -> Lines {
    let code = source::without_tests(&source::without_text(text));
    let code = Vec::from_iter(code.lines());
    let heading = format!("SF:{}\n", path.display());
    let (_, record) = export.split_once(&heading).unwrap_or_default();
    let parse = |line: &str| {
        let (number, count) = line.strip_prefix("DA:")?.split_once(',')?;
        let number: usize = number.parse().ok()?;
        let has_code = !code.get(number.checked_sub(1)?)?.trim().is_empty();
        has_code.then_some((number, count != "0"))
    };
    let record = record.lines().take_while(|line| *line != "end_of_record");
    record.filter_map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_tests_and_of_other_files_do_not_count() {
        let text = "fn a() {}\nfn b() {}\n#[cfg(test)]\nmod tests {\n    fn c() {}\n}\n";
        let export = "SF:/a.rs\nDA:1,10\nDA:2,0\nDA:5,1\nend_of_record\nSF:/b.rs\nDA:2,7\n";
        let lines = shipping_lines(export, Path::new("/a.rs"), text);
        assert_eq!(lines, Lines::from([(1, true), (2, false)]));
    }
}
