//! Counts the instructions and system calls of a write, and compares them with
//! `tools/bench/README.md`.
//!
//! The programs are those of the optimised build, and run under callgrind. Their counts repeat on a
//! busy machine because [`measure`] leaves nothing to timers, disks or the scheduler.

mod measure;
mod operations;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};

use crate::tools::{self, Context, Scratch};
use crate::unit;
use measure::{Cost, Subject};

const PAGE: &str = "tools/bench/README.md";
const HEADER: &str = "| program | commands at once | instructions a command | system calls for all |\n\
                      |---|--:|--:|--:|\n";
const GROWTH_PERCENT_MAX: u64 = 5;

/// The test of raft-driver that serves commands.
pub(crate) const DRIVER_TEST: &str = "server::counted::serve";
/// The name of its rows, the type of the command, and the numbers of commands at once.
const DRIVER_LOADS: [(&str, &str, &[usize]); 3] = [
    ("`raft_driver::server`", "(u64, u64)", &[1, 256]),
    ("the same, a `String` of 64 KiB", "String", &[1]),
    ("the same, a `Vec<u8>` of 64 KiB", "Vec<u8>", &[1]),
];
const SET: &str = "*3\r\n$3\r\nSET\r\n$16\r\nkey:000000000000\r\n$16\r\nvvvvvvvvvvvvvvvv\r\n";

/// The first two cells of a row, and its counts.
type Row = (String, Cost);

pub(crate) fn step(context: &Context) -> Result<()> {
    main(context, &[])
}

pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    let is_writing = match arguments {
        [] => false,
        [flag] if flag == "--write" => true,
        _ => bail!("usage: cargo xtask counts [--write]"),
    };
    if !cfg!(all(target_os = "linux", target_arch = "x86_64")) {
        return tools::skip("the counts are those of Linux on x86-64");
    }
    tools::program("valgrind", "valgrind")?;
    let kv = unit::program(context, "kv")?;
    let mut rows = count_driver(&test_program(context, "drivers/raft-driver")?)?;
    rows.extend(count_kv(context, &kv)?);
    rows.extend(operations::count(&test_program(
        context,
        operations::PACKAGE,
    )?)?);
    let table: String = rows.iter().map(line).collect();
    print!("{HEADER}{table}");

    let path = context.root.join(PAGE);
    let page = fs::read_to_string(&path)?;
    let (before, rest) = page.split_once(HEADER).context("the table is missing")?;
    let (recorded, after) = rest.split_once("\n\n").context("the table has no end")?;
    match is_writing {
        true => Ok(fs::write(
            path,
            format!("{before}{HEADER}{table}\n{after}"),
        )?),
        false => compare(&rows, recorded),
    }
}

/// The optimised test program `all` of the package in this folder.
fn test_program(context: &Context, folder: &str) -> Result<PathBuf> {
    let manifest = format!("/{folder}/Cargo.toml");
    let programs = unit::test_programs(&mut unit::slow_tests(context, "all")?, |artifact| {
        (artifact["manifest_path"].as_str()).is_some_and(|it| it.ends_with(&manifest))
    })?;
    let program = programs.first().map(|it| it.get_program().into());
    program.with_context(|| format!("{folder} has no test program"))
}

fn count_driver(program: &Path) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (name, command, loads) in DRIVER_LOADS {
        let (data, address) = (Scratch::in_memory("counts")?, loopback::free_address()?);
        let mut serve = Command::new(program);
        serve.args([DRIVER_TEST, "--exact", "--ignored"]);
        serve.env("DIRECTORY", data.path());
        serve.env("ADDRESS", address.to_string());
        serve.env("COMMAND", command);
        let request = |commands| (format!("{commands}\r\n"), "\n".to_owned());
        let subject = Subject::start(&serve, address, &request(1))?;
        rows.extend(count(name, subject, loads, request)?);
    }
    Ok(rows)
}

fn count_kv(context: &Context, kv: &Path) -> Result<Vec<Row>> {
    let (data, address) = (Scratch::in_memory("counts")?, loopback::free_address()?);
    let mut init = Command::new(kv);
    init.args(["init", "--id", "1", "--listen", &address.to_string()]);
    init.args(["--peer-listen", &loopback::free_address()?.to_string()]);
    context.run(init.arg("--dir").arg(data.path()))?;
    let mut serve = Command::new(kv);
    serve.args(["serve", "--exit-with-stdin", "--dir"]);
    // Otherwise it executes itself again to set this, without valgrind.
    serve.env("MALLOC_MMAP_THRESHOLD_", "2097152");
    let request = |commands| (SET.repeat(commands), "+OK\r\n".repeat(commands));
    let subject = Subject::start(serve.arg(data.path()), address, &request(1))?;
    count("kv, `SET`", subject, &[1, 16], request)
}

fn count(
    name: &str,
    mut subject: Subject,
    loads: &[usize],
    request: impl Fn(usize) -> (String, String),
) -> Result<Vec<Row>> {
    let row = |commands| {
        let mut cost = subject.measure(&request(commands))?;
        cost.instructions /= commands as u64;
        Ok((format!("| {name} | {commands} |"), cost))
    };
    loads.iter().copied().map(row).collect()
}

fn line((label, cost): &Row) -> String {
    format!("{label} {} | {} |\n", cost.instructions, cost.calls.len())
}

/// Fails if a count exceeds the one in the rows of the table by too much.
fn compare(rows: &[Row], recorded: &str) -> Result<()> {
    let mut failures = String::new();
    for (label, cost) in rows {
        let cells = recorded.lines().find_map(|line| line.strip_prefix(label));
        let cells = cells.unwrap_or_default().split('|');
        let numbers: Vec<u64> = cells.filter_map(|it| it.trim().parse().ok()).collect();
        let has_grown = |now: u64, before: u64| now * 100 > before * (100 + GROWTH_PERCENT_MAX);
        let is_kept = matches!(numbers[..], [instructions, calls]
            if !has_grown(cost.instructions, instructions) && !has_grown(cost.calls.len() as u64, calls));
        if !is_kept {
            failures += &format!("{label} the table has {numbers:?}, and it takes {cost:?}\n");
        }
    }
    ensure!(
        failures.is_empty(),
        "{failures}A count has grown by more than {GROWTH_PERCENT_MAX} % over {PAGE}. If that is \
         meant, or the compiler has changed, run `cargo xtask counts --write`"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_by_more_than_five_percent_and_a_missing_row_fail() {
        let row = |label: &str, instructions, calls| {
            let calls = vec![String::new(); calls];
            (
                label.to_owned(),
                Cost {
                    instructions,
                    calls,
                },
            )
        };
        let recorded = line(&row("| kv | 16 |", 9, 1)) + &line(&row("| kv | 1 |", 1000, 10));
        let passes = |row| compare(&[row], &recorded).is_ok();
        assert!(passes(row("| kv | 1 |", 1050, 10)) && passes(row("| kv | 1 |", 500, 5)));
        assert!(!passes(row("| kv | 1 |", 1051, 10)));
        assert!(!passes(row("| kv | 1 |", 1000, 11)));
        assert!(!passes(row("| kv | 2 |", 1, 1)));
    }
}
