//! The CI steps and development commands: `cargo xtask test` runs all steps, three at a time.
//!
//! A step passes, fails, or is skipped with a reason and the way to get what it lacks. With `CI=true`
//! a skip is a failure. The last line on standard output counts the steps.

mod bench;
mod big_endian;
mod boards;
mod book;
mod c_api;
mod clients;
mod compat;
mod corpus;
mod counts;
mod course;
mod coverage;
mod deny;
mod deploy;
mod fuzz;
mod ignored;
mod install;
mod lints;
mod machines;
mod mishaps;
mod monitoring;
mod mutate;
mod mutation;
mod other_systems;
mod outside;
mod parallel;
mod playground;
mod proof;
mod release;
mod s3_clients;
mod scripts;
mod simulate;
mod size_report;
mod small_build;
mod soak;
mod source;
mod steps;
mod style;
mod sysroot;
mod templates;
mod tools;
mod unit;
mod upgrade;
mod usable;
mod workflows;
mod workspace;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use parallel::{Outcome, Report};
use steps::{STEPS, Step};
use tools::{Context, Skip};

/// A command that is not a CI step: it takes its own arguments, and may run for a long time.
struct Command {
    word: &'static str,
    what: &'static str,
    run: fn(&Context, &[String]) -> anyhow::Result<()>,
}

const COMMANDS: &[Command] = &[
    Command {
        word: "soak",
        what: "soak test of all crates: --hours H [--shard I/N] [--station NAME] [--out DIRECTORY]",
        run: soak::main,
    },
    Command {
        word: "corpus",
        what: "the committed inputs of a fuzz target: add TARGET FILE... | remove TARGET NAME... | unpack TARGET",
        run: corpus::main,
    },
    Command {
        word: "counts",
        what: "instructions and system calls of a write, compared with tools/bench/README.md: [--write]",
        run: counts::main,
    },
    Command {
        word: "emulate",
        what: "a firmware template on three emulated chips: [esp32c3 | nrf52840 | rp2040 | stm32g474 | product] [--check]; rtic --check links without emulating",
        run: templates::main,
    },
    Command {
        word: "fuzz",
        what: "one fuzz target, on the stable compiler: TARGET [--seconds N | --replay FILE] | --list",
        run: fuzz::cli::main,
    },
    Command {
        word: "lamps",
        what: "three emulated boards with a lamp each, to press, cut and update: [--check]",
        run: boards::lamps::main,
    },
    Command {
        word: "size-report",
        what: "flash, RAM and instructions on a microcontroller, compared with tools/xtask/size-report.md: [--write]",
        run: size_report::main,
    },
    Command {
        word: "mishaps",
        what: "operators' mishaps on real processes, compared with tools/test-support/mishaps/table.md: [all | ROW | COLUMN]... [--write]",
        run: mishaps::main,
    },
    Command {
        word: "mutation",
        what: "hand-written mutants, and the checks that catch them: [--mutant N] [--checker NAME] [--ablate] [--write]",
        run: mutation::main,
    },
    Command {
        word: "mutants",
        what: "generated mutants of some files of raft-core, quorum and clocks: [--shard I/N] [--only TEXT]",
        run: mutate::central_files,
    },
    Command {
        word: "mutate",
        what: "mutation testing of a crate with its own tests: [CRATE]... [--seed N] [--second] [--shard I/N] [--only TEXT] [--list] [--hand-written]",
        run: mutate::main,
    },
    Command {
        word: "playground",
        what: "one HTML file in which you break a group of nodes: [--serve [--port N]] [--visit]",
        run: playground::main,
    },
    Command {
        word: "compat",
        what: "parts of the step: [header | programs | doctests | commands]...; --write adds new C items and flags to their lists",
        run: compat::main,
    },
    Command {
        word: "release",
        what: "the checks before `cargo publish`, and every package: VERSION",
        run: release::main,
    },
    Command {
        word: "upgrade",
        what: "rolling upgrades of the servers and the drivers from the previous release: [ORDER...], such as 231",
        run: upgrade::main,
    },
    Command {
        word: boards::on_target::ON_TARGET,
        what: "tests on an emulated board, for cargo as a runner: MACHINE PROGRAM [--ignored] [PART OF A NAME]",
        run: boards::on_target::main,
    },
];

fn main() -> ExitCode {
    let (mut verbose, mut is_one_of_several) = (false, false);
    let mut words = Vec::new();
    for argument in std::env::args().skip(1) {
        match argument.as_str() {
            "--verbose" | "-v" => verbose = true,
            parallel::ONE_OF_SEVERAL => is_one_of_several = true,
            _ => words.push(argument),
        }
    }
    let context = match Context::from_environment(verbose) {
        Ok(context) => context,
        Err(error) => {
            eprintln!("{error:#}");
            return ExitCode::from(2);
        }
    };
    if !is_one_of_several && let Some((command, arguments)) = chosen_command(&words) {
        return match (command.run)(&context, arguments) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("{error:#}");
                ExitCode::FAILURE
            }
        };
    }
    let Some(steps) = chosen(&words) else {
        help();
        return ExitCode::from(2);
    };
    if words == ["checks"] {
        println!("Left to `cargo xtask long`: {}.", long_steps());
    }
    let start = Instant::now();
    let reports = match steps[..] {
        [step] => Ok(vec![run(&context, step)]),
        _ => parallel::run(&context, &steps),
    };
    let reports = match reports {
        Ok(reports) => reports,
        Err(error) => {
            eprintln!("the steps cannot start: {error:#}");
            return ExitCode::FAILURE;
        }
    };
    if is_one_of_several {
        reports.iter().for_each(|report| println!("{report}"));
        return ExitCode::SUCCESS;
    }
    close(&reports, start.elapsed())
}

fn long_steps() -> String {
    steps::LONG.join(", ")
}

/// The command that the first word names, and its arguments.
fn chosen_command(words: &[String]) -> Option<(&'static Command, &[String])> {
    let (word, arguments) = words.split_first()?;
    // Alone or before other steps, `fuzz` is the step.
    if word == "fuzz" && chosen(words).is_some() {
        return None;
    }
    let command = COMMANDS.iter().find(|command| command.word == word)?;
    Some((command, arguments))
}

/// The steps that the words name, in the order of the table; `None` when a word is unknown or there is none.
fn chosen(words: &[String]) -> Option<Vec<&'static Step>> {
    let names = |word: &str, step: &Step| match word {
        "test" => true,
        "checks" => step.word != "unit" && !steps::LONG.contains(&step.word),
        "long" => steps::LONG.contains(&step.word),
        _ => step.word == word,
    };
    let is_known = |word: &String| STEPS.iter().any(|step| names(word, step));
    if words.is_empty() || !words.iter().all(is_known) {
        return None;
    }
    let is_named = |step: &&Step| words.iter().any(|word| names(word, step));
    Some(STEPS.iter().filter(is_named).collect())
}

fn help() {
    eprintln!("cargo xtask [--verbose] STEP...\n");
    eprintln!("  {:<11} every step below, three at a time", "test");
    eprintln!(
        "  {:<11} what CI runs after `cargo test`: the same without `unit` and the long steps",
        "checks"
    );
    eprintln!("  {:<11} the long steps: {}", "long", long_steps());
    for step in STEPS {
        eprintln!("  {:<11} {}", step.word, step.what);
    }
    eprintln!("\ncargo xtask COMMAND ARGUMENTS\n");
    for command in COMMANDS {
        eprintln!("  {:<11} {}", command.word, command.what);
    }
}

fn run(context: &Context, step: &'static Step) -> Report {
    println!("== {}: {}", step.word, step.what);
    let (start, before) = (Instant::now(), tools::work_so_far());
    let (outcome, remark) = judge((step.run)(context), context.ci);
    if let Some(remark) = remark {
        println!("   {remark}");
    }
    Report {
        word: step.word,
        took: start.elapsed(),
        worked: tools::work_so_far().saturating_sub(before),
        outcome,
    }
}

/// Turns a step's result into its outcome and a message.
fn judge(result: anyhow::Result<()>, ci: bool) -> (Outcome, Option<String>) {
    let Err(error) = result else {
        return (Outcome::Passed, None);
    };
    match error.downcast_ref::<Skip>() {
        Some(skip) if !ci => (Outcome::Skipped, Some(format!("SKIPPED ({skip})"))),
        Some(skip) => {
            let remark = format!("FAILED: nothing may be skipped where CI=true ({skip})");
            (Outcome::Failed, Some(remark))
        }
        None => (Outcome::Failed, Some(format!("FAILED: {error:#}"))),
    }
}

/// Prints the table and the summary line, and returns the exit code of the whole run.
///
/// CPU time shows what a step costs; elapsed time also depends on what ran beside it.
fn close(reports: &[Report], took: Duration) -> ExitCode {
    let minutes = |time: Duration| time.as_secs_f64() / 60.0;
    println!("\n{:<11} minutes  CPU min  result", "step");
    for report in reports {
        println!(
            "{:<11} {:>7.1}  {:>7.1}  {}",
            report.word,
            minutes(report.took),
            minutes(report.worked),
            report.outcome.word()
        );
    }
    let worked: Duration = reports.iter().map(|report| report.worked).sum();
    println!(
        "{:<11} {:>7.1}  {:>7.1}\n",
        "together",
        minutes(took),
        minutes(worked)
    );
    let count = |outcome| {
        reports
            .iter()
            .filter(|report| report.outcome == outcome)
            .count()
    };
    let failed = count(Outcome::Failed);
    println!(
        "{} passed, {failed} failed, {} skipped",
        count(Outcome::Passed),
        count(Outcome::Skipped)
    );
    if failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(result: anyhow::Result<()>, ci: bool) -> Outcome {
        judge(result, ci).0
    }

    #[test]
    fn skip_is_a_failure_where_nothing_may_be_skipped() {
        assert_eq!(outcome(tools::skip("why; how"), false), Outcome::Skipped);
        assert_eq!(outcome(tools::skip("why; how"), true), Outcome::Failed);
    }

    #[test]
    fn error_is_a_failure_everywhere() {
        assert_eq!(outcome(Err(anyhow::anyhow!("no")), false), Outcome::Failed);
        assert_eq!(outcome(Err(anyhow::anyhow!("no")), true), Outcome::Failed);
        assert_eq!(outcome(Ok(()), true), Outcome::Passed);
    }

    #[test]
    fn fuzz_is_a_step_unless_it_has_arguments() {
        let is_command = |line: &str| {
            let words: Vec<String> = line.split(' ').map(String::from).collect();
            chosen_command(&words).is_some()
        };
        for line in ["fuzz", "fuzz corpora", "corpora fuzz"] {
            assert!(!is_command(line), "{line}");
        }
        for target in fuzz::targets::names(&Context::for_tests().root).unwrap() {
            assert!(is_command(&format!("fuzz {target}")), "{target}");
        }
        assert!(is_command("fuzz --list"));
    }

    #[test]
    fn words_choose_gates_in_the_order_of_the_table() {
        let words = |words: &[&str]| {
            let words: Vec<String> = words.iter().map(ToString::to_string).collect();
            chosen(&words).map(|steps| steps.iter().map(|step| step.word).collect::<Vec<_>>())
        };
        assert_eq!(words(&["unit", "fmt"]), Some(vec!["fmt", "unit"]));
        assert_eq!(words(&["test"]).map(|all| all.len()), Some(STEPS.len()));
        let mut all_but_unit = words(&["test"]).unwrap();
        all_but_unit.retain(|word| *word != "unit");
        assert_eq!(words(&["checks", "long"]), Some(all_but_unit));
        assert_eq!(words(&["long"]), Some(steps::LONG.to_vec()));
        assert_eq!(words(&["fmt", "nonsense"]), None);
        assert_eq!(words(&[]), None);
    }

    #[test]
    fn manual_says_which_steps_run_at_each_change() {
        let page = include_str!("../../../docs/testing.md");
        let (_, table) = page.split_once("| Only by hand |\n").unwrap();
        let (table, _) = table.split_once("\n\n").unwrap();
        for (column, is_long) in [(2, false), (3, true)] {
            let cells = table.lines().filter_map(|row| row.split('|').nth(column));
            let names = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
            let words = STEPS.iter().map(|step| step.word);
            let words = words.filter(|word| steps::LONG.contains(word) == is_long);
            let mut listed: Vec<&str> = names.collect();
            let mut expected: Vec<&str> = words.collect();
            listed.sort_unstable();
            expected.sort_unstable();
            assert_eq!(listed, expected);
        }
    }
}
