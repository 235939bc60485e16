//! Hand-written mutants of the crates that the simulator does not run.
//!
//! They have the format of the others, but `Expected` names the tests of the mutated crate that must
//! fail. Each needs a build of its own, so CI checks only that they still fit the code.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};

use super::Copy;
use super::mutant::{self, Edit, Mutant};
use crate::tools::{self, Context};
use crate::unit;

const MUTANTS: &str = "simulator/museum/by-test";

/// The mutants that do not fit the code. It takes no build.
pub(super) fn misfits(context: &Context) -> Result<Vec<String>> {
    let (_, misfits) = mutant::read(&context.root, MUTANTS)?;
    Ok(misfits)
}

/// Checks for each mutant of these crates, or of all if none is named, that its tests pass without it
/// and fail with it.
pub(crate) fn verify(context: &Context, copy: &Copy, crates: &[&str]) -> Result<()> {
    let mut mutants = mutant::read_all(&context.root, MUTANTS)?;
    mutants.retain(|mutant| crates.is_empty() || crates.contains(&crate_of(mutant)));
    for name in crates {
        let has_one = mutants.iter().any(|mutant| crate_of(mutant) == *name);
        ensure!(
            has_one,
            "{MUTANTS} has no mutant that the tests of {name} catch"
        );
    }
    // All controls come first, so that the unchanged code is built once.
    for mutant in &mutants {
        let output = test(context, copy, mutant)?;
        ensure!(
            all_end_in(&mutant.expected, "ok", &output),
            "{output}\n{}: its tests do not exist, or do not pass without it",
            mutant.name
        );
    }
    let mut survivors = Vec::new();
    for mutant in &mutants {
        let files: BTreeSet<&str> = mutant.edits.iter().map(|edit| &edit.file[..]).collect();
        let original = |file| context.read(file);
        for &file in &files {
            let edits = mutant.edits.iter().filter(|edit| edit.file == file);
            let text = apply(&original(file)?, edits.collect());
            fs::write(copy.source().join(file), text)?;
        }
        let output = test(context, copy, mutant)?;
        for &file in &files {
            fs::write(copy.source().join(file), original(file)?)?;
        }
        if all_end_in(&mutant.expected, "FAILED", &output) {
            println!(
                "   {}: caught by {}",
                mutant.name,
                mutant.expected.join(", ")
            );
        } else {
            println!("{output}\n   {}: NOT CAUGHT", mutant.name);
            survivors.push(mutant.name.as_str());
        }
    }
    ensure!(
        survivors.is_empty(),
        "these pass a test that must catch them, or do not compile: {}",
        survivors.join(", ")
    );
    Ok(())
}

/// The crate whose tests must catch it. raft-driver has those of paxos-driver.
fn crate_of(mutant: &Mutant) -> &str {
    let file = mutant.edits.first().map_or("", |edit| &edit.file);
    let file = file.strip_prefix("servers/").unwrap_or(file);
    match file.split('/').next().unwrap_or_default() {
        "paxos-driver" => "raft-driver",
        name => name,
    }
}

/// Runs the tests that the mutant names on the copy as it is now, and returns their output.
fn test(context: &Context, copy: &Copy, mutant: &Mutant) -> Result<String> {
    let mut cargo = copy.debug_cargo(context, &["test", "--package", crate_of(mutant)]);
    cargo.args(unit::with_slow_tests(context, crate_of(mutant))?);
    cargo.args([
        "--all-features",
        "--lib",
        "--test=*",
        "--no-fail-fast",
        "--",
        "--include-ignored",
    ]);
    let (_, output) = tools::capture(cargo.args(&mutant.expected))?;
    Ok(output)
}

/// Whether each test has this verdict. A build that fails gives none, so it catches nothing.
fn all_end_in(tests: &[String], verdict: &str, output: &str) -> bool {
    let has_verdict = |test: &String| {
        let ends = [" ", "::"].map(|before| format!("{before}{test} ... {verdict}"));
        let mut lines = output.lines().filter(|line| line.starts_with("test "));
        lines.any(|line| ends.iter().any(|end| line.ends_with(end)))
    };
    !tests.is_empty() && tests.iter().all(has_verdict)
}

fn apply(source: &str, mut edits: Vec<&Edit>) -> String {
    let mut lines: Vec<&str> = source.lines().collect();
    // From the end, so that the line numbers of the others stay right.
    edits.sort_by_key(|edit| Reverse(edit.old.start));
    for edit in edits {
        lines.splice(edit.old.clone(), edit.new.lines());
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edits_keep_their_lines_when_an_earlier_one_grows() {
        let edit = |old, new: &str| Edit {
            file: String::new(),
            old,
            new: new.into(),
        };
        let edits = [edit(0..1, "x\ny\n"), edit(2..4, "z\n")];
        let text = apply("a\nb\nc\nd\ne\n", edits.iter().collect());
        assert_eq!(text, "x\ny\nb\nz\ne\n");
    }

    #[test]
    fn only_a_failure_of_the_named_test_catches_a_mutant() {
        let tests = ["is_fair".to_owned()];
        for (output, is_caught) in [
            ("test rules::is_fair ... FAILED", true),
            ("test is_fair ... FAILED", true),
            ("test rules::is_fair ... ok", false),
            ("test rules::queue_is_fair ... FAILED", false),
            ("error: could not compile", false),
        ] {
            assert_eq!(all_end_in(&tests, "FAILED", output), is_caught, "{output}");
        }
        assert!(!all_end_in(&[], "FAILED", ""));
    }
}
