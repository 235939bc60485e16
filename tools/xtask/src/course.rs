//! The CI step `course`: it runs every command of the course that is not marked as needing more.
//!
//! A remark in parentheses behind a command is that mark. Programs and tests are those of
//! the optimised build, so cargo's own options, such as `--release`, are left out.
//! The step also runs those [`blocks`] of the manual that need only these programs.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};

use crate::book::blocks;
use crate::tools::{self, Context, Scratch};
use crate::unit::{self, Tiers};
use crate::workspace;

const PAGE: &str = "learn/curriculum.md";
/// The file into which students write the page's block of text.
const SCENARIO: &str = "first.txt";
/// The page abbreviates `cargo run --release -p NAME --` to these names.
const ABBREVIATED: [&str; 2] = ["lab", "simulator"];

#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Call<'a> {
    /// A program, relative to where cargo puts them, and its arguments.
    Run(PathBuf, Vec<&'a str>),
    /// A test target and a filter.
    Test(&'a str, &'a str),
}

pub(crate) fn step(context: &Context) -> Result<()> {
    let page = context.read(PAGE)?;
    let calls = calls(&page)?;
    ensure!(!calls.is_empty(), "{PAGE} has no commands");
    let scratch = Scratch::new("course")?;
    let scenario = scratch.path().join(SCENARIO);
    let block = page.split("```").find_map(|part| part.strip_prefix("text"));
    fs::write(&scenario, block.context("the course has no scenario")?)?;
    let words = ["build", "--bins", "--examples"];
    context.run(&mut unit::optimised(context, Tiers::Slow, &words)?)?;
    for call in &calls {
        let (mut command, expected) = match call {
            Call::Run(program, arguments) => {
                let mut command = Command::new(context.target.join("debug").join(program));
                command.args(arguments.iter().map(|word| match *word {
                    SCENARIO => scenario.as_os_str(),
                    word => word.as_ref(),
                }));
                (command, "\n")
            }
            // A filter that matches no test succeeds too.
            Call::Test(target, filter) => {
                let words = ["test", "--test", target, filter];
                (
                    unit::optimised(context, Tiers::QuickAndSlow, &words)?,
                    "... ok",
                )
            }
        };
        let (success, said) = tools::capture(command.current_dir(&context.root))?;
        ensure!(
            success && said.contains(expected) && !said.trim().is_empty(),
            "{call:?} failed:\n{said}"
        );
    }
    println!("   {} commands of {PAGE} work", calls.len());
    blocks::check_commands(context)?;
    blocks::run(context, "course", &[])
}

/// The unmarked commands in the tables. In a column `command`, anything else is an error.
fn calls(page: &str) -> Result<BTreeSet<Call<'_>>> {
    let (mut calls, mut command_column) = (BTreeSet::new(), None);
    for line in page.lines().filter(|line| !line.starts_with("|-")) {
        let cells = || line.split('|').map(str::trim);
        let heading = cells().position(|cell| cell == "command");
        if heading.is_some() || !line.starts_with('|') {
            command_column = heading;
            continue;
        }
        for (column, cell) in cells().enumerate() {
            let parts: Vec<&str> = cell.split('`').skip(1).collect();
            for [code, behind] in parts.as_chunks().0 {
                let is_required = Some(column) == command_column || code.starts_with("cargo ");
                match call(code) {
                    _ if behind.starts_with(" (") => break,
                    Some(call) => _ = calls.insert(call),
                    None if is_required => {
                        bail!("{PAGE}: CI cannot run `{code}`; say in parentheses what it needs")
                    }
                    None => {}
                }
            }
        }
    }
    Ok(calls)
}

fn call(command: &str) -> Option<Call<'_>> {
    let (name, rest) = command.split_once(' ')?;
    if ABBREVIATED.contains(&name) {
        return Some(Call::Run(name.into(), rest.split(' ').collect()));
    }
    let (cargo, arguments) = command.split_once(" -- ").unwrap_or((command, ""));
    let behind = |option| {
        cargo
            .split(' ')
            .skip_while(move |word| *word != option)
            .skip(1)
    };
    if cargo.starts_with("cargo test ") || cargo.starts_with("cargo test-all ") {
        return Some(Call::Test(
            behind("--test").next()?,
            behind("--test").nth(1)?,
        ));
    }
    let example = behind("--example")
        .next()
        .map(|name| PathBuf::from("examples").join(name));
    // Otherwise the package has a program of its own name.
    let program = example.or_else(|| {
        behind("--bin")
            .chain(behind("-p"))
            .next()
            .map(|name| workspace::without_prefix(name).into())
    })?;
    cargo
        .starts_with("cargo run ")
        .then(|| Call::Run(program, arguments.split_whitespace().collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "| question | command | look at |\n|---|---|---|\n";

    #[test]
    fn unmarked_commands_are_run_once() {
        let page = format!(
            "{HEAD}| ? | `cargo run --release -p lab -- ring --seeds 1` | `x y` |\n\
             | ? | `cargo run --bin tokio-udp -- 1` (then `2` and `3`) | `lab ring --seeds 1` |\n\
             | ? | `cargo test -p a --test all queue -- --nocapture` | `lab cap` |\n\
             | ? | `cargo run -p a --example b --features c` | |\n"
        );
        let expected = [
            Call::Run("lab".into(), vec!["ring", "--seeds", "1"]),
            Call::Run("lab".into(), vec!["cap"]),
            Call::Run("examples/b".into(), vec![]),
            Call::Test("all", "queue"),
        ];
        assert_eq!(calls(&page).unwrap(), expected.into());
    }

    #[test]
    fn a_command_that_is_neither_run_nor_marked_is_refused() {
        for command in ["cargo xtask playground", "XPENDING jobs workers"] {
            assert!(calls(&format!("{HEAD}| ? | `{command}` | |\n")).is_err());
        }
    }
}
