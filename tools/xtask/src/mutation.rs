//! Mutation testing with hand-written mutants: `cargo xtask mutation`.
//!
//! A check that has never failed proves nothing. Each mutant in `tools/simulator/museum` removes
//! one rule of the protocol or of the test harness. All are applied to a copy of the workspace,
//! where each mutated function selects its mutant at run time. So one build serves them all, and
//! the sources need no markers. Every checker runs against every mutant, and a checker that misses
//! a mutant is distinguished from one that cannot detect it.

mod compose;
mod findings;
mod fit;
mod lab;
mod mutant;
mod page;
mod scratch;
mod table;
mod trial;

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, bail, ensure};

use crate::tools::Context;
use findings::Findings;
use lab::Lab;
use page::Page;
use table::Row;
use trial::{Arms, TESTS, Trial};

pub(crate) use compose::{arm_at, compose, is_in_const_function, is_in_iterator_function};
pub(crate) use findings::hash;
pub(crate) use mutant::{Edit, Kind, Mutant, read_all};
pub(crate) use scratch::{Copy, REACHED, SELECTOR};

const MUTANTS: &str = "tools/simulator/museum";
/// The mutants of the crates that the simulator does not run.
pub(crate) const BY_TEST: &str = "tools/simulator/museum/by-test";
const PAGE: &str = "tools/simulator/docs/mutation-testing.md";
const RESULTS: &str = "tools/simulator/mutation-results.tsv";
const USAGE: &str = "cargo xtask mutation [--mutant N]... [--checker NAME]... [--trials K] [--seconds-max S] [--jobs J] [--ablate] [--write] [--known] [--smoke]";

/// What the command line asks for.
#[derive(Debug, PartialEq, Default)]
struct Arguments {
    mutants: Vec<u32>,
    checkers: Vec<String>,
    trials: u32,
    seconds_max: u64,
    /// The number of mutants tested in parallel.
    jobs: usize,
    ablates: bool,
    writes: bool,
    /// Uses only cached results, and runs no new trial.
    is_known_only: bool,
    is_smoke: bool,
}

impl Arguments {
    fn parse(words: &[String]) -> Result<Self> {
        let mut arguments = Arguments {
            trials: 3,
            seconds_max: 60,
            jobs: std::thread::available_parallelism().map_or(1, usize::from),
            is_smoke: words.is_empty(),
            ..Arguments::default()
        };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut value = || {
                words
                    .next()
                    .with_context(|| format!("{word} wants a value; {USAGE}"))
            };
            match word.as_str() {
                "--mutant" => arguments.mutants.push(value()?.parse()?),
                "--checker" => arguments.checkers.push(value()?.clone()),
                "--trials" => arguments.trials = value()?.parse()?,
                "--seconds-max" => arguments.seconds_max = value()?.parse()?,
                "--jobs" => arguments.jobs = value()?.parse()?,
                "--ablate" => arguments.ablates = true,
                "--write" => (arguments.writes, arguments.ablates) = (true, true),
                "--known" => arguments.is_known_only = true,
                "--smoke" => arguments.is_smoke = true,
                _ => bail!("{word}? {USAGE}"),
            }
        }
        ensure!(
            arguments.trials > 0 && arguments.jobs > 0,
            "--trials and --jobs must be at least 1; {USAGE}"
        );
        Ok(arguments)
    }
}

/// The command; without arguments it is the step.
pub(crate) fn main(context: &Context, words: &[String]) -> Result<()> {
    let arguments = Arguments::parse(words)?;
    if arguments.is_smoke {
        return step(context);
    }
    let all = mutant::read_all(&context.root, MUTANTS)?;
    let copy = Copy::make(context, "museum", &all)?;
    for number in &arguments.mutants {
        ensure!(
            all.iter().any(|mutant| mutant.number == *number),
            "there is no mutant {number}"
        );
    }
    let chosen = all.iter().filter(|mutant| {
        arguments.mutants.is_empty() || arguments.mutants.contains(&mutant.number)
    });
    let chosen: Vec<&Mutant> = chosen.collect();
    let simulator = if arguments.is_known_only {
        copy.built_simulator()
    } else {
        copy.simulator(context)?
    };
    let mut checkers = checkers(&simulator)?;
    checkers.retain(|name| arguments.checkers.is_empty() || arguments.checkers.contains(name));
    ensure!(
        !checkers.is_empty(),
        "no such checker: {}",
        arguments.checkers.join(", ")
    );
    let wants_tests = checkers.iter().any(|name| name == TESTS);
    let arms = Arms {
        simulator,
        tests: if wants_tests && !arguments.is_known_only {
            copy.tests()?
        } else {
            Vec::new()
        },
    };
    if !arguments.is_known_only {
        control(&arms, &checkers, arguments.seconds_max.min(5))?;
    }
    let findings = Findings::read(copy.home().join("findings.txt"), copy.subject());
    let mut page = Page::read(&context.read(RESULTS)?);
    let mut rows = Lab::new(arms, findings, &page, &arguments).examine_all(&chosen, &checkers)?;
    // Skip the mutants to which none of the chosen checkers applies.
    rows.retain(|row| !row.results.is_empty());
    let caught = rows.iter().filter(|row| row.is_caught()).count();
    println!("\n{caught} of {} mutants caught in every trial", rows.len());
    nothing_is_lost(&page, &rows)?;
    // Other checkers may notice what the chosen ones miss.
    let is_well =
        |row: &&Row<'_>| is_as_expected(row) || (!is_missed(row) && page.is_noticed(row.mutant));
    let escaped = rows.iter().filter(|row| !is_well(row));
    let escaped: Vec<String> = escaped.map(|row| row.mutant.name.clone()).collect();
    if arguments.writes {
        rows.iter().for_each(|row| page.enter(row));
        fs::write(context.root.join(RESULTS), page.write(&all))?;
        fs::write(context.root.join(PAGE), page.summary(&all))?;
    }
    ensure!(
        escaped.is_empty(),
        "not as expected: {}",
        escaped.join(", ")
    );
    Ok(())
}

/// Fails if a checker now misses a mutant that the recorded results say it catches.
fn nothing_is_lost(page: &Page, rows: &[Row<'_>]) -> Result<()> {
    let losses = page.losses(rows);
    ensure!(
        losses.is_empty(),
        "{RESULTS} says that more is noticed:\n   {}\n   If a checker need not notice a mutant, the mutant says why: `Missed: CHECKER, because ...`",
        losses.join("\n   ")
    );
    Ok(())
}

/// Whether all expected checkers caught the mutant, or none did if it is an equivalent mutant.
fn is_as_expected(row: &Row<'_>) -> bool {
    !is_missed(row) && row.is_caught() != row.mutant.equivalent.is_some()
}

/// Whether a checker missed a mutant that it is expected to notice.
fn is_missed(row: &Row<'_>) -> bool {
    let mut missed = row.results.iter().filter(|result| !result.ever());
    missed.any(|result| row.mutant.expected.contains(&result.checker))
}

/// The names of all checkers, as the copy knows them.
fn checkers(simulator: &std::path::Path) -> Result<Vec<String>> {
    let mut list = std::process::Command::new(simulator);
    let (success, output) = crate::tools::capture(list.args(["museum", "--list"]))?;
    ensure!(success, "the copy does not name its checkers: {output}");
    let names = output
        .lines()
        .filter_map(|line| line.split_whitespace().next());
    let mut names: Vec<String> = names.map(str::to_owned).collect();
    names.insert(1.min(names.len()), TESTS.to_owned());
    Ok(names)
}

/// The control: with no mutant selected, no checker may report a violation.
fn control(arms: &Arms, checkers: &[String], seconds: u64) -> Result<()> {
    for checker in checkers {
        let finding = arms.hunt(&Trial::first(0, checker, seconds))?;
        ensure!(
            finding.by.is_none(),
            "{checker} accuses the code as it is: {:?}",
            finding.by
        );
    }
    Ok(())
}

/// The mutants that no longer apply to the code, or have no recorded result. It needs no build, so
/// a change to a mutated function is reported early.
pub(crate) fn misfits(context: &Context) -> Result<Vec<String>> {
    let (mutants, mut misfits) = mutant::read(&context.root, MUTANTS)?;
    let edits = mutants.iter().flat_map(|mutant| &mutant.edits);
    let files: BTreeSet<&str> = edits.map(|edit| edit.file.as_str()).collect();
    for file in files {
        let text = context.read(file)?;
        let composed = compose::compose(file, &text, &mutants);
        misfits.extend(composed.err().map(|error| format!("{error:#}")));
    }
    let page = Page::read(&context.read(RESULTS)?);
    let unnoticed = |mutant: &&Mutant| mutant.equivalent.is_none() && !page.is_noticed(mutant);
    for mutant in mutants.iter().filter(unnoticed) {
        let (name, number) = (&mutant.name, mutant.number);
        misfits.push(format!(
            "{name}: {RESULTS} lists no check that catches it; run `cargo xtask mutation --mutant {number} --write`"
        ));
    }
    misfits.extend(mutant::read(&context.root, BY_TEST)?.1);
    Ok(misfits)
}

/// The time limit for a mutant that is recorded as caught quickly: many times what it needs.
const STEP_SECONDS: u64 = 30;

/// How long a checker runs on unmutated code: several times what it needs to catch a mutant.
const CONTROL_SECONDS: u64 = 1;

/// The CI step: every mutant applies, the unmutated code passes, and the checkers still catch the
/// mutants that they caught quickly.
pub(crate) fn step(context: &Context) -> Result<()> {
    let mutants = mutant::read_all(&context.root, MUTANTS)?;
    let copy = Copy::make(context, "museum", &mutants)?;
    let arms = Arms {
        simulator: copy.quick_simulator(context)?,
        tests: Vec::new(),
    };
    let mut checkers = checkers(&arms.simulator)?;
    checkers.retain(|name| name != TESTS);
    control(&arms, &checkers, CONTROL_SECONDS)?;
    let page = Page::read(&context.read(RESULTS)?);
    let mut rows = Vec::new();
    for checker in &checkers {
        for (mutant, cell) in page.quick(&mutants, checker) {
            let trial = Trial::first(mutant.number, checker, STEP_SECONDS);
            let result = table::Result {
                checker: checker.clone(),
                findings: vec![arms.hunt_again(&trial, cell)?],
            };
            rows.push(Row {
                mutant,
                results: vec![result],
                ablation: None,
                story: None,
            });
        }
    }
    nothing_is_lost(&page, &rows)?;
    println!(
        "   {} mutants fit; {} times one was noticed as {RESULTS} says",
        mutants.len(),
        rows.len()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(words: &str) -> Result<Arguments> {
        let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
        Arguments::parse(&words)
    }

    #[test]
    fn arguments_are_read() {
        let parsed =
            arguments("--mutant 3 --mutant 4 --checker worlds --trials 5 --write").unwrap();
        assert_eq!(parsed.mutants, [3, 4]);
        assert_eq!(parsed.checkers, ["worlds"]);
        assert_eq!(
            (parsed.trials, parsed.writes, parsed.ablates),
            (5, true, true)
        );
        assert!(!parsed.is_smoke);
        let released = "--seconds-max 9 --jobs 2 --ablate --known --smoke";
        let parsed = arguments(released).unwrap();
        assert_eq!((parsed.seconds_max, parsed.jobs), (9, 2));
        assert!(parsed.ablates && parsed.is_known_only && parsed.is_smoke);
        assert!(arguments("").unwrap().is_smoke);
        assert!(arguments("--mutant").is_err());
        assert!(arguments("--nonsense").is_err());
    }
}
