//! One build with many mutants, of which a process selects one at run time.
//!
//! A mutant cannot be selected if it changes a constant, or a function that returns an `impl Trait`
//! other than an iterator. Such a mutant is applied to the sources, and needs a build of its own.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};

use super::suite::Test;
use crate::mutation::{
    Copy, Mutant, arm_at, compose, is_in_const_function, is_in_iterator_function,
};
use crate::tools::{self, Context};
use crate::unit;
use crate::workspace::{self, Package};

/// How many mutants are type-checked together.
const BATCH: usize = 150;

/// The package that a mutant changes.
pub(super) fn package_of(mutant: &Mutant) -> &str {
    let file = mutant.edits.first().map_or("", |edit| &edit.file);
    let (folder, _) = file.split_once("/src/").unwrap_or_default();
    workspace::crate_name(folder)
}

/// The first `wanted` of one package's mutants that compile.
pub(super) fn first_that_compile(
    context: &Context,
    members: &[Package],
    mutants: &[Mutant],
    wanted: usize,
) -> Result<Vec<Mutant>> {
    let mut found = Vec::new();
    for batch in mutants.chunks(BATCH) {
        let mut together = Vec::new();
        for mutant in batch {
            let edit = &mutant.edits[0];
            if !is_in_iterator_function(&context.read(&edit.file)?, edit) {
                together.push(mutant.clone());
            }
        }
        let package = package_of(&batch[0]);
        let (build, rejected) = Build::without_errors(context, members, package, together)?;
        for mutant in batch.iter().filter(|it| !rejected.contains(&it.number)) {
            if build.can_select(mutant) || build.compiles_with(mutant)? {
                found.push(mutant.clone());
            }
            if found.len() == wanted {
                return Ok(found);
            }
        }
    }
    Ok(found)
}

/// Whether a build failed because the compiler rejects the code. A type check of the library does not
/// rule that out: a generic constant is evaluated only for the types that a test gives it.
pub(super) fn is_rejection(error: &anyhow::Error) -> bool {
    format!("{error:#}").contains("error[E")
}

/// A copy of the workspace with mutants in it.
pub(super) struct Build<'c> {
    context: &'c Context,
    /// The workspace's packages, which are read once for all builds.
    members: &'c [Package],
    copy: Copy,
    selectable: BTreeSet<u32>,
}

impl<'c> Build<'c> {
    pub(super) fn new(
        context: &'c Context,
        members: &'c [Package],
        mutants: &[Mutant],
    ) -> Result<Self> {
        let mut selectable = Vec::new();
        for mutant in mutants {
            selectable.push(mutant.clone());
            for edit in &mutant.edits {
                if compose(&edit.file, &context.read(&edit.file)?, &selectable).is_err() {
                    selectable.pop();
                    break;
                }
            }
        }
        Ok(Self {
            context,
            members,
            copy: Copy::make(context, "mutate", &selectable)?,
            selectable: selectable.iter().map(|mutant| mutant.number).collect(),
        })
    }

    /// Leaves out those mutants of one package that the compiler rejects, and returns their numbers.
    /// That takes rounds, because one error can hide another.
    fn without_errors(
        context: &'c Context,
        members: &'c [Package],
        package: &str,
        mut remaining: Vec<Mutant>,
    ) -> Result<(Self, BTreeSet<u32>)> {
        let mut rejected = BTreeSet::new();
        loop {
            let build = Self::new(context, members, &remaining)?;
            let (compiles, output) = tools::capture(&mut build.check(package)?)?;
            if compiles {
                return Ok((build, rejected));
            }
            let before = rejected.len();
            rejected.extend(
                output
                    .lines()
                    .filter_map(|line| build.mutant_with_error(line)),
            );
            ensure!(
                rejected.len() > before,
                "{package} does not compile:\n{output}"
            );
            remaining.retain(|mutant| !rejected.contains(&mutant.number));
        }
    }

    /// The mutant at which a line `FILE:LINE:COLUMN: error…` of the compiler points.
    fn mutant_with_error(&self, line: &str) -> Option<u32> {
        let (place, _) = line.split_once(": error")?;
        let mut parts = place.split(':');
        let text = fs::read_to_string(self.copy.source().join(parts.next()?)).ok()?;
        arm_at(&text, parts.next()?.parse().ok()?)
    }

    fn check(&self, package: &str) -> Result<Command> {
        let mut cargo = self.cargo(package, &["check", "--message-format=short"])?;
        cargo.env("CARGO_INCREMENTAL", "1");
        Ok(cargo)
    }

    /// The member with this name, in which a library's prefix may be left out.
    pub(super) fn package(&self, name: &str) -> Result<&Package> {
        workspace::find_among(self.members, name)
    }

    /// Cargo in the copy, for one crate with all its features.
    fn cargo(&self, package: &str, words: &[&str]) -> Result<Command> {
        let package = self.package(package)?;
        let mut cargo = self.copy.debug_cargo(self.context, words);
        cargo.args(["--all-features", "-p", &package.name]);
        Ok(cargo)
    }

    pub(super) fn can_select(&self, mutant: &Mutant) -> bool {
        self.selectable.contains(&mutant.number)
    }

    /// Whether the mutant may change a constant, which a selected one never does.
    pub(super) fn may_change_constant(&self, mutant: &Mutant) -> bool {
        mutant.edits.iter().any(|edit| {
            let text = self.context.read(&edit.file);
            text.is_ok_and(|text| is_in_const_function(&text, edit))
        })
    }

    fn compiles_with(&self, mutant: &Mutant) -> Result<bool> {
        let mut check = self.check(package_of(mutant))?;
        self.with_applied(mutant, || Ok(tools::succeeds(&mut check)))
    }

    /// Runs `work` while the mutant is in the sources.
    pub(super) fn with_applied<T>(
        &self,
        mutant: &Mutant,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        self.copy.with_applied(self.context, mutant, work)
    }

    /// Builds the quick and slow tests of a package's targets.
    pub(super) fn tests(&self, package: &str, targets: &[&str]) -> Result<Vec<Test>> {
        // Most tests of paxos-driver are those of raft-driver, compiled against it.
        let mut tests = match package {
            "paxos-driver" => self.tests("raft-driver", &["--test=on_paxos"])?,
            _ => Vec::new(),
        };
        for program in unit::test_programs(self.cargo_test(package)?.args(targets), |_| true)? {
            tests.extend(Test::all_of(&program)?);
        }
        tests.retain(|test| !test.is_called(unit::COMPILER_TEST));
        Ok(tests)
    }

    /// The doctests of a package, as one test.
    pub(super) fn doctests(&self, package: &str) -> Result<Test> {
        let mut command = self.cargo_test(package)?;
        command.arg("--doc");
        let name = "doctests".into();
        Ok(Test { name, command })
    }

    fn cargo_test(&self, package: &str) -> Result<Command> {
        let mut cargo = self.cargo(package, &["test"])?;
        cargo.args(unit::with_slow_tests(self.package(package)?));
        Ok(cargo)
    }

    /// The folder for the output of the tests that did not pass.
    pub(super) fn logs(&self) -> PathBuf {
        self.copy.home().join("logs")
    }
}
