//! Hand-written mutants of the crates that the simulator does not run.
//!
//! They have the format of the others, but `Expected` names the tests of the mutated crate that must
//! fail. The soak test runs them, and CI checks that they still fit the code.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use super::Arguments;
use super::build::{Build, package_of};
use super::suite::{Suite, Verdict};
use crate::mutation::{BY_TEST, Mutant, read_all};
use crate::tools::Context;
use crate::workspace::{self, Package};

/// The packages that have such mutants.
pub(crate) fn packages(context: &Context) -> Result<Vec<String>> {
    let mutants = read_all(&context.root, BY_TEST)?;
    let names = BTreeSet::from_iter(mutants.iter().map(package_of));
    Ok(names.into_iter().map(String::from).collect())
}

/// Checks that the tests of each selected mutant pass without it and fail with it.
pub(super) fn verify(context: &Context, arguments: &Arguments) -> Result<()> {
    let mut packages = packages(context)?;
    for name in &arguments.packages {
        let known = packages.join(", ");
        ensure!(
            packages.contains(name),
            "{name}? {BY_TEST} has mutants of {known}"
        );
    }
    if !arguments.packages.is_empty() {
        packages.clone_from(&arguments.packages);
    }
    let all = read_all(&context.root, BY_TEST)?;
    let mutants = Vec::from_iter(
        packages
            .iter()
            .flat_map(|name| arguments.select(&all, name)),
    );
    ensure!(!mutants.is_empty(), "no mutant in {BY_TEST} is selected");
    if arguments.lists {
        for mutant in &mutants {
            println!("{}", mutant.name);
        }
        return Ok(());
    }

    let members = workspace::packages(context)?;
    let build = Build::new(context, &members, &mutants)?;
    let mut survivors = Vec::new();
    for of_package in mutants.chunk_by(|a, b| package_of(a) == package_of(b)) {
        survivors.extend(survivors_among(&build, of_package)?);
    }
    ensure!(
        survivors.is_empty(),
        "these name a test that is missing, fails without them or passes with them: {}",
        survivors.join(", ")
    );
    Ok(())
}

/// Selects all tests of a package, also those that a plain `cargo test` leaves out.
fn targets(package: &Package) -> &'static [&'static str] {
    // Cargo refuses a pattern that matches nothing.
    if package.test_programs.is_empty() {
        &["--lib"]
    } else {
        &["--lib", "--test=*"]
    }
}

/// Tests the mutants of one package.
fn survivors_among<'m>(build: &Build, mutants: &'m [Mutant]) -> Result<Vec<&'m str>> {
    let package = mutants.first().map_or("", package_of);
    println!("== {package}");
    let expected = Vec::from_iter(mutants.iter().flat_map(|mutant| &mutant.expected));
    let targets = targets(build.package(package)?);
    let mut tests = build.tests(package, targets)?;
    tests.retain(|test| expected.iter().any(|name| test.is_called(name)));
    for test in &mut tests {
        test.command.arg("--include-ignored");
    }
    let suite = Suite::control(tests, &build.logs())?;

    let (shared, apart): (Vec<&Mutant>, _) = mutants.iter().partition(|it| build.can_select(it));
    let mut survivors = judge(&suite, &shared)?;
    for mutant in apart {
        survivors.extend(build.with_applied(mutant, || {
            build.tests(package, targets)?;
            judge(&suite, &[mutant])
        })?);
    }
    Ok(survivors)
}

/// The mutants that one of their expected tests does not catch.
fn judge<'m>(suite: &Suite, mutants: &[&'m Mutant]) -> Result<Vec<&'m str>> {
    let mut pairs = Vec::new();
    for &mutant in mutants {
        ensure!(!mutant.expected.is_empty(), "{} names no test", mutant.name);
        pairs.extend(mutant.expected.iter().map(|name| (mutant, name)));
    }
    let trials = pairs
        .iter()
        .map(|(mutant, name)| (mutant.number, suite.select(|test| test.is_called(name))));
    let mut survivors = Vec::new();
    for ((mutant, name), verdict) in pairs.iter().zip(suite.judge(trials)?) {
        if matches!(verdict, Verdict::Fails(_)) {
            println!("   {}: {verdict}", mutant.name);
        } else {
            println!("   {}: {verdict}, NOT CAUGHT by {name}", mutant.name);
            survivors.push(mutant.name.as_str());
        }
    }
    Ok(survivors)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn package_without_test_programs_has_only_its_unit_tests() {
        let members = workspace::packages(&Context::for_tests()).unwrap();
        let targets_of = |name| targets(workspace::find_among(&members, name).unwrap());
        assert_eq!(targets_of("raft-c"), ["--lib"]);
        assert_eq!(targets_of("links"), ["--lib", "--test=*"]);
    }
}
