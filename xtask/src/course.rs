//! Every command of the course that needs nothing else, as it stands there.
//!
//! Only `--release` is left out: so these are the programs that the gate `unit` has built.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::tools::{self, Context};

const PAGE: &str = "docs/curriculum.md";
/// How a command begins that makes and runs a program.
const RUN: &str = "cargo run ";

pub(crate) fn gate(context: &Context) -> Result<()> {
    let page = fs::read_to_string(context.root.join(PAGE))?;
    let lines: Vec<&str> = commands(&page).collect();
    ensure!(!lines.is_empty(), "{PAGE} has no commands");
    let words = ["build", "--bins", "--examples"];
    context.run(&mut context.cargo(&words))?;
    for line in &lines {
        let (program, arguments) = program(line).with_context(|| format!("{PAGE}: {line}"))?;
        let program = context.target.join("debug").join(program);
        let mut command = Command::new(program);
        let (success, said) = tools::capture(command.args(arguments).current_dir(&context.root))?;
        ensure!(
            success && !said.trim().is_empty(),
            "`{line}` failed:\n{said}"
        );
    }
    println!("   {} commands of {PAGE} work", lines.len());
    Ok(())
}

/// The commands of the tables that stand alone in their cell: others need what is said beside them.
fn commands(page: &str) -> impl Iterator<Item = &str> {
    let cells = page.lines().filter_map(|line| line.split('|').nth(2));
    let alone = cells.filter_map(|cell| cell.trim().strip_prefix('`')?.strip_suffix('`'));
    alone.filter(|command| command.starts_with(RUN) && !command.contains('`'))
}

/// The program that a command runs, relative to where cargo puts them, and what it is told.
fn program(command: &str) -> Option<(PathBuf, Vec<&str>)> {
    let (cargo, told) = command.split_once(" -- ").unwrap_or((command, ""));
    let mut words = cargo.strip_prefix(RUN)?.split(' ');
    let mut program = None;
    while let Some(word) = words.next() {
        match word {
            "--example" => program = Some(PathBuf::from("examples").join(words.next()?)),
            "--bin" => program = Some(words.next()?.into()),
            // The package has a program of its name.
            "-p" => program = program.or(Some(words.next()?.into())),
            "--features" => drop(words.next()),
            _ => {}
        }
    }
    Some((program?, told.split_whitespace().collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_that_stand_alone_are_run() {
        let page = "| question | command | look at |\n\
                    |---|---|---|\n\
                    | ? | `cargo run --release -p lab -- ring --seeds 1` | `x` |\n\
                    | ? | `cargo run --bin udp -- 1` (in three terminals) | |\n\
                    | ? | `cargo xtask playground` | |\n\
                    | ? | `cargo run -p a --example b --features c` | |\n";
        let found: Vec<_> = commands(page).map(|line| program(line).unwrap()).collect();
        assert_eq!(
            found,
            [
                ("lab".into(), vec!["ring", "--seeds", "1"]),
                ("examples/b".into(), vec![]),
            ]
        );
    }
}
